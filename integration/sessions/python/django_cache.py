"""Django cache settings for django-redis."""

import os

from application import DATABASE, MASTER_NAME, SENTINELS

# SentinelClient reads from replicas, and DefaultClient from the master.
CLIENT = "SentinelClient" if "REPLICA_READS" in os.environ else "DefaultClient"

CACHE = {
    "DJANGO_REDIS_CONNECTION_FACTORY": "django_redis.pool.SentinelConnectionFactory",
    "CACHES": {"default": {
        "BACKEND": "django_redis.cache.RedisCache",
        "LOCATION": f"redis://{MASTER_NAME}/{DATABASE}",
        "OPTIONS": {
            "CLIENT_CLASS": f"django_redis.client.{CLIENT}",
            "REDIS_CLIENT_CLASS": "application.RetryingRedis",
            "SENTINELS": SENTINELS,
        },
    }},
}
