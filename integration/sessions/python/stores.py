"""An application that implements sessions on top of a key-value library. The argument selects the
library."""

import json
import sys
from http.cookies import SimpleCookie
from urllib.parse import parse_qs
from uuid import uuid4

from application import DATABASE, LIFETIME, MASTER_NAME, RETRY_OPTIONS, SENTINELS, handle_page, client, serve


class Cachelib:
    def __init__(self):
        from cachelib import RedisCache

        self.cache = RedisCache(client(), default_timeout=LIFETIME)
        self.get, self.set, self.delete = self.cache.get, self.cache.set, self.cache.delete


class Dogpile:
    def __init__(self):
        from dogpile.cache import make_region

        self.region = make_region().configure("dogpile.cache.redis_sentinel", arguments={
            "sentinels": SENTINELS,
            "service_name": MASTER_NAME,
            "db": DATABASE,
            "sentinel_kwargs": {"db": 0},  # by default, db is also selected on the Sentinels
            "redis_expiration_time": LIFETIME,
            "connection_kwargs": RETRY_OPTIONS,
        })
        self.set, self.delete = self.region.set, self.region.delete

    def get(self, key):
        return self.region.get(key) or None  # dogpile's NO_VALUE is falsy


store = {"cachelib": Cachelib, "dogpile": Dogpile}[sys.argv[1]]()


def page(environ, start_response):
    cookie = SimpleCookie(environ.get("HTTP_COOKIE", "")).get("id")
    id = cookie.value if cookie else None
    session = id and store.get(id) or {}
    headers = [("Content-Type", "application/json")]

    def renew():
        nonlocal id
        id = str(uuid4())
        headers.append(("Set-Cookie", f"id={id}; Path=/; HttpOnly"))

    user = parse_qs(environ["QUERY_STRING"]).get("user", [None])[0]
    status, body = handle_page(environ["PATH_INFO"], user, session, renew, session.clear)
    if session:
        store.set(id, session)
    elif id:
        store.delete(id)
    start_response(f"{status} ", headers)
    return [json.dumps(body).encode()]


serve(page)
