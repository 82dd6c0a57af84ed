// The workflow that the worker of Temporal bundles.

import { proxyActivities } from '@temporalio/workflow';

// Local activities would not do: the next one begins before the result of the last one is stored.
const { step, add } = proxyActivities({ startToCloseTimeout: '5 minutes', allowEagerDispatch: true });

/** @param {import('./round.js').Job} job */
export async function run(job) {
  if ('from' in job) {
    await add(job.from, -1);
    await add(job.to, 1);
    return 0;
  }
  let sum = 0;
  for (let number = 1; number <= job.count; number++) {
    sum += await step(number);
  }
  return sum;
}
