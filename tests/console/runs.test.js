// The list of runs, the page of a run, and their actions.

import assert from 'node:assert/strict';

import { eventually, newTab, sees, textOf } from './browser.js';
import { browser, button, focus, open, page, settled, tick, withMock } from './fixture.js';
import { problem } from './mock.js';
import { START_MS, fanOut, flows, run, runId, runs, step, stuck, summary } from './reports.js';

/** @import { Mock } from './mock.js' */

const [OPEN, BOUND, QUEUED, UNDOING, CANCELLED] = [1, 2, 3, 4, 5].map((number) => ({ type: 'account', id: 'acme-042', run: runId(number) }));
const OLDER = { type: 'account', id: 'acme-007', run: 'pay_out' };

const address = (/** @type {Record<string, string>} */ name) => `#/run?${new URLSearchParams(name)}`;
const link = (/** @type {string} */ name) => page.getByRole('link', { name, exact: true });
const buttons = () => textOf(page, '.title button');
const lists = (/** @type {string[]} */ ...names) => eventually(async () => assert.equal(await textOf(page, '.stuck a code'), names.join(' ')));
const toasts = (/** @type {string} */ text) => eventually(async () => assert.equal(await textOf(page, '.toast'), text));

/** Returns the bodies of the requests to a path. @param {Mock} mock @param {string} path */
const sent = (mock, path) => mock.requests.filter((it) => it.startsWith(`${path} `)).map((it) => JSON.parse(it.slice(path.length)));

/** Opens the dialog of an action, checks its text, and confirms. @param {string} name @param {string[]} texts */
async function confirm(name, ...texts) {
  await button(`${name}…`).click();
  await sees(page, 'dialog', ...texts);
  await button(name).click();
}

withMock('each count leads to its runs', async (mock) => {
  const count = { ...flows()[0], flow: 'bank.Travel', step: null, stuck: 0 };
  mock.flows.flows.push({ ...count, kind: 'queued', runs: 3 }, { ...count, kind: 'undoing', runs: 4 }, { ...count, kind: 'attempt', step: 'hold', runs: 5 });
  await open(mock, 'inspect', '#/flows');
  await sees(page, 'main', 'Queued', 'Undoing', 'attempt hold', '12 runs');
  assert.equal(await link('12 runs').count(), 0);
  for (const [name, of] of /** @type {const} */ ([['3 runs', QUEUED], ['4 runs', UNDOING], ['5 runs', OPEN], ['1,284 runs', OLDER]])) {
    await link(name).click();
    await lists(of.run);
    await page.goBack();
  }
  assert(mock.requests.includes('runs ?type=account&flow=bank.PayOut&step=approval&state=open&newest_first=true&limit=50'));
  await link('List all runs').click();
  await sees(page, '.stuck', 'PayOut version 2 pay_out of account/acme-007', 'running past the point of no return', 'undoing stuck', 'cancelled 2 steps not undone');
});

withMock('each flow has its rate and its outcomes, which lead to their runs', async (mock) => {
  await open(mock, 'inspect', '#/flows');
  await sees(page, '.outcomes', 'Travel of account', '9,120 succeeded 311 failed 1 cancelled', '84 a minute', '1 not fully undone');
  await link('1 cancelled').click();
  await lists(CANCELLED.run);
  await page.goBack();
  mock.faults.outcomes = problem(409, 'cannot read single runs: upgrade all nodes');
  await button('Refresh').click();
  await sees(page, '.outcomes', 'Incomplete. Cannot read single runs');
});

withMock('the time line of a run places its steps, and leads to its parent and its children', async (mock) => {
  Object.assign(mock.runs[5], { parent: OPEN, round: 1499, steps: [...mock.runs[5].steps, fanOut()] });
  await open(mock, 'inspect', address(CANCELLED));
  await sees(page, 'main', 'round 1,500', '3. children refunds 1,200 items, 700 succeeded, 1 not undone in doubt:', 'partly');
  const starts = await page.locator('.time i').evaluateAll((bars) => bars.map((bar) => bar.getBoundingClientRect().left));
  assert(starts.length === 3 && starts[0] < starts[1] && starts[1] < starts[2], String(starts));
  await link('the runs of account/acme-007').click();
  await eventually(async () => assert(mock.requests.includes('runs ?type=account&id=acme-007&newest_first=true&limit=50')));
  await page.goBack();
  await page.locator('[data-key="parent"]').click();
  await sees(page, '.facts', OPEN.run);
});

