"""Flask with Flask-Session and Flask-Login. Neither library changes the session ID at login, so the
application does that itself if its argument is "renew"."""

import sys

from flask import Flask, request, session
from flask_login import LoginManager, UserMixin, current_user, login_required, login_user, logout_user
from flask_session import Session

from application import LIFETIME, client, serve, work


class User(UserMixin):
    def __init__(self, user_id):
        self.id = user_id


app = Flask(__name__)
app.config.update(SESSION_TYPE="redis", SESSION_REDIS=client(), PERMANENT_SESSION_LIFETIME=LIFETIME)
Session(app)
LoginManager(app).user_loader(User)


@app.before_request
def choose_language():
    """Gives a visitor a session, which then outlives a logout."""
    session.setdefault("language", "en")


def renew():
    if "renew" in sys.argv:
        app.session_interface.regenerate(session)


@app.post("/login")
@app.post("/slow-login")
def login():
    if request.path == "/slow-login":
        work()
    login_user(User(request.args["user"]))
    renew()
    return page()


@app.get("/")
@app.post("/<name>")
@login_required
def page(name=""):
    if name in ("slow", "slow-renew"):
        work()
    if name == "slow-renew":
        renew()
    if name in ("visit", "slow"):
        session["visits"] = session.get("visits", 0) + 1
    body = {"user": current_user.id, "visits": session.get("visits")}
    if name == "logout":
        logout_user()
    return body


serve(app)
