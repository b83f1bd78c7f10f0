"""The argument is "sentinel", "cluster" or "django"."""

import os
import sys

from django.conf import settings
from redis.cluster import ClusterNode, RedisCluster
from redis.sentinel import Sentinel

nodes = [(host, int(port)) for host, port in (a.split(":") for a in os.environ["NODES"].split(","))]
login = {"username": "app", "password": os.environ["PASSWORD"]}
sentinel_login = {"password": os.environ["SENTINEL_PASSWORD"]}

if sys.argv[1] == "sentinel":
    client = Sentinel(nodes, sentinel_kwargs=sentinel_login, **login).master_for("mymaster")
elif sys.argv[1] == "cluster":
    client = RedisCluster(startup_nodes=[ClusterNode(*node) for node in nodes], **login)
else:
    settings.configure(CACHES={"default": {
        "BACKEND": "django_redis.cache.RedisCache",
        "LOCATION": "redis://mymaster/0",
        "OPTIONS": {
            "CONNECTION_FACTORY": "django_redis.pool.SentinelConnectionFactory",
            "SENTINELS": nodes,
            "SENTINEL_KWARGS": sentinel_login,
            "CONNECTION_POOL_KWARGS": login,
        },
    }})

# CODE FROM THE GUIDE

for line in sys.stdin:
    try:
        log_out_everywhere(line.strip())
        print("ok", flush=True)
    except Exception as error:
        print(error, flush=True)