withMock('the filters are in the address, and the list is read only on request', async (mock) => {
  await open(mock, 'inspect', '#/runs?state=open,undoing');
  await lists(OLDER.run, OPEN.run, BOUND.run, UNDOING.run);
  await tick(12);
  assert.equal(mock.count('runs'), 1);

  await page.getByLabel('Flow').fill('Travel');
  await page.getByLabel('Step').fill('approval');
  await page.getByLabel('State').selectOption('open');
  await tick();
  await button('Filter').click();
  await lists(BOUND.run);
  assert.equal(page.url(), `${mock.url}#/runs?flow=Travel&step=approval&state=open`);
  const fields = () => Promise.all(['Flow', 'State'].map((label) => page.getByLabel(label).inputValue()));
  assert.deepEqual(await fields(), ['Travel', 'open']);
  await page.goBack();
  await lists(OLDER.run, OPEN.run, BOUND.run, UNDOING.run);
  assert.deepEqual(await fields(), ['', 'open,undoing']);

  mock.runs = [];
  await button('Refresh').click();
  await sees(page, 'main', 'No matching runs');
  mock.faults.runs = problem(409, 'cannot read single runs: upgrade all nodes');
  await button('Filter').click();
  await sees(page, 'main', 'This list is out of date. Cannot read single runs');
});

withMock('the next page begins after the last run, and keeps the filters', async (mock) => {
  mock.runs = Array.from({ length: 104 }, (_, i) => run(i, i % 2 ? 'open' : 'queued'));
  await open(mock, 'operate', '#/runs?state=queued');
  await button('Cancel 50 runs…').click();
  await sees(page, 'dialog', 'The runs on other pages are not cancelled');
  await button('Go back').click();
  await link('Next page').click();
  await lists(runId(100), runId(102));
  assert.equal(await link('Next page').count(), 0);
  await link('First page').click();
  await lists(...Array.from({ length: 50 }, (_, i) => runId(2 * i)));
});

withMock('runs are listed newest first, and paging preserves the time range', async (mock) => {
  mock.runs = Array.from({ length: 60 }, (_, i) => run(i, 'open', { began_ms: START_MS - 60_000 + i * 1000 }));
  const pageFrom = (/** @type {number} */ newest) => Array.from({ length: 50 }, (_, i) => runId(newest - i));
  await open(mock, 'inspect', '#/runs');
  await lists(...pageFrom(59));
  await page.getByLabel('Sort').selectOption('by entity');
  await button('Filter').click();
  await lists(...pageFrom(49).reverse());

  await page.getByLabel('Started since').fill('2026-01-15T13:59:03');
  await page.getByLabel('Started before').fill('2026-01-15T13:59:55');
  await button('Filter').click();
  await lists(...pageFrom(54));
  assert.equal(await page.getByLabel('Sort').inputValue(), '');
  await link('Next page').click();
  await lists(runId(4), runId(3));
  assert.equal(await page.getByLabel('Started before').inputValue(), '2026-01-15T13:59:55');
  await link('First page').click();
  await lists(...pageFrom(54));
});

withMock("the time filters use the browser's time zone, and survive a broken link", async (mock) => {
  const { page: tokyo, errors } = await newTab(browser, { timezoneId: 'Asia/Tokyo' });
  await open(mock, 'inspect', `#/runs?since_ms=${START_MS + 1000}&until_ms=soon`, tokyo);
  assert.equal(await tokyo.getByLabel('Started since').inputValue(), '2026-01-15T23:00:01');
  await tokyo.getByRole('button', { name: 'Filter' }).click();
  await tokyo.waitForURL(`${mock.url}#/runs?since_ms=${START_MS + 1000}`);
  await tokyo.close();
  assert.deepEqual(errors, []);
});

withMock('a run is found by its id alone', async (mock) => {
  await open(mock, 'inspect');
  await page.keyboard.type(`/ ${BOUND.run}\n`);
  await lists(BOUND.run);
  await page.getByLabel('Run id').fill(`${QUEUED.run} `);
  await button('Filter').click();
  await lists(QUEUED.run);
});

withMock('the page of a run has its steps and undos, and follows the run', async (mock) => {
  await open(mock, 'inspect', '#/runs');
  await link(OPEN.run).click();
  await sees(page, 'main', 'Run of Travel', 'Deadline in 2 h', '1. call Book payout/po-1187 Will be undone if', '13:55:10, took 2 s',
    '2. attempt hold 2 failures the bank is busy running since 13:55:20, next retry in 8 s');
  mock.runs[1].steps = Array.from({ length: 60 }, (_, i) => step(i + 1, 'with', `note-${i + 1}`));
  await tick(3);
  assert.match(await textOf(page, '.list'), /^11\. with note-11 .* 60\. with note-60/);
  await button('Show all 60 steps').click();
  await sees(page, '.list', '1. with note-1 ');

  await page.goto(mock.url + address(UNDOING));
  await sees(page, 'main', 'This run is stuck. The undo of hold keeps failing.', 'the deadline passed', 'undone after the later steps',
    'Undo in progress. 9 failures the bank refuses the void in doubt', 'Undone at 13:56:40. undone');
  await page.goto(mock.url + address(CANCELLED));
  await sees(page, 'main', 'Cancellation was forced.', 'after 4 min', 'Not undone: its undo was skipped', 'Not undone: it has no undo');
  mock.runs = [];
  await tick(3);
  await sees(page, 'main', 'Not found', 'no longer kept');
});

