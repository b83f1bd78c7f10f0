"""Django cache settings for django-redis."""

from application import DATABASE, MASTER_NAME, RETRY_OPTIONS, SENTINELS

CACHE = {
    # With this factory every client reads from the master. SentinelClient reads from replicas.
    "DJANGO_REDIS_CONNECTION_FACTORY": "django_redis.pool.SentinelConnectionFactory",
    "CACHES": {"default": {
        "BACKEND": "django_redis.cache.RedisCache",
        "LOCATION": f"redis://{MASTER_NAME}/{DATABASE}",
        "OPTIONS": {"SENTINELS": SENTINELS, "CONNECTION_POOL_KWARGS": RETRY_OPTIONS},
    }},
}
