'use strict';

// An application that enqueues Bull jobs and runs the worker in the same process.

const Queue = require('bull');
const { ignoreError, ioredisOptions, serve, work } = require('./application');

// A worker that does not renew its job lock within this time is considered dead, and the job is
// reassigned. With the defaults this takes a minute.
const settings = { lockDuration: 10000, stalledInterval: 1000 };

const queue = new Queue('work', { redis: ioredisOptions(), settings });
queue.on('error', ignoreError);
queue.process(4, (job) => work(job.id));

serve(async (req) => {
  const number = new URL(req.url, 'http://localhost').searchParams.get('job');
  await queue.add({}, { jobId: number }); // an explicit ID deduplicates the job
  return [200, {}];
});
