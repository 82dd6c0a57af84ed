// The demo of the shop: its page for customers, its terminal, and its entities in the console. `SHOP_BINARY` is the path of the program.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { get } from 'node:http';
import { test } from 'node:test';

import { DESKTOP, PHONE, eventually, fits, isAccessible, newTab, sees, textOf } from './browser.js';
import { liveTab } from './fixture.js';
import { launch } from './launcher.js';

/** @import { Page } from 'playwright-core' */

const BINARY = process.env.SHOP_BINARY ?? '';
const SLOW_MS = 120_000;
const PRICE = 2500;

/** @param {string} url @param {RequestInit} [request] */
async function json(url, request) {
  const response = await fetch(url, request);
  assert(response.ok, `${url}: ${await response.clone().text()}`);
  return response.json();
}

/** @param {string} url @param {object} message */
function post(url, message) {
  const headers = { 'Content-Type': 'application/json', 'Idempotency-Key': crypto.randomUUID() };
  return json(url, { method: 'POST', headers, body: JSON.stringify(message) });
}

/** Returns what the page has stored about its visitor. @param {Page} page */
const visitorOf = (page) => page.evaluate(() => JSON.parse(sessionStorage.visitor));

/** Chooses the last free seat and presses the button, until a purchase has begun. @param {Page} page */
const beginPurchase = (page) => page.waitForFunction(() => {
  /** @type {HTMLElement | undefined} */ ([...document.querySelectorAll('button.seat.free')].at(-1))?.click();
  document.getElementById('buy')?.click();
  return JSON.parse(sessionStorage.visitor).purchase !== null;
});

/** Repeats an attempt until the visitor has another ticket, because other buyers can be faster. @param {Page} page @param {() => Promise<unknown>} attempt */
async function buysTicket(page, attempt) {
  const count = await page.locator('.ticket').count();
  await eventually(async () => {
    await attempt();
    await eventually(async () => assert.equal((await visitorOf(page)).purchase, null), SLOW_MS);
    assert.equal(await page.locator('.ticket').count(), count + 1, await textOf(page, '#message'));
  }, SLOW_MS);
}

/** Waits until the map shows another sold seat. @param {Page} page */
async function keepsSelling(page) {
  const soldSeats = () => page.locator('button.seat.sold').count();
  const before = await soldSeats();
  await eventually(async () => assert.notEqual(await soldSeats(), before), SLOW_MS);
}

