// Gives each test a new mock. The page's clock stands still until a test calls `tick`.

import assert from 'node:assert/strict';
import { after, test } from 'node:test';

import { eventually, launch, newTab } from './browser.js';
import { Mock } from './mock.js';

export const browser = await launch();
after(() => browser.close());

/** A second tab, in which time passes by itself. */
export const liveTab = await newTab(browser);

const tab = await newTab(browser, { permissions: ['clipboard-read', 'clipboard-write'] });
export const { page } = tab;
await page.clock.install({ time: 0 });
await page.clock.pauseAt(3_600_000);
// Counts the requests that are under way. The page handles an answer in the task in which the count falls.
await page.addInitScript(() => {
  const { fetch } = window;
  const count = { pending: 0 };
  /** @type {typeof fetch} */
  const counted = async (...input) => {
    count.pending += 1;
    try {
      const response = await fetch(...input);
      const text = await response.text();
      return Object.assign(response, { text: async () => text });
    } finally {
      count.pending -= 1;
    }
  };
  Object.assign(window, { count, fetch: counted });
});

export const pending = () => page.evaluate('count.pending');

/** Waits until the page has handled all answers. */
export const settled = () => eventually(async () => assert.equal(await pending(), 0));

/** Lets seconds pass, and waits for the answers in each. */
export async function tick(seconds = 1) {
  for (let i = 0; i < seconds; i++) {
    await settled();
    await page.clock.runFor(1000);
  }
  await settled();
}

/** Opens the page with the token of a role, and goes to a screen. @param {Mock} mock @param {Role} role */
export async function open(mock, role, fragment = '#/', target = page) {
  await target.goto(`${mock.url}#token=${role}`);
  await target.locator('header').waitFor();
  await target.goto(mock.url + fragment);
}

/** Declares a test, which also fails on each error in the tab. @param {string} name @param {(mock: Mock) => Promise<void>} body */
export function withMock(name, body, { errors } = tab) {
  test(name, async () => {
    const mock = await new Mock().start();
    try {
      await body(mock);
    } finally {
      mock.stop();
      assert.deepEqual(errors.splice(0), []);
    }
  });
}

/** @param {string} name */
export const button = (name) => page.getByRole('button', { name, exact: true });

/** Returns the `data-key` or the text of the focused element. */
export const focus = () => page.evaluate(() => {
  const element = /** @type {HTMLElement} */ (document.activeElement);
  return element.dataset.key ?? (element.matches('a, button') ? element.innerText.trim() : element.id || element.localName);
});

/** Presses Tab until an element has the focus, and checks that each stop shows the focus. @param {string} key */
export async function tabTo(key) {
  for (let presses = 0; (await focus()) !== key; presses++) {
    assert(presses < 60, `Tab does not reach ${key}`);
    await page.keyboard.press('Tab');
    const isShown = await page.evaluate(() => {
      const element = document.activeElement?.closest('.find') ?? document.activeElement;
      return element === document.body || (element && getComputedStyle(element).outlineStyle === 'solid');
    });
    assert(isShown, `the focus is not visible on the way to ${key}`);
  }
}
