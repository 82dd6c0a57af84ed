// The chat example on three nodes, through a crash and a rolling restart. `CHAT_BINARY` is the path of the program.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { PHONE, eventually, fits, isAccessible, newTab, sees, textOf } from './browser.js';
import { browser } from './fixture.js';
import { launch } from './launcher.js';

/** @import { Page } from 'playwright-core' */

const BINARY = process.env.CHAT_BINARY ?? '';
const MARKUP = '<img src=x onerror=alert(1)>';
const RECOVERY_MS = 60_000;
const NODES = ['node-1', 'node-2', 'node-3'];

/** Submits a line, and waits until the room has it. @param {Page} page @param {string} text */
async function submit(page, text, button = '#say') {
  await page.fill('#text', text);
  await page.click(button);
  await eventually(async () => assert.equal(await page.inputValue('#text'), ''));
}

/** @param {Page} page */
const linesOf = (page, kind = '') => page.locator(`#lines article${kind} p`).allTextContents();

test('the chat', { skip: !BINARY && 'CHAT_BINARY is not set' }, async (t) => {
  const demo = launch(BINARY);
  const tabs = [await newTab(browser), await newTab(browser, { viewport: PHONE, colorScheme: 'dark' })];
  const [ann, bob] = tabs.map((tab) => tab.page);
  t.after(() => Promise.all([ann.close(), bob.close(), demo.kill('SIGINT')]));
  const [url] = await demo.prints(/Open (\S+) in/);
  const room = `a/b?${MARKUP}`;
  await ann.goto(`${url}?${new URLSearchParams({ room, name: 'Ann' })}`);
  await bob.goto(`${url}?${new URLSearchParams({ room, name: MARKUP })}`);

  /** Returns the process ids in the demo's output. @param {RegExp} pattern */
  const processes = (pattern) => [...demo.output().matchAll(pattern)].map((match) => Number(match[1]));
  const modelCalls = () => processes(/Process (\d+) calls the model/g);

  /** All lines that Bob has sent. @type {string[]} */
  const said = [];
  /** @param {string} text */
  async function say(text) {
    said.push(text);
    await submit(bob, text);
  }

  /** Asks a question, and waits until the answer streams. Returns the process that calls the model. @param {string} question */
  async function ask(question) {
    const from = demo.output().length;
    await submit(ann, question, '#ask');
    await sees(bob, '#draft:visible', question);
    const [caller] = await demo.prints(/Process (\d+) calls the model/, from);
    return Number(caller);
  }

  /** Waits for the one answer to a question. @param {string} question */
  const answerTo = (question) => eventually(async () => {
    const answers = (await linesOf(ann, '.assistant')).filter((text) => text.includes(question));
    assert.equal(answers.length, 1);
    return answers[0];
  }, RECOVERY_MS);

  /** Signals a node, and lets Bob talk until it is back. @param {number} pid @param {NodeJS.Signals} signal */
  async function restart(pid, signal) {
    const from = demo.output().length;
    process.kill(pid, signal);
    await eventually(async () => {
      await say(`line ${said.length}`);
      assert.match(demo.output().slice(from), /is ready/);
    }, RECOVERY_MS);
  }

  const bothSeeEachLineOnce = () => eventually(async () => {
    assert.deepEqual(await linesOf(bob, '.own'), said);
    assert.deepEqual(await linesOf(ann), await linesOf(bob));
  });

  await t.test('shows presence and typing, and keeps text as text', async () => {
    await sees(ann, '#visitors', 'Ann', MARKUP);
    await sees(ann, 'h1', room);
    await bob.fill('#text', 'H');
    await sees(ann, '#typing', `${MARKUP} is typing`);
    await say(`</p><script>alert(2)</script> &amp; ${'w'.repeat(200)}`);
    await bothSeeEachLineOnce();
    await sees(ann, '#lines bdi', MARKUP);
    await eventually(async () => assert.equal(await textOf(ann, '#typing'), ''));
  });

  await t.test('retries a line whose response is lost, and shows it once', async () => {
    await bob.route('**/say', (route) => route.fetch().then(() => route.abort()), { times: 1 });
    await say('Only once');
    await say('And then this');
    await bothSeeEachLineOnce();
  });

  await t.test('keeps the partial answer after a stop', async () => {
    await ask(MARKUP);
    await bob.dispatchEvent('#stop', 'click');
    assert.match(await answerTo(MARKUP), /\[stopped\]$/);
    await ann.locator('#answer').waitFor({ state: 'hidden' });

    for (const page of [ann, bob]) {
      assert.equal(await page.locator('body img, body script').count(), 0);
      await fits(page);
      await isAccessible(page);
    }
  });

  await t.test('calls the model once for each answer in a rolling restart', async () => {
    const before = modelCalls().length;
    let stoppedCallers = 0;
    for (const node of NODES) {
      const [pid] = processes(new RegExp(`${node} is ready, as process (\\d+)`, 'g'));
      const question = `May ${node} restart?`;
      if ((await ask(question)) === pid) stoppedCallers += 1;
      await restart(pid, 'SIGTERM');
      assert.match(await answerTo(question), /to the end\.$/);
    }

    assert(stoppedCallers > 0, 'no node has stopped during its call');
    assert.equal(modelCalls().length - before, NODES.length, demo.output());
    await bothSeeEachLineOnce();
  });

  await t.test('finishes the answer on another node after a crash', async () => {
    const before = modelCalls().length;
    await restart(await ask('Do you survive?'), 'SIGKILL');
    assert.match(await answerTo('Do you survive?'), /to the end\.$/);
    assert.equal(modelCalls().length - before, 2, demo.output());
    await bothSeeEachLineOnce();
    await sees(ann, '#visitors', 'Ann', MARKUP);
  });

  await t.test('shows the same conversation after a reload, and has had no error', async () => {
    await ann.reload();
    await bothSeeEachLineOnce();
    // Chromium logs each broken connection.
    const errors = tabs.flatMap((tab) => tab.errors).filter((error) => !/net::ERR_|status of 50[34]/.test(error));
    assert.deepEqual(errors, []);
  });
});
