"""redis-py on its own."""

import os

from driver import repeat
from settings import client

KEY = os.environ["COUNTER_KEY"]


def increment():
    written = client.incr(KEY)
    if int(client.get(KEY) or 0) < written:
        raise ValueError("stale read")
    return written


repeat(increment)
