// The page as three processes of the shop serve it. `SHOP_BINARY` is the path of the program.

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';

import { eventually, fits, isAccessible, sees } from './browser.js';
import { liveTab } from './fixture.js';
import { freeAddresses, launch } from './launcher.js';

const BINARY = process.env.SHOP_BINARY ?? '';
const TOKEN = crypto.randomUUID();

/** @param {string} folder @param {string} name @param {string} bind @param {string[]} seeds */
function startNode(folder, name, bind, seeds) {
  const env = {
    CASTY_NODE_ID: name,
    CASTY_DATA_DIR: name,
    CASTY_BIND: bind,
    CASTY_SEEDS: seeds.join(','),
    CASTY_EXPECTED_SIZE: '3',
    CASTY_TLS_INSECURE: 'true',
    // A busy machine must not cause elections.
    CASTY_ELECTION_TIMEOUT: '2s',
    CASTY_LINK_TIMEOUT: '10s',
    CASTY_HTTP_API: '127.0.0.1:0',
    CASTY_HTTP_ADMIN: '127.0.0.1:0',
    CASTY_HTTP_TOKENS_FILE: 'tokens',
  };
  const node = launch(BINARY, ['node'], { cwd: folder, env });
  return {
    ...node,
    /** Waits until the node listens. @param {'operators' | 'calls'} service */
    async url(service) {
      const [address] = await node.prints(new RegExp(`listening for ${service} address=(\\S+)\\s`));
      return `http://${address}/`;
    },
  };
}

/** Repeats a call, with one key, until it succeeds. @param {string} url @param {object} message */
function call(url, message) {
  const headers = { 'Content-Type': 'application/json', 'Idempotency-Key': crypto.randomUUID() };
  return eventually(async () => {
    const response = await fetch(url, { method: 'POST', headers, body: JSON.stringify(message) });
    assert(response.ok, await response.text());
  });
}

