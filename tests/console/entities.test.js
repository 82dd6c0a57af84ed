// The screen of entities.

import assert from 'node:assert/strict';

import { eventually, sees, textOf } from './browser.js';
import { button, focus, open, page, tabTo, tick, withMock } from './fixture.js';
import { problem } from './mock.js';
import { changes, run, step, summary } from './reports.js';

const ACCOUNT = '#/entities?type=account&id=acme-042';
const U128 = '340282366920938463463374607431768211455';

/** @param {string} expected */
const copied = (expected) => eventually(async () => assert.equal(await page.evaluate(() => navigator.clipboard.readText()), expected));

withMock('the start names the entities that stand out, is read rarely, and leads to each', async (mock) => {
  await open(mock, 'inspect', '#/entities');
  await sees(page, '.types', 'Counted at 13:59:40', 'account 118,204 1,204,311 7 GiB', 'statement 511 – –');
  await sees(page, '.top', 'account/acme-042 91,800 failed, up to 1,024 waited payout/po-1187 up to 40 waited', 'acme-041 600/s', '310 MiB');
  await sees(page, '.top', 'Panicking Last minute payout/po-13 12 panics');
  await tick(14);
  assert.deepEqual([mock.count('top'), mock.count('entities')], [1, 0]);
  mock.top = { ...mock.top, overloaded: [], largest: [], counted_ms: null, errors: ['cannot include the calls of node-4'] };
  await tick();
  await sees(page, 'main', 'Cannot include the calls of node-4.', 'Not counted yet', 'No entity is overloaded.', 'Counting…');

  await page.getByRole('link', { name: 'account/acme-041' }).click();
  await sees(page, '.entity', 'account / acme-041', '"balance"');
  await tick(15);
  assert.equal(mock.count('top'), 2);
  mock.faults.top = problem(503, 'cannot begin the request');
  await page.getByRole('link', { name: 'Top entities' }).click();
  await sees(page, 'main', 'The top entities could not be loaded.', 'account 118,204 – –');
});

withMock('numbers are shown and copied exactly', async (mock) => {
  mock.fields = { id: '9007199254740993', pin: null, nested: `{"sum":[${U128},-0.10]}` };
  await open(mock, 'inspect', ACCOUNT);
  await sees(page, '.json', '"id": 9007199254740993,', '"pin": hidden', `[${U128}, -0.10]`);
  await button('Copy JSON').click();
  await copied(`{\n  "id": 9007199254740993,\n  "nested": {\n    "sum": [\n      ${U128},\n      -0.10\n    ]\n  }\n}`);
  await sees(page, '.toast', 'without 1 hidden field');

  // A page without TLS has no `navigator.clipboard`.
  await page.evaluate(() => Object.assign(navigator.clipboard, { writeText: undefined }));
  await button('Copy the command').click();
  await copied('casty entity account acme-042 --json');
});

withMock('changes are marked, reads are rare, and a pause stops them', async (mock) => {
  await open(mock, 'inspect', ACCOUNT);
  await sees(page, '.json', '1284050');
  assert.equal(await textOf(page, '.json .changed'), '');
  assert(await page.getByText('Just changed').isHidden());
  mock.fields.customer = '9007199254740992';
  mock.fields.card = '{"number":"hidden","expires":"2031-04"}';
  await tick(3);
  assert.equal(await textOf(page, '.json .changed code'), '"customer": 9007199254740992, "expires": "2031-04"');
  await tick(3);
  assert.equal(await textOf(page, '.json .changed'), '');
  assert.deepEqual([mock.count('entity'), mock.count('entities')], [3, 1]);

  await button('Pause updates').click();
  mock.fields.balance = '7';
  await tick(6);
  assert.equal(mock.count('entity'), 3);
  await button('Resume updates').click();
  await sees(page, '.json .changed', '"balance": 7,');
  assert(await page.getByText('Just changed').isVisible());
});

withMock('large values fold, by keyboard and across updates', async (mock) => {
  mock.fields.note = JSON.stringify(`${'a'.repeat(500)}end`);
  await open(mock, 'inspect', ACCOUNT);
  await sees(page, '.json', '"recent": [ 250 items ]', '503 characters');
  assert.doesNotMatch(await textOf(page, '.json'), /5000|aend/);
  await tabTo('fold "recent"');
  await page.keyboard.press('Enter');
  await sees(page, '.json', '5099, Show 100 more of 150');
  mock.fields = { first: '1', ...mock.fields };
  await tick(3);
  await sees(page, '.json', '"first": 1', '5099,');
  assert.equal(await focus(), 'fold "recent"');
  await tabTo('rest "recent"');
  await page.keyboard.press('Enter');
  await page.keyboard.press('Enter');
  await button('503 characters').click();
  await sees(page, '.json', '5249 ]', 'aend"');
});

withMock('pages, the search and the back button lead to an entity', async (mock) => {
  mock.ids.push('-a/../b c&d#+');
  await open(mock, 'inspect', '#/entities');
  await page.getByRole('link', { name: 'account', exact: true }).click();
  await sees(page, 'main', 'Select an entity', 'acme-014');
  await tabTo('next');
  await page.keyboard.press('Enter');
  await sees(page, '.side', 'acme-015');
  await tabTo('id acme-016');
  await page.keyboard.press('Enter');
  await sees(page, 'h1', 'account / acme-016');
  await page.reload();
  await sees(page, 'main', 'account / acme-016', 'acme-029', '"balance"');
  await page.goBack();
  await page.goBack();
  await sees(page, 'main', 'Select an entity', 'acme-000');

  await page.getByLabel('Id prefix').fill('acme-04');
  await tick();
  assert.equal(await textOf(page, '.id'), 'acme-040 acme-041 acme-042 acme-043 acme-044');
  await page.getByLabel('Id prefix').blur();
  await page.keyboard.type('/account/-a/../b c&d#+\n');
  await sees(page, '.command', "casty entity --json -- account '-a/../b c&d#+'");
});

