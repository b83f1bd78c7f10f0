"""Queue consumers using redis-py. They block on BLPOP and report the popped elements on exit."""

import argparse
import json
import signal
import sys
import threading
import time

from redis.exceptions import RedisError
from redis.sentinel import Sentinel


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--sentinels", required=True)
    parser.add_argument("--queues", nargs="+", required=True)
    parser.add_argument("--workers", type=int, default=3)
    options = parser.parse_args()

    addresses = [tuple(a.rsplit(":", 1)) for a in options.sentinels.split(",")]
    sentinel = Sentinel([(host, int(port)) for host, port in addresses], socket_timeout=0.5)
    master = sentinel.master_for("mymaster", socket_timeout=5)
    running, taken, errors = threading.Event(), [], []
    running.set()

    def work():
        while running.is_set():
            try:
                element = master.blpop(options.queues, timeout=1)
            except RedisError as error:
                errors.append(f"{type(error).__name__}: {error}")
                time.sleep(0.01)
                continue
            if element is not None:
                taken.append(element[1].decode())

    def end(_signal, _frame):
        running.clear()

    signal.signal(signal.SIGTERM, end)
    threads = [threading.Thread(target=work) for _ in range(options.workers)]
    for thread in threads:
        thread.start()
    print(json.dumps({"event": "started"}), flush=True)
    for thread in threads:
        thread.join()
    print(json.dumps({"event": "done", "taken": taken, "errors": errors}), flush=True)
    return 0


sys.exit(main())
