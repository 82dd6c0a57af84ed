// Made-up answers of `Admin` for the mock.

export const BOUNDS = [10, 20, 50, 100, 200, 500, 1e3, 2e3, 5e3, 1e4, 2e4, 5e4, 1e5, 2e5, 5e5, 1e6];
export const PERIOD_MS = 5000;
export const START_MS = Date.UTC(2026, 0, 15, 14, 0, 0);

/** Returns a histogram with all values in the bucket of `us`. @param {number} us @param {number} count */
export function histogram(us, count) {
  const counts = Array(BOUNDS.length + 1).fill(0);
  counts[BOUNDS.filter((bound) => bound < us).length] = Math.round(count);
  return { counts };
}

/**
 * Returns the report of a cluster at a second of its life. Each group has three replicas, on neighbouring nodes.
 * @param {{ nodes?: number, groups?: number, down?: number[], second?: number }} options `down` has numbers of nodes.
 * @returns {Cluster}
 */
export function report({ nodes = 5, groups: count = nodes * 4, down = [], second = 0 } = {}) {
  const time = START_MS + second * 1000;
  const ids = Array.from({ length: nodes }, (_, i) => `node-${i + 1}`);
  const lost = down.map((number) => `node-${number}`);
  const groups = Array.from({ length: count + 1 }, (_, id) => group(id, ids, lost));
  const lacking = groups.filter((group) => group.replicas.some((replica) => replica.state === 'unreachable'));
  const handlers = /** @type {const} */ ([
    ['statement', 'Render', 190_000, 42], ['account', 'Transfer', 8000, 3910], ['payout', 'Submit', 4000, 118],
    ['account', 'Deposit', 90, 6120], ['account', 'Balance', 30, 8230],
  ]);
  return {
    name: 'bank',
    served_by: 'node-1',
    time_ms: time,
    role: 'operate',
    health: health(nodes, lost, groups),
    nodes: ids.map((id, i) => {
      const isDown = lost.includes(id);
      const stops = lacking.filter((group) => group.spare === 0 && group.replicas.some(({ node }) => node === id));
      const reason = stops.length ? `Stopping ${id} would stop ${stops.length} groups. Start ${lost[0]} first.` : `${id} may stop.`;
      return {
        id,
        address: `10.0.1.${11 + i}:8001`,
        zone: null,
        state: isDown ? 'unreachable' : 'up',
        unreachable_since_ms: isDown ? START_MS - 102_000 : null,
        removal_ms: isDown ? START_MS + 498_000 : null,
        stop: { allowed: !stops.length, groups: stops.map((group) => group.id), reason },
        program: isDown ? null : { id: '5f3a91c2', versions: { account: 1, payout: 1, statement: 1 } },
        details: isDown ? null : details(i, second),
        process: isDown ? null : { cores: 4, processor_percent: 120, memory_bytes: 3 * 2 ** 29, memory_max_bytes: 2 ** 33 },
      };
    }),
    groups,
    types: [{ name: 'account', in_memory: 118_204 }, { name: 'payout', in_memory: 8652 }, { name: 'statement', in_memory: 511 }],
    handlers: handlers.map(([type, message, us, rate]) => ({
      type, message, panics: type === 'payout' ? 3 : 0, time: histogram(us, rate * (second + 100)),
    })),
    calls: handlers.filter(([type]) => type !== 'payout').map(([type, message, us, rate]) => ({
      type, message: `bank::${message}`, calls: rate * 60, per_second: rate, failed: 0, causes: {}, is_failing: false,
      p50_us: us + 2000, p99_us: us + 9000,
    })),
    events: [
      ...lost.map((id) => ({ time_ms: START_MS - 102_000, status: /** @type {Status} */ ('unavailable'), text: `${id} became unreachable` })),
      { time_ms: START_MS - 300_000, status: 'degraded', text: 'A post of account/acme-042 is stuck' },
      { time_ms: START_MS - 900_000, status: 'ok', text: 'node-1 leads groups 9 and 19' },
      { time_ms: START_MS - 200_000_000, status: 'ok', text: 'node-3 joined' },
    ],
    stuck: 2,
    stuck_is_cut: false,
    bucket_bounds_us: BOUNDS,
    archive: { summary: 'The last point is 6 seconds old. Restores from 2026-01-08T02:00:00.000Z, without gaps. Verified 9 hours ago. Encrypted.' },
    mirrors: [mirror()],
    backup: null,
    last_backup: { node: 'node-2', name: '2026-01-15T02-00-00Z', time_ms: START_MS - 43_200_000, bytes: 3 * 2 ** 30 },
  };
}

