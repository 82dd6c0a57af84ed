// One node: its state, its last hour, its program and its replicas.

import { SERIES, charts } from './charts.js';
import { bytes, clock, duration, number, plural } from './format.js';
import { groupTitle } from './groups.js';
import { html, nothing } from './lit-html.js';
import { REPLICAS, bdi, fact, firstOf, head, icon, notice, prose, swatch } from './parts.js';
import { route } from './route.js';

/** @param {Cluster} report */
export function nodeView(report) {
  const id = route().id ?? '';
  const node = report.nodes.find((it) => it.id === id);
  const { processor, memory, disk, syncTime, handled, failed, callTime, commitTime } = SERIES;
  const limit = (/** @type {number | null | undefined} */ count) => (count ? ` of ${bytes(count)}` : '');
  const cores = node?.process?.cores;
  return html`
    <a class="back" href="#/">${icon('back')}Overview</a>
    <div class="title"><h1 class=${id.length > 60 ? 'long' : ''}><span class="dim">Node</span> ${bdi(id)}</h1></div>
    ${
      node
        ? summary(node, report.time_ms)
        : notice('unknown', 'The cluster has no node with this name.', 'Charts are kept for an hour after a node leaves.')
    }
    ${charts(report.time_ms, [
      { ...processor, unit: cores ? ` of ${number(cores * 100)}% (${plural(cores, 'core')})` : ' of one core' },
      { ...memory, unit: limit(node?.process?.memory_max_bytes) },
      { ...disk, unit: limit(node?.details?.disk?.total_bytes) },
      syncTime,
      handled,
      failed,
      callTime,
      commitTime,
    ])}
    ${node && html`<div class="halves">${program(report, node)}${replicas(report, id)}</div>`}`;
}

/** @param {Member} node @param {number} now */
function summary(
  { state, address, zone, build, is_canary: isCanary, details, stop, unreachable_since_ms: since, removal_ms: removal },
  now,
) {
  const isDown = state === 'unreachable';
  return html`
    ${
      isDown
        ? notice(
            'unavailable',
            since ? `Unreachable since ${clock(since, now)}.` : 'Unreachable.',
            removal && (removal > now ? `The cluster removes it in ${duration(removal - now)}.` : 'Its removal is due.'),
          )
        : nothing
    }
    ${state === 'leaving' ? notice('degraded', 'Leaving.', 'Other nodes take over its replicas.') : nothing}
    ${details?.waits_for && notice('degraded', 'Starting.', prose(`It is waiting for ${details.waits_for}.`))}
    <dl class="facts">
      ${fact('Address', address ?? '–')}
      ${zone && fact('Zone', zone)}
      ${build && fact('Build', build, isCanary ? '(canary)' : '')}
      ${
        details && [
          fact('Up for', duration(now - details.started_ms)),
          fact('Entities in memory', number(details.entities)),
          fact('Dead letters', number(details.dead_letters)),
        ]
      }
      ${isDown ? nothing : fact('Safe to stop?', stop.allowed ? 'Yes' : 'No.', stop.allowed ? '' : prose(stop.reason))}
    </dl>`;
}

/** @param {Cluster} report @param {Member} node */
function program(report, { program: own, details }) {
  const programs = report.nodes.flatMap((node) => node.program ?? []);
  const differing = programs.filter(({ id }) => id !== own?.id).length;
  const [shown, more] = firstOf(Object.entries(own?.versions ?? {}), 8, 'types');
  /** @param {string} type @param {number} version */
  function elsewhere(type, version) {
    const others = new Set(programs.map(({ versions }) => versions[type] ?? 'none').filter((other) => other !== version));
    return others.size ? html`, <b>other nodes: ${[...others].join(', ')}</b>` : nothing;
  }
  return html`
    <section class="card program">
      ${head(
        'Program',
        [own?.id, details && `casty ${details.release}`].filter(Boolean).join(', '),
        own && differing ? html`<span class="end">${plural(differing, 'node')} with a different program</span>` : nothing,
      )}
      <ul class="list">${shown.map(
        ([type, version]) => html`
        <li><span class="cut" title=${type}>${type}</span> <span class="end">version ${version}${elsewhere(type, version)}</span></li>`,
      )}
      </ul>${own ? more : html`<p class="none">The node does not report its program.</p>`}
    </section>`;
}

/** @param {Cluster} report @param {string} id */
function replicas(report, id) {
  const all = report.groups.flatMap((group) => group.replicas.filter(({ node }) => node === id).map(({ state }) => ({ group, state })));
  const [shown, more] = firstOf(
    all.sort((a, b) => a.group.spare - b.group.spare),
    8,
    'replicas',
  );
  return html`
    <section class="card">
      ${head('Replicas', all.length ? 'Groups most at risk first' : 'None')}
      <ul class="list">${shown.map(
        ({ group, state }) => html`
        <li>${swatch(state)}${groupTitle(group)}
          <span class="end">${REPLICAS[state].toLowerCase()}, ${group.spare < 0 ? 'no majority' : `${group.spare} to spare`}</span></li>`,
      )}
      </ul>${more}
    </section>`;
}
