// Keeps one answer of `Admin` current while the page is visible.

import { Problem, request } from './admin.js';

/** @template T */
export class Poll {
  /** @type {T | null} */ value = null;
  /** @type {Problem | null} The failure of the last request. `value` is then older. */ error = null;
  isPaused = false;
  /** @type {string | null} */ #path = null;
  /** @type {AbortController | null} */ #running = null;
  #timer = 0;
  #options;

  /**
   * Without `everyMs`, a path is read until it has an answer. `address` completes the path of each request.
   * @param {{ parse?: (text: string, before: T | null) => T, done: (error: Problem | null) => void,
   *   address?: (path: string, before: T | null) => string, everyMs?: number, timeoutMs?: number }} options
   */
  constructor(options) {
    this.#options = options;
    document.addEventListener('visibilitychange', () => this.#continue());
  }

  /** Follows another path, or none. @param {string | null} path */
  watch(path) {
    if (path === this.#path) return;
    this.#path = path;
    this.value = this.error = null;
    this.isPaused = false;
    this.refresh();
  }

  /** @param {boolean} isPaused */
  pause(isPaused) {
    this.isPaused = isPaused;
    this.#cancel();
    this.#continue();
  }

  /** Reads now, instead of a request that is under way. */
  async refresh() {
    this.#cancel();
    if (this.#path === null) return;
    const { parse = (text) => JSON.parse(text), done, address, everyMs = 5000, timeoutMs } = this.#options;
    const abort = (this.#running = new AbortController());
    const next = performance.now() + everyMs;
    try {
      const text = await request(address?.(this.#path, this.value) ?? this.#path, { abort, timeoutMs });
      if (abort !== this.#running) return;
      this.value = parse(text, this.value);
      this.error = null;
    } catch (error) {
      if (abort !== this.#running) return;
      this.error = Problem.from(error);
      if ([403, 404].includes(this.error.status)) this.value = null;
    }
    this.#running = null;
    this.#timer = window.setTimeout(() => this.#continue(), next - performance.now());
    done(this.error);
  }

  #continue() {
    const isWanted = this.#options.everyMs || (!this.value && this.error?.status !== 409);
    if (isWanted && !this.#running && !this.isPaused && !document.hidden) this.refresh();
  }

  #cancel() {
    clearTimeout(this.#timer);
    this.#running?.abort();
    this.#running = null;
  }
}