/** Lets a quarter of the calls of `Deposit` fail, and a few of `Balance`. @param {Cluster} cluster */
export function withFailingCalls(cluster) {
  const [deposit, balance] = cluster.calls.slice(-2);
  Object.assign(deposit, { failed: 91_800, causes: { overloaded: 1800, timeout: 90_000 }, is_failing: true, p99_us: 1e6 });
  Object.assign(balance, { failed: 12, causes: { unavailable: 12 } });
  const remedy = 'Most time out or find no room. `casty top` names the overloaded entities.';
  cluster.health.findings.push({ kind: 'calls_failing', status: 'degraded', text: '25 % of the calls of `bank::Deposit` to `account` fail.', remedy });
  return cluster;
}

/**
 * Returns the hour before a report, of the cluster or of one node. Each node has 1,000 calls a second until it is lost, and some
 * calls fail in the 20 s after that.
 * @param {Cluster} cluster @param {string} [id] @returns {Sample[]}
 */
export function samples(cluster, id) {
  const members = cluster.nodes.filter((node) => node.id === (id ?? node.id));
  const last = cluster.time_ms - (cluster.time_ms % PERIOD_MS);
  return Array.from({ length: 720 }, (_, i) => last - (719 - i) * PERIOD_MS).flatMap((time) => {
    const nodes = members.filter((node) => time < (node.unreachable_since_ms ?? Infinity)).length;
    const isHit = cluster.nodes.some(({ unreachable_since_ms: lost }) => lost && time >= lost && time < lost + 20_000);
    const wave = Math.sin((time - START_MS) / 200_000);
    return nodes ? [{
      time_ms: time, nodes, calls: nodes * 5000, failed: isHit ? 600 : 0, call_p99_us: isHit ? 900_000 : Math.round(12_000 + 3000 * wave),
      handled: Math.round(nodes * (6000 + 900 * wave)), commit_p99_us: Math.round(5000 + 900 * wave), sync_p99_us: 1500,
      entities: nodes * 30_000, unknown_outcomes: isHit ? 5 : 0, repeated: isHit ? 40 : 0,
      processor_percent: Math.round(nodes * (120 + 30 * wave)), memory_bytes: nodes * 3 * 2 ** 29, disk_used_bytes: nodes * 58 * 2 ** 30,
    }] : [];
  });
}

/** @param {number} id @param {string[]} ids @param {string[]} lost @returns {Group} */
function group(id, ids, lost) {
  const members = [...new Set([0, 1, 2].map((i) => ids[(id + i) % ids.length]))];
  const up = members.filter((node) => !lost.includes(node));
  const spare = up.length - Math.floor(members.length / 2) - 1;
  const leader = spare < 0 ? null : up[0];
  const state = (/** @type {string} */ node) => (node === leader ? 'leader' : up.includes(node) ? 'current' : 'unreachable');
  const replicas = members.map((node) => ({ node, state: /** @type {ReplicaState} */ (state(node)) }));
  return { id, kind: id ? 'entities' : 'meta', leader, spare, is_moving: false, replicas };
}

/** @param {number} nodes @param {string[]} lost @param {Group[]} groups @returns {Cluster['health']} */
function health(nodes, lost, groups) {
  if (!lost.length) {
    return { status: 'ok', headline: `All ${nodes} nodes are up.`, advice: 'Any 1 node may fail.', may_fail: 1, findings: [] };
  }
  const stopped = groups.filter((group) => group.spare < 0).length;
  const text = `${lost.join(' and ')} ${lost.length > 1 ? 'are' : 'is'} unreachable.`;
  const remedy = `Start ${lost[0]} again with the same \`node_id\`, and stop no other node until it has caught up.`;
  const findings = [{ kind: 'node_unreachable', status: /** @type {Status} */ ('degraded'), text, remedy }];
  if (stopped) {
    const headline = `${stopped} of ${groups.length} groups have no majority.`;
    return { status: 'unavailable', headline, advice: `Start ${lost.join(' or ')}.`, may_fail: null, findings };
  }
  return { status: 'degraded', headline: `${text} All groups answer.`, advice: 'No other node may fail.', may_fail: 0, findings };
}

