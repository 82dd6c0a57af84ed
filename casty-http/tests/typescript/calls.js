// Calls the shop and the example `shapes` with the types that openapi-typescript has generated: `node calls.js SHOP_URL SHAPES_URL`.
// `../python/clients.py` runs it after its own calls.

import assert from 'node:assert/strict';
import { argv } from 'node:process';
import createClient from 'openapi-fetch';

/** @type {import('openapi-fetch').Client<import('./generated/shop.js').paths>} */
const shop = createClient({ baseUrl: argv[2] });
/** @type {import('openapi-fetch').Client<import('./generated/shapes.js').paths>} */
const shapes = createClient({ baseUrl: argv[3] });

/** @param {string} id */
const at = (id) => ({ params: { path: { id } } });

assert.equal((await shop.GET('/show/{id}/seats', at('emma'))).data?.sold, 1);
const erased = await shop.POST('/customer/{id}/erase', { ...at('bob'), body: {} });
assert.equal(erased.error && 'error' in erased.error && erased.error.error, 'NotFound');
const topUp = { params: { path: { id: 'ann' }, header: { 'Idempotency-Key': '2' } }, body: { cents: 1 } };
assert.equal((await shop.POST('/customer/{id}/top-up', topUp)).response.status, 200);

const begun = await shop.POST('/show/{id}/call-off', { ...at('emma'), body: {} });
const path = { id: 'emma', run: begun.data?.run ?? '' };
const { data: ended } = await shop.GET('/show/{id}/call-off/{run}', { params: { path, header: { Prefer: 'wait=20' } } });
assert.equal(ended?.state === 'succeeded' && ended.value, 300);
assert.equal((await shop.DELETE('/show/{id}/call-off/{run}', { params: { path } })).data?.state, 'succeeded');

const { error: problem } = await shapes.POST('/parcel/{id}/weigh', { ...at('a'), body: { grams: 1_200 } });
assert(problem && 'error' in problem && typeof problem.error === 'object' && 'TooHeavy' in problem.error);
assert.equal(problem.error.TooHeavy.excess, 200);

/** @type {import('./generated/shapes.js').components['schemas']['Content']} */
const content = { Bundle: ['Empty', { Book: { title: 'Emma' } }] };
assert.deepEqual((await shapes.POST('/parcel/{id}/pack', { ...at('a'), body: { content, note: '' } })).data, content);
assert.equal((await shapes.GET('/parcel/{id}/label', at('x/../y'))).data, 'x/../y');

// @ts-expect-error The types know that a weight is a number.
const wrong = await shapes.POST('/parcel/{id}/weigh', { ...at('a'), body: { grams: 'much' } });
assert.equal(wrong.error?.status, 400);
