// What the page knows. Each change ends in `changed`, which draws the page again.

import { token } from './admin.js';
import { wantedAfter, withReport, withSamples } from './history.js';
import { runWithValues, shownFields, stuckList } from './json.js';
import { Poll } from './poll.js';
import { childrenOf, query, route, runsRequest } from './route.js';
/** @import { Problem } from './admin.js' */
/** @import { Question } from './dialog.js' */
/** @import { Json, RunWithValues } from './json.js' */

const OLD_AFTER_MS = 3000;
const TOAST_MS = 6000;
export const SEARCHED_TYPES = 12;
const CHILDREN_EVERY_MS = 15_000;

const initial = () => ({
  /** @type {Cluster[]} The reports of the last minute. */ recent: [],
  isOld: false,
  asksForToken: false,
  refusal: '',
  toast: '',
  nodeFilter: '',
  /** @type {string | null} */ selectedNode: null,
  /** @type {number | null} The minutes that the reader has chosen for the charts. */ minutes: null,
  /** @type {number | null} The time at which the reader points in a chart. */ pointedMs: null,
  /** @type {Question | null} */ question: null,
  /** @type {Map<string, number>} How many entries the reader has opened of a list or a value. */ opened: new Map(),
});

export const state = initial();
export const changes = new EventTarget();
let oldTimer = 0;
let toastTimer = 0;

/** @type {Poll<Cluster>} */
export const cluster = new Poll({
  everyMs: 1000,
  timeoutMs: 5000,
  done,
  parse(text) {
    const report = JSON.parse(text);
    state.recent = withReport(state.recent, report);
    state.isOld = state.asksForToken = false;
    expectReport();
    return report;
  },
});

/** @type {Poll<Chart>} The last hour of the cluster, or of the open node. */
export const chart = new Poll({
  address: (path, before) => `${path}${path.includes('?') ? '&' : '?'}after_ms=${wantedAfter(before, cluster.value?.time_ms ?? 0)}`,
  parse: (text, before) => withSamples(before, JSON.parse(text)),
  done,
  everyMs: 5000,
});

// The node logs each of the following reads, so they are rare.

/** @type {Poll<Ids>} */
export const ids = new Poll({ done });

/** @type {Map<string, Poll<Ids>>} The ids that match a search, by type. */
export const matches = new Map();

/** @type {Poll<Top>} */
export const top = new Poll({ done, everyMs: 15_000 });

/** @type {Poll<FlowList>} */
export const flows = new Poll({ done, timeoutMs: 60_000 });

/** @type {Poll<OutcomeList>} */
export const outcomes = new Poll({ done, timeoutMs: 60_000 });

/** @type {Poll<RunList>} */
export const runs = new Poll({ done, timeoutMs: 60_000 });

/** @type {Poll<RunList>} The runs of an entity without state, which has no report to list them. */
export const remainingRuns = new Poll({ done, everyMs: 5000 });

/** @type {Poll<AuditList>} The changes of an entity without state. */
export const audit = new Poll({ done });

/** @type {Poll<RunDetails>} The oldest running run that an entity lists, because its report has no failures or pauses. */
export const oldestRun = new Poll({ done, everyMs: 10_000 });

/** @type {Poll<RunWithValues>} */
export const run = new Poll({ parse: runWithValues, done, everyMs: 3000 });

/** @type {Poll<RunList>} The runs that the displayed run started. */
export const children = new Poll({ done, timeoutMs: 60_000 });

/** @type {RunDetails | null} The displayed run as it was when its children were last requested. */
let listedParent = null;

/** @type {Poll<StuckList>} */
export const stuck = new Poll({ parse: stuckList, done, everyMs: 5000 });

/** @type {Poll<Entity & { values: Json, before?: Json }>} */
export const entity = new Poll({
  parse: (text, last) => ({ ...JSON.parse(text), values: shownFields(text), before: last?.values }),
  done,
  everyMs: 3000,
});

/** @param {Role} role */
export function hasRole(role) {
  const roles = ['view', 'inspect', 'operate', 'export', 'repair'];
  return roles.indexOf(cluster.value?.role ?? '') >= roles.indexOf(role);
}

