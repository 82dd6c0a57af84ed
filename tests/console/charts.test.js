// The charts, and the screen of a node.

import assert from 'node:assert/strict';

import { sees, textOf } from './browser.js';
import { button, open, page, tabTo, tick, withMock } from './fixture.js';
import { problem } from './mock.js';
import { START_MS, report, samples } from './reports.js';

/** @param {string} title */
const chart = (title) => `.chart:has(h3:text-is("${title}"))`;

/** Returns the number of separate lines in a chart. @param {string} title */
const lines = async (title) => (await page.locator(`${chart(title)} .curve`).getAttribute('d'))?.match(/M/g)?.length;

withMock('a page that opens after an incident shows it, and then reads only the newest samples', async (mock) => {
  mock.report = report({ down: [4], second: 600 });
  await open(mock, 'view');
  await sees(page, '.history .head', 'Metrics at 14:10:00', 'A node stopped reporting at 13:58:20');
  await sees(page, chart('Calls'), '4,000/s', '6,000 3,000 0', '13:20 13:40 14:00');
  await sees(page, chart('Failed calls'), '0/s', '2,400 of', '200 100 0');
  await sees(page, chart('Call time, p99'), 'Highest: 900 ms at 13:58', '1 s 500 ms 0');

  mock.report = report({ down: [4], second: 605 });
  await tick(5);
  await sees(page, '.history .head', 'Metrics at 14:10:05', '13:58:20');
  assert.deepEqual(mock.requests.filter((it) => it.startsWith('chart')), ['chart ?after_ms=0', `chart ?after_ms=${START_MS + 590_000}`]);

  await tabTo('5 min');
  await page.keyboard.press('Enter');
  await sees(page, chart('Failed calls'), '0 of', '14:06 14:08 14:10');
  assert.doesNotMatch(await textOf(page, '.history'), /stopped reporting/);
  await button('15 min').click();
  await sees(page, '[aria-pressed=true]', '15 min');

  // The loss was 705 s ago.
  const svg = page.locator(`${chart('Calls')} svg`);
  const { width } = (await svg.boundingBox()) ?? assert.fail();
  await svg.hover({ position: { x: (width * (900 - 697)) / 900, y: 20 } });
  await sees(page, '.history', 'Metrics at 13:58:', 'Failed calls 120/s');
  await page.mouse.move(0, 0);
  await sees(page, '.history', 'Metrics at 14:10:05');
});

withMock('missing samples are gaps, and a young or silent chart has its words', async (mock) => {
  mock.samples = [];
  await open(mock, 'view');
  await sees(page, '.history', 'No samples in this period');
  mock.samples = samples(mock.report).slice(-30).filter((_, i) => i !== 10);
  mock.samples[20].commit_p99_us = null;
  await tick(5);
  await sees(page, '[aria-pressed=true]', '5 min');
  assert.deepEqual([await lines('Calls'), await lines('Commit time, p99')], [2, 3]);
  mock.faults.chart = problem(503, 'cannot answer: the node stops');
  await tick(5);
  await sees(page, '.history', 'The charts are not updating: cannot answer', 'Calls 5,000/s');
});

withMock('a node shows its process and its program, and its last figures after its end', async (mock) => {
  mock.report = report({ down: [4] });
  mock.report.nodes[1].program = { id: '0b77e1aa', versions: { account: 2, payout: 1, statement: 1 } };
  await open(mock, 'view');
  await tabTo('node node-1');
  await page.keyboard.press('Enter');
  await sees(page, '.charts', 'CPU 120% of 400% (4 cores)', 'Memory 1.5 GiB of 8 GiB', 'Disk used 58 GiB of 100 GiB');
  await sees(page, '.facts', '10.0.1.11:8001', 'Up for 1 d', 'No. Stopping node-1 would stop 4 groups.');
  await sees(page, '.program', '5f3a91c2, casty 0.1.1', '1 node with a different program', 'account version 1, other nodes: 2 payout version 1 ');
  assert.equal(await page.title(), 'Degraded · node-1 · bank · casty');

  await page.goto(`${mock.url}#/node?id=node-4`);
  await sees(page, 'main', 'Unreachable since 13:58:18.', 'removes it in 8 min 18 s', 'The last sample is from 13:58:15', 'Memory 1.5 GiB');

  mock.samples = samples(mock.report, 'node-4');
  await page.goto(`${mock.url}#/node?id=gone`);
  await sees(page, 'main', 'The cluster has no node with this name.', 'Memory 1.5 GiB');
});
