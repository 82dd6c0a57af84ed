// Small parts that several screens use.

import { clock, number, quote, sentence } from './format.js';
import { html, nothing } from './lit-html.js';
import { entitiesLink } from './route.js';
import { changed, cluster, state, toast } from './store.js';

const CIRCLE = 'M8 1.8a6.2 6.2 0 1 0 0 12.4A6.2 6.2 0 0 0 8 1.8Z';
const ICONS = {
  ok: `${CIRCLE}M5.4 8.2l1.8 1.8 3.4-3.7`,
  degraded: 'M8 2.2 14.3 13.3H1.7ZM8 6.6v3M8 11.4v.1',
  unavailable: `${CIRCLE}M5.8 5.8l4.4 4.4M10.2 5.8l-4.4 4.4`,
  unknown: `${CIRCLE}M6.3 6.4A1.7 1.7 0 1 1 8 8.2v.6M8 11.1v.1`,
  note: `${CIRCLE}M8 7.6V11M8 5.1v.1`,
  clock: `${CIRCLE}M8 4.8V8l2.2 1.4`,
  lock: 'M3.5 7.5h9v6h-9ZM5.5 7.5V5a2.5 2.5 0 0 1 5 0v2.5',
  search: 'M7 2.5a4.5 4.5 0 1 0 0 9 4.5 4.5 0 0 0 0-9ZM10.5 10.5 14 14',
  next: 'M3 8h10M9 4l4 4-4 4',
  back: 'M13 8H3M7 4 3 8l4 4',
};
/** @typedef {keyof typeof ICONS} Icon */

export const STATUSES = { ok: 'Healthy', degraded: 'Degraded', unavailable: 'Unavailable', unknown: 'Unknown' };

/** @type {Record<ReplicaState, string>} */
export const REPLICAS = {
  leader: 'Leader',
  current: 'Follower',
  behind: 'Behind',
  learner: 'Joining',
  unreachable: 'Unreachable',
};

/** @param {Icon} name */
export const icon = (name) => html`<svg class="icon" viewBox="0 0 16 16" aria-hidden="true"><path d=${ICONS[name]} /></svg>`;

/** Text that only screen readers get. @param {string} text */
export const spoken = (text) => html`<span class="spoken">${text}</span>`;

/** @param {string | null} [id] */
export const bdi = (id) => html`<bdi>${id?.replace(/\p{Bidi_C}/gu, encodeURI)}</bdi>`;

/** Shows the words in backticks of a node's sentence as code. @param {string} text */
export const prose = (text) => text.split(/`([^`]+)`/).map((part, i) => (i % 2 ? html`<code>${part}</code>` : part));

/** The sign of a finding or an event. With the status `ok`, it is only a note. @param {Status} status */
export const mark = (status) =>
  status === 'ok'
    ? html`<span class="mark unknown">${icon('note')}</span>`
    : html`<span class="mark ${status}">${icon(status)}${spoken(STATUSES[status])}</span>`;

/** @param {Status} status */
export const pill = (status) =>
  state.isOld
    ? html`<span class="pill unknown">${icon('clock')}Was ${STATUSES[status].toLowerCase()}</span>`
    : html`<span class="pill ${status}">${icon(status)}${STATUSES[status]}</span>`;

/** The CSP allows the property `style`, but not the attribute. @param {number} share */
export const meter = (share) => html`<span class="meter"><i .style=${`width:${Math.min(100, Math.max(0, share * 100 || 0))}%`}></i></span>`;

/** @param {ReplicaState} replica */
export const swatch = (replica) => html`<i class="cell is-${replica}"></i>`;

/** @param {string} type @param {string} id @param {string} [key] */
export const entityLink = (type, id, key) => html`<a href=${entitiesLink({ type, id })} data-key=${key ?? nothing}>${type}/${bdi(id)}</a>`;

/** @param {string} title @param {unknown} [note] @param {unknown} [end] */
export const head = (title, note, end) => html`<div class="head"><h2>${title}</h2><p>${note}</p>${end}</div>`;

/** An entry of the list `facts`. @param {string} name @param {unknown} value @param {unknown} [note] */
export const fact = (name, value, note) => html`<div><dt>${name}</dt><dd>${value} <span class="dim">${note}</span></dd></div>`;

/** @param {Status} status @param {unknown} title @param {unknown} text @param {unknown} [actions] */
export const notice = (status, title, text, actions) =>
  html`<div class="notice ${status}">${icon(status)}<p><b>${title}</b> ${text}</p>${actions}</div>`;

/** @param {string} title @param {Error | null} error */
export const failure = (title, error) =>
  error && html`<div role="alert">${notice('unavailable', title, prose(sentence(error.message)))}</div>`;

/** Says why background work does not go on, for all types or for one. @param {Cluster} report @param {string} [only] */
export const pauses = (report, only) =>
  report.pauses
    ?.filter(({ type }) => type === (only ?? type))
    .map(({ type, flow, since_ms: since }) =>
      notice(
        'degraded',
        `The ${flow ? `flow ${flow}` : 'background work'} of ${type} has been paused since ${clock(since, report.time_ms)}.`,
        html`To continue, run <code>casty resume ${quote(type)}${flow && ` ${quote(flow)}`}</code>.`,
      ),
    );

/** Stands in for content that is missing. @param {Icon} name @param {string} title @param {unknown} [text] */
export const empty = (name, title, text) => html`<div class="card empty ${name}">${icon(name)}<h2>${title}</h2><p>${text}</p></div>`;

/** @param {string} what */
export const roleTooLow = (what) =>
  empty(
    'lock',
    `Your role cannot read ${what}`,
    html`You have the role <code>${cluster.value?.role}</code>. Sign in with a token that has <code>inspect</code> or a higher role.`,
  );

/**
 * Returns the first items of a list, and a button for the others.
 * @template T @param {T[]} items @param {number} count @param {string} noun @returns {[T[], unknown]}
 */
export function firstOf(items, count, noun) {
  if (items.length <= count) return [items, nothing];
  const isOpen = !!state.opened.get(noun);
  const toggle = () => changed({ opened: state.opened.set(noun, isOpen ? 0 : Infinity) });
  return [
    isOpen ? items : items.slice(0, count),
    html`
    <button class="more" data-key="more ${noun}" aria-expanded=${isOpen} @click=${toggle}>
      ${isOpen ? 'Show fewer' : `Show all ${number(items.length)}`} ${noun}
    </button>`,
  ];
}

/** Returns a handler that passes the text of a form's field on. @param {(text: string, form: HTMLFormElement) => void} use */
export const onSubmit = (use) => (/** @type {SubmitEvent} */ event) => {
  event.preventDefault();
  const form = /** @type {HTMLFormElement} */ (event.target);
  use(form.querySelector('input')?.value ?? '', form);
};

/** @param {Event} event */
export const typed = (event) => /** @type {HTMLInputElement} */ (event.target).value;

/** @param {string} text @param {string} done */
export async function copy(text, done) {
  try {
    await navigator.clipboard.writeText(text);
  } catch {
    // Without TLS, `navigator.clipboard` exists only on localhost.
    const put = (/** @type {ClipboardEvent} */ event) => {
      event.clipboardData?.setData('text/plain', text);
      event.preventDefault();
    };
    document.addEventListener('copy', put);
    const isCopied = document.execCommand('copy');
    document.removeEventListener('copy', put);
    if (!isCopied) return toast('Cannot copy: the browser denied access; select the text instead.');
  }
  toast(done);
}
