// Sends requests to `Admin`, and keeps the token.

const TOKEN_KEY = `casty-token:${location.pathname}`;

export const token = {
  get: () => sessionStorage.getItem(TOKEN_KEY),
  set: (/** @type {string} */ value) => sessionStorage.setItem(TOKEN_KEY, value),
  clear: () => sessionStorage.removeItem(TOKEN_KEY),
};

/** A request that failed. The status is 0 if there was no answer. */
export class Problem extends Error {
  /** @param {number} status @param {string} detail */
  constructor(status, detail) {
    super(detail);
    this.status = status;
  }

  /** @param {unknown} error */
  static from(error) {
    return error instanceof Problem ? error : new Problem(0, 'cannot read the response; reload the page');
  }
}

/**
 * Returns the text of the answer, or throws a `Problem`. A request with a body is a POST.
 * @param {string} path
 * @param {{ body?: object, abort?: AbortController, timeoutMs?: number }} options
 */
export async function request(path, { body, abort = new AbortController(), timeoutMs = 15_000 }) {
  const headers = new Headers(body && { 'Content-Type': 'application/json' });
  const secret = token.get();
  if (secret && /[^ -~]/.test(secret)) throw new Problem(401, 'a token may contain only ASCII characters');
  if (secret) headers.set('Authorization', `Bearer ${secret}`);
  const timer = setTimeout(() => abort.abort(), timeoutMs);
  let response, text;
  try {
    const post = body && { method: 'POST', body: JSON.stringify(body) };
    response = await fetch(`api/v1/${path}`, { headers, signal: abort.signal, cache: 'no-store', ...post });
    text = await response.text();
  } catch {
    throw new Problem(0, 'cannot reach the node; check that it is running, or open the console of another node');
  } finally {
    clearTimeout(timer);
  }
  if (response.ok) return text;
  // A proxy may answer instead of the node.
  const detail = response.headers.get('Content-Type')?.includes('json') && JSON.parse(text).detail;
  throw new Problem(response.status, detail || `the server answered with status ${response.status}`);
}
