'use strict';

// Better Auth with Redis storage. Users are stored in memory, and sessions only in Redis. The visit
// count is a user field, which is copied into each session.

const { settings, handlePage, connect, serve } = require('./application');

const password = 'only for this test';

async function createAuth() {
  const { betterAuth } = await import('better-auth');
  const { memoryAdapter } = await import('better-auth/adapters/memory');
  const { redisStorage } = await import('@better-auth/redis-storage');
  return betterAuth({
    baseURL: `http://127.0.0.1:${settings.port}`,
    secret: 'only for this test, and at least 32 characters long',
    database: memoryAdapter({ user: [], session: [], account: [], verification: [] }),
    secondaryStorage: redisStorage({ client: await connect('ioredis') }),
    session: { expiresIn: settings.lifetime },
    user: { additionalFields: { visits: { type: 'number', defaultValue: 0 } } },
    emailAndPassword: {
      enabled: true,
      password: { hash: async (text) => text, verify: async ({ hash, password: text }) => hash === text }, // skip hashing for speed
    },
    rateLimit: { enabled: false }, // tested in limits.js
    telemetry: { enabled: false },
  });
}

async function main() {
  const auth = await createAuth();
  serve(async (req, res) => {
    const headers = new Headers(req.headers);
    const found = await auth.api.getSession({ headers });
    return handlePage(req.url, {
      data: found && { user: found.user.name, visits: found.user.visits },
      begin: async ({ user: name }) => {
        const email = `${name}@example.com`;
        const signedUp = await auth.api.signUpEmail({ body: { name, email, password }, returnHeaders: true });
        res.setHeader('set-cookie', signedUp.headers.getSetCookie());
      },
      save: ({ visits }) => auth.api.updateUser({ headers, body: { visits } }),
      end: () => auth.api.signOut({ headers }),
    });
  });
}

main();