withMock('empty lists and errors have their words', async (mock) => {
  await open(mock, 'inspect', '#/entities?type=account&id=nobody&prefix=x');
  await sees(page, 'main', 'Not found', 'it has no state', 'No id starts with this text.');

  mock.faults.entities = problem(409, 'cannot list account: it is in a database');
  mock.fields = { pin: null };
  mock.entity = { live: null, reminders: [] };
  await page.goto(mock.url + ACCOUNT);
  await sees(page, 'main', 'it is in a database', 'Not in memory', 'Reminders None', 'until the program calls show_state');
  mock.entity = { version: 4, error: 'cannot show the values: version 4 is newer' };
  await tick(3);
  await sees(page, 'main', 'Cannot show the values', '4 (this node has 3)');
  mock.faults.entity = problem(503, 'cannot read it: group 12 does not answer');
  await tick(3);
  await sees(page, 'main', 'This state is out of date.', 'group 12 does not answer', '"pin"');
  mock.faults.entity = problem(404, 'cannot read it: it has no state');
  await tick(3);
  assert.equal(await page.locator('.json').count(), 0);

  mock.report.types = [];
  await page.goto(`${mock.url}#/entities`);
  await tick();
  await sees(page, 'main', 'No entity types');
});

withMock('an entity shows who has changed it, and a list with a gap does not say that nobody has', async (mock) => {
  await open(mock, 'inspect', ACCOUNT);
  await sees(page, '.changes', 'Kept for 90 d', 'olga ran import on node-2. Changed this entity: balance.', 'entry 9',
    'May have changed this entity, among 1,000,000. The outcome of the request is not known.', 'An operator ran restore');
  const gaps = { 'before cluster version 3': { keep_ms: null }, 'not confirmed': { is_current: false }, 'was full': { dropped_until_ms: 1 } };
  for (const [text, gap] of Object.entries(gaps)) {
    mock.entity = { changes: { ...changes(), entries: [], ...gap } };
    await tick(3);
    await sees(page, '.changes', text);
    assert.equal(await page.getByText('No changes recorded.').count(), 0);
  }
  mock.entity = { changes: { ...changes(), entries: [] } };
  await tick(3);
  await sees(page, '.changes', 'No changes recorded.');
});

withMock('a pause shows at the entities of its type, and above the flows', async (mock) => {
  const since = { since_ms: mock.report.time_ms };
  mock.report.pauses = [{ type: 'account', flow: null, ...since }, { type: 'payout', flow: 'pay', ...since }];
  await open(mock, 'inspect', ACCOUNT);
  await sees(page, '.entity', 'The background work of account has been paused', 'casty resume account');
  assert.equal(await page.getByText('casty resume payout').count(), 0);
  await page.goto(`${mock.url}#/flows`);
  await sees(page, 'main', 'The flow pay of payout has been paused', 'casty resume payout pay');
});

withMock('a name, a bare id and the start of an id all lead to the entity', async (mock) => {
  mock.ids.push('ann/0001', 'ann/0002');
  await open(mock, 'inspect');
  const search = async (/** @type {string} */ text) => {
    await page.locator('#open').fill(text);
    await page.keyboard.press('Enter');
  };
  await search('nobody');
  await sees(page, '.matches', 'No ids start with “nobody”');
  await tick(6);
  assert.equal(mock.count('entities'), mock.report.types.length);

  for (const text of [' ann ', 'ann/0001', 'payout/ann']) {
    await search(text);
    await page.getByRole('link', { name: 'payout/ann/0001' }).click();
    await sees(page, '.entity', 'payout / ann/0001', '"balance"');
  }
  await search('acme');
  await page.getByRole('link', { name: 'Open the full list' }).first().click();
  await sees(page, '.side', 'acme-014', 'Next page');

  mock.faults.entities = problem(503, 'cannot list the ids');
  await search('ann');
  await sees(page, '.matches', 'Cannot list the ids.');
});

withMock('a deleted entity still shows who changed it', async (mock) => {
  mock.audit = changes();
  await open(mock, 'inspect', '#/entities?type=account&id=gone');
  await sees(page, '.changes', 'olga ran import');
  assert(mock.requests.includes('audit ?type=account&id=gone&limit=10'));
});

withMock('an entity and its run name the failures and pauses that delay the run', async (mock) => {
  const card = step(1, 'attempt', 'card', { state: 'open', ended_ms: null });
  mock.runs = [run(1, 'open', { steps: [card] })];
  mock.entity = { runs: mock.runs.map(summary) };
  await open(mock, 'inspect', ACCOUNT);
  await tick();
  assert.doesNotMatch(await textOf(page, '.entity'), /is delayed/);
  card.is_paused = true;
  await tick(10);
  await sees(page, '.notice', 'Travel is delayed.', 'is paused');

  Object.assign(card, { is_paused: false, failures: 4, error: 'no connection' });
  await tick(10);
  const text = 'retrying step 1 (attempt card) after 4 failures. Last error: no connection';
  await sees(page, '.notice', text);
  await page.locator('.notice').getByRole('link', { name: 'Travel' }).click();
  await sees(page, '.outcome', text);
});
