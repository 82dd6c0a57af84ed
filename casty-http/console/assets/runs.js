// A page of the runs of flows, and its filters.

import { cancelAll } from './cancel.js';
import { flowName, label, runLabel, runState } from './flows.js';
import { elapsed, plural, timestamp, unqualified } from './format.js';
import { html, nothing } from './lit-html.js';
import { bdi, empty, entityLink, failure, firstOf, icon, onSubmit, roleTooLow } from './parts.js';
import { runLink, runsLink, runsQuery } from './route.js';
import { hasRole, runs } from './store.js';
/** @import { Query } from './route.js' */

const STATES = ['', 'queued,open,undoing', 'queued', 'open', 'undoing', 'succeeded', 'failed', 'cancelled'];

/** @param {Cluster} report */
export const runList = (report) => html`
  <a class="back" href="#/flows">${icon('back')}Flows</a>
  <div class="title"><h1>Runs</h1>
    ${hasRole('inspect') ? html`<button class="button" @click=${() => runs.refresh()}>Refresh</button>` : nothing}
    ${runs.value && cancelAll(runs.value)}</div>
  ${hasRole('inspect') ? [filters(), list(report.time_ms)] : roleTooLow('runs')}`;

function filters() {
  const { filter, isNewestFirst } = runsQuery();
  const state = filter.state ?? '';
  /** @param {string} title @param {string} name */
  const field = (title, name) =>
    html`<label>${title} <input name=${name} value=${filter[name] ?? ''} autocomplete="off" spellcheck="false"></label>`;
  /** @param {string} title @param {string} name */
  const timeField = (title, name) =>
    html`<label class="wide">${title} <input type="datetime-local" step="1" name=${name} value=${localTime(filter[name])}></label>`;
  return html`
    ${parentFilter(filter)}
    <form class="filters" @submit=${onSubmit((_, form) => apply(form))}>
      ${field('Entity type', 'type')}${field('Entity id', 'id')}${field('Flow', 'flow')}${field('Step', 'step')}
      <label>State <select name="state">${[...new Set([...STATES, state])].map(
        (value) => html`<option value=${value} ?selected=${value === state}>${value.split(',').map(label).join(', ') || 'any'}</option>`,
      )}</select></label>
      ${field('Run id', 'run')}
      <label>Sort <select name="sort">
        <option value="" ?selected=${isNewestFirst}>newest first</option>
        <option value="entity" ?selected=${!isNewestFirst}>by entity</option>
      </select></label>
      ${timeField('Started since', 'since_ms')}${timeField('Started before', 'until_ms')}
      <button class="button">Filter</button>
    </form>`;
}

/** Names the parent that the list is limited to, because the form has no field for it. @param {Query} filter */
function parentFilter({ parent_type: type, parent_id: id, parent_run: run, ...others }) {
  if (!type || !run) return nothing;
  const parent = { type, id: id ?? '', run };
  return html`<p class="lede">Started by <a href=${runLink(parent)}>a run of ${type}/${bdi(id)}</a>.
    <a href=${runsLink(others)}>Remove this filter</a></p>`;
}

/** Formats a time from the address for a `datetime-local` field. @param {string | null} ms */
function localTime(ms) {
  const time = new Date(Number(ms ?? NaN));
  const shifted = new Date(time.getTime() - time.getTimezoneOffset() * 60_000);
  return Number.isNaN(shifted.getTime()) ? '' : shifted.toISOString().slice(0, 19);
}

/** Converts the text of a field to its value in the address. @param {string} name @param {string} text */
function filterValue(name, text) {
  if (!text) return null;
  if (name.endsWith('_ms')) return String(Math.max(0, Date.parse(text)));
  return name === 'run' ? text.trim() : text;
}

/** @param {HTMLFormElement} form */
function apply(form) {
  const entries = [...new FormData(form)].map(([name, value]) => [name, filterValue(name, String(value))]);
  const { filter, after } = runsQuery();
  const link = runsLink({ ...filter, ...Object.fromEntries(entries) });
  if (link === runsLink({ ...filter, ...after })) runs.refresh();
  else location.hash = link;
  // An edited field ignores its attribute until it is reset, so it would not follow the address.
  form.reset();
}

/** @param {number} now */
function list(now) {
  const { value, error } = runs;
  if (!value) return failure('The list could not be loaded.', error) ?? html`<p class="hint">Loading…</p>`;
  const { filter, after } = runsQuery();
  const isFirst = after.after_run === null;
  const last = value.runs.at(-1);
  const next =
    value.has_more &&
    last &&
    runsLink({ ...filter, after_type: last.type, after_id: last.id, after_run: last.run, after_ms: String(last.began_ms) });
  return html`
    ${failure('This list is out of date.', error)}
    ${
      last
        ? html`<section class="card stuck"><ul class="list">${value.runs.map((run) => row(run, now, fullName(run)))}</ul></section>`
        : empty('search', isFirst ? 'No matching runs' : 'No more runs', 'A finished run is listed until it expires.')
    }
    <p class="pages">
      ${isFirst ? nothing : html`<a class="back" href=${runsLink(filter)} data-key="first">${icon('back')}First page</a>`}
      ${next ? html`<a class="back" href=${next} data-key="next">Next page${icon('next')}</a>` : nothing}
    </p>`;
}

/** @param {RunSummary} run */
function fullName(run) {
  const link = runLink(run);
  return html`
    <h2>${flowName(run)}</h2>
    <p><a href=${link} data-key=${link}>${runLabel(run)}</a> of ${entityLink(run.type, run.id, `owner ${link}`)}</p>`;
}

/**
 * Shows a few runs inside a card of another screen. `filter` selects the full list.
 * @param {RunList} list @param {Query} filter @param {number} now
 */
export function relatedRuns(list, filter, now) {
  const [shown, more] = firstOf(list.runs, 5, 'recent runs');
  /** @param {RunSummary} run */
  function name(run) {
    const link = runLink(run);
    const owner = 'id' in filter ? nothing : html`of ${entityLink(run.type, run.id, `owner ${link}`)}`;
    return html`<p><a href=${link} data-key=${link} title=${run.run}><b>${unqualified(run.flow)}</b></a> ${owner}</p>`;
  }
  return html`
    <ul class="list">${shown.map((run) => row(run, now, name(run)))}</ul>${more}
    ${list.has_more ? html`<a class="more" href=${runsLink(filter)} data-key="all runs">Open the full list</a>` : nothing}`;
}

/** @param {RunSummary} run @param {number} now @param {unknown} name */
function row(run, now, name) {
  const { step, ended_ms: ended } = run;
  const notes = [
    run.is_stuck && 'stuck',
    run.state === 'open' && run.is_bound && 'past the point of no return',
    run.state === 'open' && run.has_cancel && 'cancel requested',
    run.left && `${plural(run.left, 'step')} not undone`,
  ].filter(Boolean);
  return html`
    <li>
      <div>
        ${name}
        <small>Started ${timestamp(run.began_ms, now)}${ended === null ? '' : `, took ${elapsed(ended - run.began_ms)}`}${
          step === null ? nothing : html`, ${ended === null ? 'at' : 'last step'} <code title=${step}>${unqualified(step)}</code>`
        }</small>
      </div>
      <div class="age">${runState(run.state)}<small class=${run.is_stuck || run.left ? 'error' : ''}>${notes.join(', ')}</small></div>
    </li>`;
}
