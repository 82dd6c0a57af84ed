// Accessibility, the width of the page, and users' text, on each screen. axe-core needs a clock that runs.

import assert from 'node:assert/strict';

import { DESKTOP, PHONE, fits, isAccessible, sees } from './browser.js';
import { liveTab, open, withMock } from './fixture.js';
import { problem } from './mock.js';
import { expired, fanOut, manyStuck, mirror, report, runId, runs, summary, withFailingCalls } from './reports.js';

const { page } = liveTab;

/** Checks all rules on a light desktop, and those that depend on colours and sizes on a dark phone. */
async function check() {
  await fits(page);
  await isAccessible(page);
  await page.setViewportSize(PHONE);
  await page.emulateMedia({ colorScheme: 'dark' });
  await fits(page);
  await isAccessible(page, ['color-contrast', 'link-in-text-block', 'target-size', 'button-name', 'page-has-heading-one']);
  await page.setViewportSize(DESKTOP);
  await page.emulateMedia({ colorScheme: 'light' });
}

withMock('each screen is accessible and fits, light and dark, also on a phone', async (mock) => {
  await page.goto(`${mock.url}#token=wrong`);
  await sees(page, 'main', 'The token was rejected.');
  await check();

  mock.report = withFailingCalls(report({ down: [4] }));
  mock.report.nodes[1].details = null;
  mock.report.mirrors?.push(mirror({ name: 'm'.repeat(63), state: 'stopped', cause: 'x'.repeat(200), waiting: 123_456_789, refused: 2 }));
  await open(mock, 'operate', '#/', page);
  await page.locator('[data-key="stop node-1"]').click();
  await sees(page, '.charts', 'Failed calls');
  await check();

  await page.goto(`${mock.url}#/node?id=node-1`);
  await sees(page, '.charts', 'CPU');
  await check();
  await page.goBack();

  mock.report = report({ nodes: 100, groups: 200, down: [41, 42], second: 1 });
  await sees(page, 'main', 'Show all 100 nodes');
  await check();

  mock.report = report();
  await page.goto(`${mock.url}#/entities`);
  await sees(page, 'main', 'Most overloaded');
  await check();

  mock.entity = { runs: mock.runs.map(summary), has_more_runs: true };
  await page.goto(`${mock.url}#/entities?type=account&id=acme-042`);
  await sees(page, 'main', '"balance"', 'acme-000');
  await check();

  await page.goto(`${mock.url}#/flows`);
  await sees(page, 'main', 'until approval');
  await check();

  await page.goto(`${mock.url}#/runs`);
  await sees(page, 'main', '2 steps not undone');
  await check();

  mock.runs.push(expired());
  mock.runs[1].parent = expired();
  await page.goto(`${mock.url}#/run?type=account&id=acme-042&run=${runId(6)}`);
  await page.getByRole('button', { name: 'Search' }).click();
  await sees(page, 'main', 'timed out', 'Travel of account');
  await check();

  await page.goto(`${mock.url}#/run?type=account&id=acme-042&run=${runId(4)}`);
  await sees(page, 'main', 'This run is stuck.');
  await check();
  await page.getByRole('button', { name: 'Skip undo…' }).click();
  await check();

  mock.stuck.stuck.push(...manyStuck(30));
  await page.goto(`${mock.url}#/stuck`);
  mock.faults.cluster = problem(503, 'cannot report');
  await sees(page, 'main', 'release-hold', 'These metrics are out of date.');
  await check();
  await page.getByRole('button', { name: 'Discard 31…' }).click();
  await check();
}, liveTab);

