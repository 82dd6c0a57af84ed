//! The errors that end a run without a result.

use std::path::PathBuf;
use std::process::ExitStatus;
use std::time::Duration;

use casty::{BoxError, NodeId};

use super::options::OptionsError;
use super::plant::PlantError;
use super::rows::RowsError;

/// An error that ended a run early.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FlightsError {
    /// The options do not work together.
    #[error(transparent)]
    Options(#[from] OptionsError),
    /// The file cannot be read.
    #[error(transparent)]
    Rows(#[from] RowsError),
    /// A fault cannot be planted.
    #[error(transparent)]
    Plant(#[from] PlantError),
    /// A file for results cannot be created.
    #[error("cannot create {file} for the results: {source}")]
    Create {
        /// The file.
        file: PathBuf,
        /// The error of the operating system.
        source: std::io::Error,
    },
    /// A result cannot be written.
    #[error("cannot write {file}: {source}")]
    Write {
        /// The file.
        file: PathBuf,
        /// The error of the operating system.
        source: std::io::Error,
    },
    /// The program cannot start itself.
    #[error("cannot start {node} as a process of this program: {source}")]
    Spawn {
        /// The node.
        node: NodeId,
        /// The error of the operating system.
        source: std::io::Error,
    },
    /// A node process exited by itself.
    #[error("{node} exited before it was {awaited} ({}){log}", describe_exit(*.status))]
    Ended {
        /// The node.
        node: NodeId,
        /// The state that the program waited for.
        awaited: &'static str,
        /// The exit status, if it is known.
        status: Option<ExitStatus>,
        /// The last lines that the process wrote to stderr.
        log: Log,
    },
    /// A node process took too long.
    #[error("{node} was not {awaited} within {} s{log}", limit.as_secs())]
    StartTimeout {
        /// The node.
        node: NodeId,
        /// The state that the program waited for.
        awaited: &'static str,
        /// The time limit.
        limit: Duration,
        /// The last lines that the process wrote to stderr.
        log: Log,
    },
    /// A node could not be started or did not become ready.
    #[error("{node} cannot {step}: {source}")]
    Node {
        /// The node.
        node: NodeId,
        /// The step that failed.
        step: &'static str,
        /// The error of casty.
        source: BoxError,
    },
    /// No running node leads a group.
    #[error(
        "cannot choose a node to kill: none of the running nodes ({running:?}) leads a group; known leaders: {leaders:?}"
    )]
    NoLeaderToKill {
        /// The running nodes.
        running: Vec<NodeId>,
        /// The known leaders of all groups.
        leaders: Vec<NodeId>,
    },
    /// A child could not be killed.
    #[error("cannot kill {node}: {source}")]
    Kill {
        /// The node.
        node: NodeId,
        /// The error of the operating system.
        source: std::io::Error,
    },
    /// A departure was not answered.
    #[error("row {row} (departure {ordinal} of aircraft {tailnum}) failed after {} ms: {source}", waited.as_millis())]
    Ask {
        /// The row of the file, counted from 1 without the header.
        row: usize,
        /// The aircraft.
        tailnum: String,
        /// The ordinal of the row among the rows of its aircraft.
        ordinal: u64,
        /// The time from the request to the error.
        waited: Duration,
        /// The error of casty.
        source: BoxError,
    },
    /// The totals of an aircraft could not be read back.
    #[error("cannot read the totals of aircraft {tailnum}: {source}")]
    ReadBack {
        /// The aircraft.
        tailnum: String,
        /// The error of casty.
        source: BoxError,
    },
    /// A task that waited for a node process failed.
    #[error("the program failed while it waited for a node: {0}")]
    Task(#[from] tokio::task::JoinError),
    /// The runtime could not start.
    #[error("cannot start the runtime: {0}")]
    Runtime(std::io::Error),
}

impl FlightsError {
    /// Returns the program's exit status: 2 if an option or the input is invalid, and 1 for all later errors.
    pub fn exit_status(&self) -> u8 {
        match self {
            Self::Options(_) | Self::Rows(_) | Self::Plant(_) | Self::Create { .. } => 2,
            _ => 1,
        }
    }
}

/// The last lines of a process's stderr, which are shown below an error.
#[derive(Clone, Debug, Default)]
pub struct Log(pub Vec<String>);

impl std::fmt::Display for Log {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.0.is_empty() {
            return f.write_str("; it wrote nothing to stderr");
        }
        f.write_str("; its last lines on stderr:")?;
        self.0.iter().try_for_each(|line| write!(f, "\n  {line}"))
    }
}

fn describe_exit(status: Option<ExitStatus>) -> String {
    status.map_or("it closed its standard output".to_owned(), |status| status.to_string())
}
