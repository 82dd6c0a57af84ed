// Shows a room. What visitors and the model write reaches the page only as text nodes, so it cannot become markup.

import { listen, post, room, write } from './room.js';

/** @typedef {{ author: string | null, text: string }} Line */
/** @typedef {{ visitors: [string, boolean][], question: number | null, draft: string }} Activity */

const HEARTBEAT_MS = 2_000;
const TYPING_MS = 3_000;
const LINES_MAX = 1_000;

/** @type {Record<string, string>} */
const ERRORS = {
  BadName: 'Your name must have 1 to 40 characters.',
  BadText: 'A message must have 1 to 2,000 characters.',
  Busy: 'The assistant is still answering. Wait for it, or stop it.',
};

/** @param {string} id */
const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));
const input = /** @type {HTMLInputElement} */ (byId('text'));
const lines = byId('lines');

sessionStorage.guest ??= `Guest ${Math.floor(1_000 + Math.random() * 9_000)}`;
const name = new URLSearchParams(location.search).get('name') || String(sessionStorage.guest);

/** @type {Activity} */
let activity = { visitors: [], question: null, draft: '' };
/** The key of the assistant's last line. */
let lastAnswer = -1;
let typingUntil = 0;

/** @param {string} tag @param {(Node | string)[]} children @param {Partial<HTMLElement>} [properties] */
function element(tag, children, properties) {
  const created = Object.assign(document.createElement(tag), properties);
  created.append(...children);
  return created;
}

/** @param {[number, Line]} entry */
function showLine([key, { author, text }]) {
  const line = element('article', [element('bdi', [author ?? 'Assistant']), element('p', [text], { dir: 'auto' })]);
  line.classList.toggle('assistant', author === null);
  line.classList.toggle('own', author === name);
  lines.append(line);
  if (lines.childElementCount > LINES_MAX) lines.firstElementChild?.remove();

  if (author === null) {
    lastAnswer = key;
    showDraft();
  }
}

function showGap() {
  lines.append(element('p', ['Some older lines are no longer kept.'], { className: 'notice' }));
}

function reset() {
  lines.replaceChildren();
  lastAnswer = -1;
}

function showDraft() {
  // The two streams are independent, so the finished line can arrive while the draft is still there.
  byId('answer').hidden = activity.question === null || activity.question < lastAnswer;
  byId('draft').textContent = activity.draft;
}

/** @param {Activity} next */
function showActivity(next) {
  // A room that has just moved to another node has no visitors and no draft, until they are sent again.
  const hasLostMe = isListed(activity) && !isListed(next);
  if (hasLostMe) heartbeat();
  if (next.question === activity.question) next.draft ||= activity.draft;
  activity = next;

  const { visitors } = activity;
  byId('visitors').replaceChildren(...visitors.map(([visitor]) => element('li', [visitor])));
  const typing = visitors.filter(([visitor, isTyping]) => isTyping && visitor !== name);
  byId('typing').replaceChildren(...typing.flatMap(([visitor]) => [element('bdi', [visitor]), ' is typing… ']));
  showDraft();
}

/** @param {Activity} activity */
function isListed({ visitors }) {
  return visitors.some(([visitor]) => visitor === name);
}

/** @param {boolean} isConnected */
function showConnection(isConnected) {
  const text = isConnected ? 'Connected' : 'Reconnecting…';
  // A screen reader announces each change.
  if (byId('connection').textContent !== text) byId('connection').textContent = text;
}

/** Has no idempotency key, because a key would cost a commit. The next heartbeat makes up for a lost one. */
function heartbeat() {
  return post('heartbeat', { name, is_typing: Date.now() < typingUntil });
}

async function stayPresent() {
  await heartbeat();
  setTimeout(stayPresent, HEARTBEAT_MS);
}

input.addEventListener('input', () => {
  byId('error').textContent = '';
  const wasTyping = Date.now() < typingUntil;
  typingUntil = Date.now() + TYPING_MS;
  if (!wasTyping) heartbeat();
});

byId('form').addEventListener('submit', async (event) => {
  event.preventDefault();
  if (input.readOnly) return;

  // The text stays in the field until the room has it.
  input.readOnly = true;
  const problem = await write(event.submitter?.id ?? 'say', { name, text: input.value });
  input.readOnly = false;
  input.focus();
  byId('error').textContent = problem ? (ERRORS[problem.error ?? ''] ?? problem.detail) : '';
  if (!problem) input.value = '';

  typingUntil = 0;
  heartbeat();
});

byId('stop').addEventListener('click', () => write('stop', { question: activity.question }));

byId('room').textContent = `# ${room}`;
input.placeholder = `Write as ${name}`;
listen('lines', { message: showLine, gap: showGap, reset });
listen('activity', { message: showActivity }, showConnection);
stayPresent();
