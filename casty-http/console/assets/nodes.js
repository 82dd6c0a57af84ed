// The table of nodes. A small cluster has a matrix of its replicas. A large one lists its worst nodes first.

import { bytes, clock, latency, number, plural } from './format.js';
import { groupLabel, groupTitle, spare } from './groups.js';
import { baseline, p99, since } from './history.js';
import { html, nothing } from './lit-html.js';
import { REPLICAS, firstOf, head, icon, meter, prose, spoken, swatch, typed } from './parts.js';
import { nodeLink } from './route.js';
import { changed, state } from './store.js';

const MATRIX_NODES_MAX = 12;
const MATRIX_GROUPS_MAX = 33;
const STRIP_CELLS_MAX = 12;
const FULL_DISK = 0.9;

/** @typedef {Map<Group, ReplicaState>} Replicas */

/** @param {Cluster} report */
export const fitsMatrix = ({ nodes, groups }) =>
  nodes.length <= MATRIX_NODES_MAX && groups.length > 0 && groups.length <= MATRIX_GROUPS_MAX;

const byName = new Intl.Collator('en', { numeric: true }).compare;

/** @param {Member} node */
const diskShare = ({ details }) => (details?.disk ? details.disk.used_bytes / details.disk.total_bytes : 0);

/** Returns a rank that is lower for a worse node. @param {Member} node @param {Replicas} replicas */
const rank = (node, replicas) =>
  [
    node.state === 'unreachable',
    diskShare(node) >= FULL_DISK,
    !!node.details?.waits_for || [...replicas.values()].includes('behind'),
    !node.details || node.state === 'leaving',
    !node.stop.allowed,
    true,
  ].indexOf(true);

/** @param {Cluster} report */
export function nodes(report) {
  const isMatrix = fitsMatrix(report);
  const isLong = report.nodes.length > MATRIX_NODES_MAX;
  const byId = new Map(report.nodes.map((node) => [node.id, { node, replicas: /** @type {Replicas} */ (new Map()) }]));
  for (const group of report.groups) {
    for (const replica of group.replicas) byId.get(replica.node)?.replicas.set(group, replica.state);
  }
  const filter = isLong ? state.nodeFilter.toLowerCase() : '';
  const rows = [...byId.values()]
    .filter(({ node }) => [node.id, node.address, node.zone].some((text) => text?.toLowerCase().includes(filter)))
    .sort((a, b) => (isLong && rank(a.node, a.replicas) - rank(b.node, b.replicas)) || byName(a.node.id, b.node.id));
  const [shown, more] = firstOf(rows, isLong ? 8 : Infinity, 'nodes');
  const stopped = byId.get(state.selectedNode ?? '')?.node.stop.groups ?? [];
  const used = new Set(report.groups.flatMap((group) => group.replicas.map((replica) => replica.state)));
  const legend = html`<p class="legend">${
    /** @type {ReplicaState[]} */ (Object.keys(REPLICAS))
      .filter((replica) => used.has(replica))
      .map((replica) => html`<span>${swatch(replica)}${REPLICAS[replica]}</span>`)
  }</p>`;
  const search = html`<label class="find">${icon('search')}<input aria-label="Filter nodes" placeholder="Name, address or zone"
    .value=${state.nodeFilter} @input=${(/** @type {Event} */ event) => changed({ nodeFilter: typed(event) })}></label>`;
  return html`
    <section class="card nodes ${isMatrix ? 'matrix' : ''} ${report.groups.length > 22 ? 'dense' : ''}">
      ${
        isMatrix
          ? head('Nodes and groups', 'M is the meta group', legend)
          : head('Nodes', isLong ? `${report.nodes.length} in total, problems first` : '', [legend, isLong ? search : nothing])
      }
      <div role="table" aria-label="Nodes">
        <div class="row titles" role="row">
          <div role="columnheader">Node</div>
          <div role="columnheader" class="replicas">${
            isMatrix
              ? html`${spoken('Groups')}
            <div class="cells" aria-hidden="true">${report.groups.map((group) => html`<span>${groupLabel(group)}</span>`)}</div>`
              : 'Replicas'
          }</div>
          ${['Entities', 'Sync p99', 'Disk used', 'Safe to stop?'].map((name) => html`<div role="columnheader" class="n">${name}</div>`)}
        </div>
        ${shown.map(({ node, replicas }) => row(report, node, replicas, stopped))}
        ${
          isMatrix
            ? html`
          <div class="row foot" role="row">
            <div role="rowheader">Replicas to spare</div>
            <div role="cell" class="replicas"><div class="cells">${report.groups.map((group) => spare(group, stopped))}</div></div>
            <div role="cell" class="rest">${stopped.length ? 'The marked groups would stop.' : 'Select Yes or No to see why.'}</div>
          </div>`
            : nothing
        }
      </div>
      ${rows.length ? more : html`<p class="none">No node matches the filter.</p>`}
    </section>`;
}

