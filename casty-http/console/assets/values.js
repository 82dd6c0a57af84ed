// Shows the fields of an entity as JSON. Large values fold, and lines that differ from the read before are marked.

import { bytes, plural } from './format.js';
import { html, nothing } from './lit-html.js';
import { icon, spoken } from './parts.js';
import { changed, state } from './store.js';
/** @import { Json } from './json.js' */

const INLINE_CHARS_MAX = 48;
const STRING_CHARS_MAX = 200;
const UNFOLDED_CHARS_MAX = 400;
const UNFOLDED_ENTRIES_MAX = 12;
/** How many more entries a click shows. */
const STEP = 100;

/** @param {Entity & { values: Json, before?: Json }} read */
export function fields({ fields: all, values, before }) {
  const lines = all.map((field, i) => {
    const key = JSON.stringify(field.name);
    const json = values.entries?.get(key);
    const place = { key, path: key, depth: 1, end: i + 1 < all.length ? ',' : '', size: field.bytes };
    if (json) return value(json, before ? before.entries?.get(key) : json, place);
    return line(place, false, html`<span class="chip">${icon('lock')}hidden</span>${place.end}`);
  });
  return [line({ depth: 0 }, false, '{'), lines, line({ depth: 0 }, false, '}')];
}

/** Shows a value that never changes. `path` must be unique on the screen. @param {Json} json @param {string} path */
export const constant = (json, path) => html`<div class="json">${value(json, json, { path, depth: 0, end: '' })}</div>`;

/** @param {string | number} [key] */
const label = (key) => (typeof key === 'string' ? html`<span class="key">${key}</span>: ` : nothing);

/** @param {{ key?: string | number, depth: number, size?: number | null }} place @param {boolean} isChanged @param {unknown} content */
const line = ({ key, depth, size }, isChanged, content) => html`
  <div class=${isChanged ? 'changed' : ''}>
    <code .style=${`--depth:${depth}`}>${label(key)}${content}</code>
    ${isChanged ? spoken('changed') : nothing}${typeof size === 'number' ? html`<small>${bytes(size)}</small>` : nothing}
  </div>`;

/** @param {Json} json @returns {unknown} */
function inline({ text, entries }) {
  if (!entries) return html`<span class=${text[0] === '"' ? 'string' : /\d/.test(text) ? 'number' : 'word'}>${text}</span>`;
  if (!entries.size) return text;
  const items = [...entries].map(([key, json], i) => [i ? ', ' : '', label(key), inline(json)]);
  return text[0] === '{' ? ['{ ', items, ' }'] : ['[', items, ']'];
}

/**
 * @param {Json} json @param {Json | undefined} before
 * @param {{ key?: string | number, path: string, depth: number, end: string, size?: number | null }} place
 * @returns {unknown}
 */
function value(json, before, place) {
  const { text, entries } = json;
  const { path, depth, end } = place;
  const isChanged = text !== before?.text;
  const fitsLine = entries ? text.length <= INLINE_CHARS_MAX && (depth > 1 || !text.includes(':')) : text.length <= STRING_CHARS_MAX;
  if (fitsLine) return line(place, isChanged, [inline(json), end]);

  const isLarge = !entries || entries.size > UNFOLDED_ENTRIES_MAX || (depth > 0 && text.length > UNFOLDED_CHARS_MAX);
  const count = isLarge ? (state.opened.get(path) ?? 0) : Infinity;
  const show = (/** @type {number} */ shown) => () => changed({ opened: state.opened.set(path, shown) });
  const amount = entries ? plural(entries.size, text[0] === '[' ? 'item' : 'key') : plural(JSON.parse(text).length, 'character');
  const fold = isLarge
    ? html` <button class="chip" data-key="fold ${path}" aria-expanded=${count > 0} @click=${show(count ? 0 : STEP)}>${amount}</button>`
    : nothing;
  if (!entries) return line(place, isChanged, [inline({ text: count ? text : `${text.slice(0, 60)}…` }), fold, end]);
  if (!count) return line(place, isChanged, [text[0], fold, ` ${text.at(-1)}${end}`]);

  const rest = entries.size - count;
  return [
    line(place, entries.size !== before?.entries?.size, [text[0], fold]),
    [...entries]
      .slice(0, count)
      .map(([key, inner], i) =>
        value(inner, before?.entries?.get(key), { key, path: `${path}/${key}`, depth: depth + 1, end: i + 1 < entries.size ? ',' : '' }),
      ),
    rest > 0
      ? line(
          { depth: depth + 1 },
          false,
          html`<button class="chip" data-key="rest ${path}"
      @click=${show(count + STEP)}>Show ${Math.min(rest, STEP)} more of ${rest}</button>`,
        )
      : nothing,
    line({ depth }, false, `${text.at(-1)}${end}`),
  ];
}
