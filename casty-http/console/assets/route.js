// The screen and its arguments are in the fragment of the address: `#/entities?type=account&id=acme`.

/** @typedef {Record<string, string | null | undefined>} Query */

/** Encodes the entries that have a value. @param {Query} entries */
export function query(entries) {
  const params = new URLSearchParams();
  for (const [key, value] of Object.entries(entries)) if (typeof value === 'string') params.set(key, value);
  return params.size ? `?${params}` : '';
}

/** @param {Query} entries */
export const entitiesLink = (entries) => `#/entities${query(entries)}`;

/** @param {Query} entries */
export const stuckLink = (entries) => `#/stuck${query(entries)}`;

/** @param {string} id */
export const nodeLink = (id) => `#/node${query({ id })}`;

/** @param {Query} entries */
export const runsLink = (entries) => `#/runs${query(entries)}`;

/** @param {RunName} name */
export const runLink = ({ type, id, run }) => `#/run${query({ type, id, run })}`;

/** Returns the filter for the runs that a run started. @param {RunName} parent */
export const childrenOf = ({ type, id, run }) => ({ parent_type: type, parent_id: id, parent_run: run });

/** The filters that the node only supports for a list that is sorted newest first. */
const NEWEST_FIRST_FILTERS = ['run', 'since_ms', 'until_ms', 'parent_type', 'parent_id', 'parent_run'];

/** Returns the filters and the page of the list of runs, as they are named in the address. */
export function runsQuery() {
  const { params } = route();
  const pick = (/** @type {string[]} */ ...names) => Object.fromEntries(names.map((name) => [name, params.get(name)]));
  return {
    filter: pick('type', 'id', 'flow', 'step', 'state', 'sort', ...NEWEST_FIRST_FILTERS),
    after: pick('after_type', 'after_id', 'after_run', 'after_ms'),
    isNewestFirst: params.get('sort') !== 'entity' || NEWEST_FIRST_FILTERS.some((name) => params.has(name)),
  };
}

/** Returns the parameters that request the current page of runs. @returns {Query} */
export function runsRequest() {
  const { filter, after, isNewestFirst } = runsQuery();
  const request = { ...filter, ...after, sort: null, after_ms: null };
  if (!isNewestFirst) return request;
  // The node takes `until_ms` as both a filter and a cursor. The address keeps them apart, so that paging preserves the filter.
  return { ...request, until_ms: after.after_ms ?? filter.until_ms, newest_first: 'true' };
}

export function route() {
  const [, screen = 'overview', rest] = /^#\/(node|entities|flows|runs|run|stuck)(\?.*)?$/.exec(location.hash) ?? [];
  const params = new URLSearchParams(rest);
  const [type, id, prefix, after, cause, key] = ['type', 'id', 'prefix', 'after', 'cause', 'key'].map((name) => params.get(name));
  return { screen, type, id, prefix, after, cause, key, run: params.get('run'), params };
}

/** Returns the token of a link `#token=…`, and removes it from the address. */
export function takeToken() {
  const text = /^#token=(.*)/.exec(location.hash)?.[1];
  if (text === undefined) return null;
  history.replaceState(null, '', '#/');
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}
