// One entity: its committed state, what it does now, its flows, its replicas, its reminders and its repairs.

import { changes } from './changes.js';
import { runs } from './flows.js';
import { bytes, clock, duration, latency, number, plural, quote, sentence, unqualified } from './format.js';
import { print } from './json.js';
import { html, nothing } from './lit-html.js';
import { REPLICAS, bdi, copy, empty, entityLink, fact, failure, firstOf, head, icon, notice, pauses, prose, swatch } from './parts.js';
import { entitiesLink, nodeLink, route, runLink } from './route.js';
import { relatedRuns } from './runs.js';
import { audit, changed, entity, hasRole, matches, oldestRun, remainingRuns, stuck } from './store.js';
import { currentStep, waiting } from './story.js';
import { stuckNotices } from './stuck.js';
import { fields } from './values.js';

/** @typedef {NonNullable<typeof entity.value>} Read */

/** @param {Cluster} report @param {string} type @param {string} id */
export function entityView(report, type, id) {
  const { value, error, isPaused } = entity;
  const { prefix, after } = route();
  // The page reads this list only for an entity without state.
  const incoming = stuck.value?.stuck.filter((item) => item.target_type === type && item.target_id === id) ?? [];
  const pause = () => {
    entity.pause(!isPaused);
    changed();
  };
  return html`
    <a class="back" href=${entitiesLink({ type, prefix, after })}>${icon('back')}All entities</a>
    <div class="title">
      <h1 class=${type.length + id.length > 60 ? 'long' : ''}><span class="dim">${type} /</span> ${bdi(id)}</h1>
      ${
        value &&
        html`
        <button class="button" @click=${pause}>${isPaused ? 'Resume' : 'Pause'} updates</button>
        <button class="button" @click=${() => copyValues(value)}>Copy JSON</button>`
      }
    </div>
    ${pauses(report, type)}
    ${stuckNotices(incoming, true, report.time_ms)}
    ${
      error?.status === 404
        ? withoutState(error, { type, id }, report.time_ms)
        : failure(value ? `This state is out of date. It was read at ${clock(value.read_ms)}.` : 'The page could not be loaded.', error)
    }
    ${value ? details(report, value) : error ? nothing : html`<p class="hint">Loading…</p>`}`;
}

/** @param {Error} reason @param {{ type: string, id: string }} name @param {number} time */
function withoutState(reason, name, time) {
  const { value, error } = remainingRuns;
  // An unknown type has no runs, and neither has a cluster that is too old to list them.
  const problem = error && ![404, 409].includes(error.status) ? failure('The runs could not be loaded.', error) : nothing;
  const similar = matches.get(name.type)?.value?.ids.length ? matchingIds(name.type, name.id) : null;
  const log = audit.value?.entries.length ? changes(audit.value) : failure('The audit log could not be loaded.', audit.error);
  if (!value?.runs.length) return [problem, similar ?? empty('search', 'Not found', prose(sentence(reason.message))), log];
  return [
    problem,
    notice('unknown', 'This entity has no state.', 'It was deleted or never stored any. Its runs are listed until they expire.'),
    recentRuns(value, name, time),
    similar,
    log,
  ];
}

/** @param {string} type @param {string} prefix */
export function matchingIds(type, prefix) {
  const { value, error } = matches.get(type) ?? {};
  const note = value ? `${value.ids.length || value.next ? 'Ids that' : 'No ids'} start with “${prefix}”` : 'Loading…';
  return html`
    <section class="card matches">
      ${head(type, error ? prose(sentence(error.message)) : note)}
      <ul class="list">${value?.ids.map((id) => html`<li>${entityLink(type, id)}</li>`)}</ul>
      ${value?.next && html`<a class="more" href=${entitiesLink({ type, prefix })}>Open the full list</a>`}
    </section>`;
}

/** @param {RunDetails} run */
function delayNotice(run) {
  const step = currentStep(run);
  if (!run.is_paused && !step?.is_paused && !step?.failures && !step?.undo?.failures) return nothing;
  return notice('degraded', html`<a href=${runLink(run)}>${unqualified(run.flow)}</a> is delayed.`, waiting(run));
}

/** @param {RunList} list @param {{ type: string, id: string }} name @param {number} time */
const recentRuns = (list, name, time) =>
  html`<section class="card stuck related">${head('Runs', 'Running and recent')}${relatedRuns(list, name, time)}</section>`;

/** @param {Read} read */
function copyValues({ values, fields: all }) {
  const hidden = all.length - (values.entries?.size ?? 0);
  copy(print(values), `Copied the state${hidden ? `, without ${plural(hidden, 'hidden field')}` : ''}.`);
}

