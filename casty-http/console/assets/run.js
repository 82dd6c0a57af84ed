// One run of a flow: its state, its cancel, and its steps with their undos.

import { runActions } from './cancel.js';
import { isOlderForm, label, numberedStep, runLabel, runState, timeLeft } from './flows.js';
import { clock, duration, elapsed, number, plural, sentence, timestamp, unqualified } from './format.js';
import { html, nothing } from './lit-html.js';
import { bdi, empty, entityLink, fact, failure, firstOf, head, icon, notice, pauses, prose, roleTooLow } from './parts.js';
import { runsLink } from './route.js';
import { hasRole, run } from './store.js';
import { startedBy, startedRuns, story } from './story.js';
/** @import { RunWithValues } from './json.js' */

const CAUSES = {
  program: 'The program requested cancellation.',
  operator: 'An operator requested cancellation.',
  deadline: 'Cancellation was requested because the deadline passed.',
  deleted: 'Cancellation was requested because the entity was deleted.',
  refused: 'Cancellation was requested because a call cannot be made.',
  parent: 'The parent run requested cancellation.',
};
/** @type {Record<string, string>} */
const BARS = { open: '', ended: 'ok', refused: 'unavailable', cut: 'unknown' };
const UNDOS = {
  held: 'Will be undone if the run fails or is cancelled',
  pending: 'Will be undone after the later steps',
  'under way': 'Undo in progress',
  done: 'Undone',
  skipped: 'Not undone: its undo was skipped',
  lacking: 'Not undone: it has no undo',
};

/** @param {Cluster} report */
export function runView(report) {
  const { value, error } = run;
  const title = value ? html`<span>Run of</span> ${unqualified(value.flow)}` : 'Run';
  return html`
    <a class="back" href=${runsLink({ type: value?.type, flow: value?.flow })}>${icon('back')}Runs</a>
    <div class="title"><h1>${title}</h1>${value && runActions(value)}</div>
    ${hasRole('inspect') ? nothing : roleTooLow('runs')}
    ${
      error?.status === 404
        ? empty('search', 'Not found', prose(sentence(error.message)))
        : failure(value ? `This state is out of date. It was read at ${clock(value.read_ms)}.` : 'The page could not be loaded.', error)
    }
    ${value ? details(value, report) : error || !hasRole('inspect') ? nothing : html`<p class="hint">Loading…</p>`}`;
}

/** @param {RunWithValues} read @param {Cluster} report */
function details(read, report) {
  const { read_ms: now, ended_ms: ended, deadline_ms: deadline } = read;
  // A long run shows its last steps.
  const [shown, more] = firstOf(read.steps.toReversed(), 50, 'steps');
  return html`
    <dl class="facts">
      ${fact('State', read.is_paused && ended === null ? html`<span class="pill degraded">${label(read.state)}, paused</span>` : runState(read.state))}
      ${fact('Entity', entityLink(read.type, read.id))}
      ${startedBy(read)}
      ${read.caller && fact('Caller', bdi(read.caller))}
      ${fact('Started', timestamp(read.began_ms, now))}
      ${ended === null ? nothing : fact('Finished', timestamp(ended, now), `after ${elapsed(ended - read.began_ms)}`)}
      ${ended === null && deadline !== null ? fact('Deadline', deadline > now ? `in ${duration(deadline - now)}` : 'passed') : nothing}
      ${read.state === 'open' && read.bound_by !== null ? fact('Point of no return', `step ${read.bound_by}`, 'which has no undo') : nothing}
    </dl>
    ${read.stuck === null ? nothing : notice('degraded', 'This run is stuck.', sentence(read.stuck))}
    ${cancelNotice(read)}
    ${targetPauses(read, report)}
    ${story(read)}
    <section class="card stuck">
      ${head('Steps', shown.length ? `Read at ${clock(now)}` : 'None')}
      <ol class="list">${shown.toReversed().map((step) => row(step, read))}</ol>${more}
    </section>
    ${startedRuns(read)}
    <dl class="facts">
      ${fact('Run', runLabel(read))}
      ${read.traceparent && fact('Trace', html`<code title=${read.traceparent}>${read.traceparent.split('-')[1]}</code>`)}
      ${fact('Version', read.version, read.round ? `round ${number(read.round + 1)}` : '')}
    </dl>`;
}