/** Applies a change, reads what the current screen needs, and draws it. @param {Partial<typeof state>} [change] */
export function changed(change) {
  Object.assign(state, change);
  // The first request goes out without a token too, because the program may have a login of its own.
  cluster.watch(state.asksForToken && !token.get() ? null : 'cluster');
  const { screen, id, prefix, after, cause, key } = route();
  const hasCharts = cluster.value && (screen === 'overview' || screen === 'node');
  chart.watch(hasCharts ? `chart${query({ node: screen === 'node' ? (id ?? '') : null })}` : null);
  const showsEntities = screen === 'entities' && hasRole('inspect');
  const type = showsEntities ? route().type : null;
  top.watch(showsEntities && type === null && !prefix ? 'top' : null);
  ids.watch(type === null ? null : `entities${query({ type, prefix, after, limit: '15' })}`);
  entity.watch(type === null || id === null ? null : `entity${query({ type, id })}`);

  const isMissing = entity.error?.status === 404;
  const oldest = entity.isPaused ? null : entity.value?.runs?.findLast((it) => it.state === 'open' || it.state === 'undoing');
  oldestRun.watch(oldest ? `run${query({ type, id, run: oldest.run })}` : null);
  audit.watch(isMissing ? `audit${query({ type, id, limit: '10' })}` : null);
  if (isMissing) search(type, id);
  else search(null, showsEntities && type === null ? prefix : null);
  remainingRuns.watch(isMissing ? `runs${query({ type, id, newest_first: 'true', limit: '30' })}` : null);

  flows.watch(screen === 'flows' && hasRole('inspect') ? 'flows' : null);
  outcomes.watch(screen === 'flows' && hasRole('inspect') ? 'outcomes' : null);
  runs.watch(screen === 'runs' && hasRole('inspect') ? `runs${query({ ...runsRequest(), limit: '50' })}` : null);
  run.watch(screen === 'run' && hasRole('inspect') ? `run${query({ type: route().type, id, run: route().run })}` : null);
  followChildren(run.value);
  // An entity without state has no report, but posts to it can be stuck.
  if (isMissing) stuck.watch('stuck');
  else stuck.watch(screen === 'stuck' && hasRole('inspect') ? `stuck${query({ cause, key })}` : null);
  changes.dispatchEvent(new Event('change'));
}

/** Reads the ids that start with a text, for one type or for all. @param {string | null} only @param {string | null} prefix */
function search(only, prefix) {
  const all = cluster.value?.types.map(({ name }) => name) ?? [];
  const types = only ? all.filter((type) => type === only) : all.slice(0, state.opened.get('types') || SEARCHED_TYPES);
  for (const type of types) if (!matches.has(type)) matches.set(type, new Poll({ done }));
  for (const [type, poll] of matches) poll.watch(prefix && types.includes(type) ? `entities${query({ type, prefix, limit: '15' })}` : null);
}

/**
 * Whether to list the runs that a run started. Any handler that it calls could start one, but the search reads all kept runs, so it is
 * automatic only for child flows.
 * @param {RunDetails} parent
 */
export const listsChildren = (parent) =>
  !!listedParent || state.opened.has('children') || parent.steps.some(({ kind }) => kind === 'child' || kind === 'children');

/** Loads the children once, and again when their parent has progressed. @param {RunDetails | null} parent */
function followChildren(parent) {
  if (!parent || !listsChildren(parent)) {
    listedParent = null;
    children.watch(null);
    return;
  }
  listedParent ??= parent;
  children.watch(`runs${query({ ...childrenOf(parent), limit: '30' })}`);

  // A large fan-out progresses between any two reads, so progress alone would repeat the search too often.
  const isDue = parent.state !== listedParent.state || parent.read_ms - listedParent.read_ms >= CHILDREN_EVERY_MS;
  const isLoading = !children.value && !children.error;
  if (isDue && !isLoading && progress(parent) !== progress(listedParent)) {
    listedParent = parent;
    children.refresh();
  }
}

/** Returns a text that changes when a run progresses, but not when it retries. @param {RunDetails} of */
const progress = (of) =>
  JSON.stringify([of.state, of.round, of.steps.map((step) => [step.number, step.state, step.undo?.state, step.items])]);

/** @param {string} secret */
export function signIn(secret) {
  token.set(secret);
  cluster.watch(null);
  changed({ refusal: '' });
}

/** Forgets the token and all that was read with it. */
export function signOut(refusal = '') {
  token.clear();
  changed({ ...initial(), asksForToken: true, refusal });
}

/** Shows the result of an action for some seconds. @param {string} text */
export function toast(text, ms = TOAST_MS) {
  clearTimeout(toastTimer);
  toastTimer = window.setTimeout(() => changed({ toast: '' }), ms);
  changed({ toast: text });
}

/** @param {Problem | null} error */
function done(error) {
  if (error?.status === 401) signOut(token.get() ? error.message : '');
  else changed();
}

function expectReport() {
  clearTimeout(oldTimer);
  if (!document.hidden) oldTimer = window.setTimeout(() => changed({ isOld: true }), OLD_AFTER_MS);
}

document.addEventListener('visibilitychange', expectReport);
