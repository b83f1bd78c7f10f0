"""Test driver for redis-py's asyncio client. The event loop runs in a separate thread,
because the driver blocks on standard input."""

import asyncio
import threading

from redis.asyncio.sentinel import Sentinel

import driver


class Client:
    """The driver's three operations as coroutines."""

    def __init__(self):
        sentinel = Sentinel(
            driver.SENTINELS,
            sentinel_kwargs={**driver.security("SENTINEL"), "socket_timeout": 0.5},
            **driver.security("REDIS"),
            socket_timeout=1,
        )
        self.master = sentinel.master_for(driver.MASTER_NAME)
        self.replica = sentinel.slave_for(driver.MASTER_NAME)

    async def increment(self):
        return await self.master.incr(driver.KEY)

    async def read(self):
        return await self.master.get(driver.KEY)

    async def read_replica(self):
        return await self.replica.get(driver.KEY)


async def make():
    return Client()


loop = asyncio.new_event_loop()
threading.Thread(target=loop.run_forever, daemon=True).start()


def wait(coroutine):
    return asyncio.run_coroutine_threadsafe(coroutine, loop).result()


client = wait(make())
driver.run(
    increment=lambda: wait(client.increment()),
    read=lambda: wait(client.read()),
    read_replica=lambda: wait(client.read_replica()),
)
