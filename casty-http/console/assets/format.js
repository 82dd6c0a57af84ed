// Turns figures into text.

const whole = new Intl.NumberFormat('en', { maximumFractionDigits: 0 });
const short = new Intl.NumberFormat('en', { maximumSignificantDigits: 2 });
const time = new Intl.DateTimeFormat('en', { timeStyle: 'medium', hourCycle: 'h23' });
const day = new Intl.DateTimeFormat('en', { month: 'short', day: 'numeric' });

/** @param {number} value */
export const number = (value) => (value < 10 ? short : whole).format(value);

/** @param {number} count @param {string} noun */
export const plural = (count, noun) => `${number(count)} ${noun}${count === 1 ? '' : 's'}`;

/** @param {number} value */
export const percent = (value) => `${number(value)}%`;

/** @param {number} count */
export function bytes(count) {
  const power = Math.min(4, Math.floor(Math.log2(count || 1) / 10));
  return `${number(count / 1024 ** power)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB'][power]}`;
}

/** @param {number} us */
export function latency(us) {
  if (us >= 1e6) return `${number(us / 1e6)} s`;
  return us >= 1000 ? `${number(us / 1000)} ms` : `${number(us)} µs`;
}

/** Returns the two largest units, such as `8 min 18 s`. @param {number} ms */
export function duration(ms) {
  const s = Math.max(0, Math.round(ms / 1000));
  const counts = [s / 86_400, (s / 3600) % 24, (s / 60) % 60, s % 60].map(Math.floor);
  const parts = counts.map((count, i) => count && `${count} ${['d', 'h', 'min', 's'][i]}`);
  const first = parts.findIndex(Boolean);
  const largest = parts.slice(first, first + 2).filter(Boolean);
  return largest.join(' ') || '0 s';
}

/** Returns the time of day, or the date if that was long ago. @param {number} ms */
export const clock = (ms, now = ms) => (now - ms > 20 * 3_600_000 ? day : time).format(ms);

/** Like `duration`, but exact to the millisecond below a minute. @param {number} ms */
export function elapsed(ms) {
  if (ms < 1) return '<1 ms';
  if (ms < 1000) return `${ms} ms`;
  return ms < 60_000 ? `${ms / 1000} s` : duration(ms);
}

/** Returns the time of day, with the date unless that is today. @param {number} ms @param {number} now */
export const timestamp = (ms, now) => (day.format(ms) === day.format(now) ? time.format(ms) : `${day.format(ms)} ${time.format(ms)}`);

/** @param {string} text */
export const sentence = (text) =>
  text.replace(/^(cannot|the|a) /, (word) => word[0].toUpperCase() + word.slice(1)).replace(/[^.?!]$/, '$&.');

/** Returns `bank.Account` as `Account`. @param {string} name */
export const unqualified = (name) => name.replace(/^(\w+(\.|::))+(?=\w)/, '');

/** Quotes a word for a POSIX shell. Control characters are escaped, so that they are visible. @param {string} word */
export function quote(word) {
  if (/^[\w@%+:,./-]+$/.test(word)) return word;
  const escape = (/** @type {string} */ char) => `'$'${encodeURIComponent(char).replaceAll('%', '\\x')}''`;
  return `'${word.replaceAll("'", "'\\''").replace(/[\p{Cc}\p{Cf}]/gu, escape)}'`;
}
