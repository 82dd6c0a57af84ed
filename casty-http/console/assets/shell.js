// The frame around the screens: the header, the sign-in form and notices.

import { token } from './admin.js';
import { dialog } from './dialog.js';
import { entities } from './entities.js';
import { flowCounts, isOlderForm } from './flows.js';
import { clock, number, sentence } from './format.js';
import { html, nothing } from './lit-html.js';
import { nodeView } from './node.js';
import { overview } from './overview.js';
import { STATUSES, failure, icon, notice, onSubmit, pauses, pill } from './parts.js';
import { entitiesLink, route, runsLink } from './route.js';
import { runView } from './run.js';
import { runList } from './runs.js';
import { cluster, hasRole, signIn, signOut, state, stuck } from './store.js';
import { stuckWork } from './stuck.js';

/** @type {Record<string, { name: string, link?: string, view: (report: Cluster) => unknown }>} */
const SCREENS = {
  overview: { name: 'Overview', link: '#/', view: overview },
  node: { name: 'Node', view: nodeView },
  entities: { name: 'Entities', link: '#/entities', view: entities },
  flows: { name: 'Flows', link: '#/flows', view: flowCounts },
  runs: { name: 'Runs', view: runList },
  run: { name: 'Run', view: runView },
  stuck: { name: 'Stuck work', link: '#/stuck', view: stuckWork },
};

const logo = html`<svg viewBox="0 0 20 20" aria-hidden="true"><rect width="9" height="9" rx="2.6" />
  <rect x="11" width="9" height="9" rx="2.6" /><rect y="11" width="9" height="9" rx="2.6" /></svg>`;

export function title() {
  const report = cluster.value;
  if (!report) return state.asksForToken ? 'Sign in · casty' : 'casty';
  const { screen, id } = route();
  const status = state.isOld ? 'No answer' : STATUSES[report.health.status];
  return `${status} · ${id ?? SCREENS[screen].name} · ${report.name} · casty`;
}

export function page() {
  const report = cluster.value;
  if (!report) return entrance();
  return html`
    <button class="skip button" @click=${() => document.querySelector('main')?.focus()}>Skip to the content</button>
    ${header(report)}
    <main class="wrap ${state.isOld ? 'old' : ''}" tabindex="-1">
      <div class="outage" role="alert">${state.isOld ? outage(report) : nothing}</div>
      ${['flows', 'runs', 'run', 'stuck'].includes(route().screen) ? pauses(report, route().type ?? undefined) : nothing}
      ${SCREENS[route().screen].view(report)}
      ${dialog()}
      <p class="toast" role="status">${state.toast}</p>
    </main>`;
}

/** @param {Cluster} report */
const outage = (report) =>
  notice(
    'unavailable',
    `These metrics are out of date. The last report of ${report.served_by} is from ${clock(report.time_ms)}.`,
    `${cluster.error ? sentence(cluster.error.message) : 'The node is slow to answer.'} The page keeps trying.`,
  );

/** @param {Cluster} report */
function header(report) {
  const current = route().screen;
  // The list is more recent than the count of the report.
  const count = stuck.value?.count ?? report.stuck;
  const isCut = stuck.value?.is_cut ?? report.stuck_is_cut;
  return html`
    <header><div class="wrap">
      <p class="logo">${logo}<b>casty</b><span class="dim">/</span><span class="cut">${report.name}</span></p>
      <nav aria-label="Screens">${Object.entries(SCREENS).map(
        ([screen, { name, link }]) =>
          link &&
          html`
        <a href=${link} aria-current=${screen === current ? 'page' : nothing}>
          ${name} ${screen === 'stuck' && count ? html`<span class="count">${isCut ? 'at least ' : nothing}${number(count)}</span>` : nothing}
        </a>`,
      )}
      </nav>
      ${
        hasRole('inspect')
          ? html`
        <form class="find" @submit=${onSubmit((text, form) => open(report, text, form))}>
          ${icon('search')}
          <input id="open" aria-label="Open an entity or find a run" placeholder="Find an entity or run id" autocomplete="off"
            spellcheck="false" aria-keyshortcuts="/" required><kbd aria-hidden="true">/</kbd>
        </form>`
          : nothing
      }
      ${current === 'overview' ? nothing : pill(report.health.status)}
      <p class="live ${state.isOld ? 'unavailable' : 'ok'}">
        <i></i><span class="cut">${state.isOld ? 'No answer' : 'Live'} from ${report.served_by}</span>
      </p>
      ${token.get() && html`<button class="plain" title="Role: ${report.role}" @click=${() => signOut()}>Sign out</button>`}
    </div></header>`;
}

/** Opens `type/id`, which may both contain slashes, or searches for an id. @param {Cluster} report @param {string} text @param {HTMLFormElement} form */
function open(report, text, form) {
  const known = report.types.map(({ name }) => name).filter((name) => `${text}/`.startsWith(`${name}/`));
  const type = known.sort().at(-1);
  const id = text.trim();
  if (type) location.hash = entitiesLink({ type, id: text.slice(type.length + 1) || null });
  else location.hash = isOlderForm(id) ? entitiesLink({ prefix: id }) : runsLink({ run: id });
  form.reset();
}

const entrance = () => html`
  <main class="entrance" tabindex="-1">
    <p class="logo">${logo}<b>casty</b></p>
    ${
      state.asksForToken
        ? html`
      <form class="card" @submit=${onSubmit((text) => signIn(text.trim()))}>
        <h1>Sign in to the console</h1>
        <p class="dim">Enter a token from the file named by <code>http.tokens_file</code>. This tab keeps
          it until you sign out or close the tab.</p>
        <label for="token">Token</label>
        <input id="token" type="password" autocomplete="current-password" required autofocus>
        ${failure('The token was rejected.', state.refusal ? new Error(state.refusal) : null)}
        <button class="button primary">Sign in</button>
      </form>`
        : html`<h1 class="dim">Connecting…</h1>`
    }
    ${failure('The cluster status could not be loaded.', cluster.error)}
  </main>`;
