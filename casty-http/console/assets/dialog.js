// The question before an action that cannot be taken back.

import { html, nothing } from './lit-html.js';
import { changed, state } from './store.js';

/**
 * @typedef {object} Question
 * @property {string} opener The `data-key` of the button that gets the focus back.
 * @property {unknown} title
 * @property {() => unknown} text
 * @property {string} no The label of the button that only closes the dialog.
 * @property {string} yes The label of the button that calls `act`.
 * @property {() => unknown} act
 */

/** Opens the dialog. It keeps its subject, also if the screen changes behind it. @param {Question} question */
export function ask(question) {
  changed({ question });
  document.querySelector('dialog')?.showModal();
}

/** Lists the things that an action affects. @param {string} label @param {unknown[]} items */
export const affected = (label, items) =>
  html`<ul class="dropped" tabindex="0" aria-label=${label}>${items.map((item) => html`<li>${item}</li>`)}</ul>`;

export function dialog() {
  if (!state.question) return nothing;
  const { opener, title, text, no, yes, act } = state.question;
  const close = () => document.querySelector('dialog')?.close();
  const closed = () => {
    changed({ question: null });
    const element = document.querySelector(`[data-key="${CSS.escape(opener)}"]`) ?? document.querySelector('main');
    /** @type {HTMLElement} */ (element).focus();
  };
  const confirm = () => {
    close();
    act();
  };
  return html`
    <dialog class="card" aria-labelledby="question" @close=${closed}>
      <h2 id="question">${title}</h2>
      ${text()}
      <div class="actions">
        <button class="button" autofocus @click=${close}>${no}</button>
        <button class="button danger" @click=${confirm}>${yes}</button>
      </div>
    </dialog>`;
}
