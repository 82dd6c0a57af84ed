//! Backs up all groups as they were at one moment.

use std::sync::Arc;

use bytes::Bytes;

use super::inner::Inner;
use crate::base::NodeKey;
use crate::codec::DecodeError;

/// The backups in which a node takes part.
#[derive(Default)]
pub(super) struct Backups {}

impl Inner {
    /// Handles a step of a backup.
    pub(super) fn backup_frame(self: &Arc<Self>, _from: NodeKey, _body: Bytes) -> Result<(), DecodeError> {
        let Backups {} = &self.backups;
        Ok(())
    }
}
