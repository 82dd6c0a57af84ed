// Retries and discards stuck work. A request names its items by their keys, so it never takes work that became stuck later.

import { Problem, request } from './admin.js';
import { affected, ask } from './dialog.js';
import { number, plural, sentence } from './format.js';
import { stuckList } from './json.js';
import { html, nothing } from './lit-html.js';
import { bdi } from './parts.js';
import { query, runLink } from './route.js';
import { changed, entity, hasRole, stuck, toast } from './store.js';

/** The most keys that `Admin` takes in one request. */
const KEYS_MAX = 1000;
const REPAIR_MS = 120_000;
const DISCARDS = {
  post: 'A discarded post is removed, and the next one in its queue is delivered.',
  reminder: 'A discarded reminder is removed, even if it repeats.',
  flow: 'A discarded flow is removed without its undos, so its calls keep their effects.',
};

/** @param {Stuck} item */
export const content = ({ content: text }) =>
  text === undefined ? nothing : html`<code class="content">${text === 'null' ? 'The message has no fields.' : text}</code>`;

/** The buttons for one item, or for several with one cause. @param {Stuck[]} items @param {string} name Identifies the buttons. */
export function actions(items, name) {
  const isBulk = items.length > 1;
  const [{ type, id, run }] = items;
  const link =
    run && !isBulk ? html`<a class="button" href=${runLink({ type, id, run })} data-key="run ${name}">Show the run</a>` : nothing;
  if (!hasRole('operate')) return link;
  // The run of a `#[flow]` cannot be discarded. Its page cancels it.
  const discardable = items.filter((item) => !item.run);
  const discard = html`
    <button class="button" data-key="discard ${name}" @click=${() => confirmDiscard(discardable, `discard ${name}`)}>
      ${isBulk ? `Discard ${number(Math.min(discardable.length, KEYS_MAX))}…` : 'Discard…'}</button>`;
  return html`
    <div class="actions">
      ${discardable.length ? discard : link}
      <button class="button ${isBulk ? 'primary' : ''}" data-key="retry ${name}" @click=${() => act('retry', items)}>
        ${isBulk ? `Retry all ${number(items.length)}` : 'Retry now'}</button>
    </div>`;
}

/** @param {'retry' | 'discard'} action @param {Stuck[]} items */
async function act(action, items) {
  const all = plural(items.length, items[0].kind);
  toast(`${action === 'retry' ? 'Retrying' : 'Discarding'} ${all}…`, REPAIR_MS);
  let done = 0;
  const errors = [];
  try {
    for (let start = 0; start < items.length; start += KEYS_MAX) {
      const keys = items.slice(start, start + KEYS_MAX).map(({ key }) => key);
      /** @type {Repaired} */
      const answer = JSON.parse(await request(action, { body: { keys }, timeoutMs: REPAIR_MS }));
      done += answer.done.length;
      errors.push(...answer.errors);
    }
  } catch (error) {
    const { status, message } = Problem.from(error);
    errors.unshift(status ? message : 'The node did not answer, but may still be working. Check what is still listed.');
  }
  const count = done < items.length ? `${number(done)} of ${all}` : all;
  const result = done ? `${count} ${action === 'retry' ? 'will be retried now' : 'discarded'}. ` : '';
  toast(result + (errors.length ? sentence(errors[0]) : ''));
  stuck.refresh();
  entity.refresh();
}

/** Opens the dialog, and then adds the messages that the items lack. @param {Stuck[]} all @param {string} opener */
async function confirmDiscard(all, opener) {
  const items = all.slice(0, KEYS_MAX).map((item) => ({ ...item }));
  const rest = all.length - items.length;
  const [{ key, cause, kind, message }] = items;
  const line = (/** @type {Stuck} */ item) => html`
    ${item.type}/${bdi(item.id)} ${item.target_type ? html`to ${item.target_type}/${bdi(item.target_id)}` : html`<code>${item.name}</code>`}
    ${content(item)}`;
  ask({
    opener,
    title: html`Discard ${items.length > 1 ? `these ${plural(items.length, kind)}` : `this ${kind}`}${message && html` <code>${message}</code>`}?`,
    text: () => html`
      ${affected('The work to discard', items.map(line))}
      ${rest ? html`<p>These are the oldest ones. Repeat the discard for the other ${number(rest)}.</p>` : nothing}
      <p>${DISCARDS[kind]} An attempt in progress may still succeed. <b>You cannot undo this.</b></p>`,
    no: 'Cancel',
    yes: 'Discard',
    act: () => act('discard', items),
  });
  if (items.every((item) => item.content !== undefined || !item.message)) return;
  const answer = await request(`stuck${query(items.length > 1 ? { cause } : { key })}`, {}).catch(() => null);
  // The dialog names each item without its message too.
  if (answer === null) return;
  const contents = new Map(stuckList(answer).stuck.map((item) => [item.key, item.content]));
  for (const item of items) item.content ??= contents.get(item.key);
  changed();
}
