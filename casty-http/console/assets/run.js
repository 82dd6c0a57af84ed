// One run of a flow: its state, its cancel, and its steps with their undos.

import { runActions } from './cancel.js';
import { isOlderForm, numberedStep, runLabel, runState } from './flows.js';
import { clock, duration, number, plural, sentence, unqualified } from './format.js';
import { html, nothing } from './lit-html.js';
import { empty, entityLink, fact, failure, firstOf, head, icon, notice, prose, roleTooLow } from './parts.js';
import { runLink, runsLink } from './route.js';
import { hasRole, run } from './store.js';

const CAUSES = {
  program: 'The program has requested a cancel.',
  operator: 'An operator has requested a cancel.',
  deadline: 'The deadline has passed, which requests a cancel.',
  deleted: 'The entity was deleted, which requests a cancel.',
  refused: 'A call cannot be made, which requests a cancel.',
  parent: 'Its parent has passed a cancel on.',
};
/** @type {Record<string, string>} */
const BARS = { open: '', ended: 'ok', refused: 'unavailable', cut: 'unknown' };
const UNDOS = {
  held: 'Its undo is made if the run fails or is cancelled',
  pending: 'Its undo waits for the undos of later steps',
  'under way': 'Its undo is under way',
  done: 'Undone',
  skipped: 'Not undone: its undo was skipped',
  lacking: 'Not undone: it has no undo',
};

export function runView() {
  const { value, error } = run;
  const title = value ? html`<span>Run of</span> ${unqualified(value.flow)}` : 'Run';
  return html`
    <a class="back" href=${runsLink({ type: value?.type, flow: value?.flow })}>${icon('back')}Runs</a>
    <div class="title"><h1>${title}</h1>${value && runActions(value)}</div>
    ${hasRole('inspect') ? nothing : roleTooLow('runs')}
    ${
      error?.status === 404
        ? empty('search', 'Not found', prose(sentence(error.message)))
        : failure(value ? `This state is old. It was read at ${clock(value.read_ms)}.` : 'The read has failed.', error)
    }
    ${value ? details(value) : error || !hasRole('inspect') ? nothing : html`<p class="hint">Loading…</p>`}`;
}

/** @param {RunDetails} read */
function details(read) {
  const { read_ms: now, ended_ms: ended, deadline_ms: deadline } = read;
  // A long run shows its last steps.
  const [shown, more] = firstOf(read.steps.toReversed(), 50, 'steps');
  return html`
    <dl class="facts">
      ${fact('State', runState(read.state))}
      ${fact('Entity', entityLink(read.type, read.id))}
      ${fact('Run', runLabel(read))}
      ${fact('Version', read.version, read.round ? `round ${number(read.round + 1)}` : '')}
      ${read.parent && fact('Parent', html`<a href=${runLink(read.parent)} data-key="parent">${read.parent.type}/<bdi>${read.parent.id}</bdi></a>`)}
      ${fact('Began', clock(read.began_ms, now))}
      ${ended === null ? nothing : fact('Ended', clock(ended, now), `after ${duration(ended - read.began_ms)}`)}
      ${ended === null && deadline !== null ? fact('Deadline', deadline > now ? `in ${duration(deadline - now)}` : 'passed') : nothing}
      ${read.state === 'open' && read.bound_by !== null ? fact('Bound by', `step ${read.bound_by}`, 'which has no undo') : nothing}
    </dl>
    ${read.stuck === null ? nothing : notice('degraded', 'This run is stuck.', sentence(read.stuck))}
    ${cancelNotice(read)}
    <section class="card stuck">
      ${head('Steps', shown.length ? `Read at ${clock(now)}` : 'None')}
      <ol class="list">${shown.toReversed().map((step) => row(step, read))}</ol>${more}
    </section>`;
}

