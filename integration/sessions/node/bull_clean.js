'use strict';

// Adds the given number of delayed jobs to a Bull queue and removes them with one call of clean.
// Prints how many jobs it removed, and how many are left.

const Queue = require('bull');
const { ioredisOptions } = require('./application');

async function main(count) {
  const queue = new Queue('backlog', { redis: ioredisOptions() });
  const job = { data: { padding: 'x'.repeat(500) }, opts: { delay: 3600000, timestamp: 1 } };
  for (let added = 0; added < count; added += 100) {
    await queue.addBulk(Array.from({ length: 100 }, () => job));
  }
  const removed = await queue.clean(0, 'delayed');
  console.log(removed.length, await queue.count());
  await queue.close();
}

main(Number(process.argv[2])).catch((error) => {
  console.error(error.message);
  process.exit(1);
});
