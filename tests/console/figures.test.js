// The modules that need no browser.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';

import { bytes, duration, elapsed, latency, quote } from '../../casty-http/console/assets/format.js';
import { baseline, p99, wantedAfter, withReport, withSamples } from '../../casty-http/console/assets/history.js';
import { parse, print } from '../../casty-http/console/assets/json.js';
import { START_MS, report, samples } from './reports.js';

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
  assert.deepEqual([-5, 0, 999, 1000, 2034, 498_000].map(elapsed), ['<1 ms', '<1 ms', '999 ms', '1 s', '2.034 s', '8 min 18 s']);
});

test('the 99th percentile lies in its bucket', () => {
  const of = (/** @type {number[]} */ counts) => p99(counts, [10, 20]);
  assert.deepEqual([[0, 0, 0], [98, 2, 0], [99, 0, 1], [0, 0, 5]].map(of), [null, 15, 10, 20]);
});

test('only reports of the last minute and of the same processes are compared', () => {
  const all = [0, 10, 10, 20, 30, 65].map((second) => report({ nodes: 3, second }));
  for (const { nodes } of all.slice(4)) Object.assign(nodes[2].details ?? {}, { started_ms: START_MS + 25_000 });
  const recent = all.reduce(withReport, []);
  const second = (/** @type {Cluster | undefined} */ it) => it && (it.time_ms - START_MS) / 1000;
  assert.deepEqual(recent.map(second), [10, 20, 30, 65]);
  assert.deepEqual([undefined, 'node-1', 'node-3'].map((node) => second(baseline(recent, node))), [30, 10, 30]);
  assert.equal(baseline(recent.slice(0, 3)), undefined);
});

test('a chart keeps an hour, and takes the late figures of its newest samples', () => {
  const hour = { period_ms: 5000, samples: samples(report()) };
  assert.equal(wantedAfter(null, START_MS), 0);
  assert.equal(wantedAfter(hour, START_MS + 7000), START_MS - 10_000);
  // The clock of the nodes was set back.
  assert.equal(wantedAfter(hour, START_MS - 60_000), START_MS - 70_000);
  const next = samples(report({ nodes: 6, second: 10 })).slice(-4);
  const joined = withSamples(hour, { ...hour, samples: next });
  assert.deepEqual(joined.samples, [...hour.samples.slice(2, -2), ...next]);
  assert.deepEqual(withSamples(hour, { ...hour, samples: [] }), hour);
});
