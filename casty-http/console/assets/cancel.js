// Cancels runs, and skips undos. A request names the runs and the undo that its dialog has shown.

import { Problem, request } from './admin.js';
import { affected, ask } from './dialog.js';
import { isOlderForm, label, numberedStep, runLabel } from './flows.js';
import { number, plural, sentence, unqualified } from './format.js';
import { html, nothing } from './lit-html.js';
import { bdi } from './parts.js';
import { hasRole, run, runs, toast } from './store.js';

const REQUEST_MS = 120_000;
const RESULT_MS = 12_000;
const UNDOES = 'A cancelled run undoes its steps in reverse order.';
const OLDER = html`A run of a <code>#[message(flow)]</code> stops at its next wait.`;
const FINAL = html`<b>You cannot take this back.</b>`;

/** @param {{ state: RunState }} of */
const mayBeCancelled = ({ state }) => state === 'queued' || state === 'open';

/** @param {RunName & { flow: string }} of */
const named = (of) => html`${unqualified(of.flow)} ${runLabel(of)} of ${of.type}/${bdi(of.id)}`;

/** @param {StepDetails} step */
const effect = (step) => html`${numberedStep(step)} ${step.target_type && html`${step.target_type}/${bdi(step.target_id)}`}`;

/** @param {RunDetails} read */
const pauseHint = (read) =>
  read.steps.some((step) => step.is_paused) ? html`<p><b>The target is paused.</b> Try resuming it before you skip.</p>` : nothing;

/** A button that opens a dialog. @param {string} yes @param {unknown} title @param {() => unknown} text @param {() => unknown} act */
const button = (yes, title, text, act) =>
  html`<button class="button" data-key=${yes} @click=${() => ask({ opener: yes, title, text, no: 'Go back', yes, act })}>${yes}…</button>`;

/** The button that cancels the queued and open runs of a page. @param {RunList} list */
export function cancelAll(list) {
  const all = list.runs.filter(mayBeCancelled);
  if (!hasRole('operate') || !all.length) return nothing;
  const line = (/** @type {RunSummary} */ of) =>
    html`${named(of)} <span class="dim">${label(of.state)}${of.is_bound ? ', past the point of no return' : ''}</span>`;
  const text = () => html`
    ${affected('The runs to cancel', all.map(line))}
    ${list.has_more ? html`<p>The runs on other pages are not cancelled, so queued ones may start.</p>` : nothing}
    <p>${UNDOES} A run that is past the point of no return continues. ${all.some((of) => isOlderForm(of.run)) ? OLDER : nothing} ${FINAL}</p>`;
  const count = plural(all.length, 'run');
  return button(`Cancel ${count}`, `Cancel ${all.length > 1 ? `these ${count}` : 'this run'}?`, text, () => cancel(all, false));
}

/** The buttons for one run. @param {RunDetails} read */
export function runActions(read) {
  if (!hasRole('operate')) return nothing;
  const mayForce = read.state === 'open' && !read.cancel?.is_forced && (read.bound_by !== null || isOlderForm(read.run));
  return [
    mayBeCancelled(read) && !read.cancel ? cancelButton(read) : nothing,
    mayForce ? forceButton(read) : nothing,
    read.skip === null ? nothing : read.state === 'open' ? skipAnswerButton(read) : skipButton(read),
  ];
}

/** @param {RunDetails} read */
function cancelButton(read) {
  const result =
    read.bound_by === null
      ? `${UNDOES} If a step without an undo takes effect first, the run continues.`
      : `The run is past the point of no return, because step ${read.bound_by} has no undo. It will continue unless you force it to stop.`;
  const text = () => html`<p>${named(read)}</p><p>${isOlderForm(read.run) ? OLDER : result} ${FINAL}</p>`;
  return button('Cancel run', 'Cancel this run?', text, () => cancel([read], false));
}

/** @param {RunDetails} read */
function forceButton(read) {
  // The report names only the first step that binds. A later step without an undo may be harmless, or may bind too.
  const mayStay = (/** @type {StepDetails} */ { number: place, kind, state, undo }) =>
    place > (read.bound_by ?? 0) && !undo && !['with', 'until', 'sleep'].includes(kind) && state !== 'refused' && state !== 'cut';
  const left = read.steps.filter((step) => step.number === read.bound_by || mayStay(step));
  const line = (/** @type {StepDetails} */ step) =>
    html`${effect(step)} <span class="dim">${step.number === read.bound_by ? 'stays' : 'may stay'}</span>`;
  const text = () => html`
    <p>${named(read)}</p>
    <p>The run ${isOlderForm(read.run) ? 'stops at once' : 'starts no more steps'}, and undoes the steps that it can.
      Steps without an undo keep their effects. ${FINAL}</p>
    ${left.length ? affected('Effects that remain', left.map(line)) : nothing}`;
  return button('Force cancel', 'Force this run to stop?', text, () => cancel([read], true));
}

