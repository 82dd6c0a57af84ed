// A mock of `Admin` that serves the page's files. Its tokens are the names of the roles.
// To work on the page without a cluster, run `node tests/console/mock.js [NODES] [NUMBERS OF DOWN NODES…]`.

import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';

import * as reports from './reports.js';

export const FOLDER = new URL('../../casty-http/console/', import.meta.url);

const CSP = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; "
  + "base-uri 'none'; form-action 'none'; frame-ancestors 'none'";
/** The mock is nested, so that an absolute URL in the page fails. */
const BASE = '/admin/';
const ROLES = ['view', 'inspect', 'operate', 'export', 'repair'];
/** @type {Record<string, string>} */
const NEEDS = {
  cluster: 'view', chart: 'view',
  top: 'inspect', entities: 'inspect', entity: 'inspect', flows: 'inspect', stuck: 'inspect', retry: 'operate', discard: 'operate',
};
/** @type {Record<string, string>} */
const TYPES = { html: 'text/html', js: 'text/javascript', css: 'text/css' };

/** @typedef {[status: number, type: string, body: string]} Answer */

/** @param {number} status @param {string} detail @returns {Answer} */
export const problem = (status, detail) => [status, 'application/problem+json', JSON.stringify({ status, detail })];

/** @param {unknown} value @returns {Answer} */
const json = (value, status = 200) => [status, 'application/json', JSON.stringify(value)];

export class Mock {
  url = '';
  report = reports.report();
  ids = Array.from({ length: 45 }, (_, i) => `acme-${String(i).padStart(3, '0')}`);
  top = reports.top();
  fields = reports.fields();
  /** @type {Sample[] | null} Replaces the samples that follow from the report. */ samples = null;
  /** @type {Partial<Entity>} */ entity = {};
  /** @type {FlowList} */ flows = { flows: reports.flows(), errors: [] };
  /** @type {StuckList} */ stuck = { stuck: reports.stuck(), count: reports.stuck().length, is_cut: false, errors: [] };
  /** @type {Record<string, Answer | Promise<Answer | undefined> | undefined>} Replaces or delays the answers of a path. */ faults = {};
  /** @type {string | null} The role of a caller without a token, as with a program's own login. */ login = null;
  /** @type {string[]} The path of each request to the API, and its body or query. */ requests = [];

  #server = createServer(async (request, response) => {
    const [status, type, body] = await this.#answer(request);
    response.writeHead(status, { 'Content-Type': `${type}; charset=utf-8`, 'Content-Security-Policy': CSP }).end(body);
  });

  async start() {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening');
    this.url = `http://127.0.0.1:${/** @type {import('node:net').AddressInfo} */ (this.#server.address()).port}${BASE}`;
    return this;
  }

  stop() {
    this.#server.close();
    this.#server.closeAllConnections();
  }

  /** Returns how many requests a path has had. @param {string} path */
  count = (path) => this.requests.filter((request) => request.split(' ')[0] === path).length;

  /** @param {import('node:http').IncomingMessage} request @returns {Promise<Answer>} */
  async #answer(request) {
    const { pathname, search, searchParams } = new URL(request.url ?? '', this.url);
    const name = pathname.startsWith(BASE) ? pathname.slice(BASE.length) || 'index.html' : '';
    const file = /^(?:index|assets\/[\w-]+)\.(html|js|css)$/.exec(name);
    if (file) return [200, TYPES[file[1]], await readFile(new URL(name, FOLDER), 'utf8')];
    const path = name.replace('api/v1/', '');
    if (!NEEDS[path]) return problem(404, 'cannot find this path');
    const body = await text(request);
    this.requests.push(`${path} ${body || search}`);
    const role = request.headers.authorization?.replace('Bearer ', '') ?? this.login ?? '';
    if (!ROLES.includes(role)) return problem(401, 'cannot accept the token: it is not in the file of tokens');
    if (ROLES.indexOf(role) < ROLES.indexOf(NEEDS[path])) return problem(403, `cannot answer: the role ${role} is too low`);
    if (body && request.headers['content-type'] !== 'application/json') return problem(415, 'cannot read the body');
    return (await this.faults[path]) ?? this.#call(path, role, { ...Object.fromEntries(searchParams), ...JSON.parse(body || '{}') });
  }

  /** @param {string} path @param {string} role @param {Record<string, string>} input @returns {Answer} */
  #call(path, role, { type, id, prefix = '', after, limit, key, node, after_ms: afterMs }) {
    if (path === 'cluster') return json({ ...this.report, role });
    if (path === 'chart') {
      const samples = (this.samples ?? reports.samples(this.report, node)).filter((sample) => sample.time_ms > Number(afterMs ?? 0));
      return json({ period_ms: reports.PERIOD_MS, samples });
    }
    if (path === 'top') return json(this.top);
    if (path === 'flows') return json(this.flows);
    if (path === 'stuck') return json(this.stuck);
    if (path === 'entities') {
      const rest = this.ids.slice(this.ids.indexOf(after) + 1).filter((id) => id.startsWith(prefix));
      const ids = rest.slice(0, Number(limit));
      return json({ ids, next: rest.length > ids.length ? ids.at(-1) : null });
    }
    if (path === 'entity') {
      if (!this.ids.includes(id)) return problem(404, `cannot read ${type}/${id}: it has no state; check the id`);
      const stuck = this.stuck.stuck.filter((item) => item.id === id);
      return [200, 'application/json', reports.entity(this.fields, { type, id, stuck, ...this.entity })];
    }
    if (!this.stuck.stuck.some((item) => item.key === key)) return problem(404, `cannot ${path} it: it is no longer stuck`);
    if (path === 'discard') {
      const stuck = this.stuck.stuck.filter((item) => item.key !== key);
      this.stuck = { ...this.stuck, stuck, count: stuck.length };
    }
    return json({}, 202);
  }
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const [nodes = 5, ...down] = process.argv.slice(2).map(Number);
  const mock = await new Mock().start();
  let second = 0;
  setInterval(() => (mock.report = reports.report({ nodes, down, second: ++second })), 1000);
  console.log(`${mock.url}#token=operate`);
}
