// `node restate-callers.js PORT` calls the ingress of Restate. One request begins a workflow and returns its result.

import { once } from 'node:events';
import { Agent, request } from 'node:http';
import { text } from 'node:stream/consumers';
import { serve } from './round.js';

const options = {
  host: '127.0.0.1',
  port: Number(process.argv[2]),
  method: 'POST',
  headers: { 'content-type': 'application/json' },
  agent: new Agent({ keepAlive: true }),
};

await serve(async (id, job) => {
  const sent = request({ ...options, path: `/job/${id}/run` }).end(JSON.stringify(job));
  const [response] = await once(sent, 'response');
  const body = await text(response);
  if (response.statusCode !== 200) {
    throw new Error(`Restate has answered ${response.statusCode}: ${body}`);
  }
  return JSON.parse(body);
});
