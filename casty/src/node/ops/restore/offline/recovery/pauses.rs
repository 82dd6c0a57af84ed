//! Pauses the background work of a recovered cluster before its first node starts.

use std::time::SystemTime;

use super::RecoverError;
use crate::base::{BoxError, Level, SharedSort};
use crate::entity::controls::{Controls, PAUSES_MAX, Pause};
use crate::ledger::millis;
use crate::node::cluster::bootstrap::Charter;
use crate::node::cluster::meta::Meta;
use crate::node::ops::restore::offline::inspection::Known;
use crate::raft::Replayed;
use crate::storage::LogStore;

/// Returns the next controls, which pause all entity types, and the names of the types that were not paused before.
pub(super) fn pause_all(known: &Known) -> Result<(Controls, Vec<String>), RecoverError> {
    if known.level < Level::CONTROLS {
        return Err(RecoverError::TooOldToPause { level: known.level });
    }

    let mut names = Vec::new();
    for (tag, (name, _)) in &known.types {
        if !known.controls.pauses(*tag, None) {
            names.push(name.clone());
        }
    }
    names.shared_sort();

    let mut controls = known.controls.clone();
    controls.revision += 1;
    let since_ms = millis(SystemTime::now());
    for name in &names {
        controls.pauses.push(Pause { entity_type: name.clone(), flow: None, since_ms });
    }
    if controls.pauses.len() > PAUSES_MAX {
        return Err(RecoverError::TooManyPauses { pauses: controls.pauses.len() });
    }
    Ok((controls, names))
}

/// Moves the meta group's whole log into its snapshot, so that the node knows its pauses and its level from the start.
///
/// Otherwise a data group could elect its leader first, and trust an empty node that announces no pauses.
pub(super) async fn save_in_snapshot(log: &dyn LogStore, charter: &Charter) -> Result<(), BoxError> {
    let mut meta = Replayed::open(log, Box::new(Meta::offline(charter)), None).await?;
    let next = meta.applied().map_or(0, |applied| applied.index + 1);
    for entry in log.read(next..u64::MAX, u64::MAX)? {
        meta.apply(entry).await?;
    }
    Ok(meta.save(log).await?)
}
