// The screen of entities: their types, a page of ids, and one entity.

import { entityView, matchingIds } from './entity.js';
import { number, sentence } from './format.js';
import { html, nothing } from './lit-html.js';
import { empty, firstOf, icon, onSubmit, prose, roleTooLow, typed } from './parts.js';
import { entitiesLink, route } from './route.js';
import { SEARCHED_TYPES, changed, hasRole, ids } from './store.js';
import { topEntities } from './top.js';

const TYPING_MS = 250;
let typing = 0;

/** @param {Cluster} report */
export function entities(report) {
  const { type, id, prefix } = route();
  if (!hasRole('inspect') || (type === null && !report.types.length)) {
    return html`<div class="title"><h1>Entities</h1></div>${
      hasRole('inspect') ? empty('search', 'No entity types', 'A type appears here when a node has started it.') : roleTooLow('entities')
    }`;
  }
  const [types, more] = firstOf(report.types, SEARCHED_TYPES, 'types');
  if (type === null) {
    if (!prefix) return topEntities(report);
    return html`<div class="title"><h1>Search</h1></div>${types.map(({ name }) => matchingIds(name, prefix))}${more}`;
  }
  return html`
    <div class="entities ${id === null ? '' : 'is-open'}">
      <nav class="side" aria-label="Entities">
        <a class="back" href="#/entities">${icon('back')}Top entities</a>
        <p class="caption"><span>Types</span> <span>In memory</span></p>
        ${types.map(
          ({ name, in_memory: count }) => html`
          <a href=${entitiesLink({ type: name })} data-key="type ${name}" title=${name} aria-current=${name === type}>
            <span class="cut">${name}</span> <small>${number(count)}</small>
          </a>`,
        )}
        ${more}
        <form class="find" @submit=${onSubmit((text) => submit(type, text))}>
          ${icon('search')}
          <input aria-label="Id prefix" placeholder="Id starts with…" autocomplete="off" spellcheck="false"
            .value=${prefix ?? ''} @input=${search}>
        </form>
        ${list(type)}
      </nav>
      <div class="entity">${
        id === null
          ? html`
        <div class="title"><h1>${type}</h1></div>
        ${empty('search', 'Select an entity', 'The console reads its committed state without calling or starting it.')}`
          : entityView(report, type, id)
      }
      </div>
    </div>`;
}

/** @param {Event} event */
function search(event) {
  const [prefix, from] = [typed(event) || null, location.hash];
  clearTimeout(typing);
  typing = window.setTimeout(() => {
    if (location.hash !== from) return;
    history.replaceState(null, '', entitiesLink({ type: route().type, id: route().id, prefix }));
    changed();
  }, TYPING_MS);
}

/** Opens the entity with exactly this id. @param {string} type @param {string} id */
function submit(type, id) {
  if (id) location.hash = entitiesLink({ type, id, prefix: id });
}

/** @param {string} type */
function list(type) {
  const { id: current, prefix, after } = route();
  if (ids.error) return html`<p class="hint" role="alert">${prose(sentence(ids.error.message))} Enter a full id to open it.</p>`;
  if (!ids.value) return html`<p class="hint">Loading…</p>`;
  const { ids: page, next } = ids.value;
  const link = (/** @type {string | null} */ from) => entitiesLink({ type, id: current, prefix, after: from });
  const none = after !== null ? 'No more ids.' : prefix ? 'No id starts with this text.' : 'No entity of this type has state.';
  return html`
    ${page.map(
      (id) => html`
      <a class="id" href=${entitiesLink({ type, id, prefix, after })} data-key="id ${id}" title=${id} aria-current=${id === current}>
        <span class="clamp">${id.trim() ? id : JSON.stringify(id)}</span>
      </a>`,
    )}
    ${page.length || next !== null ? nothing : html`<p class="hint">${none}</p>`}
    <p class="pages">
      ${after === null ? nothing : html`<a href=${link(null)} data-key="first">${icon('back')}First page</a>`}
      ${next === null ? nothing : html`<a href=${link(next)} data-key="next">Next page${icon('next')}</a>`}
    </p>`;
}
