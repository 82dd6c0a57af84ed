// Four figures, each with a chart of the last five minutes.

import { clock, latency, number, plural } from './format.js';
import { sum } from './history.js';
import { html } from './lit-html.js';
import { state } from './store.js';

/** @typedef {'calls' | 'commit' | 'entities' | 'unknown'} Series */

const WIDTH = 300;
const HEIGHT = 60;

/** @param {Series} series */
const valuesOf = (series) => state.history.samples.flatMap((sample) => sample[series] ?? []);

/** @param {Cluster} report */
export function charts(report) {
  const { samples } = state.history;
  const [calls, commit, entities, unknown] = /** @type {const} */ (['calls', 'commit', 'entities', 'unknown']).map(valuesOf);
  const last = samples[samples.length - 1];
  const lowest = (/** @type {number[]} */ values) => (values.length ? `Lowest: ${number(Math.min(...values))}` : 'Measuring…');
  const noCommits = samples.length > 1 ? 'No commits' : 'Measuring…';
  const [time, unit] = last.commit === null ? ['–', ''] : latency(last.commit).split(' ');
  const isBeyond = last.commit === report.bucket_bounds_us.at(-1);
  return html`
    <section class="card charts" aria-label="Traffic">
      ${chart('calls', 'Calls', last.calls === null ? '–' : number(last.calls), '/s', lowest(calls))}
      ${chart('commit', 'Commit time, p99', isBeyond ? `>${time}` : time, unit,
        commit.length ? `Highest: ${latency(Math.max(...commit))}` : noCommits)}
      ${chart('entities', 'Entities in memory', last.entities === null ? '–' : number(last.entities), '', lowest(entities))}
      ${chart('unknown', 'Unknown outcomes', number(sum(unknown)), '',
        `${plural(sum(samples.map((sample) => sample.repeated)), 'call')} repeated`, sum(unknown) ? 'degraded' : 'ok')}
    </section>`;
}

/** @param {Series} series @param {string} title @param {string} figure @param {string} unit @param {string} note */
function chart(series, title, figure, unit, note, status = '') {
  const { samples } = state.history;
  // The first report has no rates yet.
  const start = samples[Math.min(1, samples.length - 1)].time;
  const span = samples[samples.length - 1].time - start || 1;
  const top = Math.max(...valuesOf(series)) * 1.25 || 1;
  const x = (/** @type {number} */ time) => ((time - start) / span) * WIDTH;
  /** @type {string[][]} A sample without rates follows a gap, and ends a line. */
  const lines = [[]];
  for (const { time, calls, [series]: value } of samples.slice(1)) {
    if (calls === null) lines.push([]);
    else if (value !== null) lines[lines.length - 1].push(`${x(time).toFixed(1)} ${((1 - value / top) * (HEIGHT - 1)).toFixed(1)}`);
  }
  const drawn = lines.filter((points) => points.length);
  const area = drawn.map((points) => `M${points[0].split(' ')[0]} ${HEIGHT}L${points.join('L')}V${HEIGHT}Z`);
  const losses = samples.filter((sample) => sample.lost);
  const loss = losses.at(-1);
  return html`
    <div class="chart ${status}">
      <h2>${title}</h2>
      <p class="figure">${figure}<small>${unit}</small></p>
      <p class="dim">${note}</p>
      <svg viewBox="0 0 ${WIDTH} ${HEIGHT}" preserveAspectRatio="none" aria-hidden="true">
        <path class="area" d=${area.join('')} />
        <path class="loss" d=${losses.map(({ time }) => `M${x(time)} 0V${HEIGHT}`).join('')} />
        <path d=${drawn.map((points) => `M${points.join('L')}h0`).join('')} />
      </svg>
      <p class="axis">
        <span>${clock(start)}</span>
        ${loss && html`<span class="cut error" .style=${`--at:${(x(loss.time) / WIDTH) * 100}%`}>${loss.lost} lost</span>`}
        <span>${state.isOld ? clock(start + span) : 'now'}</span>
      </p>
    </div>`;
}