/** @param {RunDetails} read */
function cancelNotice(read) {
  const { cancel, state } = read;
  if (!cancel) return nothing;
  const isOlder = isOlderForm(read.run);
  // A run of the older form does not store who has stopped it.
  const title = isOlder && cancel.cause === 'program' ? 'A cancel is requested.' : CAUSES[cancel.cause];
  const texts = [
    cancel.reason && sentence(cancel.reason),
    cancel.is_forced && 'The cancel is forced.',
    cancel.waits && `The cancel waits, because step ${read.bound_by} has no undo. The run goes on.`,
    isOlder && !cancel.is_forced && 'The run stops at its next wait.',
    (state === 'succeeded' || state === 'failed') && 'The cancel came too late, and the run went on to its end.',
  ];
  return notice(cancel.waits ? 'degraded' : 'unknown', title, texts.filter(Boolean).join(' '));
}

/** Draws when a step was open and when it was undone, between the first step that is known and the end. @param {StepDetails} step @param {RunDetails} read */
function bar({ began_ms: began, ended_ms: ended, state, undo }, read) {
  const first = read.steps[0].began_ms;
  if (began === null || first === null) return nothing;
  const last = read.ended_ms ?? read.read_ms;
  const place = (/** @type {number} */ time) => Math.min(100, Math.max(0, (100 * (time - first)) / (last - first) || 0));
  const part = (/** @type {string} */ tone, /** @type {number} */ from, /** @type {number} */ to) =>
    html`<i class=${tone} .style=${`left:min(${place(from)}%, 100% - 6px);right:${100 - place(to)}%`}></i>`;
  return html`<span class="meter time" aria-hidden="true">${part(BARS[state] ?? 'degraded', began, ended ?? last)}${
    undo?.ended_ms ? part('degraded', undo.ended_ms, undo.ended_ms) : nothing
  }</span>`;
}

/** @param {StepDetails} step */
function items({ items: counts, kind, number: place }) {
  if (!counts) return nothing;
  const kinds = /** @type {const} */ (['succeeded', 'refused', 'open', 'left']).filter((name) => counts[name]);
  const [shown, more] = firstOf(counts.named, 10, `items of step ${place}`);
  /** @param {ItemCounts['named'][0]} item @param {number} i */
  const line = ({ target_type: type, target_id: id, state }, i) =>
    html`<small class=${state === 'open' ? '' : 'error'}>${state}: ${
      kind === 'calls'
        ? entityLink(type, id, `item ${place} ${i}`)
        : html`<a href=${runsLink({ type, id })} data-key="item ${place} ${i}">the runs of ${type}/<bdi>${id}</bdi></a>`
    }</small>`;
  return html`<p>${[plural(counts.total, 'item'), ...kinds.map((name) => `${number(counts[name])} ${name}`)].join(', ')}</p>${shown.map(line)}${more}`;
}

/** @param {StepDetails} step @param {RunDetails} read */
function row(step, read) {
  const now = read.read_ms;
  const { undo, began_ms: began, ended_ms: ended, deadline_ms: deadline } = step;
  const isLeft = undo?.state === 'skipped' || undo?.state === 'lacking';
  const times = [
    began !== null && (ended === null ? `since ${clock(began, now)}` : `${clock(began, now)}, took ${duration(ended - began)}`),
    deadline !== null && deadline > now && `${step.kind === 'attempt' ? 'next try' : 'ends'} in ${duration(deadline - now)}`,
  ];
  return html`
    <li>
      <div>
        <p>${numberedStep(step)} ${step.target_type && entityLink(step.target_type, step.target_id ?? '', `target ${step.number}`)}</p>
        ${bar(step, read)}
        ${items(step)}
        ${failures(step)}
        ${undo && html`<small class=${isLeft ? 'error' : ''}>${UNDOS[undo.state]}${undo.ended_ms === null ? '' : ` at ${clock(undo.ended_ms, now)}`}.</small>`}
        ${undo && failures(undo)}
      </div>
      <p class="age"><b>${step.state}</b><br><small>${times.filter(Boolean).join(', ')}</small></p>
    </li>`;
}

/** @param {{ failures: number, error: string | null }} tries */
const failures = ({ failures: count, error }) =>
  count || error ? html`<p>${count ? plural(count, 'failure') : nothing} <code class="cause">${error}</code></p>` : nothing;
