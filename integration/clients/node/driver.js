'use strict';

// Shared workload of the Node.js test drivers. See ../go/driver/driver.go for the protocol.

const readline = require('node:readline');

const intervalMs = Number(process.env.BEAT_MS || 100);
const replicaReads = 20;

const settings = {
  sentinels: (process.env.SENTINELS || '').split(',').map((address) => {
    const colon = address.lastIndexOf(':');
    return { host: address.slice(0, colon), port: Number(address.slice(colon + 1)) };
  }),
  masterName: process.env.MASTER_NAME,
  password: process.env.REDIS_PASSWORD,
  sentinelPassword: process.env.SENTINEL_PASSWORD || undefined,
  key: process.env.COUNTER_KEY,
};

const emit = (...fields) => process.stdout.write(`${fields.join(' ')}\n`);

// increment(key), read(key) and readReplica(key) wrap the client library and return promises.
// readReplica is omitted if the library cannot read from replicas.
async function runWorkload({ increment, read, readReplica }) {
  const { key } = settings;

  async function report(event, failed, action) {
    try {
      emit(event, await action(key));
    } catch (err) {
      emit(failed, String(err && err.message).replaceAll('\n', ' '));
    }
  }

  async function handle(request) {
    if (request === 'read') return report('read', 'read fail', read);
    if (!readReplica) return emit('replica none');
    for (let i = 1; i < replicaReads; i += 1) await readReplica(key).catch(() => {});
    return report('replica', 'replica fail', readReplica);
  }

  await increment(key);
  emit('ready', await read(key));
  const requests = [];
  let ended = false;
  let wake = () => {};
  const input = readline.createInterface({ input: process.stdin });
  input.on('line', (line) => { requests.push(line.trim()); wake(); });
  input.on('close', () => { ended = true; wake(); });

  // Sleeps until the next increment is scheduled or a request arrives.
  const pause = (ms) => new Promise((resolve) => {
    const timer = setTimeout(resolve, ms);
    wake = () => { clearTimeout(timer); resolve(); };
    if (requests.length > 0 || ended) wake();
  });

  let next = performance.now();
  while (true) {
    await pause(Math.max(0, next - performance.now()));
    const request = requests.shift();
    if (request === 'quit' || (ended && request === undefined)) break;
    if (request !== undefined) {
      await handle(request);
    } else if (performance.now() >= next) {
      next = performance.now() + intervalMs;
      await report('ack', 'fail', increment);
    }
  }
  emit('done');
  process.exit(0);
}

// Runs the workload and exits with status 1 if startup fails.
function run(client) {
  runWorkload(client).catch((err) => {
    process.stderr.write(`${err.stack}\n`);
    process.exit(1);
  });
}

module.exports = { run, settings };
