// The overview, and the health of the cluster at its top.

import { events, messages } from './activity.js';
import { SERIES, charts } from './charts.js';
import { bytes, clock, duration, sentence } from './format.js';
import { groups } from './groups.js';
import { html, nothing } from './lit-html.js';
import { mirrors } from './mirrors.js';
import { fitsMatrix, nodes } from './nodes.js';
import { firstOf, mark, meter, pill, prose } from './parts.js';

/** @param {Cluster} report */
export function overview(report) {
  const { status, headline, advice } = report.health;
  const [findings, more] = firstOf(newsOf(report.health), 3, 'findings');
  const hasGroups = report.groups.length > 0;
  const { calls, failed, callTime, nodes: reporting, handled, unknown, commitTime, entities } = SERIES;
  return html`
    <div class="hero">
      <div>
        <div role="status">
          ${pill(status)}
          <h1 class=${headline.length + advice.length > 110 ? 'long' : ''}>
            ${headline.split(/(?<=\.) /).map((part) => html`<b>${prose(part)}</b> `)}<span>${prose(advice)}</span>
          </h1>
        </div>
        <ul class="findings">${findings.map(
          (finding) => html`
          <li>${mark(finding.status)}<p>${prose(finding.text)} <b>${prose(finding.remedy)}</b></p></li>`,
        )}
        </ul>
        ${more}
      </div>
      ${
        hasGroups
          ? html`
        <section class="card outlook ${status}" aria-label="Removal, archive and backup">
          ${removal(report)}${archive(report)}${attempt(report)}${lastBackup(report)}
        </section>`
          : nothing
      }
    </div>
    ${hasGroups ? charts(report.time_ms, [calls, failed, callTime, reporting, handled, unknown, commitTime, entities]) : nothing}
    ${report.nodes.length ? nodes(report) : nothing}
    ${hasGroups && !fitsMatrix(report) ? groups(report) : nothing}
    ${mirrors(report)}
    ${hasGroups ? messages(report) : nothing}
    ${events(report)}`;
}

/** Returns the findings without the parts that the heading has. It quotes the worst one. @param {Cluster['health']} health */
function newsOf({ headline, advice, findings }) {
  const [worst, ...rest] = findings;
  if (!worst || !headline.startsWith(worst.text)) return findings;
  return worst.remedy === advice ? rest : [{ ...worst, text: '' }, ...rest];
}

/** @param {string} text @param {string} value @param {unknown} [below] */
const line = (text, value, below) => html`<div class="line"><p><span>${text}</span> <b>${value}</b></p>${below}</div>`;

/** Shows the next removal of a node. @param {Cluster} report */
function removal({ nodes: all, time_ms: now }) {
  const [node] = all
    .filter((it) => it.state === 'unreachable' && it.removal_ms)
    .sort((a, b) => Number(a.removal_ms) - Number(b.removal_ms));
  if (!node) return nothing;
  const start = node.unreachable_since_ms ?? now;
  const end = Number(node.removal_ms);
  if (end <= now) return line(`The removal of ${node.id}`, 'is due');
  return line(`The cluster removes ${node.id} in`, duration(end - now), meter((now - start) / (end - start)));
}

/** @param {Cluster} report */
const archive = (report) => (report.archive ? line('Archive', '', html`<p>${report.archive.summary}</p>`) : nothing);

/** Shows the backup of the serving node while it runs, and its failure until a later one succeeds. @param {Cluster} report */
function attempt({ backup, last_backup: last, served_by: node, time_ms: now }) {
  if (backup?.state === 'running') {
    return line('A backup is running', `${backup.groups_done} of ${backup.groups} groups`, meter(backup.groups_done / backup.groups));
  }
  if (backup?.state !== 'failed' || (last && last.time_ms > backup.started_ms)) return nothing;
  return line(
    `A backup on ${node} failed`,
    clock(backup.ended_ms ?? now, now),
    html`<p class="error">${prose(sentence(backup.error ?? ''))}</p>`,
  );
}

/** @param {Cluster} report */
const lastBackup = ({ last_backup: last, time_ms: now }) =>
  last
    ? line(
        'Last backup',
        `${duration(now - last.time_ms)} ago`,
        html`<small><code>${last.name}</code> on ${last.node}, ${bytes(last.bytes)}</small>`,
      )
    : line('Last backup', 'None recorded');
