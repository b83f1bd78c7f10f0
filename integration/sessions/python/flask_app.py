"""Flask with Flask-Session."""

from datetime import timedelta

from flask import Flask, jsonify, request, session
from flask_session import Session

from application import LIFETIME, handle_page, client, serve

app = Flask(__name__)
app.config.update(
    SESSION_TYPE="redis",
    SESSION_REDIS=client(),
    PERMANENT_SESSION_LIFETIME=timedelta(seconds=LIFETIME),
)
Session(app)


@app.route("/", defaults={"name": ""}, methods=["GET"])
@app.route("/<name>", methods=["POST"])
def page(name):
    status, body = handle_page("/" + name, request.args.get("user"), session, session.clear, session.clear)
    return jsonify(body), status


serve(app)