withMock('the cancel of a run needs a confirmation, and is reported as a request', async (mock) => {
  await open(mock, 'operate', address(OPEN));
  await button('Cancel run…').click();
  assert.equal(await buttons(), 'Cancel run…');
  assert.equal(await focus(), 'Go back');
  await page.keyboard.press('Enter');
  await eventually(async () => assert.equal(await page.locator('dialog').count(), 0));
  assert.equal(await focus(), 'Cancel run');
  assert.equal(mock.count('cancel-runs'), 0);

  await confirm('Cancel run', `Travel ${OPEN.run} of account/acme-042`, 'undoes its steps');
  await toasts('The cancellation was requested.');
  assert.deepEqual(sent(mock, 'cancel-runs'), [{ runs: [OPEN], force: false }]);
  await sees(page, 'main', 'State undoing', 'An operator requested cancellation.');
  assert.equal(await buttons(), '');
});

withMock('the cancel of a bound run waits, and a forced one names the effects that stay', async (mock) => {
  await open(mock, 'operate', address(BOUND));
  await confirm('Cancel run', 'step 2 has no undo. It will continue');
  await toasts('The run is past the point of no return and will continue.');
  await sees(page, '.notice', 'The run is past the point of no return, because step 2 has no undo.');
  assert.equal(await buttons(), 'Force cancel…');

  await button('Force cancel…').click();
  assert.equal(await textOf(page, 'dialog li'), '2. attempt charge stays 3. call Mail payout/po-1187 may stay');
  await button('Force cancel').click();
  await toasts('The cancellation was requested.');
  assert.deepEqual(sent(mock, 'cancel-runs'), [{ runs: [BOUND], force: false }, { runs: [BOUND], force: true }]);
});

withMock('a run of the older form stops at its next wait, or at once by force', async (mock) => {
  await open(mock, 'operate', address(OLDER));
  await confirm('Cancel run', 'stops at its next wait');
  await sees(page, '.notice', 'The run stops at its next wait.');
  await confirm('Force cancel', 'stops at once', '1. call Reserve payout/po-1187 may stay');
  await sees(page, '.notice', 'Cancellation was forced.');
  assert.equal(await buttons(), '');
});

withMock('the cancel of a list takes the queued runs first, and only those that its dialog has named', async (mock) => {
  await open(mock, 'operate', '#/runs');
  await button('Cancel 4 runs…').click();
  await sees(page, 'dialog', 'pay_out of account/acme-007 running', `${BOUND.run} of account/acme-042 running, past the point of no return`, QUEUED.run);
  mock.runs[0].state = 'undoing';
  mock.runs.push(run(6, 'queued'));
  await button('Cancel 4 runs').click();
  await toasts('1 of 4 runs: the run was cancelled. 1 of 4 runs: the cancellation was requested. '
    + '1 of 4 runs: the run is past the point of no return and will continue. Cannot cancel the run: its outcome is fixed already.');
  assert.deepEqual(sent(mock, 'cancel-runs'), [{ runs: [QUEUED], force: false }, { runs: [OLDER, OPEN, BOUND], force: false }]);
  await sees(page, '.stuck', 'past the point of no return, cancel requested', runId(6));
});

withMock('the open runs are not cancelled if the request for the queued ones fails', async (mock) => {
  mock.faults['cancel-runs'] = problem(503, 'cannot cancel: too many requests');
  await open(mock, 'operate', '#/runs');
  await confirm('Cancel 4 runs');
  await toasts('Cannot cancel: too many requests.');
  assert.deepEqual(sent(mock, 'cancel-runs'), [{ runs: [QUEUED], force: false }]);
});

withMock('a skip names the undo that its dialog has shown', async (mock) => {
  await open(mock, 'operate', address(UNDOING));
  await button('Skip undo…').click();
  assert.equal(await buttons(), 'Skip undo…');
  mock.runs[4].skip = 1;
  await tick(3);
  await button('Skip undo').click();
  await toasts('Cannot skip an undo: the run has come further.');
  await settled();

  await confirm('Skip undo', '2. attempt hold', 'This step keeps its effect');
  await toasts('The run will skip the undo of step 2.');
  assert.deepEqual(sent(mock, 'skip-undo'), [{ ...UNDOING, skip: 2 }, { ...UNDOING, skip: 1 }]);
  await sees(page, '.list', 'its undo was skipped');
  assert.equal(await buttons(), '');

  mock.runs[4].skip = 0;
  await tick(3);
  await confirm('Skip then', 'finishes without its then function');
  await toasts('The run will skip the then function.');
  await settled();

  Object.assign(mock.runs[4], { state: 'open', skip: 5 });
  await tick(3);
  await confirm('Skip answer', 'may have taken effect, and is not undone');
  await toasts('The run will skip the answer.');
});

