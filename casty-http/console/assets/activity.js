// The calls and handlers of each message, and the latest events.

import { clock, latency, number, percent, plural, unqualified } from './format.js';
import { baseline, handlerKey, p99, since, sum } from './history.js';
import { html, nothing } from './lit-html.js';
import { firstOf, head, mark, prose } from './parts.js';
import { state } from './store.js';

/** @typedef {{ type: string, message: string, calls?: Calls, runs?: number, slow?: number | null, panics?: number }} Row */

/** @type {Record<string, string>} */
const CAUSES = { timeout: 'timed out', overloaded: 'rejected by overload', unknown: 'with an unknown outcome' };

/** @param {Calls} calls */
const share = ({ failed, calls }) => (failed < calls / 1000 ? '<0.1%' : percent((100 * failed) / calls));

/** Compares rows, the failing ones first, and then the slow ones. @param {Row} a @param {Row} b */
function worstFirst(a, b) {
  const ranks = (/** @type {Row} */ { calls, slow }) => [
    Number(calls?.is_failing ?? 0),
    calls?.failed ?? 0,
    Math.max(calls?.p99_us ?? 0, slow ?? 0),
  ];
  const ofA = ranks(a);
  return (
    ranks(b)
      .map((rank, i) => rank - ofA[i])
      .find(Boolean) ?? 0
  );
}

/** One row has both times of a message, so that a slow handler and a long wait can be told apart. @param {Cluster} report */
export function messages(report) {
  const before = baseline(state.recent);
  const seconds = before ? (report.time_ms - before.time_ms) / 1000 : 0;
  const earlier = new Map(before?.handlers.map((handler) => [handlerKey(handler), handler.time]));
  /** @type {Row[]} */
  const rows = report.handlers.map((handler) => {
    const counts = since(handler.time, earlier.get(handlerKey(handler)));
    return { ...handler, runs: sum(counts), slow: p99(counts, report.bucket_bounds_us) };
  });
  for (const calls of report.calls) {
    // A call has the wire name of its message, and a handler has the name of the Rust type. By default, their last parts are equal.
    const row = rows.find((it) => !it.calls && it.type === calls.type && unqualified(it.message) === unqualified(calls.message));
    if (row) row.calls = calls;
    else rows.push({ type: calls.type, message: calls.message, calls });
  }
  const failing = report.calls.filter((calls) => calls.is_failing).length;
  const [shown, more] = firstOf(rows.sort(worstFirst), Math.max(7, failing), 'messages');
  const allPanics = sum(report.handlers.map((handler) => handler.panics));
  const period = seconds >= 55 ? '' : seconds ? `, handlers in the last ${Math.round(seconds)} s` : ', handlers since the start';
  const time = (/** @type {number | null | undefined} */ us) => us && `${us === report.bucket_bounds_us.at(-1) ? '>' : ''}${latency(us)}`;
  /** @param {string} unit @param {unknown} text */
  const cell = (unit, text, style = '') => html`<td class="n ${text ? style : 'dim blank'}" data-unit=${unit}>${text || '–'}</td>`;
  return html`
    <section class="card messages">
      ${head(
        'Messages',
        `Calls in the last minute${period}`,
        allPanics && more !== nothing ? html`<span class="end">${plural(allPanics, 'panic')} in total</span>` : nothing,
      )}
      ${
        rows.length
          ? html`
        <table>
          <thead><tr>
            <th>Message</th>
            ${['Failed', 'Calls/s', 'Caller p50', 'Caller p99', 'Handled/s', 'Handler p99'].map((name) => html`<th class="n">${name}</th>`)}
            <th class="n" title="Since the nodes started">Panics</th>
          </tr></thead>
          <tbody>${shown.map(
            ({ type, message, calls, runs, slow, panics }) => html`
            <tr class=${calls?.is_failing ? 'down' : ''}>
              <th scope="row">
                <p class="cut" title="${type} / ${message}"><span class="dim">${type} /</span> ${unqualified(message)}</p>
                <small>${Object.entries(calls?.causes ?? {})
                  .sort((a, b) => b[1] - a[1])
                  .map(([cause, count]) => `${number(count)} ${CAUSES[cause] ?? cause}`)
                  .join(', ')}</small>
              </th>
              ${cell('failed', calls?.failed && share(calls), 'error')}
              ${cell('calls/s', calls && number(calls.per_second))}
              ${cell('p50', time(calls?.p50_us))}
              ${cell('p99', time(calls?.p99_us))}
              ${cell('handled/s', seconds && runs && number(runs / seconds))}
              ${cell('handler p99', time(slow))}
              ${cell('panics', panics && number(panics), 'error')}
            </tr>`,
          )}
          </tbody>
        </table>${more}
        <p class="none">Caller latency includes the mailbox and the commit. Reminders and posts count only as handled.</p>`
          : html`<p class="none">No handler has run yet.</p>`
      }
    </section>`;
}

/** @param {Cluster} report */
export function events(report) {
  const dead = sum(report.nodes.map((node) => node.details?.dead_letters ?? 0));
  const [shown, more] = firstOf(report.events, 8, 'events');
  return html`
    <section class="card events">
      ${head('Events', dead ? plural(dead, 'dead letter') : 'No dead letters')}
      <ol>${shown.map(
        ({ time_ms: time, status, text }) => html`
        <li class=${status}><time title=${new Date(time)}>${clock(time, report.time_ms)}</time>${mark(status)}<p>${prose(text)}</p></li>`,
      )}
      </ol>
      ${shown.length ? nothing : html`<p class="none">Nothing has happened yet.</p>`}${more}
    </section>`;
}
