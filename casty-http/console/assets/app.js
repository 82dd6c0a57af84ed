// Starts the page, and draws it after each change.

import { render } from './lit-html.js';
import { route, runsQuery, takeToken } from './route.js';
import { page, title } from './shell.js';
import { changed, changes, signIn, state } from './store.js';

/** @param {string} selector */
const find = (selector) => /** @type {HTMLElement | null} */ (document.querySelector(selector));

// Lists reuse their elements when rows move, so the focus follows `data-key` instead of the element.
function draw() {
  const focused = /** @type {HTMLElement} */ (document.activeElement);
  const { key } = focused.dataset;
  render(page(), document.body);
  document.title = title();
  if (!focused.checkVisibility() || focused.dataset.key !== key) {
    const same = key && find(`[data-key="${CSS.escape(key)}"]`);
    (same || find('[autofocus]') || find('main'))?.focus({ preventScroll: true });
  }
}

let place = '';

function navigate() {
  const secret = takeToken();
  const { screen, type, id, cause, key, run } = route();
  const left = place;
  place = JSON.stringify([screen, type, id, cause, key, run, runsQuery()]);
  if (left !== place) state.opened.clear();
  state.question = state.pointedMs = null;
  if (secret) signIn(secret);
  else changed();
  if (left && left !== place) scrollTo(0, 0);
}

changes.addEventListener('change', draw);
addEventListener('hashchange', navigate);
addEventListener('keydown', (event) => {
  if (event.key !== '/' || event.ctrlKey || event.metaKey || event.target instanceof HTMLInputElement) return;
  event.preventDefault();
  find('#open')?.focus();
});
navigate();
