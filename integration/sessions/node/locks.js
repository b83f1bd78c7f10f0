'use strict';

// An application that serializes requests with a lock. The argument selects the library. Each entry
// in libraries returns a function that acquires the lock, or returns null if it is already held.

const { settings, connect, serve, work } = require('./application');

const name = 'lock';
const duration = settings.lifetime * 1000;

const libraries = {
  // This version reports client errors as events, and throws the same error for any failure to
  // lock.
  async redlock4(client) {
    const Redlock = require('redlock4');
    const redlock = new Redlock([client], { retryCount: 0 });
    let failures = 0;
    redlock.on('clientError', () => { failures += 1; });
    return async () => {
      const before = failures;
      try {
        const lock = await redlock.lock(name, duration);
        return { extend: () => lock.extend(duration), release: () => lock.unlock() };
      } catch (err) {
        if (failures > before) throw err;
        return null;
      }
    };
  },
  async redlock5(client) {
    const { default: Redlock, ResourceLockedError } = require('redlock5');
    const redlock = new Redlock([client], { retryCount: 0 });
    return async () => {
      try {
        let lock = await redlock.acquire([name], duration);
        return {
          extend: async () => { lock = await lock.extend(duration); },
          release: () => lock.release(),
        };
      } catch (err) {
        const { votesAgainst } = await err.attempts[0];
        const [reason] = votesAgainst.values();
        if (!(reason instanceof ResourceLockedError)) throw reason;
        return null;
      }
    };
  },
};

async function main() {
  const acquire = await libraries[process.argv[2]](await connect('ioredis'));
  serve(async () => {
    const lock = await acquire();
    if (!lock) return [409, {}];
    try {
      await work();
      await lock.extend();
      return [200, {}];
    } finally {
      await lock.release();
    }
  });
}

main();
