// `node restate-service.js PORT` serves the workflows and the accounts that the Restate server invokes.

import { createServer } from 'node:http2';
import * as restate from '@restatedev/restate-sdk';

/**
 * @param {restate.ObjectContext<{ cents: number }>} ctx
 * @param {number} cents
 */
async function add(ctx, cents) {
  const total = ((await ctx.get('cents')) ?? 0) + cents;
  ctx.set('cents', total);
  return total;
}

const account = restate.object({ name: 'account', handlers: { add } });

/**
 * @param {restate.WorkflowContext} ctx
 * @param {import('./round.js').Job} job
 */
async function run(ctx, job) {
  if ('from' in job) {
    await ctx.objectClient(account, String(job.from)).add(-1);
    await ctx.objectClient(account, String(job.to)).add(1);
    return 0;
  }
  let sum = 0;
  for (let number = 1; number <= job.count; number++) {
    sum += await ctx.run('step', async () => number);
  }
  return sum;
}

const services = [account, restate.workflow({ name: 'job', handlers: { run } })];
// HTTP/2 keeps one stream open for a whole workflow, so no step causes a replay.
createServer(restate.createEndpointHandler({ services })).listen(Number(process.argv[2]), '127.0.0.1');
