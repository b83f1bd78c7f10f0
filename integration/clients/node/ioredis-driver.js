'use strict';

// Test driver for ioredis and its fork iovalkey. The first argument is the package name: ioredis
// (version 5), ioredis6 or iovalkey. A second argument of "detect" enables failoverDetector.

const { security } = require('./options');
const { run, settings } = require('./driver');

const [name, detect] = process.argv.slice(2);
const library = require(name);
const Redis = library.Redis || library.default || library;

function connect(role) {
  const redis = new Redis({
    sentinels: settings.sentinels,
    name: settings.masterName,
    role,
    ...security(),
    // If enabled, +switch-master from any Sentinel triggers master discovery. Otherwise only a
    // closed connection does.
    failoverDetector: detect === 'detect',
  });
  redis.on('error', () => {}); // reconnection is automatic; commands report errors
  // With failoverDetector, ioredis stops reconnecting if +switch-master arrives while discovery
  // is already in progress, as happens after a crash.
  redis.on('end', () => redis.connect().catch(() => {}));
  return redis;
}

const master = connect('master');
const replica = connect('slave');

run({
  increment: (key) => master.incr(key),
  read: (key) => master.get(key),
  readReplica: (key) => replica.get(key),
});
