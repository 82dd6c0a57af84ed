// The modules that need no browser.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';

import { bytes, duration, latency, quote } from '../../casty-http/console/assets/format.js';
import { History, p99, sum } from '../../casty-http/console/assets/history.js';
import { parse, print } from '../../casty-http/console/assets/json.js';
import { report } from './reports.js';

/** @param {Cluster[]} reports */
function historyOf(reports) {
  const history = new History();
  reports.forEach((now, i) => history.add(now, reports[i - 1] ?? null));
  return history;
}

test('JSON keeps its numbers, strings and the order of its keys', () => {
  const text = String.raw`{"9":340282366920938463463374607431768211455,"1":[-0.0,1e+300,null,[],{}],"a\"]":"\\","__proto__":"}, "}`;
  assert.equal(print(parse(text)).replace(/\n */g, '').replaceAll('": ', '":'), text);
  const plain = { a: [1, { b: 'c' }], d: {} };
  assert.equal(print(parse(JSON.stringify(plain, null, '\t'))), JSON.stringify(plain, null, 2));
});

test('a shell reads a quoted word back', () => {
  const words = ['plain', '', 'a b', "it's", '$(echo no)', '`echo no`', '*', '~', '=a', 'a\nb', '\u001b[0m', '\u202eabc', 'é\\"!'];
  const printed = execFileSync('bash', ['-c', `printf '%s\\0' ${words.map(quote).join(' ')}`], { encoding: 'utf8' });
  assert.deepEqual(printed.split('\0').slice(0, -1), words);
  assert.match(quote('a\n\u202e'), /^[ -~]+$/);
});

test('figures have fitting units', () => {
  assert.deepEqual([0, 1023, 6348, 3 * 2 ** 20].map(bytes), ['0 B', '1,023 B', '6.2 KiB', '3 MiB']);
  assert.deepEqual([30, 4560, 212_000, 1.5e6].map(latency), ['30 µs', '4.6 ms', '212 ms', '1.5 s']);
  assert.deepEqual([-5, 498_000, 3_605_000, 90_000_000].map(duration), ['0 s', '8 min 18 s', '1 h', '1 d 1 h']);
});

test('the 99th percentile lies in its bucket', () => {
  const of = (/** @type {number[]} */ counts) => p99(counts, [10, 20]);
  assert.deepEqual([[0, 0, 0], [98, 2, 0], [99, 0, 1], [0, 0, 5]].map(of), [null, 15, 10, 20]);
});

test('rates leave out a node that restarts, and a pause of the page', () => {
  const reports = [0, 2, 3, 4, 60, 61].map((second) => report({ nodes: 3, second }));
  for (const { nodes, time_ms: time } of reports.slice(2)) {
    Object.assign(nodes[2].details ?? {}, { started_ms: reports[2].time_ms, calls: 5_000_000 + time - reports[2].time_ms });
  }
  assert.deepEqual(historyOf(reports).samples.map((sample) => sample.calls), [null, 3000, 2000, 3000, null, 3000]);
  assert.equal(sum(historyOf(reports.slice(0, 4)).handlers.map((step) => step.seconds)), 3);
});

test('the history is bounded, and ignores a repeated report', () => {
  const often = historyOf(Array.from({ length: 700 }, (_, i) => report({ nodes: 1, second: Math.floor(i / 2) / 10 })));
  assert.deepEqual([often.samples.length, often.syncs.length, often.handlers.length], [300, 300, 300]);
  const long = historyOf(Array.from({ length: 400 }, (_, i) => report({ nodes: 1, second: i * 2 })));
  assert.deepEqual([long.samples.length, long.syncs.length, long.handlers.length], [150, 30, 30]);
});
