// Tokens and roles.

import assert from 'node:assert/strict';

import { sees, textOf } from './browser.js';
import { button, focus, open, page, tick, withMock } from './fixture.js';
import { problem } from './mock.js';

const stored = () => page.evaluate(() => [Object.values(sessionStorage), localStorage.length, document.cookie]);

withMock('signing in leads to the linked screen, and signing out forgets all', async (mock) => {
  await page.goto(`${mock.url}#/stuck`);
  await sees(page, 'h1', 'Sign in');
  assert.equal(await textOf(page, '[role=alert]'), '');
  for (const [token, cause] of [['wrong', 'not in the file'], ['ключ', 'only ASCII']]) {
    await page.getByLabel('Token').fill(token);
    await page.keyboard.press('Enter');
    await sees(page, '[role=alert]', 'The token was rejected.', cause);
  }
  await page.getByLabel('Token').fill(' operate ');
  await page.keyboard.press('Enter');
  await sees(page, 'main', 'account/acme-042');

  await button('Sign out').click();
  assert.deepEqual(await stored(), [[], 0, '']);
  assert.equal(await focus(), 'token');
  assert.doesNotMatch(await page.content(), /acme|node-1|bank/);
  const before = mock.requests.length;
  await tick(6);
  assert.equal(mock.requests.length, before);
});

withMock('the token of a link leaves the address, survives a reload, and can be revoked', async (mock) => {
  await page.goto(`${mock.url}#token=vi%65w`);
  await sees(page, 'h1', 'All 5 nodes are up.');
  assert.equal(page.url(), `${mock.url}#/`);
  assert.deepEqual(await stored(), [['view'], 0, '']);
  await page.reload();
  await sees(page, 'h1', 'All 5 nodes are up.');

  mock.faults.cluster = problem(401, 'cannot accept the token');
  await tick();
  await sees(page, 'main', 'Sign in', 'Cannot accept the token.');
  await page.goBack();
  assert.doesNotMatch(page.url(), /token/);
});

withMock('a role sees and asks for only what it may', async (mock) => {
  await open(mock, 'view', '#/entities?type=account&id=acme-042');
  await sees(page, 'main', 'Your role cannot read entities');
  await page.getByRole('link', { name: 'Stuck work' }).click();
  await sees(page, 'main', 'Your role cannot read stuck work');
  assert.equal(mock.count('cluster') + mock.count('chart'), mock.requests.length);

  await open(mock, 'inspect', '#/stuck');
  await sees(page, 'main', 'account/acme-042', 'you need the role operate');
  assert.equal(await page.locator('main button').count(), 0);
});

withMock('the roles above operate may do all that it may, and see the export command', async (mock) => {
  for (const role of /** @type {const} */ (['operate', 'export', 'repair'])) {
    await open(mock, role, '#/entities?type=account&id=acme-042');
    await sees(page, '.entity', '"balance"', 'Retry now');
    assert.equal((await textOf(page, '.command')).includes('casty export account acme-042'), role !== 'operate');
  }
});

withMock("a program's own login needs no token", async (mock) => {
  mock.login = 'view';
  await page.goto(mock.url);
  await sees(page, 'h1', 'All 5 nodes are up.');
  assert.equal(await button('Sign out').count(), 0);
});
