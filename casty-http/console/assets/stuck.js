// Posts, reminders and flows that keep failing, with the actions retry and discard.

import { Problem, request } from './admin.js';
import { clock, duration, plural, sentence } from './format.js';
import { html, nothing } from './lit-html.js';
import { empty, failure, firstOf, notice, roleTooLow } from './parts.js';
import { entitiesLink } from './route.js';
import { changed, entity, hasRole, state, stuck, toast } from './store.js';

const DISCARDS = {
  post: 'The post is removed, and the next one of its queue follows.',
  reminder: 'The reminder is removed, also if it repeats.',
  flow: 'The flow is removed without its undos, so the calls that it has made stand.',
};

/** @param {Cluster} report */
export const stuckWork = (report) => html`
  <div class="title"><h1>Stuck work</h1></div>
  <p class="lede">Posts, reminders and flows that keep failing. They stay stored, and the cluster tries them again.
    ${hasRole('inspect') && !hasRole('operate') ? html`To retry or discard them, you need the role <code>operate</code>.` : nothing}</p>
  ${hasRole('inspect') ? list(report.time_ms) : roleTooLow('stuck work')}`;

/** @param {number} now */
function list(now) {
  const { value, error } = stuck;
  if (!value) return failure('The list is missing.', error) ?? html`<p class="hint">Loading…</p>`;
  const [shown, more] = firstOf([...value.stuck].sort((a, b) => a.since_ms - b.since_ms), 25, 'items');
  const isClear = !error && !value.errors.length;
  return html`
    ${failure('This list is old.', error)}
    ${value.errors.length ? notice('degraded', 'This list is incomplete.', value.errors.map(sentence).join(' ')) : nothing}
    ${value.is_cut || value.count > value.stuck.length
      ? html`<p class="hint">${value.is_cut ? 'At least ' : nothing}${plural(value.count, 'item')} are stuck. The groups list only their first ones.</p>`
      : nothing}
    ${shown.length ? html`
      <section class="card stuck">
        <ul class="list">${shown.map((item) => html`
          <li>
            <div>
              <h2>${link(item.type, item.id, `owner ${item.key}`)}</h2>
              <p>${subject(item)} ${behind(item)}</p>
              <code class="cause">${item.reason}</code>
            </div>
            <p class="age"><b>${duration(now - item.since_ms)}</b>
              <small>${plural(item.failures, 'failure')} since ${clock(item.since_ms, now)}</small></p>
            ${actions(item)}
          </li>`)}
        </ul>${more}
      </section>` : isClear ? empty('ok', 'Nothing is stuck', 'No post or reminder keeps failing.') : nothing}`;
}

/** @param {string} type @param {string} id @param {string} key */
const link = (type, id, key) => html`<a href=${entitiesLink({ type, id })} data-key=${key}>${type}/<bdi>${id}</bdi></a>`;

/** @param {Stuck} item */
const subject = ({ key, kind, name, message, target_type: type, target_id: id }) => kind !== 'post'
  ? html`The ${kind} <code>${name}</code> is stuck.`
  : html`The post ${message && html`<code>${message}</code>`} ${type && html`to ${link(type, id ?? '', `target ${key}`)}`} is stuck.`;

/** @param {Stuck} item */
const behind = ({ posts }) => (posts && posts > 1 ? `${plural(posts - 1, 'later post')} ${posts > 2 ? 'wait' : 'waits'} behind it.` : '');

/** @param {Stuck} item @param {number} now */
export const stuckNotice = (item, now) => notice('degraded', subject(item),
  `${plural(item.failures, 'failure')} in ${duration(now - item.since_ms)}: ${item.reason.replace(/\.$/, '')}. ${behind(item)}`,
  actions(item));

/** @param {Stuck} item */
const actions = (item) => hasRole('operate') ? html`
  <div class="actions">
    <button class="button" data-key="discard ${item.key}" @click=${() => confirmDiscard(item)}>Discard…</button>
    <button class="button primary" data-key="retry ${item.key}" @click=${() => act('retry', item)}>Retry now</button>
  </div>` : nothing;

/** @param {'retry' | 'discard'} action @param {Stuck} item */
async function act(action, { key, kind }) {
  try {
    await request(action, { body: { key } });
    toast(action === 'retry' ? `The ${kind} is being tried again.` : `The ${kind} was discarded.`);
  } catch (error) {
    const { status, message } = Problem.from(error);
    toast(status ? sentence(message) : `The node did not answer. Check whether the ${kind} is still listed.`);
  }
  stuck.refresh();
  entity.refresh();
}

/** @param {Stuck} item */
function confirmDiscard(item) {
  changed({ discarding: item });
  document.querySelector('dialog')?.showModal();
}

/** The dialog keeps the item for which it was opened, also if the list changes behind it. */
export function discardDialog() {
  const item = state.discarding;
  if (!item) return nothing;
  const close = () => document.querySelector('dialog')?.close();
  const closed = () => {
    changed({ discarding: null });
    const opener = document.querySelector(`[data-key="discard ${CSS.escape(item.key)}"]`) ?? document.querySelector('main');
    /** @type {HTMLElement} */ (opener).focus();
  };
  const discard = () => {
    close();
    act('discard', item);
  };
  return html`
    <dialog class="card" aria-labelledby="question" @close=${closed}>
      <h2 id="question">Discard this ${item.kind} of ${item.type}/<bdi>${item.id}</bdi>?</h2>
      <p>${subject(item)}</p>
      <p>${DISCARDS[item.kind]}
        An attempt that is under way may still succeed. <b>You cannot undo this.</b></p>
      <div class="actions">
        <button class="button" autofocus @click=${close}>Cancel</button>
        <button class="button danger" @click=${discard}>Discard</button>
      </div>
    </dialog>`;
}
