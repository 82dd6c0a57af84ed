// The screen of stuck work.

import assert from 'node:assert/strict';

import { eventually, sees } from './browser.js';
import { button, focus, open, page, tabTo, tick, withMock } from './fixture.js';
import { problem } from './mock.js';
import { stuck } from './reports.js';

const [POST, REMINDER] = stuck();

withMock('a discard needs a confirmation, and hits its item also after the list has changed', async (mock) => {
  const actions = () => mock.requests.filter((request) => request.includes('{'));
  await open(mock, 'operate', '#/stuck');
  await sees(page, '.stuck', 'The post bank.Submit to payout/po-1187 is stuck. 2 later posts wait', '14 failures', 'release-hold');
  await tabTo(`retry ${POST.key}`);
  await page.keyboard.press('Enter');
  await sees(page, '.toast', 'The post is being tried again.');

  await tabTo(`discard ${REMINDER.key}`);
  await page.keyboard.press('Enter');
  assert.equal(await focus(), 'Cancel');
  await page.keyboard.press('Escape');
  await eventually(async () => assert.equal(await page.locator('dialog').count(), 0));
  assert.equal(await focus(), `discard ${REMINDER.key}`);
  assert.deepEqual(actions(), [`retry {"key":"${POST.key}"}`]);

  await page.keyboard.press('Enter');
  mock.stuck.stuck.push({ ...POST, key: 'older', id: 'acme-001', since_ms: POST.since_ms - 1 });
  await tick(5);
  await sees(page, '.stuck', 'acme-001');
  await sees(page, 'dialog', 'Discard this reminder of account/acme-007?');
  await tabTo('Discard');
  await page.keyboard.press('Enter');
  await sees(page, '.toast', 'The reminder was discarded.');
  assert.deepEqual(actions().slice(1), [`discard {"key":"${REMINDER.key}"}`]);
  // The focus must not move to the button of another item.
  await eventually(async () => assert.equal(await focus(), 'main'));
});

withMock('a refusal, an incomplete list and an empty list have their words', async (mock) => {
  await open(mock, 'operate', '#/stuck');
  await sees(page, '.stuck', 'acme-042');
  mock.stuck = { stuck: [], count: 0, is_cut: false, errors: ['cannot list group 3: it has no leader'] };
  await button('Retry now').first().click();
  await sees(page, 'main', 'Cannot retry it: it is no longer stuck.', 'This list is incomplete. Cannot list group 3');
  assert.equal(await page.locator('.empty').count(), 0);
  mock.stuck.errors = [];
  await tick(5);
  await sees(page, 'main', 'Nothing is stuck');
  mock.faults.stuck = problem(503, 'cannot list: too many requests');
  await tick(5);
  await sees(page, 'main', 'This list is old.');
});
