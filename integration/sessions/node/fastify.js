'use strict';

// Fastify with @fastify/session, which accepts Express stores. This uses connect-redis over
// ioredis.

const fastify = require('fastify');
const { RedisStore } = require('connect-redis8');
const { settings, handlePage, connect } = require('./application');

async function main() {
  const app = fastify();
  await app.register(require('@fastify/cookie'));
  await app.register(require('@fastify/session'), {
    store: new RedisStore({ client: await connect('ioredis') }),
    secret: 'only for this test, and at least 32 characters long',
    saveUninitialized: false,
    cookie: { secure: false, maxAge: settings.lifetime * 1000 },
  });
  app.all('/*', async (request, reply) => {
    const [status, page] = await handlePage(request.url, {
      data: request.session.data,
      begin: async (data) => {
        await request.session.regenerate();
        request.session.data = data;
        await request.session.save();
      },
      save: () => request.session.save(),
      end: () => request.session.destroy(),
    });
    return reply.code(status).send(page);
  });
  await app.listen({ port: settings.port, host: '127.0.0.1' });
}

main();