test('real nodes serve the page', { skip: !BINARY && 'SHOP_BINARY is not set' }, async (t) => {
  const { page, errors } = liveTab;
  const folder = mkdtempSync(join(tmpdir(), 'casty-console-'));
  writeFileSync(join(folder, 'tokens'), `test operate ${TOKEN}\n`);
  const seeds = await freeAddresses(3);
  const nodes = seeds.map((bind, i) => startNode(folder, `node-${i + 1}`, bind, seeds));
  t.after(async () => {
    await Promise.all(nodes.map((node) => node.kill()));
    rmSync(folder, { recursive: true });
  });
  const [api] = await Promise.all(nodes.map((node) => node.url('calls')));
  const admin = await nodes[0].url('operators');
  await page.goto(`${admin}#token=${TOKEN}`);

  await t.test('markup in an id and in a value stays text', async () => {
    const [id, show] = ['<script>alert(1)<img src=x>', '<script>alert(2)</script><img src=x>'];
    const customer = `${api}customer/${encodeURIComponent(id)}`;
    await call(`${customer}/register`, { email: 'secret@example.org' });
    await eventually(async () => assert.match(await (await fetch(`${customer}/profile`)).text(), /"is_active":true/));
    await call(`${customer}/order-seat`, { show, seat: 1 });

    await page.getByRole('link', { name: 'Entities' }).click();
    await sees(page, '.top .list', `customer/${id}`);
    await page.getByRole('link', { name: 'customer', exact: true }).click();
    await page.getByRole('link', { name: id, exact: true }).click();
    await sees(page, '.entity', `customer / ${id}`, '"email": "hidden"', `casty entity customer '${id}' --json`);
    await page.keyboard.type(`/order/${id}/0001\n`);
    await sees(page, '.json', `"${id}"`, `"${show}"`);
    assert.equal(await page.locator('body script, body img').count(), 0);
    await page.getByRole('link', { name: 'Stuck work' }).click();
    await sees(page, 'main', 'Nothing is stuck');
  });

  await t.test('the calls and the handler of a message share a row', async () => {
    await page.getByRole('link', { name: 'Overview' }).click();
    await eventually(async () => {
      await fetch(`${api}customer/nobody/profile`);
      const rows = page.locator('.messages tr', { hasText: 'customer / GetProfile' });
      assert.equal(await rows.count(), 1);
      assert.match(await rows.locator('[data-unit="p99"]').innerText(), /\d/);
      assert.match(await rows.locator('[data-unit="handler p99"]').innerText(), /\d/);
    });
  });

  await t.test('a failed order, a waiting one and a refund are explained within three clicks', async () => {
    /** @param {string} path @param {RegExp} pattern */
    const answers = (path, pattern) => eventually(async () => assert.match(await (await fetch(api + path)).text(), pattern));
    /** @param {string} order @param {string} flow */
    async function openRun(order, flow) {
      await page.locator('#open').fill('ann');
      await page.keyboard.press('Enter');
      await page.locator('.matches').getByRole('link', { name: `order/${order}` }).click();
      await sees(page, 'h1', order);
      await page.locator('.related').getByRole('link', { name: flow }).click();
    }
    for (const [show, secs] of Object.entries({ brief: 1, opera: 3600 })) {
      await call(`${api}show/${show}/create`, { seats: 10, offer: { cents: 2500, lasts: { secs, nanos: 0 } } });
    }
    await call(`${api}customer/ann/register`, { email: 'ann@example.org' });
    await answers('customer/ann/profile', /"is_active":true/);
    await call(`${api}customer/ann/top-up`, { cents: 2500 });
    await answers('customer/ann/profile', /"cents":2500/);
    await call(`${api}customer/ann/order-seat`, { show: 'brief', seat: 3 });
    await call(`${api}customer/ann/order-seat`, { show: 'opera', seat: 7 });

    await answers('order/ann%2F0001/status', /Expired/);
    await openRun('ann/0001', 'Checkout');
    await sees(page, 'main', 'Error "Expired"', 'step 4 (until pay) timed out', '"seat": 3', 'Started by a message posted by an entity');

    await openRun('ann/0002', 'Checkout');
    await sees(page, '.story', 'waiting at step 4 (until pay)', 'The wait times out in', '"seat": 7');

    await call(`${api}order/ann%2F0002/pay`, {});
    await answers('order/ann%2F0002/status', /Paid/);
    await call(`${api}show/opera/call-off`, {});
    await openRun('ann/0002', 'Cancel');
    await sees(page, 'main', 'Result 2500', 'call Credit customer/ann');
    const refund = new URLSearchParams(page.url()).get('run');
    await page.getByRole('link', { name: 'a run of show/opera' }).click();
    await sees(page, 'main', 'Run of CallOff', 'Started by a request', 'Cancel of order/ann/0002');

    await page.keyboard.type(`/${refund}\n`);
    await sees(page, '.stuck', `${refund} of order/ann/0002`);
    assert.equal(await page.locator('.stuck li').count(), 1);

    await call(`${api}customer/ann/erase`, {});
    await page.getByRole('link', { name: 'order/ann/0002' }).click();
    await sees(page, '.entity', 'This entity has no state.', 'Erase', 'Cancel', 'Checkout');
  });

  await t.test('a killed node shows without a reload', async (t) => {
    await page.getByRole('link', { name: 'Overview' }).click();
    await sees(page, 'main', 'Healthy', 'All 3 nodes are up.', 'Nodes reporting 3');
    await page.evaluate('window.isSameLoad = true');
    const start = performance.now();
    await nodes[2].kill();
    await sees(page, '.down', 'node-3', 'Unreachable');
    t.diagnostic(`the kill showed after ${Math.round(performance.now() - start)} ms`);
    await sees(page, '.hero', 'Degraded', 'node-3 is unreachable.', 'No other node may fail.');
    assert(await page.evaluate('window.isSameLoad'));
    await fits(page);
    await isAccessible(page);

    await page.reload();
    await sees(page, '.history', 'A node stopped reporting at');
    await page.getByRole('link', { name: 'node-3' }).click();
    await sees(page, 'main', 'Unreachable since', 'CPU', 'Memory');

    await nodes[0].kill();
    await sees(page, '.outage', 'These metrics are out of date.');
  });
  assert.deepEqual(errors.splice(0), []);
});
