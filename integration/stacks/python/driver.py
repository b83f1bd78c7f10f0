"""The main loops of the Python programs. See ../doc.go for the protocol."""

import logging
import os
import sys
import time

from werkzeug.serving import run_simple


def repeat(operation):
    """Repeats an operation that returns the new value of a counter."""
    while True:
        try:
            event = f"ack {operation()}"
        except Exception as error:
            event = f"fail {type(error).__name__}: {error}"
        print(event, file=sys.__stdout__, flush=True)  # Celery redirects sys.stdout
        time.sleep(int(os.environ["BEAT_MS"]) / 1000)


def serve(application):
    """Serves a WSGI application."""
    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    run_simple("127.0.0.1", int(os.environ["PORT"]), application)
