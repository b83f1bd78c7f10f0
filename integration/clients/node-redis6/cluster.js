'use strict';

// Test driver for node-redis 6 in cluster mode. It expects cluster-client-port addresses.

const { createCluster } = require('redis');
const { run, settings } = require('../node/driver');

async function connect(useReplicas) {
  const client = createCluster({
    rootNodes: settings.sentinels.map((socket) => ({ socket })),
    defaults: { password: settings.password },
    useReplicas,
    // By default, the client retries a dead master for 5 s before it refreshes the topology.
    topologyRefreshOnReconnectionAttemptStrategy: 250,
  });
  client.on('error', () => {}); // reconnection is automatic; commands report errors
  await client.connect();
  return client;
}

(async () => {
  const master = await connect(false);
  const replicas = await connect(true);
  run({
    increment: (key) => master.incr(key),
    read: (key) => master.get(key),
    readReplica: (key) => replicas.get(key),
  });
})();
