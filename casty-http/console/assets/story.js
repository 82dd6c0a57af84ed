// What happened in a run: what started it, its input, its result or what it waits for, and the runs that it started.

import { isOlderForm, stepInText, timeLeft } from './flows.js';
import { duration, plural, sentence, unqualified } from './format.js';
import { html, nothing } from './lit-html.js';
import { bdi, entityLink, fact, head, prose } from './parts.js';
import { childrenOf, runLink } from './route.js';
import { relatedRuns } from './runs.js';
import { changed, children, listsChildren, state } from './store.js';
import { constant } from './values.js';
/** @import { RunWithValues } from './json.js' */

/** @param {RunDetails} read */
export function startedBy({ started_by: origin, parent }) {
  const run = parent ?? origin?.run;
  const handler = origin?.handler && html`via <code title=${origin.handler}>${unqualified(origin.handler)}</code>`;
  if (run) {
    const link = html`<a href=${runLink(run)} data-key="parent">a run of ${run.type}/${bdi(run.id)}</a>`;
    return fact('Started by', link, parent ? '(parent)' : handler);
  }
  if (!origin) return nothing;
  const kind = origin.kind === 'post' ? 'a message posted by an entity' : `a ${origin.kind}`;
  return fact('Started by', origin.reminder ? html`the reminder <code>${origin.reminder}</code>` : kind, handler);
}

/** @param {RunWithValues} read */
export const story = (read) => html`<div class="story">${outcome(read)}${input(read)}</div>`;

/** @param {string | undefined} reason */
const notShown = (reason) => reason && html`<p class="none">${prose(sentence(reason))}</p>`;

/** @param {RunWithValues} read */
function input({ input: json, input_error: reason }) {
  if (!json && !reason) return nothing;
  const fields = json?.text === 'null' ? html`<p class="none">The message has no fields.</p>` : json && constant(json, 'input');
  return html`<section class="card input">${head('Input')}${fields ?? notShown(reason)}</section>`;
}

/** @param {RunWithValues} read */
function outcome(read) {
  const { result, result_error: reason } = read;
  const error = result?.entries?.get('"Err"');
  const value = error ?? result?.entries?.get('"Ok"') ?? result;
  const hasFailed = !!error || read.state === 'failed';
  const isFinished = read.ended_ms !== null;
  const title = result || reason || isFinished ? 'Result' : 'Now';

  const shown = value?.text === 'null' ? html`<p class="none">The flow returned no value.</p>` : value && constant(value, 'result');
  return html`
    <section class="card outcome ${hasFailed ? 'failed' : ''}">
      ${head(hasFailed ? 'Error' : title)}
      ${shown ?? notShown(reason)}
      <p class="account">${isFinished ? ending(read) : waiting(read)}</p>
    </section>`;
}

/** Says where a finished run stopped. Only the flow's code knows whether that step caused a failure. @param {RunDetails} read */
function ending(read) {
  const last = read.steps.at(-1);
  if (read.state === 'succeeded') return 'The run succeeded.';
  const verb = read.state === 'failed' ? 'failed' : 'was cancelled';
  if (!last) return `The run ${verb} before its first step.`;

  const step = stepInText(last);
  if (last.has_timed_out) return html`The run ${verb} after ${step} timed out.`;
  if (last.state === 'refused' && last.target_type) {
    return html`The run ${verb} after ${target(last)} rejected ${step}. <code class="cause">${last.error}</code>`;
  }
  return html`The run ${verb} ${last.state === 'ended' ? 'after' : 'at'} ${step}.`;
}

/** @param {RunDetails} read */
export const currentStep = (read) =>
  read.steps.findLast((it) => (read.state === 'undoing' ? it.undo?.state === 'under way' : it.state === 'open'));

/** Says what an unfinished run is waiting for. @param {RunDetails} read */
export function waiting(read) {
  if (read.is_paused) return 'The flow is paused. The run continues when an operator resumes it.';
  if (read.state === 'queued') return 'The run is queued behind earlier runs of this flow, or by its rate limit.';
  const isUndoing = read.state === 'undoing';
  const step = currentStep(read);
  if (!step) return isUndoing ? 'The run is finishing.' : 'The run is between steps.';

  const pause = step.is_paused ? html` It cannot continue while ${step.target_type ? target(step) : 'a target'} is paused.` : nothing;
  const { failures, error } = (isUndoing && step.undo) || step;
  if (failures) {
    return html`The run is retrying ${isUndoing ? 'the undo of ' : ''}${stepInText(step)} after ${plural(failures, 'failure')}.${pause}
      ${error && html`Last error: <code class="cause">${error}</code>`}`;
  }
  if (isUndoing) return html`The run is undoing ${stepInText(step)}.${pause}`;
  const age = step.began_ms === null ? '' : ` for ${duration(read.read_ms - step.began_ms)}`;
  const left = step.kind === 'until' && timeLeft(step.deadline_ms, read.read_ms);
  return html`The run has been waiting at ${stepInText(step)}${age}.${left ? ` The wait times out in ${left}.` : pause}`;
}

/** @param {StepDetails} step */
const target = (step) => entityLink(step.target_type ?? '', step.target_id ?? '', 'last target');

/** @param {RunDetails} read */
export function startedRuns(read) {
  if (isOlderForm(read.run) || read.state === 'queued') return nothing;
  const { value, error } = children;
  const isListed = listsChildren(read);
  const search = () => (isListed ? children.refresh() : changed({ opened: state.opened.set('children', 1) }));
  const button = html`<button class="plain search" data-key="children" @click=${search}>${isListed ? 'Search again' : 'Search'}</button>`;
  return html`
    <section class="card stuck related">
      ${head('Runs started by this run', isListed && !value && !error ? 'Searching…' : '', button)}
      ${error && html`<p class="none" role="alert">${prose(sentence(error.message))}</p>`}
      ${value?.runs.length === 0 ? html`<p class="none">None found. A finished run is listed until it expires.</p>` : nothing}
      ${value && relatedRuns(value, childrenOf(read), read.read_ms)}
    </section>`;
}
