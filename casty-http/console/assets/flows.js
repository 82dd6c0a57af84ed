// The runs of flows: their numbers in the whole cluster, and the steps of one entity's runs.

import { clock, duration, number, sentence, unqualified } from './format.js';
import { html, nothing } from './lit-html.js';
import { empty, entityLink, failure, firstOf, head, notice, roleTooLow } from './parts.js';
import { flows, hasRole } from './store.js';

/** @type {Record<string, string>} */
const PLACES = { planned: 'Not begun', due: 'Between steps', other: 'Other steps' };

/** @param {string} kind @param {string | null} name */
const step = (kind, name) => PLACES[kind] ?? html`${kind} <code title=${name}>${kind === 'call' ? unqualified(name ?? '') : name}</code>`;

/** @param {Cluster} report */
export const flowCounts = (report) => html`
  <div class="title"><h1>Flows</h1>
    ${hasRole('inspect') ? html`<button class="button" @click=${() => flows.refresh()}>Count again</button>` : nothing}</div>
  <p class="lede">The runs of each flow, by the step at which they wait. Keep an old version until it has no run.</p>
  ${hasRole('inspect') ? list(report.time_ms) : roleTooLow('flows')}`;

/** @param {number} now */
function list(now) {
  const { value, error } = flows;
  if (!value) return failure('The count is missing.', error) ?? html`<p class="hint">Counting…</p>`;
  const [shown, more] = firstOf(value.flows, 50, 'steps');
  return html`
    ${failure('This count is old.', error)}
    ${value.errors.length ? notice('degraded', 'This count is incomplete.', value.errors.map(sentence).join(' ')) : nothing}
    ${
      shown.length
        ? html`
      <section class="card stuck">
        <ul class="list">${shown.map(
          ({ type, flow, version, kind, step: name, runs, stuck, earliest_id: id, earliest_ms: time }) => html`
          <li>
            <div>
              <h2><span title=${flow}>${unqualified(flow)}</span> <span class="dim">version ${version}</span></h2>
              <p>${step(kind, name)}</p>
              <small>Earliest: ${entityLink(type, id)},
                ${time > now ? `in ${duration(time - now)}` : `since ${clock(time, now)}`}</small>
            </div>
            <p class="age"><b>${number(runs)} ${runs === 1 ? 'run' : 'runs'}</b>
              ${stuck ? html`<small><a href="#/stuck">${number(stuck)} stuck</a></small>` : nothing}</p>
          </li>`,
        )}
        </ul>${more}
      </section>`
        : error || value.errors.length
          ? nothing
          : empty('ok', 'No flow runs', 'No flow has begun or is planned.')
    }`;
}

/** @param {Entity} read */
export function runs({ flows: all, read_ms: now }) {
  const [shown, more] = firstOf(all, 3, 'flows');
  /** @param {Step} of */
  const state = ({ state: word, since_ms: since, deadline_ms: deadline }) =>
    since === null ? word : deadline !== null && deadline > now ? `${duration(deadline - now)} left` : `open for ${duration(now - since)}`;
  return html`${shown.map(
    (run) => html`
    <section class="card">
      ${head(run.name, `${run.is_stopped ? 'Stopped flow' : 'Flow'}, version ${run.version}, since ${clock(run.began_ms, now)}`)}
      <ul class="list">
        ${run.steps.length > 8 ? html`<li class="dim">${run.steps.length - 8} earlier steps</li>` : nothing}
        ${run.steps.slice(-8).map(
          (it) => html`
          <li><span class="cut">${step(it.kind, it.name)} ${it.target_type && entityLink(it.target_type, it.target_id ?? '')}</span>
            <span class="end">${state(it)}</span></li>`,
        )}
      </ul>
    </section>`,
  )}${more}`;
}
