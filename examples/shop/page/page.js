// Shows the live map of the show that is on sale, and the visitor's purchase and tickets.

import { Refusal, buy, cancel, path, randomKey, statusOf } from './shop.js';

/** @import { Purchase, SeatMap } from './shop.js' */
/** @typedef {Purchase & { order: string, isRefunded?: boolean }} Ticket */

const THEATRE = 'globe';
const ROW_SEATS = 12;
const HINT = 'You pay with a test card.';
const EXPIRED = 'Your hold has expired. The money in your wallet pays for your next seat.';

/** @type {Record<string, string>} */
const REFUSALS = {
  SeatTaken: 'Someone else was faster. You have paid nothing.',
  Expired: EXPIRED,
  NotHeld: EXPIRED,
  Cancelled: 'The show is called off. You have paid nothing for it.',
  NoMoney: 'The card was declined.',
};

/** @type {Record<string, number>} */
const ARROWS = { ArrowLeft: -1, ArrowRight: 1, ArrowUp: -ROW_SEATS, ArrowDown: ROW_SEATS };

/** This survives a reload, so an interrupted purchase goes on. @type {{ customer: string, purchase: Purchase | null, tickets: Ticket[] }} */
const visitor = JSON.parse(sessionStorage.getItem('visitor') ?? 'null')
  ?? { customer: `guest-${randomKey().slice(0, 8)}`, purchase: null, tickets: [] };

let show = '';
/** @type {SeatMap} */
let map = { seats: 0, cents: 0, held: [], sold: [] };
/** @type {number | null} */
let chosen = null;
/** @type {HTMLElement[]} */
let buttons = [];
/** @type {Map<string, EventSource>} */
const streams = new Map();

const byId = (/** @type {string} */ id) => /** @type {HTMLElement} */ (document.getElementById(id));
const euros = (/** @type {number} */ cents) => (cents / 100).toLocaleString('en', { style: 'currency', currency: 'EUR' });
const rowOf = (/** @type {number} */ seat) => String.fromCharCode(65 + Math.floor(seat / ROW_SEATS));
const numberOf = (/** @type {number} */ seat) => String((seat % ROW_SEATS) + 1);
const nameOf = (/** @type {number} */ seat) => `Row ${rowOf(seat)}, seat ${numberOf(seat)}`;

/** Reads the id of a show, such as `hamlet-4`. @param {string} id */
function billOf(id) {
  const [play, number] = id.split('-');
  return { play: play.charAt(0).toUpperCase() + play.slice(1), evening: `Evening ${number}, 19:30` };
}

/** @param {string} tag @param {string} className @param {(Node | string)[]} children */
function element(tag, className, ...children) {
  const created = Object.assign(document.createElement(tag), { className });
  created.append(...children);
  return created;
}

/** Leaves an equal text alone, because a screen reader would read it again. @param {string} id @param {string | number} text */
function setText(id, text) {
  if (byId(id).textContent !== String(text)) byId(id).textContent = String(text);
}

/** @param {number} seat */
function stateOf(seat) {
  const isThis = (/** @type {Purchase | null} */ it) => it?.show === show && it.seat === seat;
  if (visitor.tickets.some((ticket) => isThis(ticket) && !ticket.isRefunded)) return 'yours';
  if (seat === chosen || isThis(visitor.purchase)) return 'chosen';
  if (map.sold.includes(seat)) return 'sold';
  return map.held.includes(seat) ? 'held' : 'free';
}

function buildHall() {
  buttons = Array.from({ length: map.seats }, (_, seat) => {
    const button = element('button', 'seat', numberOf(seat));
    // The hall is one stop of the Tab key.
    button.tabIndex = seat === 0 ? 0 : -1;
    button.addEventListener('focus', () => {
      for (const other of buttons) other.tabIndex = other === button ? 0 : -1;
    });
    button.addEventListener('keydown', (event) => {
      if (!(event.key in ARROWS) || event.altKey || event.metaKey) return;
      event.preventDefault();
      buttons[seat + ARROWS[event.key]]?.focus();
    });
    button.addEventListener('click', () => choose(seat));
    return button;
  });
  byId('seats').replaceChildren();
  for (let first = 0; first < map.seats; first += ROW_SEATS) {
    const row = buttons.slice(first, first + ROW_SEATS);
    row.splice(ROW_SEATS / 2, 0, element('span', 'aisle', rowOf(first)));
    byId('seats').append(...row);
  }
}

function render() {
  if (buttons.length !== map.seats) buildHall();
  for (const [seat, button] of buttons.entries()) {
    const state = stateOf(seat);
    button.className = `seat ${state}`;
    button.ariaLabel = `${nameOf(seat)}, ${state}`;
    // Unlike `disabled`, this keeps the focus on a seat that someone else takes.
    button.ariaDisabled = String(state !== 'free' && state !== 'chosen');
  }
  setText('free', map.seats - map.held.length - map.sold.length);
  setText('held', map.held.length);
  setText('sold', map.sold.length);
  const seat = visitor.purchase?.seat ?? chosen;
  setText('choice', seat === null ? 'Choose a seat' : nameOf(seat));
  setText('buy', map.cents ? `Buy for ${euros(map.cents)}` : 'Buy');
  byId('buy').ariaDisabled = String(chosen === null);
}

