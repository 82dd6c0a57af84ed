//! Deletes the rows that a complete copy has not written.

use std::ops::Range;

use tokio_postgres::{Client, Error};

use super::failure::{OUTAGES, refusal};
use super::tables::Tables;

/// Deletes the rows of these parts that have another copy. If the database refuses some, it deletes the others and returns one cause.
pub(super) async fn run(
    client: &Client,
    tables: &Tables,
    parts: Range<i32>,
    copy: i64,
) -> Result<Option<String>, Error> {
    let tables = ["casty_entries", "casty_entities"].map(|table| format!("{}.{table}", tables.schema));
    // An index cannot answer `<>`.
    let is_old = format!("part >= {} AND part < {} AND (copy < {copy} OR copy > {copy})", parts.start, parts.end);
    let delete_all = tables.each_ref().map(|table| format!("DELETE FROM {table} WHERE {is_old}")).join("; ");
    if attempt(client, &delete_all).await?.is_none() {
        return Ok(None);
    }
    for table in &tables {
        let search = format!(include_str!("sweep.sql"), table = table, is_old = is_old, outages = OUTAGES.join("|"));
        attempt(client, &search).await?;
    }
    // A row may have been refused only because of one that is gone now.
    attempt(client, &delete_all).await
}

/// Runs statements. If the database refuses a row, it undoes them and returns the cause.
async fn attempt(client: &Client, statements: &str) -> Result<Option<String>, Error> {
    // A deferred constraint would otherwise fail the commit.
    let guarded = format!("SAVEPOINT sweep; SET CONSTRAINTS ALL IMMEDIATE; {statements}; RELEASE sweep");
    let Err(error) = client.batch_execute(&guarded).await else { return Ok(None) };
    let why = refusal(&error).ok_or(error)?;
    client.batch_execute("ROLLBACK TO sweep; RELEASE sweep").await?;
    Ok(Some(why))
}
