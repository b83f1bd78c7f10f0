'use strict';

// Settings, session pages and Redis clients shared by the test applications in this directory. The
// pages are documented in ../application_test.go.

const http = require('node:http');

const {
  PORT, LIFETIME, DB, SENTINELS, MASTER_NAME, CLUSTER = '', LIMIT, WORK,
} = process.env;

// Parses a comma-separated list of host:port addresses.
const addresses = (list) => list.split(',').map((address) => {
  const [host, port] = address.split(':');
  return { host, port: Number(port) };
});

const settings = {
  port: Number(PORT),
  lifetime: Number(LIFETIME), // seconds
  database: Number(DB),
  limit: Number(LIMIT),
  name: MASTER_NAME,
  sentinels: addresses(SENTINELS),
};

// Returns the status and body of a page. session.data is the stored data, if any. session.begin
// replaces the session with a new one, session.save stores it, and session.end deletes it.
async function handlePage(url, session) {
  const { pathname, searchParams } = new URL(url, 'http://localhost');
  if (pathname === '/login') {
    const data = { user: searchParams.get('user'), visits: 0 };
    await session.begin(data);
    return [200, data];
  }
  const { data } = session;
  if (!data) return [401, {}];
  if (pathname === '/logout') {
    await session.end();
  } else if (pathname === '/visit') {
    data.visits += 1;
    await session.save(data);
  }
  return [200, data];
}

// Options for ioredis and for the libraries that wrap it.
const ioredisOptions = () => ({ sentinels: settings.sentinels, name: settings.name, db: settings.database });

const ignoreError = () => {}; // clients reconnect automatically, and the pages report failures

async function connect(kind) {
  const Redis = require('ioredis');
  if (kind === 'ioredis') return new Redis(ioredisOptions()).on('error', ignoreError);
  if (kind === 'ioredis-cluster') return new Redis.Cluster(addresses(CLUSTER)).on('error', ignoreError);
  const { createSentinel } = require('redis');
  return createSentinel(nodeRedisOptions()).on('error', ignoreError).connect();
}

// Options for a node-redis Sentinel client.
const nodeRedisOptions = () => ({
  name: settings.name,
  sentinelRootNodes: settings.sentinels,
  nodeClientOptions: { database: settings.database },
});

// Runs a critical section or job by requesting the URL in WORK.
async function work(job = '') {
  const response = await fetch(`${WORK}?job=${job}`);
  if (!response.ok) throw new Error(`work request failed: ${response.status}`);
}

// Starts an HTTP server. respond returns the status and body for a request.
function serve(respond) {
  const server = http.createServer(async (req, res) => {
    const [status, page] = await respond(req, res).catch((err) => [500, { error: err.message }]);
    res.writeHead(status).end(JSON.stringify(page));
  });
  server.listen(settings.port, '127.0.0.1');
}

module.exports = { settings, handlePage, connect, ignoreError, ioredisOptions, nodeRedisOptions, work, serve };
