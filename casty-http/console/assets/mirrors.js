// The mirrors of the cluster, on the overview.

import { duration, number, plural, sentence } from './format.js';
import { html, nothing } from './lit-html.js';
import { head, prose } from './parts.js';

/** @type {Record<Mirror['state'], [string, Status]>} */
const STATES = {
  following: ['Following', 'ok'],
  copying: ['Copying', 'unknown'],
  waiting: ['Waiting', 'degraded'],
  failing: ['Failing', 'degraded'],
  stopped: ['Stopped', 'unavailable'],
  retired: ['Retired', 'unknown'],
};

/** @param {Cluster} report */
export function mirrors({ mirrors: all = [] }) {
  if (!all.length) return nothing;
  return html`
    <section class="card mirrors">
      ${head('Mirrors', 'Copies of the entities in other systems')}
      <ul>${all.map(row)}</ul>
    </section>`;
}

/** @param {Mirror} mirror */
function row(mirror) {
  // Behind a load balancer, the report may come from a later release than the page.
  const [state, tone] = STATES[mirror.state] ?? [mirror.state, 'unknown'];
  return html`
    <li>
      <h3>${mirror.name} <span class="pill ${tone}">${state}</span></h3>
      <p class="dim">${prose(note(mirror))}</p>
      ${mirror.state === 'retired' ? nothing : figures(mirror)}
    </li>`;
}

/** @param {Mirror} mirror */
function note({ name, cause, refused, copied, is_complete: isComplete }) {
  if (cause) return sentence(cause[0].toUpperCase() + cause.slice(1));
  if (!isComplete) return `The copy has read ${plural(copied, 'row')}.`;
  return refused ? `\`casty mirror refused ${name}\` lists the rejected rows.` : 'The copy is complete.';
}

/** @param {Mirror} mirror */
const figures = ({ lag_ms: lag, waiting, refused }) => html`
  <dl>
    <div><dt>Lag</dt> <dd>${lag < 10_000 ? `${number(lag / 1000)} s` : duration(lag)}</dd></div>
    <div><dt>Waiting rows</dt> <dd>${number(waiting)}</dd></div>
    <div><dt>Rejected rows</dt> <dd class=${refused ? 'error' : ''}>${number(refused)}</dd></div>
  </dl>`;
