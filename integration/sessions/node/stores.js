'use strict';

// An application that implements sessions on top of a key-value library. The argument selects the
// library.

const { randomUUID } = require('node:crypto');
const { settings, handlePage, ignoreError, ioredisOptions, nodeRedisOptions, serve } = require('./application');

const libraries = {
  async keyv() {
    const { default: Keyv } = await import('keyv');
    const { default: KeyvRedis } = await import('@keyv/redis');
    const store = new Keyv(new KeyvRedis(nodeRedisOptions(), { throwOnErrors: true }), { throwOnErrors: true });
    store.on('error', ignoreError);
    return {
      get: (id) => store.get(id),
      set: (id, data) => store.set(id, data, settings.lifetime * 1000),
      remove: (id) => store.delete(id),
    };
  },
  async unstorage() {
    const { createStorage } = await import('unstorage');
    const { default: driver } = await import('unstorage/drivers/redis');
    const store = createStorage({ driver: driver({ ...ioredisOptions(), base: 'session', ttl: settings.lifetime }) });
    return {
      get: (id) => store.getItem(id),
      set: (id, data) => store.setItem(id, data),
      remove: (id) => store.removeItem(id),
    };
  },
};

async function main() {
  const store = await libraries[process.argv[2]]();
  serve(async (req, res) => {
    let [, id] = /\bid=([\w-]+)/.exec(req.headers.cookie) || [];
    return handlePage(req.url, {
      data: id && await store.get(id),
      begin: async (data) => {
        id = randomUUID();
        await store.set(id, data);
        res.setHeader('set-cookie', `id=${id}; Path=/; HttpOnly`);
      },
      save: (data) => store.set(id, data),
      end: () => store.remove(id),
    });
  });
}

main();
