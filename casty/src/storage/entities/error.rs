//! The errors of a store outside the cluster.

use crate::base::{BoxError, debug_as_display, label, line};

/// The error of a call to an [`EntityStore`](super::EntityStore).
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum EntityStoreError {
    /// The stored revision is not the expected one. Nothing was saved.
    #[error(
        "cannot save the entity: its stored revision is not the expected one; another node or another cluster has saved it"
    )]
    Conflict,
    /// The store could not be used. Nothing was read or saved, and nothing will be.
    #[error("cannot use the entity store: {}", line(.0))]
    Unavailable(#[source] BoxError),
    /// The store belongs to another cluster. Its rows do not name their cluster, so two clusters would overwrite each other's
    /// entities.
    #[error("cannot use {store}: it belongs to the cluster `{owner}`; {remedy}", owner = label(.owner), store = line(.store))]
    OtherCluster {
        /// The store.
        store: String,
        /// The name of its cluster.
        owner: String,
        /// How to give this cluster a store of its own.
        remedy: &'static str,
    },
    /// The outcome is unknown: the row may have been saved, or may still be saved.
    #[error("the entity store did not confirm the save: {}", line(.0))]
    Unknown(#[source] BoxError),
}

debug_as_display!(EntityStoreError);

impl EntityStoreError {
    /// Returns an [`Unavailable`](Self::Unavailable) error with this cause.
    pub fn unavailable(why: impl Into<BoxError>) -> Self {
        Self::Unavailable(why.into())
    }

    /// Returns an [`Unknown`](Self::Unknown) error with this cause.
    pub fn unknown(why: impl Into<BoxError>) -> Self {
        Self::Unknown(why.into())
    }
}
