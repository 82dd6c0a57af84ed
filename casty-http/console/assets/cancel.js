// Cancels runs, and skips undos. A request names the runs and the undo that its dialog has shown.

import { Problem, request } from './admin.js';
import { affected, ask } from './dialog.js';
import { isOlderForm, numberedStep, runLabel } from './flows.js';
import { number, plural, sentence, unqualified } from './format.js';
import { html, nothing } from './lit-html.js';
import { hasRole, run, runs, toast } from './store.js';

const REQUEST_MS = 120_000;
const RESULT_MS = 12_000;
const UNDOES = 'A cancelled run undoes its steps, the last one first.';
const OLDER = html`A run of a <code>#[message(flow)]</code> stops at its next wait.`;
const FINAL = html`<b>You cannot take this back.</b>`;

/** @param {{ state: RunState }} of */
const mayBeCancelled = ({ state }) => state === 'queued' || state === 'open';

/** @param {RunName & { flow: string }} of */
const named = (of) => html`${unqualified(of.flow)} ${runLabel(of)} of ${of.type}/<bdi>${of.id}</bdi>`;

/** @param {StepDetails} step */
const effect = (step) => html`${numberedStep(step)} ${step.target_type && html`${step.target_type}/<bdi>${step.target_id}</bdi>`}`;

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
  const line = (/** @type {RunSummary} */ of) => html`${named(of)} <span class="dim">${of.state}${of.is_bound ? ', bound' : ''}</span>`;
  const text = () => html`
    ${affected('The runs to cancel', all.map(line))}
    ${list.has_more ? html`<p>The runs on other pages are not cancelled, so queued ones may get their turn.</p>` : nothing}
    <p>${UNDOES} A bound run goes on to its end. ${all.some((of) => isOlderForm(of.run)) ? OLDER : nothing} ${FINAL}</p>`;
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
      ? `${UNDOES} If a step without an undo takes effect first, the run goes on to its end.`
      : `The run is bound, because step ${read.bound_by} has no undo. So the cancel waits, and the run goes on to its end.`;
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
    <p>The run ${isOlderForm(read.run) ? 'stops at once' : 'begins no further step'}, and makes the undos that it has.
      The effect of each step without an undo stays. ${FINAL}</p>
    ${left.length ? affected('The effects that stay', left.map(line)) : nothing}`;
  return button('Cancel by force', 'Cancel this run by force?', text, () => cancel([read], true));
}

/** @param {RunDetails} read */
function skipButton(read) {
  const step = read.steps.find(({ undo }) => undo?.state === 'under way');
  const text = () => html`
    <p>${named(read)}</p>
    ${pauseHint(read)}
    ${step && affected('The effect that stays', [effect(step)])}
    <p>${
      step
        ? 'The effect of this step stays, unless an undo that is under way still succeeds. The run goes on with the undos of earlier steps.'
        : html`The run ends without its <code>then</code> function, so the changes of that function are not made.`
    } ${FINAL}</p>`;
  const act = () => skip(read, step ? `the undo of step ${step.number}` : 'the then function');
  return step ? button('Skip undo', 'Skip this undo?', text, act) : button('Skip then', 'Skip the then function?', text, act);
}

/** An open run skips the answer to its last step, or all undos if it needs its deleted entity. @param {RunDetails} read */
function skipAnswerButton(read) {
  if (read.cancel?.waits) {
    const all = () => html`<p>${named(read)}</p><p>The run makes no further step and no undo, so all its effects stay. ${FINAL}</p>`;
    return button('Skip all undos', 'End this run without its undos?', all, () => skip(read, 'all undos'));
  }
  const text = () => html`
    <p>${named(read)}</p>
    ${pauseHint(read)}
    ${affected('The effect that may stay', read.steps.slice(-1).map(effect))}
    <p>What has no answer may have taken effect, and is not undone. The run goes on with the undos of earlier steps. ${FINAL}</p>`;
  return button('Skip answer', 'Stop waiting for this answer?', text, () => skip(read, 'the answer'));
}

/** @param {RunName} of @returns {RunName} */
const nameOf = (of) => ({ type: of.type, id: of.id, run: of.run });

/** @param {(RunName & { state: RunState })[]} all A page, which fits into one request. @param {boolean} force */
async function cancel(all, force) {
  toast(`Requesting the cancel of ${plural(all.length, 'run')}…`, REQUEST_MS);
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
  if (after.state === 'cancelled') return 'the cancel is complete';
  if (after.ended_ms !== null) return 'the cancel came too late';
  if (after.cancel?.waits) return 'the cancel waits, because the run is bound and goes on';
  return 'the cancel is requested';
}

/** @param {RunDetails} read @param {string} what */
async function skip(read, what) {
  toast(`Requesting the skip of ${what}…`, REQUEST_MS);
  try {
    await request('skip-undo', { body: { ...nameOf(read), skip: read.skip }, timeoutMs: REQUEST_MS });
    finish(`The skip of ${what} is requested.`);
  } catch (error) {
    finish(sentence(reason(error)));
  }
}

/** @param {unknown} error */
function reason(error) {
  const { status, message } = Problem.from(error);
  return status ? message : 'The node did not answer, and may still go on. Check the state of each run.';
}

/** @param {string} result */
function finish(result) {
  toast(result, RESULT_MS);
  run.refresh();
  runs.refresh();
}
