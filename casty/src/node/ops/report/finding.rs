//! A problem of a cluster, and how serious it is.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::FindingKind;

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
#[derive(Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Finding {
    /// The kind of the problem. Programs and scripts should test this, because the sentences may change.
    pub kind: FindingKind,
    /// How bad it is.
    pub status: Status,
    /// The problem.
    pub text: String,
    /// The action that the operator can take.
    pub remedy: String,
    /// A remedy that names entities. Not every operator may see their ids.
    #[serde(skip)]
    remedy_with_ids: Option<String>,
}

impl Finding {
    pub(crate) fn new(kind: FindingKind, status: Status, text: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { kind, status, text: text.into(), remedy: remedy.into(), remedy_with_ids: None }
    }

    /// Adds the remedy that [`reveal_ids`](Self::reveal_ids) puts in the place of the usual one.
    pub(crate) fn with_ids(self, remedy: String) -> Self {
        Self { remedy_with_ids: Some(remedy), ..self }
    }

    pub(crate) fn reveal_ids(&mut self) {
        if let Some(remedy) = self.remedy_with_ids.take() {
            self.remedy = remedy;
        }
    }
}

impl fmt::Debug for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, status, text, remedy, remedy_with_ids: _ } = self;
        f.debug_struct("Finding")
            .field("kind", kind)
            .field("status", status)
            .field("text", text)
            .field("remedy", remedy)
            .finish()
    }
}
