// Calls the shop. Each write has a key, so a purchase can be repeated from its start at any time.

/** @typedef {{ seats: number, cents: number, held: number[], sold: number[] }} SeatMap */
/** @typedef {{ is_active: boolean, cents: number, open_transfers: number }} Profile */
/** @typedef {'Placing' | 'Held' | 'Paying' | 'Paid' | 'Refunding' | 'Refunded' | { Refused: string }} Status */
/** @typedef {{ key: string, show: string, seat: number, cents: number }} Purchase */

const RETRY_MS = 500;

const pause = () => new Promise((resolve) => setTimeout(resolve, RETRY_MS));

/** Returns 128 random bits. `crypto.randomUUID` is missing on pages without HTTPS. */
export const randomKey = () =>
  Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, '0')).join('');

/** A final answer of the shop. The message is a variant of `Refused`, or the text of a problem. */
export class Refusal extends Error {}

/** @param {string} type @param {string} id @param {string} route */
export const path = (type, id, route) => `${type}/${encodeURIComponent(id)}/${route}`;

/** Repeats a request until the shop has decided on it. @param {string} url @param {RequestInit} [request] */
async function insist(url, request) {
  for (;;) {
    try {
      const response = await fetch(url, request);
      const reply = await response.json();
      if (response.ok) return reply;
      if (response.status < 500 && response.status !== 408) throw new Refusal(reply.error ?? reply.detail);
    } catch (error) {
      // After any other error, the outcome is unknown.
      if (error instanceof Refusal) throw error;
    }
    await pause();
  }
}

/** @param {string} url @param {string} key @param {object} message */
function post(url, key, message, moreHeaders = {}) {
  const headers = { 'Content-Type': 'application/json', 'Idempotency-Key': key, ...moreHeaders };
  return insist(url, { method: 'POST', headers, body: JSON.stringify(message) });
}

/**
 * Subscribes to an entity until its reply meets a condition.
 * @template T @param {string} url @param {(reply: T) => boolean} condition @returns {Promise<T>}
 */
function until(url, condition) {
  const stream = new EventSource(url);
  return new Promise((resolve, reject) => {
    stream.addEventListener('message', ({ data }) => {
      const reply = JSON.parse(data);
      if (condition(reply)) resolve(reply);
    });
    stream.addEventListener('problem', ({ data }) => {
      // The stream recovers from all problems but the error of a handler.
      const { error } = JSON.parse(data);
      if (error) reject(new Refusal(error));
    });
  }).finally(() => stream.close());
}

/** @param {string} order */
export const statusOf = (order) => /** @type {Promise<Status>} */ (insist(path('order', order, 'status')));

/** Cancels an order, and waits for the end of that run. With the same key, each request means the same run. @param {string} order */
export async function cancel(order) {
  const key = randomKey();
  while ((await post(path('order', order, 'cancel'), key, {}, { Prefer: 'wait=20' })).state === 'running') await pause();
}

/**
 * Buys a seat, and returns the id of its order. The card is charged only when the seat is held.
 * @param {string} customer @param {Purchase} purchase @param {(step: string) => void} onStep @returns {Promise<string>}
 */
export async function buy(customer, { key, show, seat, cents }, onStep) {
  const account = (/** @type {string} */ route) => path('customer', customer, route);
  const readyWallet = () => until(account('profiles'), (/** @type {Profile} */ it) => it.is_active && it.open_transfers === 0);

  onStep('Holding your seat…');
  await post(account('register'), `${key}-register`, { email: `${customer}@example.org` }).catch((refusal) => {
    // The customer exists since an earlier purchase.
    if (refusal.message !== 'BadId') throw refusal;
  });
  const wallet = await readyWallet();
  const order = await post(account('order-seat'), `${key}-order`, { show, seat });
  const outcome = () => until(path('order', order, 'statuses'), (/** @type {Status} */ it) => it !== 'Placing' && it !== 'Paying');

  let status = await outcome();
  if (status === 'Held') {
    onStep('Charging the test card…');
    if (wallet.cents < cents) await post(account('top-up'), `${key}-top-up`, { cents });
    await readyWallet();
    await post(path('order', order, 'pay'), key, {});
    status = await outcome();
  }
  if (typeof status === 'object') throw new Refusal(status.Refused);
  return order;
}
