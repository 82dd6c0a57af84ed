// The overview, and the health of the cluster at its top.

import { events, handlers } from './activity.js';
import { charts } from './charts.js';
import { bytes, clock, duration, plural, sentence } from './format.js';
import { groups } from './groups.js';
import { html, nothing } from './lit-html.js';
import { fitsMatrix, nodes } from './nodes.js';
import { firstOf, mark, meter, pill, prose } from './parts.js';

/** @param {Cluster} report */
export function overview(report) {
  const { status, headline, advice } = report.health;
  const [findings, more] = firstOf(report.health.findings, 3, 'findings');
  const hasGroups = report.groups.length > 0;
  return html`
    <div class="hero">
      <div>
        <div role="status">
          ${pill(status)}
          <h1 class=${headline.length + advice.length > 110 ? 'long' : ''}>
            ${headline.split(/(?<=\.) /).map((part) => html`<b>${part}</b> `)}<span>${prose(advice)}</span>
          </h1>
        </div>
        <ul class="findings">${findings.map((finding) => html`
          <li>${mark(finding.status)}<p>${prose(finding.text)} <b>${prose(finding.remedy)}</b></p></li>`)}
        </ul>
        ${more}
      </div>
      ${hasGroups ? tolerance(report) : nothing}
    </div>
    ${report.nodes.length ? nodes(report) : nothing}
    ${hasGroups && !fitsMatrix(report) ? groups(report) : nothing}
    ${hasGroups ? charts(report) : nothing}
    <div class="halves">${hasGroups ? handlers(report) : nothing}${events(report)}</div>`;
}

/** @param {Cluster} report */
function tolerance(report) {
  const { status, may_fail: count } = report.health;
  const down = report.nodes.filter((node) => node.state === 'unreachable');
  const [next] = down.filter((node) => node.removal_ms).sort((a, b) => Number(a.removal_ms) - Number(b.removal_ms));
  const stopped = report.groups.filter((group) => group.spare < 0).length;
  let [figure, label] = [`${count}`, `${down.length ? 'more ' : ''}${count === 1 ? 'node' : 'nodes'} may fail`];
  if (count === null) [figure, label] = ['?', 'nodes may fail'];
  if (status === 'unavailable' && stopped) {
    [figure, label] = [`${stopped}`, `${stopped === 1 ? 'group has' : 'groups have'} no majority`];
  }
  const up = report.nodes.length - down.length;
  return html`
    <section class="card tolerance ${status}" aria-label="Tolerance">
      <p class="figure"><strong>${figure}</strong> <span><b>${label}</b> <small>${up} of
        ${plural(report.nodes.length, 'node')} ${up === 1 ? 'is' : 'are'} ${status === 'unknown' ? 'reachable' : 'up'}</small></span></p>
      ${next && removal(next, report.time_ms)}
      ${report.backup && backup(report.backup, report.time_ms)}
    </section>`;
}

/** @param {string} text @param {string} value @param {unknown} [below] */
const line = (text, value, below) => html`<div class="line"><p><span>${text}</span> <b>${value}</b></p>${below}</div>`;

/** @param {Member} node @param {number} now */
function removal(node, now) {
  const [start, end] = [node.unreachable_since_ms ?? now, node.removal_ms ?? now];
  if (end <= now) return line(`The removal of ${node.id}`, 'is due');
  return line(`The cluster removes ${node.id} in`, duration(end - now), meter((now - start) / (end - start)));
}

/** @param {Backup} last @param {number} now */
function backup(last, now) {
  const ended = clock(last.ended_ms ?? now, now);
  if (last.state === 'done') return line('Last backup', `${ended}, ${bytes(last.bytes)}`);
  if (last.state === 'failed') {
    return line('The last backup failed', ended, html`<p class="error">${sentence(last.error ?? '')}</p>`);
  }
  return line('A backup is running', `${last.groups_done} of ${last.groups} groups`, meter(last.groups_done / last.groups));
}
