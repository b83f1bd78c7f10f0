'use strict';

// Runs app.js against the cluster that "make up" starts, first without and then with a session
// policy. This program plays the browsers, an attacker, the application's slow backend and the
// operator. For other ports, set SENTINELS to a comma-separated list of host:port addresses.

const { once } = require('node:events');
const http = require('node:http');
const { RedisStore } = require('connect-redis');
const Redis = require('ioredis');
const { createApp } = require('./app');

const POLICY = 'SESSION POLICY SET web PREFIX sess: OWNER @json/passport/user TOMBSTONE 86400 MAXAGE 43200';

const { SENTINELS = '127.0.0.1:26379,127.0.0.1:26380,127.0.0.1:26381' } = process.env;

const redis = new Redis({
  name: 'mymaster',
  sentinels: SENTINELS.split(',').map((address) => {
    const [host, port] = address.split(':');
    return { host, port: Number(port) };
  }),
});

const site = http.createServer(createApp(new RedisStore({ client: redis }), 1800));
const backend = http.createServer();
const url = (server) => `http://127.0.0.1:${server.address().port}`;
const command = (line) => redis.call(...line.split(' '));

// Requests a page with the browser's cookie, and reports whether the user is logged in.
async function request(browser, method, path) {
  const response = await fetch(url(site) + path, { method, headers: { cookie: browser.cookie } });
  await response.text();
  if (!response.ok && response.status !== 401) throw new Error(`${path}: ${response.statusText}`);
  browser.cookie = response.headers.get('set-cookie')?.split(';')[0] ?? browser.cookie;
  return response.ok;
}

const logIn = (browser) => request(browser, 'POST', '/login?user=42&password=secret');
const logOut = (browser) => request(browser, 'POST', '/logout');

// Prints what has happened and which browsers are logged in.
async function report(event, browsers) {
  const names = [];
  for (const browser of browsers) {
    if (await request(browser, 'GET', '/')) names.push(browser.name);
  }
  console.log(`  ${event.padEnd(45)}logged in: ${names.join(', ') || 'none'}`);
}

// Calls action while a request from the browser is waiting for the backend.
async function duringRequest(browser, action) {
  const page = request(browser, 'POST', '/slow');
  const [, backendResponse] = await once(backend, 'request');
  await action();
  backendResponse.end();
  await page;
}

// Calls action while the application, having loaded the session, waits for the body of a POST.
async function duringUpload(browser, action) {
  const headers = { cookie: browser.cookie, 'content-type': 'application/json' };
  const upload = http.request(`${url(site)}/visit`, { method: 'POST', headers });
  upload.write('{');
  const [received] = await once(site, 'request');
  await once(received, 'resume');
  await action();
  upload.end('}');
  const [response] = await once(upload, 'response');
  await once(response.resume(), 'end');
}

// Logs in from two browsers, logs out from the first, and returns the browsers.
async function logInAndOut() {
  const browsers = ['laptop', 'phone'].map((name) => ({ name, cookie: '' }));
  await Promise.all(browsers.map(logIn));
  await duringRequest(browsers[0], () => logOut(browsers[0]));
  await report('The laptop logs out during a slow request', browsers);
  return browsers;
}

// Adds an attacker with a copy of the phone's cookie, whose POST ends after the sessions have.
async function attack(browsers, event, endSessions) {
  const attacker = { ...browsers[1], name: 'attacker' };
  browsers.push(attacker);
  await duringUpload(attacker, async () => {
    await report('A stolen cookie is used for a slow POST', browsers);
    await endSessions();
  });
  await report(`${event}, then the POST ends`, browsers);
}

async function withoutPolicy() {
  console.log('Without a policy');
  const browsers = await logInAndOut();
  const [laptop, phone] = browsers;
  await attack(browsers, 'Every browser logs out', () => Promise.all([laptop, phone].map(logOut)));
  await Promise.all(browsers.map(logOut));
}

async function withPolicy() {
  console.log(POLICY);
  await command(POLICY);
  try {
    const browsers = await logInAndOut();
    await attack(browsers, 'SESSION REVOKE web 42', () => command('SESSION REVOKE web 42'));
    await logIn(browsers[1]);
    await report('The phone logs in again', browsers);
    await logOut(browsers[1]);
  } finally {
    await command('SESSION POLICY DEL web');
  }
}

async function main() {
  await once(redis, 'ready').catch(() => {
    throw new Error('Cannot reach the cluster. Run "make up", or set SENTINELS to its Sentinel addresses.');
  });
  if ((await command('SESSION POLICY LIST')).length > 0) {
    throw new Error('The demo needs a cluster without session policies; see SESSION POLICY LIST.');
  }
  await Promise.all([site, backend].map((server) => once(server.listen(0, '127.0.0.1'), 'listening')));
  process.env.WORK = url(backend);
  await withoutPolicy();
  await withPolicy();
}

main().then(() => process.exit(0), (err) => {
  console.error(err.message);
  process.exit(1);
});
