"""A web application with Flask-Session."""

from flask import Flask, request, session
from flask_session import Session

from driver import serve
from settings import client

app = Flask(__name__)
app.config.update(SESSION_TYPE="redis", SESSION_REDIS=client)
Session(app)


@app.post("/login")
def login():
    session.update(user=request.args["user"], visits=0)
    app.session_interface.regenerate(session)
    return dict(session)


@app.post("/visit")
def visit():
    if "user" not in session:
        return {}, 401
    session["visits"] += 1
    return dict(session)


@app.errorhandler(500)
def report(error):
    return str(error.original_exception), 500


serve(app)
