"""The settings of the Python programs: code from the client guide, which the test passes in."""

import os

password = os.environ["REDIS_PASSWORD"]
sentinel_password = os.environ["SENTINEL_PASSWORD"]

exec(os.environ["SETTINGS"])
