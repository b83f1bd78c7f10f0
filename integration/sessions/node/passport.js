'use strict';

// The demo's Express and Passport application, with the current connect-redis over node-redis.

const { Readable } = require('node:stream');
const { createApp } = require('../demo/app');
const { settings, connect } = require('./application');

// Sends 64 MiB, which is more than the socket buffers hold. The client therefore decides when the
// response ends, and express-session saves the session only then.
function download(req, res) {
  req.session.downloaded = true;
  Readable.from(Array(1024).fill(Buffer.alloc(64 * 1024))).pipe(res);
}

async function main() {
  const { RedisStore } = await import('connect-redis11');
  const app = createApp(new RedisStore({ client: await connect('redis') }), settings.lifetime);
  app.get('/download', download);
  app.listen(settings.port, '127.0.0.1');
}

main();
