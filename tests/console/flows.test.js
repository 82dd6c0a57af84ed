// The screen of flows, and the runs of an entity.

import assert from 'node:assert/strict';

import { sees } from './browser.js';
import { button, open, page, tick, withMock } from './fixture.js';
import { stuck } from './reports.js';

withMock('runs are counted on request, and lead to the steps of their entity', async (mock) => {
  await open(mock, 'inspect', '#/flows');
  await sees(page, 'main', 'PayOut version 1', 'call Submit', '1 stuck', 'Not started', 'until approval', '1,284 runs');
  await tick(30);
  assert.equal(mock.count('flows'), 1);
  await page.getByRole('link', { name: 'account/acme-007' }).click();
  await sees(page, '.entity', 'pay_out', 'Flow, version 2', 'call Reserve', 'payout/po-1187', 'until approval', '10 min left');

  await page.goto(`${mock.url}#/flows`);
  await sees(page, 'main', '1,284 runs');
  mock.flows = { flows: [], errors: ['cannot count group 3: it has no leader'] };
  await button('Refresh').click();
  await sees(page, 'main', 'This count is incomplete. Cannot count group 3');
  mock.flows.errors = [];
  await button('Refresh').click();
  await sees(page, 'main', 'No flow runs');
});

withMock('the question before a discard says that a flow posts no undo', async (mock) => {
  mock.stuck.stuck = [{ ...stuck()[1], kind: 'flow', name: 'pay_out' }];
  await open(mock, 'operate', '#/stuck');
  await button('Discard…').click();
  await sees(page, 'dialog', 'Discard this flow? account/acme-007 pay_out', 'without its undos');
});