/** Says how to resume the paused targets. @param {RunDetails} read @param {Cluster} report */
function targetPauses(read, report) {
  const paused = read.steps.filter((step) => step.is_paused);
  const targets = paused.flatMap((step) => [step, ...(step.items?.named ?? [])]);
  const types = new Set(targets.flatMap((target) => target.target_type ?? []));
  // The frame already shows the pauses of the run's own type.
  types.delete(read.type);
  return [...types].map((type) => pauses(report, type));
}

/** @param {StepDetails} step */
function stepState(step) {
  if (step.has_timed_out) return 'timed out';
  if (step.state === 'ended' && step.undo?.state === 'done') return 'undone';
  return step.is_paused ? 'target paused' : step.state;
}

/** @param {RunDetails} read */
function cancelNotice(read) {
  const { cancel, state } = read;
  if (!cancel) return nothing;
  const isOlder = isOlderForm(read.run);
  // A run of the older form does not store who has stopped it.
  const title = isOlder && cancel.cause === 'program' ? 'Cancellation was requested.' : CAUSES[cancel.cause];
  const texts = [
    cancel.reason && sentence(cancel.reason),
    cancel.is_forced && 'Cancellation was forced.',
    cancel.waits && `The run is past the point of no return, because step ${read.bound_by} has no undo. It will continue.`,
    isOlder && !cancel.is_forced && 'The run stops at its next wait.',
    (state === 'succeeded' || state === 'failed') && 'It was too late to cancel, so the run continued.',
  ];
  return notice(cancel.waits ? 'degraded' : 'unknown', title, texts.filter(Boolean).join(' '));
}

/** Draws when a step was open and when it was undone, between the first step that is known and the end. @param {StepDetails} step @param {RunDetails} read */
function bar(step, read) {
  const { began_ms: began, ended_ms: ended, undo } = step;
  const first = read.steps[0].began_ms;
  if (began === null || first === null) return nothing;
  const last = read.ended_ms ?? read.read_ms;
  const place = (/** @type {number} */ time) => Math.min(100, Math.max(0, (100 * (time - first)) / (last - first) || 0));
  const part = (/** @type {string} */ tone, /** @type {number} */ from, /** @type {number} */ to) =>
    html`<i class=${tone} .style=${`left:min(${place(from)}%, 100% - 6px);right:${100 - place(to)}%`}></i>`;
  return html`<span class="meter time" aria-hidden="true">${part(BARS[stepState(step)] ?? 'degraded', began, ended ?? last)}${
    undo?.ended_ms ? part('degraded', undo.ended_ms, undo.ended_ms) : nothing
  }</span>`;
}

/** @param {StepDetails} step */
function items({ items: counts, kind, number: place }) {
  if (!counts) return nothing;
  const kinds = /** @type {const} */ (['succeeded', 'refused', 'open', 'left']).filter((name) => counts[name]);
  const [shown, more] = firstOf([...counts.named, ...(counts.finished ?? [])], 10, `items of step ${place}`);
  /** @param {typeof shown[0]} item @param {number} i */
  const line = ({ target_type: type, target_id: id, state }, i) =>
    html`<small class=${state === 'open' || state === 'ended' ? '' : 'error'}>${label(state)}: ${
      kind === 'calls'
        ? entityLink(type, id, `item ${place} ${i}`)
        : html`<a href=${runsLink({ type, id })} data-key="item ${place} ${i}">the runs of ${type}/${bdi(id)}</a>`
    }</small>`;
  return html`<p>${[plural(counts.total, 'item'), ...kinds.map((name) => `${number(counts[name])} ${label(name)}`)].join(', ')}</p>${shown.map(line)}${more}`;
}

/** @param {StepDetails} step @param {RunDetails} read */
function row(step, read) {
  const now = read.read_ms;
  const { undo, began_ms: began, ended_ms: ended, deadline_ms: deadline } = step;
  const isLeft = undo?.state === 'skipped' || undo?.state === 'lacking';
  const remaining = timeLeft(deadline, now);
  const times = [
    began !== null && (ended === null ? `since ${clock(began, now)}` : `${clock(began, now)}, took ${elapsed(ended - began)}`),
    remaining && `${step.kind === 'attempt' ? 'next retry' : 'ends'} in ${remaining}`,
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
      <p class="age"><b class=${step.has_timed_out || step.is_paused ? 'degraded' : ''}>${label(stepState(step))}</b><br><small>${times.filter(Boolean).join(', ')}</small></p>
    </li>`;
}

/** @param {{ failures: number, error: string | null }} tries */
const failures = ({ failures: count, error }) =>
  count || error ? html`<p>${count ? plural(count, 'failure') : nothing} <code class="cause">${error}</code></p>` : nothing;
