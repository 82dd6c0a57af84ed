// The slowest handlers, and the latest events.

import { clock, latency, number, plural, unqualified } from './format.js';
import { handlerKey, p99, sum, total } from './history.js';
import { html, nothing } from './lit-html.js';
import { firstOf, head, mark, meter } from './parts.js';
import { state } from './store.js';

/** @param {Cluster} report */
export function handlers(report) {
  const steps = state.history.handlers;
  const seconds = sum(steps.map((step) => step.seconds));
  const rows = report.handlers.map((handler) => {
    const counts = seconds ? total(steps, handlerKey(handler)) : handler.time.counts;
    return { ...handler, slow: p99(counts, report.bucket_bounds_us) ?? 0, calls: sum(counts) };
  });
  const [shown, more] = firstOf(rows.sort((a, b) => b.slow - a.slow || b.panics - a.panics), 7, 'handlers');
  const allPanics = sum(rows.map((row) => row.panics));
  const period = seconds >= 55 ? 'Last minute' : seconds ? `Last ${Math.round(seconds)} s` : 'Since the start';
  return html`
    <section class="card handlers">
      ${head('Slowest handlers', `${period}, all nodes`,
        allPanics && more !== nothing ? html`<span class="end">${plural(allPanics, 'panic')} in all</span>` : nothing)}
      ${rows.length ? html`
        <table>
          <thead><tr>
            <th>Message</th><th class="n">p99</th><th class="scale">10 µs to 1 s, log scale</th><th class="n">Calls/s</th>
            <th class="n" title="Since the nodes started">Panics</th>
          </tr></thead>
          <tbody>${shown.map(({ type, message, slow, calls, panics }) => html`
            <tr>
              <th class="cut" scope="row" title="${type} / ${message}">
                <span class="dim">${type} /</span> ${unqualified(message)}
              </th>
              <td class="n">${slow === report.bucket_bounds_us.at(-1) ? '>' : ''}${slow ? latency(slow) : '–'}</td>
              <td class="scale">${meter(Math.log10(slow / 10) / 5)}</td>
              <td class="n">${seconds ? number(calls / seconds) : '–'}</td>
              <td class="n ${panics ? 'error' : 'dim'}">${number(panics)}</td>
            </tr>`)}
          </tbody>
        </table>${more}` : html`<p class="none">No handler has run yet.</p>`}
    </section>`;
}

/** @param {Cluster} report */
export function events(report) {
  const dead = sum(report.nodes.map((node) => node.details?.dead_letters ?? 0));
  const [shown, more] = firstOf(report.events, 8, 'events');
  return html`
    <section class="card events">
      ${head('Events', dead ? plural(dead, 'dead letter') : 'No dead letters')}
      <ol>${shown.map(({ time_ms: time, status, text }) => html`
        <li class=${status}><time title=${new Date(time)}>${clock(time, report.time_ms)}</time>${mark(status)}<p>${text}</p></li>`)}
      </ol>
      ${shown.length ? nothing : html`<p class="none">Nothing has happened yet.</p>`}${more}
    </section>`;
}
