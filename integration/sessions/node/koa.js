'use strict';

// Koa with koa-session and koa-redis. The middleware saves the session after the handler returns.

const Koa = require('koa');
const { createSession } = require('koa-session');
const redisStore = require('koa-redis');
const { settings, handlePage, ignoreError, ioredisOptions } = require('./application');

const app = new Koa();
app.keys = ['only for this test'];
app.silent = true; // errors are reported as status 500
const store = redisStore(ioredisOptions()).on('error', ignoreError);
app.use(createSession({ store, maxAge: settings.lifetime * 1000 }, app));
app.use(async (ctx) => {
  const [status, page] = await handlePage(ctx.url, {
    data: ctx.session.data,
    begin: async (data) => {
      await ctx.session.regenerate();
      ctx.session.data = data;
    },
    save: async () => {},
    end: async () => { ctx.session = null; },
  });
  ctx.status = status;
  ctx.body = page;
});
app.listen(settings.port, '127.0.0.1');