/** @param {Cluster} report @param {Member} node @param {Replicas} replicas @param {number[]} stopped */
function row(report, node, replicas, stopped) {
  const { id, stop } = node;
  const isSelected = state.selectedNode === id;
  const isDown = node.state === 'unreachable';
  const place = [node.state === 'leaving' && 'Leaving', program(report, node), node.address, node.zone].filter(Boolean).join(' · ');
  const sign = isDown ? icon('unavailable') : node.state === 'leaving' ? icon('next') : html`<i></i>`;
  const lost = node.unreachable_since_ms;
  return html`
    <div class="row ${isDown ? 'down' : ''}" role="row">
      <div class="who" role="rowheader">
        <span class="mark ${isDown ? 'unavailable' : node.state === 'up' ? 'ok' : 'degraded'}">${sign}${spoken(node.state)}</span>
        <p><a href=${nodeLink(id)} data-key="node ${id}"><b class="clamp" title=${id}>${id}</b></a>
          <small class="cut" title=${place}>${place}</small>${build(node)}</p>
      </div>
      <div role="cell" class="replicas">${cells(report, replicas, isSelected ? stopped : [])}</div>
      ${
        isDown
          ? html`
        <div role="cell" class="rest" aria-colspan="4"><b>Unreachable</b> ${lost && `since ${clock(lost, report.time_ms)}`}</div>`
          : html`${figures(report, node)}
        <div role="cell" class="stop">
          <button class="button ${stop.allowed ? 'ok' : 'degraded'}" data-key="stop ${id}" aria-expanded=${isSelected}
            @click=${() => changed({ selectedNode: isSelected ? null : id })}>
            <span class="question">Safe to stop${spoken(` ${id}`)}?</span>
            <b>${stop.allowed ? 'Yes' : 'No'}</b>${
              stop.groups.length && !stop.allowed ? html`<span class="why">, stops ${plural(stop.groups.length, 'group')}</span>` : nothing
            }
          </button>
        </div>`
      }
    </div>
    ${
      isSelected && !isDown
        ? html`
      <div class="reason" role="row"><p role="cell" aria-colspan="6"><b>${prose(stop.reason)}</b></p></div>`
        : nothing
    }`;
}

/** @param {Member} node */
const build = ({ build: label, is_canary: isCanary }) =>
  label && html` <small class="cut" title="Build ${label}">${isCanary ? html`<strong>Canary</strong>, build` : 'Build'} ${label}</small>`;

/** Names the program of a node while the programs differ. @param {Cluster} report @param {Member} node */
function program(report, node) {
  const differs = report.nodes.some((other) => other.program && other.program.id !== node.program?.id);
  return differs && node.program ? `Program ${node.program.id}` : null;
}

/** @param {Cluster} report @param {Replicas} replicas @param {number[]} stopped */
function cells(report, replicas, stopped) {
  const count = (/** @type {ReplicaState} */ wanted) => [...replicas.values()].filter((is) => is === wanted).length;
  const faults = /** @type {const} */ (['behind', 'learner'])
    .filter(count)
    .map((replica) => `, ${count(replica)} ${REPLICAS[replica].toLowerCase()}`);
  const summary =
    replicas.size === count('unreachable')
      ? plural(replicas.size, 'replica')
      : `Leads ${count('leader')} of ${replicas.size}${faults.join('')}`;
  const cell = (/** @type {Group} */ group) => {
    const replica = replicas.get(group);
    return html`<i class="cell is-${replica ?? 'absent'} ${stopped.includes(group.id) ? 'hit' : ''}"
      title=${replica ? `${groupTitle(group)}: ${REPLICAS[replica]}` : nothing}></i>`;
  };
  if (fitsMatrix(report)) return html`<div class="cells" role="img" aria-label=${summary}>${report.groups.map(cell)}</div>`;
  const strip = replicas.size > STRIP_CELLS_MAX ? meter(count('leader') / replicas.size) : [...replicas.keys()].map(cell);
  return html`<p class="strip">${replicas.size ? html`<span aria-hidden="true">${strip}</span>` : nothing}${summary}</p>`;
}

/** @param {Cluster} report @param {Member} node */
function figures(report, node) {
  const { details } = node;
  if (!details || details.waits_for) {
    const text = details ? prose(`Waiting for ${details.waits_for}`) : 'No details: slow, or an older release';
    return html`<div role="cell" class="lack" aria-colspan="3">${text}</div>`;
  }
  const before = baseline(state.recent, node.id)?.nodes.find(({ id }) => id === node.id)?.details;
  const sync = p99(since(details.sync_time, before?.sync_time), report.bucket_bounds_us);
  const { disk } = details;
  const share = diskShare(node);
  return html`
    <div role="cell" class="n" data-unit="entities">${number(details.entities)}</div>
    <div role="cell" class="n" data-unit="sync">${sync === null ? '–' : latency(sync)}</div>
    <div role="cell" class="n disk ${share >= FULL_DISK ? 'error' : ''}" data-unit="disk"
      title=${disk ? `${bytes(disk.used_bytes)} of ${bytes(disk.total_bytes)}` : 'The node reports no disk'}>
      ${disk ? html`${share >= FULL_DISK ? icon('degraded') : meter(share)}${Math.round(share * 100)}%` : '–'}
    </div>`;
}
