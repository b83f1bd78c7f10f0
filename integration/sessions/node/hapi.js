'use strict';

// Hapi with yar sessions stored in a catbox-redis cache.

const Hapi = require('@hapi/hapi');
const { Engine } = require('@hapi/catbox-redis');
const { settings, handlePage, ioredisOptions } = require('./application');

async function main() {
  const server = Hapi.server({
    port: settings.port,
    host: '127.0.0.1',
    cache: [{ name: 'sessions', provider: { constructor: Engine, options: ioredisOptions() } }],
  });
  await server.register({
    plugin: require('@hapi/yar'),
    options: {
      cache: { cache: 'sessions', expiresIn: settings.lifetime * 1000 },
      maxCookieSize: 0, // store no session data in the cookie
      storeBlank: false,
      cookieOptions: { password: 'only for this test, and at least 32 characters long', isSecure: false },
    },
  });
  server.route({
    method: '*',
    path: '/{page?}',
    handler: async ({ url, yar }, h) => {
      const save = async (data) => {
        yar.set('data', data);
        await yar.commit(h);
      };
      const [status, page] = await handlePage(url, {
        data: yar.get('data'),
        begin: async (data) => {
          yar.reset();
          await save(data);
        },
        save,
        end: async () => yar.reset(),
      });
      return h.response(page).code(status);
    },
  });
  await server.start();
}

main();