/** @param {Cluster} report @param {Read} read */
function details(report, read) {
  const { type, id, version, current_version: current } = read;
  const words = `${quote(type)} ${quote(id)}`;
  const isLikeOption = type[0] === '-' || id[0] === '-';
  const isAllHidden = read.fields.length && !read.error && !read.fields.some((field) => field.is_shown);
  return html`
    <dl class="facts">
      ${fact(read.live ? 'Runs on' : 'Read from', read.node ?? '–')}
      ${fact('Committed records', number(read.records))}
      ${fact('Size', bytes(read.bytes), `of ${bytes(read.bytes_max)}`)}
      ${fact('State version', version, version === current ? '(current)' : `(this node has ${current})`)}
      ${fact('Actor', read.actor)}
    </dl>
    ${stuckNotices(read.stuck, false, report.time_ms)}
    ${stuckNotices(read.stuck_incoming, true, report.time_ms)}
    ${read.error && notice('degraded', 'The values could not be loaded.', prose(sentence(read.error)))}
    ${oldestRun.value && delayNotice(oldestRun.value)}
    ${read.runs?.length ? recentRuns({ runs: read.runs, has_more: !!read.has_more_runs }, { type, id }, read.read_ms) : nothing}
    <div class="columns">
      <section class="card state">
        ${head(
          'Committed state',
          `${entity.isPaused ? 'Paused. ' : ''}Read at ${clock(read.read_ms)} without calling the entity`,
          html`<p class="legend"><span><i class="cell changed"></i>Just changed</span></p>`,
        )}
        <div class="json">${fields(read)}</div>
        ${isAllHidden ? html`<p class="none">Values are hidden until the program calls <code>show_state</code>.</p>` : nothing}
        ${command(isLikeOption ? `casty entity --json -- ${words}` : `casty entity ${words} --json`, 'the command')}
        ${hasRole('export') ? command(`casty export ${isLikeOption ? '-- ' : ''}${words}`, 'the export command') : nothing}
      </section>
      <div>${now(read)}${runs(read)}${replicas(report.groups.find((group) => group.id === read.group))}${reminders(read)}</div>
    </div>
    ${read.changes && changes(read.changes)}`;
}

/** @param {string} text @param {string} name */
const command = (text, name) => html`
  <p class="command">
    <code>${text}</code>
    <button class="plain" aria-label="Copy ${name}" @click=${() => copy(text, `Copied ${name}.`)}>Copy</button>
  </p>`;

/** @param {Entity} read */
function now({ live }) {
  const ms = live?.handler?.running_ms ?? null;
  const time = ms === null ? '' : ` for ${ms < 60_000 ? latency(ms * 1000).replace('0 µs', '<1 ms') : duration(ms)}`;
  return html`
    <section class="card">
      ${head('Now', live ? 'In memory' : 'Not in memory')}
      <ul class="list">${
        live
          ? html`
        <li>${
          live.handler
            ? html`<code class="cut" title=${live.handler.message}>${unqualified(live.handler.message)}</code>
          <span class="end">running${time}</span>`
            : 'No handler is running'
        }</li>
        <li>${live.waiting ? plural(live.waiting, 'request') : 'No requests'} waiting</li>`
          : html`<li class="dim">The next message starts it.</li>`
      }
      </ul>
    </section>`;
}

/** @param {Group} [group] */
const replicas = (group) =>
  group &&
  html`
  <section class="card">
    ${head('Replicas', `Group ${group.id}`)}
    <ul class="list">${group.replicas.map(
      ({ node, state }) => html`
      <li class=${state === 'unreachable' ? 'down' : ''}>
        ${swatch(state)}<a class="cut" href=${nodeLink(node)} title=${node}>${node}</a>
        <span class="end">${REPLICAS[state].toLowerCase()}</span>
      </li>`,
    )}
    </ul>
  </section>`;

/** @param {Entity} read */
function reminders({ reminders: all, read_ms: time }) {
  const [shown, more] = firstOf(
    [...all].sort((a, b) => a.due_ms - b.due_ms),
    5,
    'reminders',
  );
  return html`
    <section class="card">
      ${head('Reminders', all.length ? '' : 'None')}
      <ul class="list">${shown.map(
        ({ name, due_ms: due, repeats }) => html`
        <li><code class="cut" title=${name}>${name}</code> <span class="end" title=${new Date(due)}>
          ${due > time ? `in ${duration(due - time)}` : `${duration(time - due)} late`}${repeats ? ', repeats' : ''}
        </span></li>`,
      )}
      </ul>${more}
    </section>`;
}
