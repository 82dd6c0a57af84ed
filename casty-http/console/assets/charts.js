// Charts of the samples that the nodes keep for an hour.

import { bytes, clock, latency, number, percent, plural } from './format.js';
import { sum } from './history.js';
import { html, nothing } from './lit-html.js';
import { head } from './parts.js';
import { changed, chart, state } from './store.js';

/**
 * `of` returns the value of a sample that covers some seconds. `note` replaces the line about the highest value. Each value above 0
 * of a series with `isFault` is a problem.
 * @typedef {{ title: string, of: (sample: Sample, seconds: number) => number | null, format?: (value: number) => string,
 *   unit?: string, note?: (samples: Sample[]) => string, isFault?: boolean }} Series
 * @typedef {{ samples: Sample[], period: number, start: number, end: number, step: number, at?: Sample, losses: Sample[] }} Frame
 */

/** The minutes that a chart can cover, and those between two labels of its time axis. */
const RANGES = new Map([
  [5, 2],
  [15, 5],
  [60, 20],
]);
const MINUTE_MS = 60_000;

/** @param {Sample[]} samples @param {'calls' | 'failed' | 'unknown_outcomes' | 'repeated'} counter */
const total = (samples, counter) => sum(samples.map((sample) => sample[counter]));

/** @satisfies {Record<string, Series>} */
export const SERIES = {
  calls: { title: 'Calls', of: (it, seconds) => it.calls / seconds, unit: '/s' },
  failed: {
    title: 'Failed calls',
    of: (it, seconds) => it.failed / seconds,
    unit: '/s',
    isFault: true,
    note: (all) => `${number(total(all, 'failed'))} of ${plural(total(all, 'calls'), 'call')}`,
  },
  callTime: { title: 'Call time, p99', of: (it) => it.call_p99_us, format: latency },
  nodes: { title: 'Nodes reporting', of: (it) => it.nodes, note: (all) => `Lowest: ${Math.min(...all.map((it) => it.nodes))}` },
  handled: { title: 'Handled messages', of: (it, seconds) => it.handled / seconds, unit: '/s' },
  unknown: {
    title: 'Unknown outcomes',
    of: (it, seconds) => it.unknown_outcomes / seconds,
    unit: '/s',
    isFault: true,
    note: (all) => `${number(total(all, 'unknown_outcomes'))} in total, ${plural(total(all, 'repeated'), 'call')} retried`,
  },
  commitTime: { title: 'Commit time, p99', of: (it) => it.commit_p99_us, format: latency },
  entities: { title: 'Entities in memory', of: (it) => it.entities },
  processor: { title: 'CPU', of: (it) => it.processor_percent, format: percent },
  memory: { title: 'Memory', of: (it) => it.memory_bytes, format: bytes },
  disk: { title: 'Disk used', of: (it) => it.disk_used_bytes, format: bytes },
  syncTime: { title: 'Sync time, p99', of: (it) => it.sync_p99_us, format: latency },
};

/** @param {number} end @param {Series[]} series */
export function charts(end, series) {
  const { value, error } = chart;
  const all = value?.samples ?? [];
  const period = value?.period_ms ?? 0;
  // Until the reader chooses, the range is the shortest one that has all samples.
  const minutes = state.minutes ?? [...RANGES.keys()].find((range) => all[0]?.time_ms >= end - range * MINUTE_MS) ?? 60;
  const start = end - minutes * MINUTE_MS;
  const isShown = (/** @type {Sample} */ { time_ms: time }) => time >= start && time <= end;
  const samples = all.filter(isShown);
  const losses = all.filter((sample, i) => sample.nodes < all[i - 1]?.nodes && isShown(sample));
  const { pointedMs } = state;
  const at = pointedMs === null ? samples.at(-1) : samples.find((sample) => Math.abs(sample.time_ms - pointedMs) <= period / 2);
  const frame = { samples, period, start, end, step: Number(RANGES.get(minutes)) * MINUTE_MS, at, losses };

  const last = all.at(-1);
  const loss = losses.at(-1);
  let note = at ? `Metrics at ${clock(at.time_ms)}` : '';
  if (pointedMs !== null && !at) note = `No sample at ${clock(pointedMs)}`;
  if (pointedMs === null && last && end - last.time_ms > 3 * period) note = `The last sample is from ${clock(last.time_ms)}`;
  const none = value ? 'No samples in this period.' : 'Loading…';
  return html`
    <section class="card history">
      ${head(
        'History',
        note,
        html`
        <p class="legend">${loss && html`<span><i class="loss"></i>A node stopped reporting at ${clock(loss.time_ms)}</span>`}</p>
        <div class="ranges" role="group" aria-label="Time range">${[...RANGES.keys()].map(
          (range) => html`
          <button aria-pressed=${range === minutes} @click=${() => changed({ minutes: range })}>${range < 60 ? `${range} min` : '1 h'}</button>`,
        )}
        </div>`,
      )}
      ${error && !state.isOld ? html`<p class="none error" role="alert">The charts are not updating: ${error.message}.</p>` : nothing}
      ${
        samples.length
          ? html`<div class="charts">${series.map((one) => plot(one, frame))}</div>`
          : error
            ? nothing
            : html`<p class="none">${none}</p>`
      }
    </section>`;
}

