'use strict';

// Test driver for ioredis in cluster mode. The argument is the package name: ioredis (version 5)
// or ioredis6. It expects cluster-client-port addresses.

const { security } = require('./options');
const { run, settings } = require('./driver');

const library = require(process.argv[2]);
const { Cluster } = library;

function connect(scaleReads) {
  const { username, password, tls } = security();
  const cluster = new Cluster(settings.sentinels, { scaleReads, redisOptions: { username, password, tls } });
  cluster.on('error', () => {}); // reconnection is automatic; commands report errors
  return cluster;
}

const master = connect('master');
const replicas = connect('slave');

run({
  increment: (key) => master.incr(key),
  read: (key) => master.get(key),
  readReplica: (key) => replicas.get(key),
});
