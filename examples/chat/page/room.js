// Calls the routes of one room. Any node can answer, so after a failure it is enough to connect again.

const RETRY_MS = 500;
const TIMEOUT_MS = 10_000;

export const room = new URLSearchParams(location.search).get('room') || 'lobby';
const base = `room/${encodeURIComponent(room)}`;

/**
 * Sends a message once. Returns `undefined` if no whole response arrives.
 * @param {string} route @param {object} message @param {Record<string, string>} [headers]
 */
export async function post(route, message, headers) {
  try {
    const response = await fetch(`${base}/${route}`, {
      method: 'POST',
      headers: { 'Content-Type': 'application/json', ...headers },
      body: JSON.stringify(message),
      signal: AbortSignal.timeout(TIMEOUT_MS),
    });
    return { status: response.status, body: await response.json() };
  } catch {
    return undefined;
  }
}

/** Returns 128 random bits. `crypto.randomUUID` is missing on pages without HTTPS. */
const randomKey = () => Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, '0')).join('');

/**
 * Retries a write until the room answers. All tries have one idempotency key, so the room applies it once.
 * @param {string} route @param {object} message
 * @returns {Promise<{ error?: string, detail: string } | undefined>} the problem, if the write was rejected
 */
export async function write(route, message) {
  const headers = { 'Idempotency-Key': randomKey() };
  for (;;) {
    const response = await post(route, message, headers);
    if (response && ![408, 502, 503, 504].includes(response.status)) {
      return response.status === 200 ? undefined : response.body;
    }
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
  }
}

/**
 * Listens to a stream while the page is visible. If its events have ids, each connection continues after the last one.
 * @param {string} route
 * @param {Record<string, (data: any) => void>} handlers a function for each type of event
 * @param {(isConnected: boolean) => void} [onStatus]
 */
export function listen(route, handlers, onStatus) {
  /** @type {EventSource | undefined} */
  let source;
  let cursor = '';

  function connect() {
    source?.close();
    // Without TLS, a browser has only six connections to a server for all of its tabs.
    if (document.hidden) return;

    source = new EventSource(`${base}/${route}${cursor && `?from=${cursor}`}`);
    for (const [type, handle] of Object.entries(handlers)) {
      source.addEventListener(type, (event) => {
        cursor = event.lastEventId;
        handle(JSON.parse(event.data));
        onStatus?.(true);
      });
    }
    source.addEventListener('problem', () => onStatus?.(false));
    // An EventSource reconnects by itself, but only after seconds, and never after an error page of a proxy.
    source.addEventListener('error', () => {
      source?.close();
      onStatus?.(false);
      setTimeout(connect, RETRY_MS * (0.5 + Math.random()));
    });
  }

  document.addEventListener('visibilitychange', connect);
  connect();
}
