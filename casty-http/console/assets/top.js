// The start of the screen of entities: their types, and the entities that stand out.

import { bytes, clock, number, plural, sentence } from './format.js';
import { html, nothing } from './lit-html.js';
import { entityLink, failure, firstOf, head, notice } from './parts.js';
import { entitiesLink } from './route.js';
import { top } from './store.js';

/** @param {Cluster} report */
export function topEntities(report) {
  const { value, error } = top;
  const counted = value?.counted_ms ? `Counted at ${clock(value.counted_ms, report.time_ms)}` : 'Not counted yet';
  return html`
    <div class="title"><h1>Entities</h1></div>
    ${failure(value ? 'These metrics are out of date.' : 'The top entities could not be loaded.', error)}
    ${value?.errors.length ? notice('degraded', 'These metrics are incomplete.', value.errors.map(sentence).join(' ')) : nothing}
    <div class="halves top">
      ${types(report, counted)}
      ${
        value
          ? [
              value.panicking?.length
                ? ranking(
                    'Panicking',
                    'Last minute',
                    '',
                    value.panicking,
                    (it) => html`<span class="error">${plural(it.panics, 'panic')}</span>`,
                  )
                : nothing,
              ranking('Most overloaded', 'Last minute', 'No entity is overloaded.', value.overloaded, ({ failed, waiting }) => [
                failed ? html`<span class="error">${number(failed)} failed</span>` : nothing,
                waiting ? `${failed ? ', ' : ''}up to ${number(waiting)} waited` : nothing,
              ]),
              ranking(
                'Busiest',
                'Requests in the last minute, estimated',
                'No entity received a request.',
                value.busiest,
                (it) => `${number(it.per_second)}/s`,
              ),
              ranking('Largest', 'State, events and maps', value.counted_ms ? 'No entity has state.' : 'Counting…', value.largest, (it) =>
                bytes(it.bytes),
              ),
            ]
          : error
            ? nothing
            : html`<p class="hint">Loading…</p>`
      }
    </div>`;
}

/** The names are those of the cluster's report, so they lead to the ids also if the count fails. @param {Cluster} report @param {string} note */
function types(report, note) {
  const [shown, more] = firstOf(report.types, 12, 'types');
  return html`
    <section class="card types">
      ${head('Types', note)}
      <table>
        <thead><tr><th>Type</th><th class="n">In memory</th><th class="n">Stored</th><th class="n">Size</th></tr></thead>
        <tbody>${shown.map(({ name, in_memory: count }) => {
          const { stored = null, bytes: size = null } = top.value?.types.find((type) => type.name === name) ?? {};
          return html`<tr>
            <th class="cut" scope="row"><a href=${entitiesLink({ type: name })} data-key="type ${name}" title=${name}>${name}</a></th>
            <td class="n">${number(count)}</td>
            <td class="n">${stored === null ? '–' : number(stored)}</td>
            <td class="n">${size === null ? '–' : bytes(size)}</td>
          </tr>`;
        })}</tbody>
      </table>${more}
    </section>`;
}

/**
 * @template {{ type: string, id: string }} T
 * @param {string} title @param {string} note @param {string} none @param {T[]} all @param {(entity: T) => unknown} figure
 */
function ranking(title, note, none, all, figure) {
  const [shown, more] = firstOf(all, 6, `${title.toLowerCase()} entities`);
  return html`
    <section class="card">
      ${head(title, note)}
      <ol class="list">${shown.map(
        (it) => html`
        <li><span class="clamp">${entityLink(it.type, it.id, `${title} ${it.type}/${it.id}`)}</span> <span class="end n">${figure(it)}</span></li>`,
      )}
      </ol>${all.length ? more : html`<p class="none">${none}</p>`}
    </section>`;
}