test('the demo shows its promise', { skip: !BINARY && 'SHOP_BINARY is not set' }, async (t) => {
  const demo = launch(BINARY);
  t.after(() => demo.kill('SIGINT'));
  const [site] = await demo.prints(/Shop +(\S+)\n/);
  const [admin, token] = await demo.prints(/Console +(\S+)#token=(\S+)\n/);
  const processes = await demo.prints(/node-1 is (\d+), node-2 is (\d+), node-3 is (\d+)\n/);
  const browser = liveTab.page.context().browser();
  assert(browser);
  const { page, errors } = await newTab(browser);
  t.after(() => page.close());
  /** @type {string[]} */
  const requests = [];
  page.on('request', (request) => requests.push(request.url()));
  const response = await page.goto(site);

  /** Checks that the card has paid for exactly the tickets on the page. */
  async function hasPaidOnce() {
    const { customer, tickets } = await visitorOf(page);
    /** @type {[number, { cents: number }][]} */
    const statement = await json(`${site}customer/${customer}/statement`);
    assert.deepEqual(statement.map(([, line]) => line.cents), tickets.flatMap(() => [-PRICE, PRICE]));
    for (const { order } of tickets) assert.equal(await json(`${site}order/${encodeURIComponent(order)}/status`), 'Paid');
  }

  await t.test('the map sells by itself', async () => {
    assert.match(response?.headers()['content-security-policy'] ?? '', /^default-src 'none'; script-src 'self';/);
    await keepsSelling(page);
    await sees(page, 'body', 'Live', 'Hamlet', 'Buy for €25.00');
  });

  await t.test('the page links to a console that shows the calls of the sale', async () => {
    await sees(page, '#nodes .up', 'node-1 node-2 node-3');
    const other = await newTab(browser);
    await other.page.goto((await page.getByRole('link', { name: 'Console' }).getAttribute('href')) ?? '');
    await eventually(async () => assert.match(await textOf(other.page, '.messages [data-unit="p99"]'), /\d/), SLOW_MS);
    await other.page.close();
    // A report has only periods that have ended, and the first one may end before the first order.
    await eventually(async () => {
      const { calls } = await json(`${admin}api/v1/cluster`, { headers: { Authorization: `Bearer ${token}` } });
      assert.match(JSON.stringify(calls), /OrderSeat/);
    }, SLOW_MS);

    const [refused] = await once(get(`${site}nodes`, { headers: { Host: 'other.example' } }), 'response');
    assert.equal(refused.resume().statusCode, 403);
  });

  await t.test('a visitor buys a seat with the keyboard', async () => {
    const focused = () => page.evaluate(() => document.activeElement?.ariaLabel ?? '');
    for (const key of ['Tab', 'Tab', 'ArrowDown', 'ArrowRight']) await page.keyboard.press(key);
    assert.match(await focused(), /^Row B, seat 2, /);
    await page.keyboard.press('Tab');
    await buysTicket(page, async () => {
      await page.keyboard.press('Shift+Tab');
      for (let i = 0; i < 100 && !(await focused()).endsWith('free'); i++) await page.keyboard.press('ArrowRight');
      for (const key of ['Enter', 'Tab', 'Enter']) await page.keyboard.press(key);
    });
    await sees(page, '#message', 'is yours');
    await hasPaidOnce();
  });

  await t.test('the page fits and is accessible, in light and dark, on a desktop and a phone', async () => {
    for (const viewport of [PHONE, DESKTOP]) {
      for (const colorScheme of /** @type {const} */ (['dark', 'light'])) {
        await page.setViewportSize(viewport);
        await page.emulateMedia({ colorScheme });
        await fits(page);
        await isAccessible(page);
      }
    }
  });

  await t.test('lost answers and a reload buy one ticket', async () => {
    const lost = new Set();
    await page.route(/\/(order-seat|top-up|pay)$/, async (route) => {
      const key = route.request().headers()['idempotency-key'];
      if (lost.has(key)) return route.continue();
      lost.add(key);
      await route.fetch();
      await route.abort();
      if (key.endsWith('top-up')) await page.reload();
    });
    const reloaded = page.waitForEvent('load', { timeout: SLOW_MS });
    await buysTicket(page, () => beginPurchase(page));
    await reloaded;
    await page.unrouteAll({ behavior: 'wait' });
    assert(lost.size >= 3);
    await hasPaidOnce();
  });

  await t.test('a visitor who is too slow pays nothing', async () => {
    const { tickets } = await visitorOf(page);
    const { show, seat } = tickets[0];
    await page.route(/\/order-seat$/, (route) => route.continue({ postData: { show, seat } }), { times: 1 });
    await beginPurchase(page);
    await sees(page, '#message', 'Someone else was faster.');
    await hasPaidOnce();
  });

  await t.test('markup in the id of a show stays text', async () => {
    const show = '<img src=x onerror=alert(1)>-<b>';
    await post(`${site}show/${encodeURIComponent(show)}/create`, { seats: 1, offer: { cents: 100, lasts: { secs: 600, nanos: 0 } } });
    const other = await newTab(browser);
    await other.page.route(/on-sale$/, (route) => route.fulfill({ contentType: 'text/event-stream', body: `data: "${show}"\n\n` }));
    await other.page.goto(site);
    await buysTicket(other.page, () => beginPurchase(other.page));
    for (const selector of ['.bill', '.ticket']) await sees(other.page, selector, '<img src=x onerror=alert(1)>', '<b>');
    await other.page.close();
    assert.deepEqual(other.errors, []);
  });

  await t.test('a visitor cancels a ticket and sees the refund', async () => {
    const other = await newTab(browser);
    await other.page.goto(site);
    await buysTicket(other.page, () => beginPurchase(other.page));
    await other.page.getByRole('button', { name: /^Cancel Row/ }).click();
    await eventually(async () => assert.match(await textOf(other.page, '.ticket'), /€25.00 refunded to your wallet/), SLOW_MS);
    await isAccessible(other.page);
    const { customer } = await visitorOf(other.page);
    assert.equal((await json(`${site}customer/${customer}/profile`)).cents, PRICE);
    await other.page.close();
    assert.deepEqual(other.errors, []);
  });

  await t.test('the page sells while each node is killed in turn', async (t) => {
    await page.evaluate('window.isSameLoad = true');
    for (const [i, id] of processes.entries()) {
      await eventually(async () => {
        const report = await json(`${admin}api/v1/cluster`, { headers: { Authorization: `Bearer ${token}` } });
        assert.equal(report.health.status, 'ok');
      }, SLOW_MS);
      const from = demo.output().length;
      process.kill(Number(id), 'SIGKILL');
      await sees(page, '#notice', `node-${i + 1} has died. The other two nodes go on selling.`);
      assert.equal(await textOf(page, '#nodes .dead'), `node-${i + 1}`);
      assert((await fetch((await page.locator('#console').getAttribute('href')) ?? '')).ok);
      if (i === 0) await isAccessible(page);
      await buysTicket(page, () => beginPurchase(page));
      await keepsSelling(page);
      const [line] = await demo.prints(/has ended[^]*\n(\d+ tickets sold .* last failover paused [1-9]\d* ms \| audit ok: cards .*)\n/, from);
      t.diagnostic(line);
      // The last node stays down, which saves the wait for its restart.
      if (i < 2) await demo.prints(/starts again, as process/, from);
    }
    assert(await page.evaluate('window.isSameLoad'));
    await sees(page, '#connection', 'Live');
    await hasPaidOnce();
  });

  await t.test('the next show goes on sale when the seats run out', async () => {
    const { customer } = await visitorOf(page);
    const bill = await textOf(page, '.bill');
    const show = requests.findLast((url) => url.endsWith('/maps'))?.split('/').at(-2);
    const free = await page.locator('button.seat').evaluateAll((all) => all.flatMap((it, seat) => (it.matches('.free') ? [seat] : [])));
    for (const seat of free) await post(`${site}customer/${customer}/order-seat`, { show, seat });
    await eventually(async () => assert.notEqual(await textOf(page, '.bill'), bill), SLOW_MS);
    await keepsSelling(page);
  });

  await t.test('each entity that the console lists opens with its values', async (t) => {
    const read = (/** @type {string} */ path, query = {}) =>
      json(`${admin}api/v1/${path}?${new URLSearchParams(query)}`, { headers: { Authorization: `Bearer ${token}` } });
    /** @type {string[]} */
    const types = (await read('cluster')).types.map((/** @type {{ name: string }} */ type) => type.name);
    assert.deepEqual(types.toSorted(), ['customer', 'email', 'order', 'show', 'theatre']);
    await page.goto(`${admin}#token=${token}`);
    await page.getByRole('link', { name: 'Entities' }).click();
    for (const type of types) {
      const { ids } = await read('entities', { type, limit: 1000 });
      for (const id of ids) {
        /** @type {{ error: string | null, fields: { is_shown: boolean }[] }} */
        const { error, fields } = await read('entity', { type, id });
        assert(error === null && fields.length && fields.every((field) => field.is_shown), `${type}/${id}: ${error}`);
      }
      t.diagnostic(`${type}: ${ids.length} opened`);
      await page.locator(`[data-key="type ${type}"]`).click();
      await page.getByRole('link', { name: ids[0], exact: true }).click();
      await sees(page, '.entity', `${type} / ${ids[0]}`, 'Committed state');
      assert.doesNotMatch(await textOf(page, '.entity'), /Values are hidden|values are missing/);
    }
  });

  await t.test('the overview shows an archive that has outlived each node', async () => {
    await page.getByRole('link', { name: 'Overview' }).click();
    const isCurrent = /Archive The last point is \d seconds? old\. Restores from .+, without gaps\./;
    await eventually(async () => assert.match(await textOf(page, '.outlook'), isCurrent), SLOW_MS);
  });

  await t.test('no audit has failed, and the page has made no error and no external request', async () => {
    await demo.prints(/audit ok/, demo.output().length);
    assert.doesNotMatch(demo.output(), /AUDIT FAILED/);
    assert.deepEqual(requests.filter((url) => !url.startsWith(site) && !url.startsWith(admin)), []);
    // Chromium logs lost answers, requests that a failover has delayed, and the refusal of each registration but the first.
    assert.deepEqual(errors.filter((error) => !/^Failed to load resource.*(ERR_FAILED|422|503|504)/.test(error)), []);
  });
});
