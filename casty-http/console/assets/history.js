// Turns the cumulative counters of successive reports into rates and percentiles.

const SAMPLES_MAX = 300;
const CHART_MS = 300_000;
const RECENT_MS = 60_000;
/** Reports that are further apart are not compared, and the charts have a gap. */
const GAP_MS = 10_000;

/**
 * @typedef {{ time: number, entities: number | null, calls: number | null, commit: number | null,
 *   unknown: number | null, repeated: number, lost?: string }} Sample
 * @typedef {{ time: number, seconds: number, counts: Map<string, number[]> }} Step
 */

/** @param {number[]} values */
export const sum = (values) => values.reduce((a, b) => a + b, 0);

/** @param {number[][]} histograms */
const merge = (histograms) => (histograms[0] ?? []).map((_, i) => sum(histograms.map((counts) => counts[i])));

/** @param {Histogram} now @param {Histogram} [before] */
const since = (now, before) => now.counts.map((count, i) => Math.max(0, count - (before?.counts[i] ?? 0)));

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

export class History {
  /** @type {Sample[]} */ samples = [];
  /** @type {Step[]} What the histograms of each node have counted in the last minute. */ syncs = [];
  /** @type {Step[]} The same for each handler. */ handlers = [];

  /** @param {Cluster} now @param {Cluster | null} last */
  add(now, last) {
    const time = now.time_ms;
    if (time === last?.time_ms) return;
    const before = last && time > last.time_ms && time - last.time_ms <= GAP_MS ? last : null;
    const seconds = (time - (before?.time_ms ?? 0)) / 1000;
    const known = new Map(before?.nodes.map((node) => [node.id, node]));
    const details = now.nodes.flatMap((node) => node.details ?? []);
    // The counters of a node begin at 0 after each start.
    const pairs = now.nodes.flatMap(({ id, details: is }) => {
      const was = known.get(id)?.details;
      return is && was?.started_ms === is.started_ms ? [{ id, is, was }] : [];
    });
    const added = (/** @type {'calls' | 'unknown_outcomes' | 'repeated'} */ counter) =>
      sum(pairs.map(({ is, was }) => Math.max(0, is[counter] - was[counter])));

    this.samples = keep(this.samples, time, CHART_MS);
    this.samples.push({
      time,
      entities: details.length ? sum(details.map((node) => node.entities)) : null,
      calls: pairs.length ? added('calls') / seconds : null,
      commit: p99(merge(pairs.map(({ is, was }) => since(is.commit_time, was.commit_time))), now.bucket_bounds_us),
      unknown: pairs.length ? added('unknown_outcomes') : null,
      repeated: added('repeated'),
      lost: now.nodes.find(({ id, state }) => state === 'unreachable' && known.get(id)?.state === 'up')?.id,
    });

    this.syncs = keep(this.syncs, time, RECENT_MS);
    const syncs = new Map(pairs.map(({ id, is, was }) => [id, since(is.sync_time, was.sync_time)]));
    this.syncs.push({ time, seconds, counts: syncs });

    // Handlers are sums over the nodes with details, so both reports must have the same nodes.
    this.handlers = keep(this.handlers, time, RECENT_MS);
    if (pairs.length === details.length && pairs.length === before?.nodes.filter((node) => node.details).length) {
      const was = new Map(before.handlers.map((handler) => [handlerKey(handler), handler.time]));
      const counts = new Map(now.handlers.map((is) => [handlerKey(is), since(is.time, was.get(handlerKey(is)))]));
      this.handlers.push({ time, seconds, counts });
    }
  }
}

/** Returns one histogram for all steps. @param {Step[]} steps @param {string} key */
export const total = (steps, key) => merge(steps.map((step) => step.counts.get(key)).filter((counts) => !!counts));

/** @template {{ time: number }} T @param {T[]} items @param {number} now @param {number} ms */
const keep = (items, now, ms) => items.filter(({ time }) => time < now && now - time < ms).slice(1 - SAMPLES_MAX);
