// The runs of flows: their numbers in the whole cluster, and the steps of one entity's runs.

import { clock, duration, number, sentence, unqualified } from './format.js';
import { html, nothing } from './lit-html.js';
import { empty, entityLink, failure, firstOf, head, notice, roleTooLow } from './parts.js';
import { runLink, runsLink } from './route.js';
import { flows, hasRole, outcomes } from './store.js';

/** A wait for `Duration::MAX` has a deadline too, which is further away than this. */
const FOREVER_MS = 25 * 365 * 86_400_000;

/** @type {Record<string, string>} */
const PLACES = { planned: 'Not started', due: 'Between steps', other: 'Other steps', queued: 'Queued', undoing: 'Undoing' };

/** @type {Record<RunState, Status>} */
const TONES = { queued: 'unknown', open: 'unknown', undoing: 'degraded', succeeded: 'ok', failed: 'unavailable', cancelled: 'unknown' };

/** @param {string} kind @param {string | null} name */
const step = (kind, name) =>
  PLACES[kind] ?? html`${kind} <code title=${name}>${kind === 'call' || kind === 'child' ? unqualified(name ?? '') : name}</code>`;

/** @param {StepDetails} of */
export const numberedStep = (of) => html`<b>${of.number}.</b> ${step(of.kind, of.name)}`;

/** Names a step inside a sentence. @param {StepDetails} of */
export const stepInText = (of) => html`step ${of.number} (${step(of.kind, of.name)})`;

/** Returns the time until a deadline, or `null` if it has passed or never comes. @param {number | null} deadline @param {number} now */
export const timeLeft = (deadline, now) =>
  deadline !== null && deadline > now && deadline - now < FOREVER_MS ? duration(deadline - now) : null;

/** Whether a run is one of a `#[message(flow)]`, which has the name of its reminder instead of an id. @param {string} run */
export const isOlderForm = (run) => !/^[0-9a-f]{32}$/.test(run);

/** @param {{ flow: string, version: number }} of */
export const flowName = ({ flow, version }) =>
  html`<span title=${flow}>${unqualified(flow)}</span> <span class="dim">version ${version}</span>`;

/** @param {RunName} name */
export const runLabel = ({ run }) => html`<code>${run}</code>`;

/** @type {Record<string, string>} */
const LABELS = { open: 'running', ended: 'finished', refused: 'rejected', cut: 'interrupted', partly: 'partly done', left: 'not undone' };

/** Names the state of a run, a step or an item. @param {string} state */
export const label = (state) => LABELS[state] ?? state;

/** @param {RunState} state */
export const runState = (state) => html`<span class="pill ${TONES[state]}">${label(state)}</span>`;

/** @param {FlowCount} count */
function countLink({ type, flow, version, kind, step: name, runs: count }) {
  const text = `${number(count)} ${count === 1 ? 'run' : 'runs'}`;
  // A planned run is only a reminder, so no list has it.
  if (kind === 'planned') return text;
  const link = runsLink({ type, flow, step: name, state: kind === 'queued' || kind === 'undoing' ? kind : 'open' });
  return html`<a href=${link} data-key="${link} ${version} ${kind}">${text}</a>`;
}

/** @param {Cluster} report */
export const flowCounts = (report) => html`
  <div class="title"><h1>Flows</h1>
    ${hasRole('inspect') ? html`<a class="button" href="#/runs">List all runs</a> <button class="button" @click=${countAgain}>Refresh</button>` : nothing}</div>
  <p class="lede">The runs of each flow, grouped by their current step. Keep an old version until it has no runs.</p>
  ${hasRole('inspect') ? [list(report.time_ms), ended(report.time_ms)] : roleTooLow('flows')}`;

function countAgain() {
  flows.refresh();
  outcomes.refresh();
}

/** @param {number} now */
function ended(now) {
  const { value, error } = outcomes;
  const why = error?.message ?? value?.errors[0];
  if (!value?.outcomes.length && !why) return nothing;
  const [shown, more] = firstOf(value?.outcomes ?? [], 50, 'flows');
  return html`
    <section class="card stuck outcomes">
      ${head('Outcomes', why ? `Incomplete. ${sentence(why)}` : 'Finished runs that have not expired')}
      <ul class="list">${shown.map((count) => outcomeRow(count, now))}</ul>${more}
    </section>`;
}

