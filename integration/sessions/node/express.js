'use strict';

// Express with express-session and connect-redis. The arguments are the connect-redis alias from
// package.json and the client: ioredis, ioredis-cluster or redis.

const express = require('express');
const session = require('express-session');
const { settings, handlePage, connect } = require('./application');

const [store, client] = process.argv.slice(2);
const library = require(store);
const RedisStore = library.RedisStore || library.default;

// Wraps a callback-based session method in a promise.
const done = (request, method) => new Promise((resolve, reject) => {
  request.session[method]((err) => (err ? reject(err) : resolve()));
});

async function main() {
  const app = express();
  app.use(session({
    store: new RedisStore({ client: await connect(client) }),
    secret: 'only for this test',
    resave: false,
    saveUninitialized: false,
    cookie: { maxAge: settings.lifetime * 1000 },
  }));
  app.use(async (req, res) => {
    const [status, page] = await handlePage(req.url, {
      data: req.session.data,
      begin: async (data) => {
        await done(req, 'regenerate');
        req.session.data = data;
        await done(req, 'save');
      },
      save: () => done(req, 'save'),
      end: () => done(req, 'destroy'),
    });
    res.status(status).json(page);
  });
  app.listen(settings.port, '127.0.0.1');
}

main();
