// The overview, and how it follows the cluster.

import assert from 'node:assert/strict';

import { sees, textOf } from './browser.js';
import { button, focus, open, page, pending, tabTo, tick, withMock } from './fixture.js';
import { problem } from './mock.js';
import { START_MS, report, waiting } from './reports.js';

withMock('a lost node shows without a reload, with the groups that depend on another', async (mock) => {
  await open(mock, 'view');
  mock.report = report({ second: 1 });
  await tick();
  await sees(page, '.charts', 'Calls 5,000/s', 'Commit time, p99 5ms');
  await sees(page, 'tbody', 'statement / Render 199 ms 42 0 account / Transfer');

  mock.report = report({ second: 2, down: [4] });
  await tick();
  await sees(page, '.hero', 'Degraded', 'node-4 is unreachable.', 'again with the same node_id,', '0 more nodes may fail', 'node-4 in 8 min 16 s');
  await sees(page, '.down', 'node-4', 'Unreachable since 13:58:18');
  await sees(page, '.charts', 'Calls 4,000/s', 'node-4 lost');
  assert.equal(await page.title(), 'Degraded · Overview · bank · casty');

  await tabTo('stop node-1');
  await page.keyboard.press('Enter');
  await sees(page, '.reason', 'Stopping node-1 would stop 4 groups.');
  const marked = await page.locator('.foot .hit').evaluateAll((tiles) => tiles.map((tile) => tile.getAttribute('title')?.split(':')[0]));
  assert.deepEqual(marked, ['Group 3', 'Group 8', 'Group 13', 'Group 18']);
});

withMock('figures are old after three seconds without an answer, and polls do not overlap', async (mock) => {
  await open(mock, 'view');
  await tick(2);
  assert.equal(mock.count('cluster'), 3);
  let answer = () => {};
  mock.faults.cluster = new Promise((resolve) => (answer = () => resolve(undefined)));
  await page.clock.runFor(2900);
  assert.equal(await textOf(page, '.outage'), '');
  await page.clock.runFor(200);
  await sees(page, 'body', 'These figures are old.', 'Was healthy', 'No answer from node-1');
  assert.equal(await pending(), 1);

  answer();
  await sees(page, 'header', 'Live from node-1');
  assert.equal(await textOf(page, '.outage'), '');
  mock.faults.cluster = [502, 'text/html', '<h1>Bad Gateway</h1>'];
  await tick(4);
  await sees(page, '.outage', 'The server answered with status 502.');
  mock.stop();
  await tick();
  await sees(page, '.outage', 'Cannot reach the node');
});

withMock('a hidden page does not poll', async (mock) => {
  const hide = (/** @type {boolean} */ value) => page.evaluate((value) => {
    Object.defineProperty(document, 'hidden', { value, configurable: true });
    document.dispatchEvent(new Event('visibilitychange'));
  }, value);
  await open(mock, 'view');
  await hide(true);
  await tick(4);
  assert.equal(mock.count('cluster'), 1);
  mock.report = report({ second: 4, down: [4] });
  await hide(false);
  await sees(page, 'h1', 'node-4 is unreachable.');
});

withMock('each state of a node and of the cluster has its words', async (mock) => {
  mock.faults.cluster = problem(503, 'cannot report: too many requests');
  await page.goto(`${mock.url}#token=view`);
  await sees(page, 'main', 'Connecting', 'Cannot report: too many requests.');

  const shows = async (/** @type {Cluster} */ next, /** @type {string[]} */ ...texts) => {
    mock.report = next;
    await tick();
    await sees(page, 'main', ...texts);
  };
  mock.faults = {};
  await shows(waiting(), 'Unknown', 'Waits for 2 more founders', 'Nothing has happened yet.');
  await shows({ ...waiting(), nodes: [] }, 'Unknown');
  const mixed = report({ down: [3, 4], second: 1 });
  mixed.nodes[1].details = null;
  mixed.nodes[4].state = 'leaving';
  await shows({ ...mixed, handlers: [] }, 'Unavailable', '8 groups have no majority', 'No details', 'Leaving', 'No handler has run');
  const backup = { name: '', started_ms: START_MS, ended_ms: START_MS, groups_done: 3, groups: 21, bytes: 2048, pause_ms: 4, error: null };
  await shows({ ...mixed, backup: { ...backup, state: 'running' } }, 'A backup is running 3 of 21 groups');
  await shows({ ...mixed, backup: { ...backup, state: 'done' } }, 'Last backup 14:00:00, 2 KiB');
  await shows({ ...mixed, backup: { ...backup, state: 'failed', error: 'cannot write' } }, 'The last backup failed', 'Cannot write.');
});

withMock('100 nodes show their problems first, and the focus stays on its node', async (mock) => {
  const large = { nodes: 100, groups: 200 };
  mock.report = report({ ...large, down: [77] });
  await open(mock, 'view');
  assert.match(await textOf(page, '.who b'), /^node-77 node-75 node-76 node-78 node-79 node-1 /);
  assert((await page.locator('main *').count()) < 1500);
  await tabTo('stop node-76');

  mock.report = report({ ...large, down: [77, 98, 99], second: 1 });
  await tick();
  assert.match(await textOf(page, '.who b'), /^node-77 node-98 node-99 /);
  assert.match(await textOf(page, '.groups li'), /^Group 96 No majority/);
  assert.equal(await focus(), 'stop node-76');

  await button('Show all 100 nodes').click();
  assert.equal(await page.locator('.who').count(), 100);
  await page.getByLabel('Filter nodes').fill('10.0.1.52:');
  assert.equal(await textOf(page, '.who b'), 'node-42');
});