/** @param {OutcomeCount} count @param {number} now */
function outcomeRow(count, now) {
  const { type, flow } = count;
  const states = /** @type {const} */ (['succeeded', 'failed', 'cancelled']).filter((state) => count[state]);
  const link = (/** @type {typeof states[0]} */ state) => {
    const address = runsLink({ type, flow, state });
    return html`<a class="pill ${TONES[state]}" href=${address} data-key=${address}>${number(count[state])} ${state}</a> `;
  };
  return html`
    <li>
      <div>
        <h3 title=${flow}>${unqualified(flow)} <span class="dim">of ${type}, since ${clock(count.since_ms, now)}</span></h3>
        <span class="meter" aria-hidden="true">${states.map((state) => html`<i class=${TONES[state]} .style=${`flex:${count[state]}`}></i>`)}</span>
        <p>${states.map(link)}</p>
      </div>
      <p class="age"><b>${number(count.last_minute)}</b> a minute<br>
        <small class="error">${count.with_left ? `${number(count.with_left)} not fully undone` : nothing}</small></p>
    </li>`;
}

/** @param {number} now */
function list(now) {
  const { value, error } = flows;
  if (!value) return failure('The count could not be loaded.', error) ?? html`<p class="hint">Counting…</p>`;
  const [shown, more] = firstOf(value.flows, 50, 'steps');
  return html`
    ${failure('This count is out of date.', error)}
    ${value.errors.length ? notice('degraded', 'This count is incomplete.', value.errors.map(sentence).join(' ')) : nothing}
    ${
      shown.length
        ? html`
      <section class="card stuck">
        <ul class="list">${shown.map((count) => row(count, now))}</ul>${more}
      </section>`
        : error || value.errors.length
          ? nothing
          : empty('ok', 'No flow runs', 'No flow is running or scheduled.')
    }`;
}

/** @param {FlowCount} count @param {number} now */
function row(count, now) {
  const { stuck, earliest_ms: time } = count;
  return html`
    <li>
      <div>
        <h2>${flowName(count)}</h2>
        <p>${step(count.kind, count.step)}</p>
        <small>Earliest: ${entityLink(count.type, count.earliest_id)},
          ${time > now ? `in ${duration(time - now)}` : `since ${clock(time, now)}`}</small>
      </div>
      <p class="age"><b>${countLink(count)}</b>
        ${stuck ? html`<small><a href="#/stuck">${number(stuck)} stuck</a></small>` : nothing}</p>
    </li>`;
}

/** @param {Entity} read */
export function runs({ type, id, flows: all, read_ms: now }) {
  const [shown, more] = firstOf(all, 3, 'flows');
  /** @param {Step} of */
  const state = ({ state: word, since_ms: since, deadline_ms: deadline }) =>
    since === null ? label(word) : timeLeft(deadline, now) ? `${timeLeft(deadline, now)} left` : `running for ${duration(now - since)}`;
  return html`${shown.map(
    (run) => html`
    <section class="card">
      ${head(isOlderForm(run.name) ? run.name : unqualified(run.flow), `${run.is_stopped ? 'Stopped flow' : 'Flow'}, version ${run.version}, since ${clock(run.began_ms, now)}`)}
      <ul class="list">
        ${run.steps.length > 8 ? html`<li class="dim">${run.steps.length - 8} earlier steps</li>` : nothing}
        ${run.steps.slice(-8).map(
          (it) => html`
          <li><span class="cut">${step(it.kind, it.name)} ${it.target_type && entityLink(it.target_type, it.target_id ?? '')}</span>
            <span class="end">${state(it)}</span></li>`,
        )}
      </ul>
      <a class="more" href=${runLink({ type, id, run: run.name })} data-key="run ${run.name}">Show the run</a>
    </section>`,
  )}${more}`;
}
