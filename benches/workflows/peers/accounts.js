// The accounts of DBOS and Temporal, which are rows in PostgreSQL.

import pg from 'pg';

const UPDATE = 'UPDATE accounts SET cents = cents + $2 WHERE id = $1 RETURNING cents';

/**
 * Returns a function that adds cents to an account. After a crash, a step may call it a second time.
 * @param {string} database The URL of the database.
 * @returns {(account: number, cents: number) => Promise<number>}
 */
export function openAccounts(database) {
  // Connections stay open while other systems have their rounds.
  const pool = new pg.Pool({ connectionString: database, idleTimeoutMillis: 0 });
  return async (account, cents) => {
    const { rows } = await pool.query({ name: 'add', text: UPDATE, values: [account, cents] });
    return Number(rows[0].cents);
  };
}
