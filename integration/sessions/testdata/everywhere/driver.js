'use strict';

// The arguments are the package of the client library and "sentinel", "cluster" or "node".

const readline = require('node:readline');

const [name, mode] = process.argv.slice(2);
const library = require(name);
const login = { username: 'app', password: process.env.PASSWORD };
const nodes = process.env.NODES.split(',').map((address) => {
  const [host, port] = address.split(':');
  return { host, port: Number(port) };
});

function connectIoredis() {
  if (mode === 'cluster') return new library.Cluster(nodes, { redisOptions: login });
  const sentinelPassword = process.env.SENTINEL_PASSWORD;
  return new library.Redis({ name: 'mymaster', sentinels: nodes, sentinelPassword, ...login });
}

function connectNodeRedis() {
  if (mode === 'node') return library.createClient({ socket: nodes[0], ...login }).connect();
  if (mode === 'cluster') {
    const rootNodes = nodes.map((socket) => ({ socket }));
    return library.createCluster({ rootNodes, defaults: login }).connect();
  }
  return library.createSentinel({
    name: 'mymaster',
    sentinelRootNodes: nodes,
    sentinelClientOptions: { password: process.env.SENTINEL_PASSWORD },
    nodeClientOptions: login,
  }).connect();
}

async function main() {
  const client = await (name === 'redis' ? connectNodeRedis() : connectIoredis());

  // CODE FROM THE GUIDE

  for await (const user of readline.createInterface({ input: process.stdin })) {
    console.log(await logOutEverywhere(user).then(() => 'ok', (err) => err.message));
  }
}

main();