function saveVisitor() {
  sessionStorage.setItem('visitor', JSON.stringify(visitor));
  byId('tickets').replaceChildren(...visitor.tickets.map((ticket) => {
    const { play, evening } = billOf(ticket.show);
    const text = [element('h3', '', play), element('p', '', `${evening} · ${euros(ticket.cents)}`), element('code', '', ticket.order)];
    const stub = element('p', 'stub', element('small', '', 'Seat'), rowOf(ticket.seat) + numberOf(ticket.seat));
    const last = ticket.isRefunded ? element('p', 'refund', `${euros(ticket.cents)} refunded to your wallet`) : cancelButton(ticket);
    return element('li', ticket.isRefunded ? 'ticket refunded' : 'ticket', element('div', '', ...text, last), stub);
  }));
  render();
}

/** @param {Ticket} ticket */
function cancelButton(ticket) {
  const button = element('button', 'cancel', 'Cancel');
  button.ariaLabel = `Cancel ${nameOf(ticket.seat)}`;
  button.addEventListener('click', async () => {
    button.ariaDisabled = 'true';
    setText('message', 'Cancelling your ticket…');
    await cancel(ticket.order);
    await refresh(ticket);
    setText('message', ticket.isRefunded ? `${euros(ticket.cents)} is back in your wallet, and pays for your next seat.` : 'The ticket is not cancelled.');
  }, { once: true });
  return button;
}

/** The order of a ticket may be refunded, or belong to an earlier run of the demo. @param {Ticket} ticket */
async function refresh(ticket) {
  const status = await statusOf(ticket.order);
  ticket.isRefunded = status === 'Refunded';
  if (status === 'Placing') visitor.tickets = visitor.tickets.filter((other) => other !== ticket);
  saveVisitor();
}

/** @param {number} seat */
function choose(seat) {
  const state = stateOf(seat);
  if (visitor.purchase || (state !== 'free' && state !== 'chosen')) return;
  chosen = state === 'free' ? seat : null;
  setText('message', HINT);
  render();
}

/** @param {Purchase} purchase */
async function complete(purchase) {
  visitor.purchase = purchase;
  chosen = null;
  saveVisitor();
  try {
    const order = await buy(visitor.customer, purchase, (step) => setText('message', step));
    visitor.tickets.unshift({ ...purchase, order });
    setText('message', `${nameOf(purchase.seat)} is yours. Enjoy the show!`);
  } catch (error) {
    if (!(error instanceof Refusal)) throw error;
    setText('message', REFUSALS[error.message] ?? `The shop has refused the order: ${error.message}`);
  }
  visitor.purchase = null;
  saveVisitor();
}

/** @param {string} id @param {SeatMap} next */
function showMap(id, next) {
  if (chosen !== null && (id !== show || next.held.includes(chosen) || next.sold.includes(chosen))) {
    setText('message', id === show ? `${nameOf(chosen)} has just been taken.` : 'The next show is on sale now.');
    chosen = null;
  }
  show = id;
  map = next;
  const { play, evening } = billOf(show);
  setText('play', play);
  setText('details', `William Shakespeare · ${evening}`);
  render();
}

/** @param {boolean} isLive */
function setLive(isLive) {
  setText('connection', isLive ? 'Live' : 'Reconnecting…');
  byId('connection').className = isLive ? 'live' : '';
}

/**
 * Replaces the subscription to an entity of this type. It goes on through failovers, and the browser connects again by itself.
 * @template T @param {string} type @param {string} id @param {string} route @param {(reply: T) => void} onReply
 */
function follow(type, id, route, onReply) {
  streams.get(type)?.close();
  const stream = new EventSource(path(type, id, route));
  streams.set(type, stream);
  stream.addEventListener('message', ({ data }) => {
    setLive(true);
    onReply(JSON.parse(data));
  });
  stream.addEventListener('problem', () => setLive(false));
  stream.addEventListener('error', () => setLive(false));
}

/** A browser has six connections to a server for all its tabs, so only a visible tab keeps its streams. */
function followWhileVisible() {
  for (const stream of streams.values()) stream.close();
  if (document.hidden) return;
  follow('theatre', THEATRE, 'on-sale', (/** @type {string | null} */ id) => {
    if (id !== null) follow('show', id, 'maps', (/** @type {SeatMap} */ next) => showMap(id, next));
  });
}

byId('buy').addEventListener('click', () => {
  if (chosen !== null) complete({ key: randomKey(), show, seat: chosen, cents: map.cents });
});
document.addEventListener('visibilitychange', followWhileVisible);
followWhileVisible();
saveVisitor();
if (visitor.purchase) complete(visitor.purchase);

for (const ticket of [...visitor.tickets]) await refresh(ticket);
