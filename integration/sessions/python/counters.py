"""An application with a per-user rate limit, using django-redis counters."""

import os
from urllib.parse import parse_qs

from django.conf import settings
from django.core.cache import cache

from application import LIFETIME, serve
from django_cache import CACHE

LIMIT = int(os.environ["LIMIT"])
settings.configure(**CACHE)


def page(environ, start_response):
    user = parse_qs(environ["QUERY_STRING"])["user"][0]
    cache.add(user, 0, timeout=LIFETIME)
    status = "200 OK" if cache.incr(user) <= LIMIT else "429 Too Many Requests"
    start_response(status, [("Content-Type", "application/json")])
    return [b"{}"]


serve(page)