/** Each node has 1,000 calls a second. @param {number} i @param {number} second @returns {Details} */
const details = (i, second) => ({
  release: '0.1.1',
  started_ms: START_MS - 86_400_000,
  waits_for: null,
  entities: 25_000 + ((i * 7919) % 13_000),
  disk: { used_bytes: (58 + ((i * 3) % 7)) * 2 ** 30, total_bytes: 100 * 2 ** 30 },
  calls: 1_000_000 + second * 1000,
  unknown_outcomes: 0,
  repeated: 0,
  dead_letters: 0,
  commit_time: histogram(4000, 1000 + second * 500),
  sync_time: histogram(1500, 1000 + second * 500),
});

/** Returns the report of a node that waits for its cluster. @returns {Cluster} */
export function waiting() {
  const alone = report({ nodes: 1 });
  const [node] = alone.nodes;
  const headline = 'This node waits for its cluster.';
  return {
    ...alone,
    health: { status: 'unknown', headline, advice: 'Start the other nodes.', may_fail: null, findings: [] },
    nodes: [{ ...node, stop: { allowed: false, groups: [], reason: headline }, details: { ...details(1, 0), waits_for: '2 more founders' } }],
    groups: [], types: [], handlers: [], calls: [], events: [], stuck: null,
  };
}

/** @returns {Top} */
export const top = () => ({
  types: [
    { name: 'account', stored: 1_204_311, bytes: 7 * 2 ** 30 }, { name: 'payout', stored: 88_120, bytes: 41 * 2 ** 20 },
    { name: 'statement', stored: null, bytes: null },
  ],
  panicking: [{ type: 'payout', id: 'po-13', panics: 12 }],
  busiest: Array.from({ length: 20 }, (_, i) => ({ type: 'account', id: `acme-0${42 - i}`, per_second: 2400 / (i + 1) ** 2 })),
  overloaded: [{ type: 'account', id: 'acme-042', failed: 91_800, waiting: 1024 }, { type: 'payout', id: 'po-1187', failed: 0, waiting: 40 }],
  largest: [{ type: 'account', id: 'acme-007', bytes: 310 * 2 ** 20 }, { type: 'account', id: 'acme-042', bytes: 6348 }],
  counted_ms: START_MS - 20_000,
  errors: [],
});

/** @returns {Stuck[]} */
export const stuck = () => [
  {
    key: '9f3a61c07be2', type: 'account', id: 'acme-042', kind: 'post', name: null, run: null, target_type: 'payout', target_id: 'po-1187',
    posts: 3, message: 'bank.Submit', since_ms: START_MS - 300_000, failures: 14, reason: 'the handler of bank.Submit panicked',
    cause: 'c0ffee01', content: { cents: 12_900, iban: 'hidden' },
  },
  {
    key: '07c1d2e94ab0', type: 'account', id: 'acme-007', kind: 'reminder', name: 'release-hold', run: null, target_type: null, target_id: null,
    posts: null, message: null, since_ms: START_MS - 45_000, failures: 5, reason: 'this program has no handler for bank.Release',
    cause: 'c0ffee02',
  },
];

/** Returns later posts with the cause of the first stuck item. @param {number} count @returns {Stuck[]} */
export const manyStuck = (count) => Array.from({ length: count }, (_, i) => ({
  ...stuck()[0], key: `post-${i}`, id: `acme-${100 + i}`, posts: 1, since_ms: START_MS - 200_000 + i, content: { cents: 100 + i, iban: 'hidden' },
}));

/** @returns {FlowCount[]} */
export const flows = () => [
  { type: 'account', flow: 'bank.PayOut', version: 1, kind: 'call', step: 'bank.Submit', runs: 1, stuck: 1, earliest_ms: START_MS - 300_000, earliest_id: 'acme-042' },
  { type: 'account', flow: 'bank.PayOut', version: 2, kind: 'planned', step: null, runs: 12, stuck: 0, earliest_ms: START_MS + 90_000, earliest_id: 'acme-001' },
  { type: 'account', flow: 'bank.PayOut', version: 2, kind: 'until', step: 'approval', runs: 1284, stuck: 0, earliest_ms: START_MS - 9000, earliest_id: 'acme-007' },
];

