//! A problem of a cluster, and how serious it is.

use serde::{Deserialize, Serialize};

/// How well a cluster works, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Status {
    /// All expected nodes are up, and all replicas are current.
    Ok,
    /// Each group has a majority, but something is missing.
    Degraded,
    /// Some groups have no majority or cannot store writes, or no node can run some entities.
    Unavailable,
    /// The node cannot judge the cluster.
    Unknown,
}

/// A problem and its remedy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Finding {
    /// How bad it is.
    pub status: Status,
    /// The problem.
    pub text: String,
    /// The action that the operator can take.
    pub remedy: String,
}
