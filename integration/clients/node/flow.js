'use strict';

// Adds one BullMQ flow with many children, and reports "done" with the error, if any, and the
// number of jobs that exist afterward.

const { addresses, parse, report, security } = require('./options');

const options = parse(process.argv.slice(2), {
  library: 'bullmq', name: 'mymaster', sentinels: '', children: 0,
});
const { FlowProducer, Queue } = require(options.library);

async function main() {
  const connection = { name: options.name, sentinels: addresses(options.sentinels), ...security() };
  const child = (_, n) => ({ name: 'child', queueName: 'work', data: { n } });
  const children = Array.from({ length: options.children }, child);
  let error = '';
  await new FlowProducer({ connection }).add({ name: 'parent', queueName: 'work', children })
    .catch((err) => { error = err.message; });
  const counts = await new Queue('work', { connection }).getJobCounts();
  report('done', { error, jobs: Object.values(counts).reduce((a, b) => a + b) });
}

main().then(() => process.exit(0), (err) => {
  report('fatal', { error: err.stack });
  process.exit(1);
});
