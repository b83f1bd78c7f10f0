'use strict';

// Applications with a per-user rate limit. The argument selects the library.

const { settings, connect, serve } = require('./application');

// Users are identified by IP address.
const userOf = (url) => new URL(url, 'http://localhost').searchParams.get('user');

const libraries = {
  async 'rate-limiter-flexible'(client) {
    const { RateLimiterRedis, RateLimiterRes } = require('rate-limiter-flexible');
    const limiter = new RateLimiterRedis({ storeClient: client, points: settings.limit, duration: settings.lifetime });
    serve(async (req) => {
      try {
        await limiter.consume(userOf(req.url));
        return [200, {}];
      } catch (reason) {
        if (!(reason instanceof RateLimiterRes)) throw reason;
        return [429, {}];
      }
    });
  },
  async 'rate-limit-redis'(client) {
    const express = require('express');
    const { rateLimit } = require('express-rate-limit');
    const { RedisStore } = require('rate-limit-redis');
    const app = express();
    app.use(rateLimit({
      windowMs: settings.lifetime * 1000,
      limit: settings.limit,
      keyGenerator: (req) => req.query.user,
      store: new RedisStore({ sendCommand: (...args) => client.call(...args) }),
    }));
    app.use((req, res) => { res.json({}); });
    app.listen(settings.port, '127.0.0.1');
  },
  async '@fastify/rate-limit'(client) {
    const app = require('fastify')();
    await app.register(require('@fastify/rate-limit'), {
      redis: client,
      max: settings.limit,
      timeWindow: settings.lifetime * 1000,
      keyGenerator: (request) => request.query.user,
    });
    app.all('/', async () => ({}));
    await app.listen({ port: settings.port, host: '127.0.0.1' });
  },
  // Better Auth counts requests per IP address but exempts the application's internal calls.
  async 'better-auth'(client) {
    const { betterAuth } = await import('better-auth');
    const { redisStorage } = await import('@better-auth/redis-storage');
    const auth = betterAuth({
      baseURL: `http://127.0.0.1:${settings.port}`,
      secret: 'only for this test, and at least 32 characters long',
      secondaryStorage: redisStorage({ client }),
      rateLimit: { enabled: true, window: settings.lifetime, max: settings.limit },
      advanced: { ipAddress: { ipAddressHeaders: ['x-forwarded-for'] } },
      telemetry: { enabled: false },
    });
    serve(async (req) => {
      const headers = { 'x-forwarded-for': userOf(req.url) };
      const response = await auth.handler(new Request(`http://127.0.0.1:${settings.port}/api/auth/ok`, { headers }));
      return [response.status, {}];
    });
  },
};

connect('ioredis').then((client) => libraries[process.argv[2]](client));
