'use strict';

// Test driver for createSentinel, shared by all node-redis versions.

const { run, settings } = require('./driver');

module.exports = async ({ createSentinel }) => {
  const client = createSentinel({
    name: settings.masterName,
    sentinelRootNodes: settings.sentinels,
    sentinelClientOptions: { password: settings.sentinelPassword },
    nodeClientOptions: { password: settings.password },
    replicaPoolSize: 1, // the default of 0 disables replica reads
  });
  client.on('error', () => {}); // reconnection is automatic; commands report errors
  await client.connect();
  run({
    increment: (key) => client.incr(key),
    // client.get may read from a replica, so lease a master client.
    read: (key) => client.use((master) => master.get(key)),
    readReplica: (key) => client.get(key),
  });
};
