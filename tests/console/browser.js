// Starts Chromium, and has the checks that all tests of the page share.

import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { setTimeout } from 'node:timers/promises';

import axe from 'axe-core';
import { chromium } from 'playwright-core';

/** @import { Browser, BrowserContextOptions, Page } from 'playwright-core' */

/** The headless shell needs less processor time. */
const NAMES = ['chromium-headless-shell', 'chromium', 'chromium-browser'];
const WAIT_MS = 20_000;
export const DESKTOP = { width: 1360, height: 900 };
export const PHONE = { width: 390, height: 844 };

export function launch() {
  const folders = (process.env.PATH ?? '').split(delimiter);
  const executablePath = NAMES.flatMap((name) => folders.map((folder) => join(folder, name))).find(existsSync);
  assert(executablePath, 'cannot find chromium on PATH; run `.ci/console install`');
  const args = ['--disable-gpu', '--disable-quic', '--no-first-run', '--disable-background-networking', '--disable-component-update', '--disable-sync'];
  return chromium.launch({ executablePath, args });
}

/**
 * Opens a tab. `errors` collects exceptions, violations of the CSP, other errors of the console, and calls of `alert`.
 * @param {Browser} browser @param {BrowserContextOptions} [options]
 */
export async function newTab(browser, options) {
  const page = await browser.newPage({ viewport: DESKTOP, timezoneId: 'UTC', ...options });
  page.setDefaultTimeout(WAIT_MS);
  // Without HTTPS, only pages at localhost have this function.
  await page.addInitScript('delete Crypto.prototype.randomUUID');
  /** @type {string[]} */
  const errors = [];
  page.on('pageerror', (error) => errors.push(String(error.stack)));
  page.on('dialog', (dialog) => {
    errors.push(`a script has opened a dialog: ${dialog.message()}`);
    dialog.dismiss();
  });
  page.on('console', (message) => {
    // Chromium logs each refused request, also if the page handles it.
    const isRefusal = message.text().startsWith('Failed to load resource') && message.location().url.includes('/api/v1/');
    if (message.type() === 'error' && !isRefusal) errors.push(message.text());
  });
  return { page, errors };
}

/** Repeats a check until it passes. @template T @param {() => T} check */
export async function eventually(check, limitMs = WAIT_MS) {
  for (let end = Date.now() + limitMs, pause = 10; ; await setTimeout((pause = Math.min(2 * pause, 200)))) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > end) throw error;
    }
  }
}

/** Returns the visible text of all matches, with single spaces. @param {Page} page @param {string} selector */
export const textOf = async (page, selector) => (await page.locator(selector).allInnerTexts()).join(' ').replace(/\s+/g, ' ').trim();

/** Waits until the matches of a selector show all texts. @param {Page} page @param {string} selector @param {string[]} texts */
export const sees = (page, selector, ...texts) => eventually(async () => {
  const shown = await textOf(page, selector);
  for (const text of texts) assert(shown.includes(text), `${selector} lacks ${JSON.stringify(text)}: ${shown}`);
});

/** Fails on each finding of axe-core, or of some of its rules. @param {Page} page @param {string[]} [rules] */
export async function isAccessible(page, rules) {
  if (!(await page.evaluate('"axe" in window'))) await page.evaluate(axe.source);
  const options = JSON.stringify({ resultTypes: ['violations'], runOnly: rules });
  /** @type {axe.Result[]} */
  const violations = await page.evaluate(`axe.run(${options}).then((results) => results.violations)`);
  assert.deepEqual(violations.flatMap(({ id, nodes }) => nodes.map((node) => `${id}: ${node.html}: ${node.failureSummary}`)), []);
}

/** Fails if the page scrolls sideways, or a card cuts its content off. @param {Page} page */
export async function fits(page) {
  const wide = await page.evaluate(() => [document.documentElement, ...document.querySelectorAll('.card')]
    .filter((element) => element.scrollWidth > element.clientWidth).map((element) => `${element.tagName} ${element.className}`));
  assert.deepEqual(wide, []);
}