/** Returns the end of a scale, whose half is a round figure too. @param {number} highest @param {Series} series */
function topOf(highest, { format }) {
  const least = Math.max(highest, 2);
  if (format === bytes) return 2 ** Math.ceil(Math.log2(least));
  const power = 10 ** Math.floor(Math.log10(least));
  return power * ([1, 2, 4, 6, 8].find((digit) => digit * power >= least) ?? 10);
}

/** @param {Series} series @param {Frame} frame */
function plot(series, { samples, period, start, end, step, at, losses }) {
  const { title, of, format = number, unit, isFault } = series;
  const points = samples.flatMap((sample) => {
    const value = of(sample, period / 1000);
    return value === null ? [] : [{ time: sample.time_ms, value }];
  });
  const highest = Math.max(0, ...points.map(({ value }) => value));
  const top = topOf(highest, series);
  const x = (/** @type {number} */ time) => (((time - start) / (end - start)) * 100).toFixed(2);
  /** @type {string[][]} A missing sample or value ends a line. */
  const lines = [];
  for (const [i, { time, value }] of points.entries()) {
    if (!i || time - points[i - 1].time > period) lines.push([]);
    lines[lines.length - 1].push(`${x(time)} ${((1 - value / top) * 100).toFixed(1)}`);
  }
  const ticks = [];
  for (let time = Math.ceil(start / step) * step; time <= end; time += step) ticks.push(time);
  const upright = (/** @type {number[]} */ times) => times.map((time) => `M${x(time)} 0V100`).join('');
  const point = (/** @type {PointerEvent} */ event) => {
    const { left, width } = /** @type {Element} */ (event.currentTarget).getBoundingClientRect();
    changed({ pointedMs: start + ((event.clientX - left) / width) * (end - start) });
  };
  const figure = at ? of(at, period / 1000) : null;
  const peak = points.findLast(({ value }) => value === highest);
  return html`
    <div class="chart ${isFault && highest ? 'unavailable' : ''}">
      <h3>${title}</h3>
      <p class="figure">${figure === null ? '–' : html`${format(figure)}<small>${unit}</small>`}</p>
      <p class="dim">${series.note?.(samples) ?? (peak?.value ? `Highest: ${format(highest)} at ${clock(peak.time).slice(0, 5)}` : 'None in this period')}</p>
      <div class="plot" aria-hidden="true">
        <p class="scale">${peak ? [format(top), format(top / 2), 0].map((label) => html`<span>${label}</span>`) : nothing}</p>
        <svg viewBox="0 0 100 100" preserveAspectRatio="none" @pointermove=${point} @pointerleave=${() => changed({ pointedMs: null })}>
          <path class="grid" d="M0 0H100M0 50H100M0 100H100${upright(ticks)}" />
          <path class="area" d=${lines.map((line) => `M${line[0].split(' ')[0]} 100L${line.join('L')}V100Z`).join('')} />
          <path class="loss" d=${upright(losses.map((sample) => sample.time_ms))} />
          <path class="curve" d=${lines.map((line) => `M${line.join('L')}h0`).join('')} />
          <path class="pointer" d=${upright(state.pointedMs === null ? [] : [state.pointedMs])} />
        </svg>
        <p class="axis">${ticks.map((time) => html`<span .style=${`left:${x(time)}%`}>${clock(time).slice(0, 5)}</span>`)}</p>
      </div>
    </div>`;
}
