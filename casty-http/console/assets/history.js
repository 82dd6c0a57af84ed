// Keeps the samples of the charts, and turns the cumulative histograms of the last minute's reports into percentiles.

const HOUR_MS = 3_600_000;
const RECENT_MS = 60_000;
/** The newest samples are read again, because the figures of a slow node arrive late. */
const REREAD_PERIODS = 2;

/** @param {number[]} values */
export const sum = (values) => values.reduce((a, b) => a + b, 0);

/** @param {Histogram} now @param {Histogram} [before] */
export const since = (now, before) => now.counts.map((count, i) => Math.max(0, count - (before?.counts[i] ?? 0)));

/** @param {Handler} handler */
export const handlerKey = ({ type, message }) => JSON.stringify([type, message]);

/** Returns the 99th percentile in microseconds, interpolated in its bucket. @param {number[]} counts @param {number[]} bounds */
export function p99(counts, bounds) {
  let rank = sum(counts) * 0.99;
  if (!rank) return null;
  for (const [i, bound] of bounds.entries()) {
    if (rank <= counts[i]) return bound - (bound - (bounds[i - 1] ?? 0)) * (1 - rank / counts[i]);
    rank -= counts[i];
  }
  return bounds[bounds.length - 1];
}

/** Returns the reports of the last minute, the oldest first. @param {Cluster[]} reports @param {Cluster} next */
export const withReport = (reports, next) => [
  ...reports.filter(({ time_ms: time }) => time < next.time_ms && next.time_ms - time <= RECENT_MS),
  next,
];

/**
 * Returns the oldest report whose sums can be subtracted from those of the newest one. Both must have the figures of the same
 * processes, because the counters of a node begin at 0 after each start.
 * @param {Cluster[]} reports @param {string} [node] Compares only the figures of this node.
 */
export function baseline(reports, node) {
  const starts = reports.map(({ nodes }) =>
    nodes
      .filter(({ id }) => id === (node ?? id))
      .map(({ details }) => details?.started_ms)
      .join(),
  );
  return reports.slice(0, -1).find((_, i) => starts[i] === starts.at(-1));
}

/** Returns the time after which samples are wanted. @param {Chart | null} chart @param {number} now */
export function wantedAfter(chart, now) {
  const last = chart?.samples.at(-1);
  return chart && last ? Math.min(last.time_ms, now) - REREAD_PERIODS * chart.period_ms : 0;
}

/** Appends new samples, which replace those of the same time. @param {Chart | null} chart @param {Chart} next @returns {Chart} */
export function withSamples(chart, next) {
  const { samples } = next;
  if (!samples.length) return chart ?? next;
  const start = samples[samples.length - 1].time_ms - HOUR_MS;
  const kept = chart?.samples.filter(({ time_ms: time }) => time > start && time < samples[0].time_ms) ?? [];
  return { ...next, samples: [...kept, ...samples] };
}
