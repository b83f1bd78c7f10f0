"""Django with authentication and cache-backed sessions over django-redis. A Redis set indexes each
user's sessions so that they can be deleted together."""

import os
import tempfile

import django
from django.conf import settings
from django.core.management import call_command
from django.core.wsgi import get_wsgi_application
from django.http import JsonResponse
from django.urls import path

from application import LIFETIME, handle_page, serve, work
from django_cache import CACHE

settings.configure(
    ALLOWED_HOSTS=["127.0.0.1"],
    SECRET_KEY="only for this test",
    ROOT_URLCONF=__name__,
    INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes"],
    MIGRATION_MODULES={"auth": None, "contenttypes": None},  # create the tables without migrations
    MIDDLEWARE=[
        "django.contrib.sessions.middleware.SessionMiddleware",
        "django.contrib.auth.middleware.AuthenticationMiddleware",
    ],
    DATABASES={"default": {
        "ENGINE": "django.db.backends.sqlite3",
        "NAME": os.path.join(tempfile.mkdtemp(), "users"),
    }},
    SESSION_ENGINE="django.contrib.sessions.backends.cache",
    SESSION_COOKIE_AGE=LIFETIME,
    **CACHE,
)
django.setup()

from django.contrib.auth import login, logout  # noqa: E402, these need the settings
from django.contrib.auth.models import User  # noqa: E402
from django.contrib.sessions.backends.cache import SessionStore  # noqa: E402
from django_redis import get_redis_connection  # noqa: E402

call_command("migrate", run_syncdb=True, verbosity=0)
redis = get_redis_connection()


def sessions_of(user):
    return f"sessions:{user.pk}"


def page(request, name=""):
    session = request.session

    def log_in():
        username = request.GET["user"]
        defaults = {"id": int(username)} if username.isdigit() else {}
        user, _ = User.objects.get_or_create(username=username, defaults=defaults)
        login(request, user)
        redis.sadd(sessions_of(user), session.session_key)

    def log_out():
        redis.srem(sessions_of(request.user), session.session_key)
        logout(request)

    if name == "everywhere" and request.user.is_authenticated:
        for key in redis.smembers(sessions_of(request.user)):
            SessionStore(key.decode()).delete()
        redis.delete(sessions_of(request.user))
        return JsonResponse({})
    if name == "slow-renew" and request.user.is_authenticated:
        work()
        session.cycle_key()
    status, body = handle_page("/" + name, request.GET.get("user"), session, log_in, log_out)
    return JsonResponse(body, status=status)


urlpatterns = [path("", page), path("<name>", page)]
serve(get_wsgi_application())
