//! Classifies the errors of the database, and describes them without the values of a row.

use std::time::Duration;

use tokio_postgres::Error;
use tokio_postgres::error::{DbError, SqlState};

use crate::base::label;
use crate::storage::mirror::SinkError;
use crate::storage::postgres::Database;

/// The codes and classes of errors that any statement can have, such as a deadlock, a full disk or a timeout.
pub(super) const OUTAGES: [&str; 7] = ["08", "40", "53", "55P03", "57", "58", "XX"];

/// Why a call has failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error(transparent)]
    Sink(#[from] SinkError),
    #[error(transparent)]
    Client(#[from] Error),
    #[error("no answer within {0:?}; check that it runs and that this machine can reach it")]
    Silent(Duration),
    #[error(
        "a table of the mirror lacks its primary key, as during a restore; let the restore end, or drop the schema"
    )]
    HalfRestored,
    #[error("`{}` is no view of the mirror's present tables; if it is yours, rename it", label(.0))]
    StrayView(String),
}

impl Failure {
    pub(super) fn is_missing_table(&self) -> bool {
        let Self::Client(error) = self else { return false };
        error.code().is_some_and(|code| [SqlState::UNDEFINED_TABLE, SqlState::INVALID_SCHEMA_NAME].contains(code))
    }

    pub(super) fn into_error(self, database: &Database) -> SinkError {
        match self {
            Self::Sink(error) => error,
            Self::Client(ref error) if let Some(cause) = error.as_db_error() => {
                SinkError::unavailable(format!("{database}: {}", describe(cause)))
            }
            other => SinkError::Unavailable(database.error(&other)),
        }
    }
}

/// Returns the cause of an error that the content of a row has provoked, or `None` for any other error.
pub(super) fn refusal(error: &Error) -> Option<String> {
    let cause = error.as_db_error()?;
    if fault_of_row(cause).is_some() || is_raised(cause) {
        return Some(describe(cause));
    }
    // An error inside a function has a context, in any language. The statements for rows call only functions of the user.
    let code = cause.code().code();
    let is_of_trigger = cause.where_().is_some() && !OUTAGES.iter().any(|outage| code.starts_with(outage));
    is_of_trigger.then(|| format!("a trigger fails for the row (SQLSTATE {code}); see the log of the database"))
}

/// Returns whether an error comes from `RAISE`, which can give it any code.
fn is_raised(error: &DbError) -> bool {
    error.routine() == Some("exec_stmt_raise")
}

fn fault_of_row(error: &DbError) -> Option<&'static str> {
    match error.code().code().get(..2)? {
        "22" => Some("PostgreSQL cannot store or convert a value of the row"),
        "23" => Some("the row violates a constraint"),
        "54" => Some("the row exceeds a limit of PostgreSQL, such as the size of a key"),
        "P0" => Some("a trigger rejects the row"),
        _ => None,
    }
}

/// Describes an error. Its details may quote values, and so may the message of a trigger or of an error about a row.
fn describe(error: &DbError) -> String {
    let code = error.code().code();
    let fault = match fault_of_row(error) {
        Some(fault) => fault,
        None if is_raised(error) => "a trigger has raised an error",
        None => return format!("{} (SQLSTATE {code})", error.message()),
    };
    match error.constraint() {
        Some(name) => format!("{fault}: `{}` (SQLSTATE {code})", label(&name)),
        None => format!("{fault} (SQLSTATE {code}); see the log of the database"),
    }
}
