'use strict';

// An application that adds and runs BullMQ jobs of every kind, and follows them with QueueEvents.
// It regularly reports "progress" with the number of completed jobs of each kind.
//
// On SIGHUP it reconnects through --next-sentinels, as if it had been redeployed. On SIGTERM it
// stops adding jobs, drains its queues, and reports "done" with the problems that it has found.

const { setTimeout: sleep } = require('node:timers/promises');
const { addresses, parse, report, security } = require('./options');

const options = parse(process.argv.slice(2), {
  library: 'bullmq', name: 'mymaster', sentinels: '', 'next-sentinels': '',
});
const { FlowProducer, Queue, QueueEvents, Worker } = require(options.library);

const INTERVAL_MS = 40; // between two rounds of jobs
const DELAY_MS = 1500; // longer than a failover, so that delayed jobs span it
const DRAIN_MS = 20000;
// Prioritized jobs run only while no other job is waiting, so a worker that falls behind would never
// reach them. No jobs are added while this many are pending.
const MAX_PRIORITIZED = 10;

const acknowledged = []; // IDs of the jobs that were added to the queue "work"
const ranked = []; // jobs added to the queue "ranked", which has no worker until the end
const runs = new Map(); // number of successful runs, by job ID
const stalls = new Map(); // number of "stalled" events, by job ID
const completions = new Map(); // number of "completed" events, by job ID
const completed = { plain: 0, delayed: 0, prioritized: 0, retried: 0, flow: 0, repeated: 0 };
const errors = {}; // number of errors, by message
const problems = [];
let lastEventId = '0-0';
let signal;

const increment = (map, key) => map.set(key, (map.get(key) ?? 0) + 1);

function onError({ message }) {
  errors[message] = (errors[message] ?? 0) + 1;
}

// Runs a job, and returns its name.
async function processJob(job) {
  if (job.name === 'retried' && job.attemptsMade === 0) throw new Error('the first attempt fails');
  if (job.name === 'delayed' && Date.now() < job.timestamp + DELAY_MS) {
    problems.push(`${job.id} ran early`);
  }
  if (job.name === 'flow') {
    const results = Object.values(await job.getChildrenValues()).join();
    if (results !== 'child,child') problems.push(`${job.id} ran with the results [${results}]`);
  }
  increment(runs, job.id);
  return job.name;
}

function follow(events) {
  const on = (name, handle) => events.on(name, (event, id) => {
    const [before, now] = [lastEventId, id].map((text) => text.split('-').map(Number));
    if ((now[0] - before[0] || now[1] - before[1]) <= 0) {
      problems.push(`event ${id} followed event ${lastEventId}`);
    }
    lastEventId = id;
    handle(event);
  });
  on('stalled', ({ jobId }) => increment(stalls, jobId));
  on('failed', ({ jobId, failedReason }) => problems.push(`${jobId} failed: ${failedReason}`));
  on('completed', ({ jobId, returnvalue }) => {
    increment(completions, jobId);
    if (returnvalue in completed) completed[returnvalue] += 1;
  });
}

// Connects with the configuration in docs/guides/clients.md.
function connect(sentinelList) {
  const { name } = options;
  const sentinels = addresses(sentinelList);
  const { password, sentinelPassword } = security();

  const connection = { name, sentinels, sentinelPassword, password };
  const queue = new Queue('work', { connection });
  const flows = new FlowProducer({ connection });
  const events = new QueueEvents('work', { connection, lastEventId });
  const worker = new Worker('work', processJob, {
    connection, concurrency: 4, lockDuration: 5000, stalledInterval: 1000,
  });
  for (const client of [queue, flows, events, worker]) client.on('error', onError);

  follow(events);
  const backlog = new Queue('ranked', { connection }).on('error', onError);
  const close = () => Promise.all([queue, flows, events, worker, backlog].map((c) => c.close()));
  return { connection, queue, flows, backlog, close };
}

