// What the page of a run says about its origin, its values, its waits and its children.

import assert from 'node:assert/strict';

import { sees, textOf } from './browser.js';
import { button, open, page, tick, withMock } from './fixture.js';
import { problem } from './mock.js';
import { START_MS, expired, fanOut, run, runId, step } from './reports.js';

/** @import { Mock } from './mock.js' */

const WAITING = /** @type {const} */ ({ state: 'open', ended_ms: null });

/** Opens the page of the first run. @param {Mock} mock @param {RunDetails[]} runs */
async function show(mock, ...runs) {
  mock.runs = runs;
  await open(mock, 'operate', `#/run?type=account&id=acme-042&run=${runs[0].run}`);
  await sees(page, '.facts', runs[0].run);
}

/** Changes the displayed run, and waits for the next read. @param {Mock} mock @param {Partial<RunDetails>} change */
async function update(mock, change) {
  Object.assign(mock.runs[0], change);
  await tick(3);
}

withMock('a failed run shows its error, its input, its origin and the wait that timed out', async (mock) => {
  await show(mock, expired());
  await sees(page, '.outcome', 'Error "no approval" The run failed after step 2 (until approval) timed out.');
  await sees(page, '.input', '"cents": 12900');
  await sees(page, '.facts', 'Started by the reminder release-hold via Renew', 'Caller bank-app', 'after 22.034 s', 'Trace 4bf92f35');
  await sees(page, '.age', 'finished 13:55:10, took 12 ms timed out');
  assert.deepEqual(await page.locator('.time i').evaluateAll((bars) => bars.map((bar) => bar.className)), ['ok', 'degraded']);

  await update(mock, {
    steps: [step(1, 'call', 'bank.Book', { state: 'refused', error: 'sold out' })],
    started_by: { kind: 'run', handler: 'bank.Renew', reminder: null, run: { type: 'payout', id: 'po-1', run: runId(9) } },
  });
  await sees(page, '.outcome', 'payout/po-1187 rejected step 1 (call Book). sold out');
  assert.equal(await page.getByRole('link', { name: 'a run of' }).getAttribute('href'), `#/run?type=payout&id=po-1&run=${runId(9)}`);
});

withMock('values are exact, and an empty one differs from one that is not shown', async (mock) => {
  await show(mock, run(1, 'succeeded', { ended_ms: START_MS, input: null, result: null }));
  await sees(page, '.story', 'The flow returned no value.', 'The message has no fields.');
  await update(mock, { input: undefined, result: undefined, input_error: 'cannot show the input', result_error: 'cannot show the result' });
  await sees(page, '.story', 'Result Cannot show the result.', 'Input Cannot show the input.');

  const answer = JSON.stringify(run(1, 'succeeded', { ended_ms: START_MS, input: { id: 'BIG' }, result: { Ok: 'BIG' } }));
  mock.faults.run = [200, 'application/json', answer.replaceAll('"BIG"', '9007199254740993')];
  await tick(3);
  await sees(page, '.story', 'Result 9007199254740993', '"id": 9007199254740993');
});

withMock('an unfinished run says what it waits for', async (mock) => {
  await show(mock, run(1, 'open', { steps: [step(1, 'until', 'approval', { ...WAITING, deadline_ms: START_MS + 60_000 })] }));
  await sees(page, '.outcome', 'waiting at step 1 (until approval) for 4 min 50 s. The wait times out in 1 min.');
  await update(mock, { steps: [step(1, 'until', 'approval', { ...WAITING, deadline_ms: 2 ** 64 })] });
  assert.doesNotMatch(await textOf(page, 'main'), /times out|ends in/);
  await update(mock, { is_paused: true });
  await sees(page, 'main', 'State running, paused', 'The flow is paused.');

  mock.report.pauses = [{ type: 'payout', flow: null, since_ms: START_MS }];
  await update(mock, { is_paused: false, skip: 1, steps: [step(1, 'call', 'bank.Book', { ...WAITING, is_paused: true })] });
  await sees(page, 'main', 'while payout/po-1187 is paused', 'target paused', 'casty resume payout');
  await button('Skip answer…').click();
  await sees(page, 'dialog', 'The target is paused.');
});

withMock('children are loaded once, and again only after progress', async (mock) => {
  const parent = run(1, 'open', { steps: [fanOut(1)] });
  const child = run(2, 'open', { id: 'acme-007', flow: 'bank.Refund', parent });
  await show(mock, parent, child, run(3, 'open'));
  await sees(page, '.related', 'Refund of account/acme-007');
  await update(mock, { read_ms: START_MS + 60_000 });
  assert.equal(mock.count('runs'), 1);

  Object.assign(parent.steps[0].items ?? {}, { finished: [{ target_type: 'account', target_id: 'acme-009', state: 'refused' }] });
  await tick(3);
  await sees(page, 'ol', 'rejected: the runs of account/acme-009');
  assert.equal(mock.count('runs'), 2);
  await update(mock, { read_ms: START_MS + 63_000, round: 1, steps: [] });
  assert.equal(mock.count('runs'), 2);
  child.state = 'failed';
  await update(mock, { state: 'succeeded', ended_ms: START_MS });
  await sees(page, '.related', 'failed');

  await page.getByRole('link', { name: 'Refund' }).click();
  await sees(page, '.facts', 'a run of account/acme-042 (parent)');
  await tick(3);
  assert.equal(mock.count('runs'), 3);
});

withMock('other started runs are searched on request, and their full list keeps its parent', async (mock) => {
  const parent = expired();
  mock.faults.runs = problem(409, 'cannot list them: finalize the upgrade');
  await show(mock, parent, ...Array.from({ length: 31 }, (_, i) => run(10 + i, i ? 'open' : 'failed', { parent })));
  await tick(3);
  assert.equal(mock.count('runs'), 0);
  await button('Search').click();
  await sees(page, '.related', 'finalize the upgrade');
  await tick(6);
  assert.equal(mock.count('runs'), 1);

  mock.faults.runs = undefined;
  await button('Search again').click();
  await page.getByRole('link', { name: 'Open the full list' }).click();
  await page.getByLabel('State').selectOption('failed');
  await button('Filter').click();
  await tick();
  assert.equal(await textOf(page, '.stuck a code'), runId(10));
  await page.getByRole('link', { name: 'Remove this filter' }).click();
  await sees(page, '.stuck', parent.run);
});
