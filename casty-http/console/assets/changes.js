// The changes that operators have made to one entity.

import { duration, number } from './format.js';
import { html, nothing } from './lit-html.js';
import { head } from './parts.js';

const moment = new Intl.DateTimeFormat('en', { dateStyle: 'medium', timeStyle: 'medium', hourCycle: 'h23' });

const OUTCOMES = {
  done: '',
  partial: ' The request only partly succeeded.',
  failed: ' The request stopped early.',
  unknown: ' The outcome of the request is not known.',
};

/** @param {AuditEntry} entry */
function effect({ entities: [own] }) {
  // Only a recovery is listed without an entity.
  if (!own) return 'This entity and its audit log may have been restored.';
  const fields = own.fields.length ? `: ${own.fields.join(', ')}` : '';
  const among = own.count > 1 ? `, among ${number(own.count)}` : '';
  return `${own.is_certain ? 'Changed' : 'May have changed'} this entity${among}${fields}.`;
}

/** @param {AuditList} list */
export function changes({ entries, next, keep_ms: keep, dropped_until_ms: dropped, is_current: isCurrent }) {
  const gaps = [
    !keep && 'The cluster keeps no audit log before cluster version 3. See the node logs instead.',
    keep && !isCurrent && 'The newest changes may be missing: the leader of the meta group has not confirmed this list.',
    dropped && `Changes until ${moment.format(dropped)} may be missing: the audit log was full.`,
    next && html`<code>casty audit</code> lists the earlier ones.`,
  ].filter(Boolean);
  return html`
    <section class="card changes">
      ${head('Changes by operators', keep && `Kept for ${duration(keep)}`)}
      <ol class="list">${entries.map(
        (entry) => html`
        <li>
          <p><b>${entry.by ?? 'An operator'}</b> ran <code>${`${entry.action} ${entry.detail}`.trim()}</code> on ${entry.node}.
            ${effect(entry)}${OUTCOMES[entry.outcome]}</p>
          <span class="end" title=${new Date(entry.time_ms)}>${moment.format(entry.time_ms)}, entry ${entry.number}</span>
        </li>`,
      )}
      </ol>
      ${gaps.map((gap) => html`<p class="none">${gap}</p>`)}
      ${entries.length || gaps.length ? nothing : html`<p class="none">No changes recorded.</p>`}
    </section>`;
}
