//! Remembers why a store has failed.

use std::io;

use tokio::sync::SetOnce;

use super::StoreError;
use crate::base::line;

/// The state of the file.
#[derive(Default)]
pub(super) struct Health {
    /// The first error of a write or read, or the first damage that was found.
    failed: SetOnce<StoreError>,
}

impl Health {
    pub(super) fn check(&self) -> io::Result<()> {
        self.failed.get().map_or(Ok(()), |why| Err(why.clone().into()))
    }

    pub(super) fn has_failed(&self) -> bool {
        self.failed.initialized()
    }

    /// Waits until the store fails, and returns the reason.
    pub(super) async fn failure(&self) -> io::Error {
        self.failed.wait().await.clone().into()
    }

    pub(super) fn fail(&self, why: StoreError) {
        // Only the first error is kept: later ones have the same cause.
        if self.failed.set(why.clone()).is_ok() {
            tracing::error!(
                target: "casty::storage::disk::writer",
                why = %line(&why),
                "the store has failed; nothing is acknowledged any more"
            );
        }
    }
}