/** @returns {Run[]} */
export const runs = () => [{
  name: 'pay_out', flow: 'bank.PayOut', version: 2, began_ms: START_MS - 9000, is_stopped: false, steps_ended: 1,
  steps: [
    { kind: 'call', name: 'bank.Reserve', target_type: 'payout', target_id: 'po-1187', state: 'ended', since_ms: null, deadline_ms: null },
    { kind: 'until', name: 'approval', target_type: null, target_id: null, state: 'open', since_ms: START_MS - 8000, deadline_ms: START_MS + 600_000 },
  ],
}];

/** Returns the id of a run. @param {number} number */
export const runId = (number) => `019bc1f4a2c07d3e5b86${number.toString(16).padStart(12, '0')}`;

/** @param {number} number @param {StepDetails['kind']} kind @param {string} name @param {Partial<StepDetails>} [rest] @returns {StepDetails} */
export const step = (number, kind, name, rest) => ({
  number, kind, name, target_type: kind === 'call' ? 'payout' : null, target_id: kind === 'call' ? 'po-1187' : null, state: 'ended',
  began_ms: START_MS - 300_000 + number * 10_000, ended_ms: START_MS - 298_000 + number * 10_000, deadline_ms: null,
  failures: 0, error: null, undo: null, items: null, has_timed_out: false, is_paused: false, ...rest,
});

/** @param {NonNullable<StepDetails['undo']>['state']} state */
const undo = (state, rest = {}) => ({ undo: { state, ended_ms: null, failures: 0, error: null, ...rest } });

/** @param {number} number @param {RunState} state @param {Partial<RunDetails>} [rest] @returns {RunDetails} */
export const run = (number, state, rest) => ({
  type: 'account', id: 'acme-042', run: runId(number), flow: 'bank.Travel', version: 1, state, began_ms: START_MS - 300_000, ended_ms: null,
  deadline_ms: null, cancel: null, bound_by: null, stuck: null, skip: null, parent: null, round: 0, steps: [], read_ms: START_MS,
  started_by: null, caller: null, traceparent: null, is_paused: false, ...rest,
});

/** Returns a run that failed after its wait timed out. */
export const expired = () => run(6, 'failed', {
  ended_ms: START_MS - 277_966, input: { account: 'acme-007', cents: 12_900 }, result: { Err: 'no approval' },
  started_by: { kind: 'reminder', handler: 'bank.Renew', reminder: 'release-hold', run: null },
  caller: 'bank-app', traceparent: '00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01',
  steps: [step(1, 'call', 'bank.Book', { ended_ms: START_MS - 289_988 }), step(2, 'until', 'approval', { has_timed_out: true })],
});

/** @returns {OutcomeCount[]} */
export const outcomes = () => [
  { type: 'account', flow: 'bank.Travel', succeeded: 9120, failed: 311, cancelled: 1, with_left: 1, last_minute: 84, since_ms: START_MS - 7_200_000 },
];

/** Returns a fan-out of children that was cut off. @returns {StepDetails} */
export const fanOut = (number = 3) => step(number, 'children', 'refunds', {
  state: 'partly',
  items: { total: 1200, succeeded: 700, refused: 0, open: 0, left: 1, named: [{ target_type: 'account', target_id: 'acme-007', state: 'in doubt' }] },
});

