"""A WSGI application with Beaker's middleware."""

import json
from urllib.parse import parse_qs

from beaker.middleware import SessionMiddleware

from application import LIFETIME, handle_page, client, serve


def page(environ, start_response):
    session = environ["beaker.session"]
    user = parse_qs(environ["QUERY_STRING"]).get("user", [None])[0]
    status, body = handle_page(environ["PATH_INFO"], user, session, session.invalidate, session.delete)
    start_response(f"{status} ", [("Content-Type", "application/json")])
    return [json.dumps(body).encode()]


serve(SessionMiddleware(page, {
    "session.type": "ext:redis",
    "session.url": client(),
    "session.timeout": LIFETIME,
    "session.auto": True,  # save every session that was accessed
}))
