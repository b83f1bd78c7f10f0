"""Test driver for redis-py's RedisCluster. It expects cluster-client-port addresses."""

from redis.cluster import ClusterNode, RedisCluster

import driver


class Nodes:
    """Recreates the client after an error, because redis-py 4.3.4 cannot discover the new master
    after a node dies ("cannot pickle '_thread.lock' object")."""

    def __init__(self, read_from_replicas):
        self.read_from_replicas = read_from_replicas
        self.cluster = None

    def run(self, command):
        if self.cluster is None:
            self.cluster = RedisCluster(
                startup_nodes=[ClusterNode(host, port) for host, port in driver.SENTINELS],
                read_from_replicas=self.read_from_replicas,
                **driver.security("REDIS"),
                socket_timeout=1,  # otherwise a hung node blocks the client indefinitely
            )
        try:
            return command(self.cluster)
        except Exception:
            self.cluster = None
            raise


master, replicas = Nodes(False), Nodes(True)

driver.run(
    increment=lambda: master.run(lambda cluster: cluster.incr(driver.KEY)),
    read=lambda: master.run(lambda cluster: cluster.get(driver.KEY)),
    read_replica=lambda: replicas.run(lambda cluster: cluster.get(driver.KEY)),
)
