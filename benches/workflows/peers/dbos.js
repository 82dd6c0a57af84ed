// `node dbos.js DATABASE_URL CONNECTIONS` runs the workflows of DBOS and their callers. DBOS is a library, so they share this process.

import { DBOS } from '@dbos-inc/dbos-sdk';
import pg from 'pg';
import { openAccounts } from './accounts.js';
import { serve } from './round.js';

const [database, connections] = process.argv.slice(2);
const add = openAccounts(database);

/** @param {import('./round.js').Job} job */
async function run(job) {
  if ('from' in job) {
    await DBOS.runStep(() => add(job.from, -1), { name: 'add' });
    await DBOS.runStep(() => add(job.to, 1), { name: 'add' });
    return 0;
  }
  let sum = 0;
  for (let number = 1; number <= job.count; number++) {
    sum += await DBOS.runStep(async () => number, { name: 'step' });
  }
  return sum;
}

const workflow = DBOS.registerWorkflow(run);
DBOS.setConfig({
  name: 'bench',
  systemDatabaseUrl: database,
  // Connections stay open while other systems have their rounds.
  systemDatabasePool: new pg.Pool({ connectionString: database, max: Number(connections), idleTimeoutMillis: 0 }),
  enableOTLP: false,
  tracingEnabled: false,
  logLevel: 'error',
});
await DBOS.launch();
await serve((id, job) => DBOS.withNextWorkflowID(id, () => workflow(job)));
