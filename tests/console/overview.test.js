// The overview, and how it follows the cluster.

import assert from 'node:assert/strict';

import { sees, textOf } from './browser.js';
import { button, focus, open, page, pending, tabTo, tick, withMock } from './fixture.js';
import { problem } from './mock.js';
import { START_MS, mirror, report, waiting, withFailingCalls } from './reports.js';

withMock('a lost node shows without a reload, with the groups that depend on another', async (mock) => {
  await open(mock, 'view');
  mock.report = report({ second: 1 });
  await tick();
  await sees(page, '.nodes', 'node-1 10.0.1.11:8001 25,000 2 ms 58%');

  mock.report = report({ second: 2, down: [4] });
  await tick();
  await sees(page, '.hero', 'Degraded', 'node-4 is unreachable.', 'again with the same node_id,', 'No other node may fail.', 'node-4 in 8 min 16 s');
  await sees(page, '.down', 'node-4', 'Unreachable since 13:58:18');
  assert.equal(await page.title(), 'Degraded · Overview · bank · casty');

  await tabTo('stop node-1');
  await page.keyboard.press('Enter');
  await sees(page, '.reason', 'Stopping node-1 would stop 4 groups.');
  const marked = await page.locator('.foot .hit').evaluateAll((tiles) => tiles.map((tile) => tile.getAttribute('title')?.split(':')[0]));
  assert.deepEqual(marked, ['Group 3', 'Group 8', 'Group 13', 'Group 18']);
});

withMock('the heading and the findings say each thing once', async (mock) => {
  mock.report = withFailingCalls(report({ down: [4] }));
  await open(mock, 'view');
  await sees(page, '.findings', 'Start node-4 again', '25 % of the calls of bank::Deposit to account fail.');
  const hero = await textOf(page, '.hero');
  assert.deepEqual([hero.match(/is unreachable/g)?.length, hero.match(/may fail/g)?.length], [1, 1]);

  const [text, remedy] = ['2 of 21 groups cannot store writes.', 'Enlarge the disk.'];
  mock.report.health = { status: 'unavailable', headline: text, advice: remedy, may_fail: null, findings: [{ kind: 'no_space_for_writes', status: 'unavailable', text, remedy }] };
  await tick();
  await sees(page, 'h1', text, remedy);
  assert.equal(await page.locator('.findings li').count(), 0);
});

withMock('failing calls come first with their causes, beside the time of their handlers', async (mock) => {
  await open(mock, 'view');
  await sees(page, '.messages', 'handlers since the start');
  assert.match(await textOf(page, '.messages tbody'), /^statement \/ Render – 42 192 ms 199 ms – 199 ms – account \/ Transfer/);

  mock.report = withFailingCalls(report({ second: 1 }));
  // No handler has run for these calls.
  mock.report.calls.push({ ...mock.report.calls[0], message: 'bank.Close', calls: 5, failed: 5, causes: { refused: 5 } });
  await tick();
  await sees(page, '.messages .down', 'account / Deposit 90,000 timed out, 1,800 rejected by overload 25% 6,120 2.1 ms >1 s 6,120 100 µs');
  assert.match(await textOf(page, '.messages tbody p'), /^account \/ Deposit account \/ Balance statement \/ Close statement \/ Render /);
  await sees(page, '.messages', 'handlers in the last 1 s', '5 refused 100%', 'payout / Submit – – – – 118 5 ms 3');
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
  await sees(page, 'body', 'These metrics are out of date.', 'Was healthy', 'No answer from node-1');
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
  await shows(waiting(), 'Unknown', 'Waiting for 2 more founders', 'Nothing has happened yet.');
  await shows({ ...waiting(), nodes: [] }, 'Unknown');
  const mixed = report({ down: [3, 4], second: 1 });
  mixed.nodes[1].details = null;
  mixed.nodes[4].state = 'leaving';
  await shows({ ...mixed, handlers: [], calls: [] }, 'Unavailable', '8 of 21 groups have no majority', 'No details', 'Leaving', 'No handler has run');
  const backup = { name: '', started_ms: START_MS, ended_ms: START_MS, groups_done: 3, groups: 21, bytes: 2048, pause_ms: 4, error: null };
  await shows({ ...mixed, backup: { ...backup, state: 'running' } }, 'A backup is running 3 of 21 groups');
  await shows({ ...mixed, backup: { ...backup, state: 'done' } }, 'Last backup 12 h ago 2026-01-15T02-00-00Z on node-2, 3 GiB');
  const failed = { ...backup, state: /** @type {const} */ ('failed'), error: 'cannot write' };
  await shows({ ...mixed, backup: failed, last_backup: null }, 'A backup on node-1 failed', 'Cannot write.', 'Last backup None recorded');
  await shows({ ...mixed, backup: { ...failed, started_ms: 0 } }, '12 h ago');
  assert.doesNotMatch(await textOf(page, '.outlook'), /failed/);
});

withMock('the line of the archive follows the report, and a cluster without an archive has none', async (mock) => {
  await open(mock, 'view');
  await sees(page, '.outlook', 'Archive The last point is 6 seconds old.', 'Verified 9 hours ago. Encrypted.', 'Last backup');
  mock.report = { ...report({ second: 1 }), archive: { summary: 'No point can be restored yet.' } };
  await tick();
  await sees(page, '.outlook', 'Archive No point can be restored yet.');
  mock.report = { ...report({ second: 2 }), archive: null, last_backup: null };
  await tick();
  await sees(page, '.outlook', 'None recorded');
  assert.doesNotMatch(await textOf(page, '.outlook'), /Archive/);
});

withMock('each mirror shows its state and its figures, and the text of a sink stays text', async (mock) => {
  await open(mock, 'view');
  await sees(page, '.mirrors', 'reports Following The copy is complete. Lag 0.3 s Waiting rows 41 Rejected rows 0');
  const mirrors = [
    mirror({ state: 'failing', cause: 'the sink fails: <img src=x>', lag_ms: 125_000, waiting: 9000 }),
    mirror({ name: 'search', state: 'copying', is_complete: false }),
    mirror({ name: 'audit', refused: 2 }),
    mirror({ name: 'old', state: 'retired', cause: 'an operator has retired it' }),
  ];
  mock.report = { ...report({ second: 1 }), mirrors };
  await tick();
  await sees(page, '.mirrors', 'reports Failing The sink fails: <img src=x>. Lag 2 min 5 s Waiting rows 9,000');
  await sees(page, '.mirrors', 'search Copying The copy has read 1,200 rows.', 'casty mirror refused audit', 'Rejected rows 2');
  assert.equal(await textOf(page, '.mirrors li:last-child'), 'old Retired An operator has retired it.');

  mock.report = { ...report({ second: 2 }), last_backup: null };
  delete mock.report.mirrors;
  await tick();
  await sees(page, '.outlook', 'None recorded');
  assert.equal(await page.locator('.mirrors').count(), 0);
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

withMock('each node shows its build, and the canary is marked', async (mock) => {
  for (const [i, node] of mock.report.nodes.entries()) Object.assign(node, { build: i ? 'v1' : 'v2', is_canary: !i });
  await open(mock, 'view');
  await sees(page, '.nodes', 'Canary, build v2', 'Build v1');
  await page.getByRole('link', { name: 'node-1', exact: true }).click();
  await sees(page, '.facts', 'Build v2 (canary)');
});