// Adds one job of each kind. Explicit IDs prevent duplicates when ioredis resends commands.
async function addRound({ queue, flows, backlog }, round) {
  const add = async (kind, opts) => {
    const { id } = await queue.add(kind, { round }, { ...opts, jobId: `${kind}-${round}` });
    acknowledged.push(id);
  };
  const node = (name, jobId) => ({ name, queueName: 'work', opts: { jobId } });
  const children = [node('child', `left-${round}`), node('child', `right-${round}`)];
  const priority = 1 + ((round * 7) % 10);
  await Promise.all([
    add('plain'),
    add('delayed', { delay: DELAY_MS }),
    add('prioritized', { priority }),
    add('retried', { attempts: 2, backoff: 100 }),
    flows.add({ ...node('flow', `flow-${round}`), children })
      .then((flow) => acknowledged.push(...[flow, ...flow.children].map(({ job }) => job.id))),
    backlog.add('ranked', {}, { priority, jobId: `ranked-${round}` })
      .then(({ id }) => ranked.push({ id, priority })),
  ].map((added) => added.catch(onError)));
}

// Polls until missing returns an empty list, and records a problem if that takes too long.
async function drain(what, missing) {
  const deadline = Date.now() + DRAIN_MS;
  while (missing().length > 0 && Date.now() < deadline) await sleep(20);
  if (missing().length > 0) problems.push(`${what}: ${missing()}`);
}

// Checks that each job has completed once, and was run again only if it had stalled.
async function checkWork({ queue }) {
  await drain('no "completed" event', () => acknowledged.filter((id) => !completions.has(id)));
  const stored = new Set(await queue.getRanges(['completed'], 0, -1));
  for (const id of acknowledged) {
    if (!runs.has(id) || !stored.has(id)) problems.push(`${id} was lost`);
  }
  for (const [id, n] of completions) {
    if (n > 1) problems.push(`${id} completed ${n} times`);
    if (runs.get(id) > 1 + (stalls.get(id) ?? 0)) problems.push(`${id} ran ${runs.get(id)} times`);
  }
  const schedulers = await queue.getJobSchedulers();
  if (schedulers.length !== 1) problems.push(`${schedulers.length} job schedulers`);
  if ((await queue.getWorkers()).length !== 1) problems.push('getWorkers misses the worker');
}

// Checks that the backlog runs by priority, and in order of arrival within a priority.
async function checkBacklog({ connection }) {
  const order = new Set();
  const worker = new Worker('ranked', async ({ id }) => { order.add(id); }, { connection });
  worker.on('error', onError);
  const want = ranked.sort((a, b) => a.priority - b.priority).map(({ id }) => id);
  await drain('did not run', () => want.filter((id) => !order.has(id)));
  await worker.close();
  const got = [...order].filter((id) => want.includes(id));
  if (got.join() !== want.join()) problems.push(`the backlog ran in the order ${got}`);
}

async function main() {
  for (const name of ['SIGHUP', 'SIGTERM']) process.on(name, () => { signal = name; });
  let app = connect(options.sentinels);
  await app.queue.upsertJobScheduler('clock', { every: 200 }, { name: 'repeated' });
  for (let round = 1; signal !== 'SIGTERM'; round += 1) {
    if (signal === 'SIGHUP') {
      signal = undefined;
      await app.close();
      app = connect(options['next-sentinels']);
      report('redeployed');
    }
    const pending = acknowledged.filter((id) => id.startsWith('prioritized') && !completions.has(id));
    if (pending.length < MAX_PRIORITIZED) await addRound(app, round);
    report('progress', { completed });
    await sleep(INTERVAL_MS);
  }
  await Promise.all([checkWork(app), checkBacklog(app)]);
  await app.close();
  report('done', { jobs: acknowledged.length + ranked.length, stalled: stalls.size, errors, problems });
}

main().then(() => process.exit(0), (err) => {
  report('fatal', { error: err.stack });
  process.exit(1);
});
