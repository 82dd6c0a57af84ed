// Shows which nodes of the demo run, and links to the console of one that does.

/** @typedef {{ name: string, state: 'up' | 'dead' | 'unreachable', console: string }} ShownNode */

export {};

const PERIOD_MS = 1000;

const list = /** @type {HTMLElement} */ (document.getElementById('nodes'));
const notice = /** @type {HTMLElement} */ (document.getElementById('notice'));
const link = /** @type {HTMLAnchorElement} */ (document.getElementById('console'));

/** @param {ShownNode[]} nodes */
function noticeOf(nodes) {
  const missing = nodes.filter((node) => node.state !== 'up');
  if (missing.length === 0) return '';
  const causes = missing.map(({ name, state }) => `${name} ${state === 'dead' ? 'has died' : 'does not answer yet'}.`);
  const effect = missing.length === 1 ? 'The other two nodes go on selling.' : 'The sale waits until two nodes run.';
  return [...causes, effect].join(' ');
}

/** @param {ShownNode[]} nodes */
function render(nodes) {
  list.replaceChildren(...nodes.map(({ name, state }) =>
    Object.assign(document.createElement('li'), { className: state, textContent: name, ariaLabel: `${name}, ${state}` })));
  notice.textContent = noticeOf(nodes);
  const serving = nodes.find((node) => node.state === 'up');
  link.hidden = !serving;
  if (serving) link.href = serving.console;
}

// This polls, because the streams of the sale need the browser's few connections.
for (let shown = ''; ; await new Promise((resolve) => setTimeout(resolve, PERIOD_MS))) {
  if (document.hidden) continue;
  // Without an answer, the demo has ended, and nothing is known of its nodes.
  const text = await fetch('nodes').then((response) => (response.ok ? response.text() : '[]')).catch(() => '[]');
  // A screen reader would read an equal notice again.
  if (text !== shown) render(JSON.parse(text));
  shown = text;
}