withMock('only the role operate gets the actions, and the role view reads no run', async (mock) => {
  for (const fragment of ['#/runs', address(BOUND)]) {
    await open(mock, 'view', fragment);
    await sees(page, 'main', 'Your role cannot read runs');
  }
  assert.equal(mock.count('runs') + mock.count('run'), 0);
  for (const fragment of ['#/runs', address(BOUND), address(UNDOING)]) {
    await open(mock, 'inspect', fragment);
    await sees(page, '.list', 'approval');
    assert.doesNotMatch(await buttons(), /Cancel|Skip/);
  }
});

withMock('a stuck run has a retry and a link, and no discard', async (mock) => {
  const item = { ...stuck()[1], kind: /** @type {const} */ ('flow'), id: UNDOING.id, name: UNDOING.run, run: UNDOING.run };
  mock.stuck.stuck = [item, { ...item, key: 'other', name: OPEN.run, run: OPEN.run }];
  await open(mock, 'operate', '#/stuck');
  await sees(page, '.stuck', 'Retry all 2', 'Retry now');
  assert.doesNotMatch(await textOf(page, '.stuck'), /Discard/);

  mock.stuck.stuck.push({ ...item, key: 'older', name: 'pay_out', run: null });
  await tick(5);
  await button('Discard 1…').click();
  await button('Discard').click();
  await sees(page, '.toast', '1 flow discarded.');
  assert.deepEqual(sent(mock, 'discard'), [{ keys: ['older'] }]);

  await open(mock, 'inspect', '#/stuck');
  await link('Show the run').first().click();
  await sees(page, '.facts', UNDOING.run);
  mock.stuck.stuck = [];
  await link('Stuck work 2').click();
  await sees(page, 'main', 'No post, reminder or flow keeps failing.');
});

withMock('an entity links its runs of both forms', async (mock) => {
  mock.entity = { flows: [...runs(), { ...runs()[0], name: OPEN.run, flow: 'bank.Travel' }] };
  await open(mock, 'inspect', '#/entities?type=account&id=acme-042');
  await sees(page, '.entity h2', 'pay_out Travel');
  const targets = await link('Show the run').evaluateAll((links) => links.map((it) => it.getAttribute('href')));
  assert.deepEqual(targets, [address({ ...OPEN, run: 'pay_out' }), address(OPEN)]);
});

withMock('an entity lists its running and recent runs', async (mock) => {
  const failed = run(6, 'failed', { flow: 'bank.Refund', began_ms: START_MS - 86_400_000, ended_ms: START_MS - 86_399_958 });
  mock.runs.push(failed);
  mock.entity = { runs: [mock.runs[1], failed].map(summary), has_more_runs: true };
  await open(mock, 'inspect', '#/entities?type=account&id=acme-042');
  await sees(page, '.related', 'Travel Started 13:55:00, at hold running Refund Started Jan 14 14:00:00, took 42 ms failed');
  assert.equal(mock.count('runs'), 0);
  assert.equal(await link('Open the full list').getAttribute('href'), '#/runs?type=account&id=acme-042');
  await link('Refund').click();
  await sees(page, '.facts', failed.run);
});

withMock('an entity without state still lists its runs', async (mock) => {
  mock.runs.push(run(6, 'succeeded', { id: 'gone', flow: 'bank.Close', ended_ms: START_MS }));
  mock.faults.runs = problem(503, 'cannot read group 3');
  await open(mock, 'inspect', '#/entities?type=account&id=gone');
  await sees(page, '.entity', 'The runs could not be loaded. Cannot read group 3.');
  mock.faults.runs = undefined;
  await tick(5);
  await sees(page, '.entity', 'This entity has no state.');
  assert.equal(await textOf(page, '.related a'), 'Close');
  mock.runs.pop();
  await tick(5);
  await sees(page, '.entity', 'Not found');
});

withMock('an id with unbalanced marks of direction does not reverse the text after it', async (mock) => {
  mock.runs = [{ ...run(1, 'open'), id: 'a\u202eb\u2066c' }];
  await open(mock, 'inspect', '#/runs');
  const id = page.locator('.stuck bdi').first();
  const [first, second] = await id.evaluate((element) => {
    const letters = ['x', 'y'].map((textContent) => Object.assign(document.createElement('span'), { textContent }));
    element.after(...letters);
    return letters.map((letter) => letter.getBoundingClientRect().left);
  });
  assert(first < second, `the second letter is at ${second}, before the first at ${first}`);
});
