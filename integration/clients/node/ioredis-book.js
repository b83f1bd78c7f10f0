'use strict';

// Test driver that appends consecutive numbers to a list with ioredis, and reports each number that
// was acknowledged. ioredis never resends a command, so the list shows every lost or doubled write.

const Redis = require('ioredis');
const { security } = require('./options');
const { run, settings } = require('./driver');

const redis = new Redis({
  sentinels: settings.sentinels,
  name: settings.masterName,
  ...security(),
  autoResendUnfulfilledCommands: false,
  commandTimeout: 2000, // a command that is not resent would otherwise stay pending forever
});
redis.on('error', () => {}); // reconnection is automatic; commands report errors

let last = 0;

async function append(key) {
  last += 1;
  await redis.rpush(key, last);
  return last;
}

run({ increment: append, read: (key) => redis.llen(key) });
