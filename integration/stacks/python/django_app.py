"""A web application with Django's cached sessions."""

import sys

import django.conf
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponseServerError, JsonResponse
from django.urls import path

import settings
from driver import serve

django.conf.settings.configure(
    ALLOWED_HOSTS=["127.0.0.1"],
    SECRET_KEY="only for this test",
    ROOT_URLCONF=__name__,
    MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware"],
    **{name: value for name, value in vars(settings).items() if name.isupper()},
)


def login(request):
    request.session.cycle_key()  # as django.contrib.auth does
    request.session.update({"user": request.GET["user"], "visits": 0})
    return JsonResponse(dict(request.session))


def visit(request):
    if "user" not in request.session:
        return JsonResponse({}, status=401)
    request.session["visits"] += 1
    return JsonResponse(dict(request.session))


def handler500(request):
    return HttpResponseServerError(str(sys.exc_info()[1]))


urlpatterns = [path("login", login), path("visit", visit)]
serve(get_wsgi_application())
