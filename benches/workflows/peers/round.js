// The loop that times callers. `src/round.rs` has the same loop for casty.

import assert from 'node:assert/strict';
import { randomBytes, randomInt } from 'node:crypto';
import { createInterface } from 'node:readline';

/**
 * The input of a workflow. Steps return the sum of the numbers from 1 to `count`, and a transfer returns 0.
 * @typedef {{ count: number } | { from: number, to: number }} Job
 */

/**
 * Begins the workflow with this id, and waits for its result.
 * @typedef {(id: string, job: Job) => Promise<unknown>} Execute
 */

/**
 * Prints `{}`, answers each line `WORK CALLERS TARGETS SECONDS` of the input with a line of JSON, and exits at the end of the input.
 * @param {Execute} execute
 */
export async function serve(execute) {
  console.log('{}');
  for await (const line of createInterface({ input: process.stdin })) {
    const [work, callers, targets, seconds] = line.split(' ');
    const figures = await round(() => call(execute, work, Number(targets)), Number(callers), Number(seconds));
    console.log(JSON.stringify(figures));
  }
  process.exit(0);
}

/**
 * Runs one workflow, and checks its result.
 * @param {Execute} execute
 * @param {string} work `transfer` or `steps:COUNT`
 * @param {number} accounts
 */
async function call(execute, work, accounts) {
  const id = randomBytes(8).toString('hex');
  if (work === 'transfer') {
    const from = randomInt(accounts);
    assert.equal(await execute(id, { from, to: (from + 1) % accounts }), 0);
  } else {
    const count = Number(work.replace('steps:', ''));
    assert.equal(await execute(id, { count }), (count * (count + 1)) / 2);
  }
}

/**
 * Lets each caller make one call after the other, and returns the number and the times of the calls.
 * @param {() => Promise<void>} makeCall
 * @param {number} callers
 * @param {number} seconds No call begins after this time.
 */
async function round(makeCall, callers, seconds) {
  /** @type {number[]} */
  const times = [];
  const begun = performance.now();
  const elapsed = () => (performance.now() - begun) / 1e3;
  const keepCalling = async () => {
    while (elapsed() < seconds) {
      const sent = performance.now();
      await makeCall();
      times.push(performance.now() - sent);
    }
  };
  await Promise.all(Array.from({ length: callers }, keepCalling));
  const taken = elapsed();

  times.sort((first, second) => first - second);
  const calls = times.length;
  return { calls, seconds: taken, median_ms: times[Math.floor(calls / 2)], p99_ms: times[Math.floor(calls * 0.99)] };
}
