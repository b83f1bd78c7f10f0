"""An application that serializes requests with a lock. The argument selects the library. Each setup
function returns a function that acquires the lock, or returns False if it is already held."""

import sys

from application import DATABASE, LIFETIME, MASTER_NAME, RETRY_OPTIONS, SENTINELS, serve, work


def django_redis():
    from django.conf import settings
    from django.core.cache import cache

    from django_cache import CACHE

    settings.configure(**CACHE)

    def acquire():
        lock = cache.lock("lock", timeout=LIFETIME)
        return lock.acquire(blocking=False) and lock

    return acquire


def dogpile():
    from dogpile.cache import make_region

    region = make_region().configure("dogpile.cache.redis_sentinel", arguments={
        "sentinels": SENTINELS,
        "service_name": MASTER_NAME,
        "db": DATABASE,
        "sentinel_kwargs": {"db": 0},  # by default, db is also selected on the Sentinels
        "lock_timeout": LIFETIME,
        "connection_kwargs": RETRY_OPTIONS,
    })

    def acquire():
        lock = region.backend.get_mutex("lock")
        return lock.acquire(wait=False) and lock

    return acquire


acquire = {"django-redis": django_redis, "dogpile": dogpile}[sys.argv[1]]()


def page(environ, start_response):
    status = "409 Conflict"
    if lock := acquire():
        status = "200 OK"
        try:
            work()
        finally:
            lock.release()
    start_response(status, [("Content-Type", "application/json")])
    return [b"{}"]


serve(page)
