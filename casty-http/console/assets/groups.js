// The groups of a cluster that is too large for a matrix, the worst first.

import { html, nothing } from './lit-html.js';
import { REPLICAS, firstOf, head, spoken, swatch } from './parts.js';
import { state } from './store.js';

/** @param {Group} group */
export const groupLabel = ({ kind, id }) => (kind === 'meta' ? 'M' : `${id}`);

/** @param {Group} group */
export const groupTitle = ({ kind, id }) => (kind === 'meta' ? 'Meta group' : `Group ${id}${kind === 'machine' ? ' (state machine)' : ''}`);

/** The problems that a group can have, the worst first. @type {[string, Status, (group: Group) => boolean][]} */
const PROBLEMS = [
  ['No majority', 'unavailable', (group) => group.spare < 0],
  ['No leader', 'unavailable', (group) => group.leader === null],
  ['Missing a replica', 'degraded', (group) => group.replicas.some((replica) => replica.state === 'unreachable')],
  ['Catching up', 'degraded', (group) => group.replicas.some((replica) => replica.state === 'behind')],
  ['Moving', 'unknown', (group) => group.is_moving],
];

/** @param {Group} group */
const rank = (group) => PROBLEMS.findIndex(([, , has]) => has(group));

/** @param {Group} group @param {number[]} stopped @param {string} text @param {Status | ''} status */
function tile(group, stopped, text, status) {
  const problem = PROBLEMS[rank(group)]?.[0] ?? 'Healthy';
  return html`<span class="tile ${status} ${stopped.includes(group.id) ? 'hit' : ''}"
    title="${groupTitle(group)}: ${problem}">${text}</span>`;
}

/** Shows how many replicas of a group may fail. @param {Group} group @param {number[]} stopped */
export const spare = (group, stopped) =>
  group.spare < 0 ? tile(group, stopped, '×', 'unavailable') : tile(group, stopped, `${group.spare}`, group.spare ? '' : 'degraded');

/** @param {Cluster} report */
export function groups(report) {
  const wrong = report.groups.filter((group) => rank(group) >= 0).sort((a, b) => rank(a) - rank(b) || a.spare - b.spare);
  const [shown, more] = firstOf(wrong, 5, 'affected groups');
  const stopped = report.nodes.find((node) => node.id === state.selectedNode)?.stop.groups ?? [];
  const all = report.groups.length;
  const note = wrong.length ? `${wrong.length} of ${all} are affected` : `All ${all} have a leader and all their replicas`;
  return html`
    <section class="card groups">
      ${head('Groups', note)}
      ${
        wrong.length
          ? html`
        <ul class="list">${shown.map((group) => {
          const [problem, status] = PROBLEMS[rank(group)];
          return html`<li>
            <b>${groupTitle(group)}</b>
            <span class="problem ${status}">${problem}</span>
            <p>${group.replicas.map(
              ({ node, state }) => html`
              <span title="${node}: ${REPLICAS[state]}">${swatch(state)}<span class="cut">${node}</span>${spoken(REPLICAS[state])}</span>`,
            )}</p>
            <span class="end">${group.spare < 0 ? nothing : `${group.spare} to spare`}</span>
          </li>`;
        })}</ul>${more}`
          : nothing
      }
      <div class="tiles" role="img" aria-label="Map of the groups. ${note}.">
        ${report.groups.map((group) => tile(group, stopped, groupLabel(group), PROBLEMS[rank(group)]?.[1] ?? ''))}
      </div>
    </section>`;
}