/** @param {RunDetails} read */
function skipButton(read) {
  const step = read.steps.find(({ undo }) => undo?.state === 'under way');
  const text = () => html`
    <p>${named(read)}</p>
    ${pauseHint(read)}
    ${step && affected('Effect that remains', [effect(step)])}
    <p>${
      step
        ? 'This step keeps its effect, unless an undo in progress still succeeds. The run then undoes the earlier steps.'
        : html`The run finishes without its <code>then</code> function, so that function changes nothing.`
    } ${FINAL}</p>`;
  const act = () => skip(read, step ? `the undo of step ${step.number}` : 'the then function');
  return step ? button('Skip undo', 'Skip this undo?', text, act) : button('Skip then', 'Skip the then function?', text, act);
}

/** An open run skips the answer to its last step, or all undos if it needs its deleted entity. @param {RunDetails} read */
function skipAnswerButton(read) {
  if (read.cancel?.waits) {
    const all = () => html`<p>${named(read)}</p><p>The run stops without undoing anything, so all its effects remain. ${FINAL}</p>`;
    return button('Skip all undos', 'Stop this run without its undos?', all, () => skip(read, 'all undos'));
  }
  const text = () => html`
    <p>${named(read)}</p>
    ${pauseHint(read)}
    ${affected('Effect that may remain', read.steps.slice(-1).map(effect))}
    <p>An unanswered call may have taken effect, and is not undone. The run then undoes the earlier steps. ${FINAL}</p>`;
  return button('Skip answer', 'Stop waiting for this answer?', text, () => skip(read, 'the answer'));
}

/** @param {RunName} of @returns {RunName} */
const nameOf = (of) => ({ type: of.type, id: of.id, run: of.run });

/** @param {(RunName & { state: RunState })[]} all A page, which fits into one request. @param {boolean} force */
async function cancel(all, force) {
  toast(`Cancelling ${plural(all.length, 'run')}…`, REQUEST_MS);
  const done = [];
  const errors = [];
  try {
    // A cancelled open run gives its turn to the next queued one, so the queued runs go first.
    for (const state of ['queued', 'open']) {
      const names = all.filter((of) => of.state === state).map(nameOf);
      if (!names.length) continue;
      /** @type {CancelledRuns} */
      const answer = JSON.parse(await request('cancel-runs', { body: { runs: names, force }, timeoutMs: REQUEST_MS }));
      done.push(...answer.done);
      errors.push(...answer.errors);
    }
  } catch (error) {
    errors.unshift(reason(error));
  }
  const results = done.map(resultOf);
  const texts = [...new Set(results)].map((result) =>
    all.length > 1 ? `${number(results.filter((it) => it === result).length)} of ${plural(all.length, 'run')}: ${result}` : result,
  );
  finish([...texts, ...errors.slice(0, 1)].map(sentence).join(' '));
}

/** Says what a cancel has achieved so far. @param {RunDetails} after */
function resultOf(after) {
  if (after.state === 'cancelled') return 'the run was cancelled';
  if (after.ended_ms !== null) return 'the cancellation came too late';
  if (after.cancel?.waits) return 'the run is past the point of no return and will continue';
  return 'the cancellation was requested';
}

/** @param {RunDetails} read @param {string} what */
async function skip(read, what) {
  toast(`Skipping ${what}…`, REQUEST_MS);
  try {
    await request('skip-undo', { body: { ...nameOf(read), skip: read.skip }, timeoutMs: REQUEST_MS });
    finish(`The run will skip ${what}.`);
  } catch (error) {
    finish(sentence(reason(error)));
  }
}

/** @param {unknown} error */
function reason(error) {
  const { status, message } = Problem.from(error);
  return status ? message : 'The node did not answer, but may still be working. Check the state of each run.';
}

/** @param {string} result */
function finish(result) {
  toast(result, RESULT_MS);
  run.refresh();
  runs.refresh();
}
