"""Test driver for redis-py, using Sentinel with master_for and slave_for."""

from redis.sentinel import Sentinel

import driver

sentinel = Sentinel(
    driver.SENTINELS,
    sentinel_kwargs={**driver.security("SENTINEL"), "socket_timeout": 0.5},
    **driver.security("REDIS"),
    socket_timeout=1,  # otherwise a hung node blocks the client indefinitely
)
master = sentinel.master_for(driver.MASTER_NAME)
replica = sentinel.slave_for(driver.MASTER_NAME)

driver.run(
    increment=lambda: master.incr(driver.KEY),
    read=lambda: master.get(driver.KEY),
    read_replica=lambda: replica.get(driver.KEY),
)
