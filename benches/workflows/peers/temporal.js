// `node temporal.js PORT DATABASE_URL` runs a worker of Temporal and the callers. An eager start needs both on one connection.

import { fileURLToPath } from 'node:url';
import { Client } from '@temporalio/client';
import { DefaultLogger, NativeConnection, Runtime, Worker } from '@temporalio/worker';
import { openAccounts } from './accounts.js';
import { serve } from './round.js';

const [port, database] = process.argv.slice(2);
const taskQueue = 'bench';
// With a free slot for each caller, no task has to pass through the queue for lack of one.
const SLOTS = 256;

/** @param {number} number */
async function step(number) {
  return number;
}

Runtime.install({ logger: new DefaultLogger('ERROR') });
const connection = await NativeConnection.connect({ address: `127.0.0.1:${port}` });
const worker = await Worker.create({
  connection,
  taskQueue,
  workflowsPath: fileURLToPath(new URL('temporal-workflows.js', import.meta.url)),
  activities: { step, add: openAccounts(database) },
  maxConcurrentWorkflowTaskExecutions: SLOTS,
  maxConcurrentActivityTaskExecutions: SLOTS,
});
const client = new Client({ connection });
const options = { taskQueue, requestEagerStart: true, workflowTaskTimeout: 120_000 };
await worker.runUntil(() => serve((workflowId, job) => client.workflow.execute('run', { ...options, workflowId, args: [job] })));