withMock("users' text stays text, and long names fit", async (mock) => {
  const markup = `<script>alert(1)</script><img src=x onerror=alert(2)>`;
  const text = `'">${markup}${'W'.repeat(300)}`;
  const quoted = JSON.stringify(text);
  /** Puts the text into each name. @template T @param {T} value @returns {T} */
  const spoil = (value) => JSON.parse(JSON.stringify(value).replace(/node-(?=\d)|bank|account|payout|acme|release-hold|pay_out|approval|po-/g, quoted.slice(1, -1)));
  mock.stuck.stuck[0].content = { bank: 'account' };
  mock.stuck = spoil(mock.stuck);
  mock.flows = spoil(mock.flows);
  mock.runs[4].cancel = { cause: 'refused', reason: 'bank', is_forced: false, waits: false };
  mock.runs[4].stuck = 'bank';
  Object.assign(mock.runs[4], { parent: { type: 'account', id: 'acme-042', run: runId(1) }, steps: [...mock.runs[4].steps, fanOut(5)] });
  mock.runs[0].parent = { type: 'account', id: 'acme-042', run: runId(4) };
  mock.runs[4].input_error = 'bank';
  mock.runs = spoil([...mock.runs, expired()]);
  mock.runs[6].result = { Err: markup };
  mock.outcomes = spoil(mock.outcomes);
  mock.top = spoil(mock.top);
  mock.ids = spoil(mock.ids);
  mock.fields = { [text]: JSON.stringify(markup), map: `{${quoted}:[${quoted}]}` };
  mock.entity = spoil({ actor: 'bank', node: 'node-1', flows: runs(), reminders: [{ name: 'release-hold', due_ms: 0, repeats: true }] });
  mock.entity.runs = mock.runs.map(summary);

  /** @param {string[]} selectors */
  async function showsText(...selectors) {
    for (const selector of selectors) await sees(page, selector, markup);
    assert.equal(await page.locator('body script, body img').count(), 0);
    for (const size of [PHONE, { width: 900, height: 800 }, DESKTOP]) {
      await page.setViewportSize(size);
      await fits(page);
    }
  }
  mock.report = spoil(report({ nodes: 20, down: [4] }));
  await open(mock, 'operate', '#/', page);
  await showsText('.groups', '.who');
  mock.report = spoil(report({ down: [4], second: 1 }));
  await page.locator('.matrix .stop button').first().click();
  await showsText('.logo', 'h1', '.findings', '.outlook', '.who', '.reason', '.messages', '.events');
  await page.locator('.who a').first().click();
  await showsText('h1', '.facts', '.program');
  await page.goto(`${mock.url}#/entities?${new URLSearchParams({ type: text, id: `${text}-042` })}`);
  await showsText('h1', '.side > a', '.id', '.facts', '.notice', '.key', '.string', '.command', '.list', '.related');
  await page.goto(`${mock.url}#/entities`);
  await showsText('.types', '.top .list');
  await page.goto(`${mock.url}#/flows`);
  await showsText('.stuck h2', '.stuck small');
  await page.goto(`${mock.url}#/runs?${new URLSearchParams({ type: text })}`);
  await page.getByRole('button', { name: 'Cancel 4 runs…' }).click();
  await showsText('.stuck h2', '.stuck a code', '.stuck small', 'dialog li');
  /** @param {RunName} name */
  const openRun = ({ type, id, run }) => page.goto(`${mock.url}#/run?${new URLSearchParams({ type, id, run })}`);
  await openRun(mock.runs[0]);
  await page.getByRole('button', { name: 'Force cancel…' }).click();
  await showsText('h1', '.facts', '.list code', 'dialog p', 'dialog li');
  await openRun(mock.runs[4]);
  await showsText('.notice.degraded', '.notice.unknown', '.cause', '.input', '.related');
  await openRun(mock.runs[6]);
  await showsText('.outcome .string', '.account', '.input .key', '.facts code', 'dd > bdi');
  await page.goto(`${mock.url}#/stuck`);
  await page.locator('.stuck').getByRole('button', { name: 'Discard…' }).first().click();
  await showsText('.stuck h2', '.cause', '.stuck .content', 'dialog h2', 'dialog .content');
}, liveTab);