/** Returns runs that are of the older form, open, bound, queued, undoing and cancelled, in this order. @returns {RunDetails[]} */
export function runDetails() {
  const open = /** @type {const} */ ({ state: 'open', ended_ms: null, deadline_ms: START_MS + 600_000 });
  const cancel = /** @type {const} */ ({ cause: 'operator', reason: null, is_forced: false, waits: false });
  const book = (/** @type {Parameters<typeof undo>[0]} */ state) => step(1, 'call', 'bank.Book', undo(state));
  return [
    run(0, 'open', {
      id: 'acme-007', run: 'pay_out', flow: 'bank.PayOut', version: 2,
      steps: [step(1, 'call', 'bank.Reserve', { began_ms: null, ended_ms: null }), step(2, 'until', 'approval', open)],
    }),
    run(1, 'open', {
      deadline_ms: START_MS + 7_200_000,
      steps: [book('held'), step(2, 'attempt', 'hold', { ...open, deadline_ms: START_MS + 8000, failures: 2, error: 'the bank is busy' })],
    }),
    run(2, 'open', { bound_by: 2, steps: [book('held'), step(2, 'attempt', 'charge'), step(3, 'call', 'bank.Mail'), step(4, 'until', 'approval', open)] }),
    run(3, 'queued'),
    run(4, 'undoing', {
      cancel: { ...cancel, cause: 'deadline' }, stuck: 'the undo of hold keeps failing', skip: 2,
      steps: [
        book('pending'), step(2, 'attempt', 'hold', { state: 'in doubt', ...undo('under way', { failures: 9, error: 'the bank refuses the void' }) }),
        step(3, 'call', 'bank.Seat', undo('done', { ended_ms: START_MS - 200_000 })), step(4, 'until', 'approval', { state: 'cut' }),
      ],
    }),
    run(5, 'cancelled', {
      ended_ms: START_MS - 60_000, cancel: { ...cancel, is_forced: true }, bound_by: 2,
      steps: [book('skipped'), step(2, 'attempt', 'charge', undo('lacking'))],
    }),
  ];
}

/** @param {RunDetails} details @returns {RunSummary} */
export const summary = ({ type, id, run, flow, version, state, began_ms, ended_ms, cancel, bound_by, stuck, steps }) => ({
  type, id, run, flow, version, state, step: steps.at(-1)?.name ?? null, began_ms, ended_ms,
  has_cancel: cancel !== null, is_bound: bound_by !== null, is_stuck: stuck !== null,
  left: ended_ms === null ? 0 : steps.filter((it) => it.undo?.state === 'skipped' || it.undo?.state === 'lacking').length,
});

/** The fields of an account as JSON text, since JavaScript's numbers cannot hold all of them. `null` is hidden. */
export const fields = () => /** @type {Record<string, string | null>} */ ({
  balance: '1284050',
  currency: '"EUR"',
  customer: '9007199254740993',
  pin: null,
  card: '{"number":"hidden","expires":"2029-04"}',
  active: 'true',
  holds: '[{"order":7731,"cents":12900},{"order":7738,"cents":4550}]',
  recent: JSON.stringify(Array.from({ length: 250 }, (_, i) => 5000 + i)),
});

/** Returns the answer for an entity as text. @param {Record<string, string | null>} values @param {Partial<Entity>} rest */
export function entity(values, rest) {
  const list = Object.entries(values).map(([name, value]) =>
    `{"name":${JSON.stringify(name)},"bytes":${value?.length ?? 3},"is_shown":${value === null ? 'false' : `true,"value":${value}`}}`);
  const others = {
    actor: 'bank.Account', group: 12, node: 'node-3', read_ms: START_MS, records: 48_113, bytes: 6348, bytes_max: 3_145_728,
    version: 3, current_version: 3, error: null,
    live: { handler: { message: 'bank.Transfer', running_ms: 6 }, waiting: 3 },
    reminders: [{ name: 'release-hold', due_ms: START_MS + 660_000, repeats: false }, { name: 'interest', due_ms: START_MS + 35_760_000, repeats: true }],
    flows: runs(),
    changes: changes(),
    ...rest,
  };
  return `{"fields":[${list.join(',')}],${JSON.stringify(others).slice(1)}`;
}

/** @param {Partial<Mirror>} [changes] @returns {Mirror} */
export function mirror(changes) {
  return { name: 'reports', state: 'following', cause: null, lag_ms: 300, waiting: 41, refused: 0, is_complete: true, copied: 1200, ...changes };
}

/** @returns {AuditList} */
export function changes() {
  const shared = { time_ms: START_MS - 3_600_000, by: 'olga', node: 'node-2', action: 'import', detail: '' };
  return {
    entries: [
      { ...shared, number: 9, outcome: 'done', entities: [{ count: 1, fields: ['balance'], is_certain: true }] },
      { ...shared, number: 4, outcome: 'unknown', entities: [{ count: 1_000_000, fields: [], is_certain: false }] },
      { ...shared, number: 2, outcome: 'done', by: null, action: 'restore', entities: [] },
    ],
    next: null, keep_ms: 90 * 86_400_000, dropped_until_ms: null, is_current: true,
  };
}
