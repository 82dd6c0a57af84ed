//! Lets an import overwrite only the states that a point of the archive has.
//!
//! The point knows a [`Fingerprint`] of each entity's committed rows. Before its first write, the import asks the cell for its stamp, and
//! then compares the fingerprint. The write holds only for that stamp. So an earlier change shows in the fingerprint, and a later one in the
//! stamp. The number of records could replace neither, because it begins again after a delete.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use twox_hash::XxHash3_128;

use super::sources::READ_AHEAD_MAX;
use crate::base::{Direction, EntityId, Span};
use crate::entity::{Inspector, ScanError};
use crate::ledger::{Amendment, Put, Replacement};
use crate::node::ops::lines::undo::{Fingerprint, UndoPoint};
use crate::node::ops::report::MonitorError;
use crate::node::ops::restore::archive::ClusterArchive;
use crate::state::maps_in;

/// Makes a point of the archive, and notes the states that it has of these entities.
pub(crate) async fn make_undo_point(
    archive: &ClusterArchive,
    inspector: &Inspector,
    ids: Vec<EntityId>,
) -> Result<UndoPoint, MonitorError> {
    let before = archive.point().await?;
    let read = |id: EntityId| async move { fingerprint(inspector, &id).await.map(|it| (id, it)) }.boxed();
    let reads = stream::iter(ids).map(read).buffered(READ_AHEAD_MAX).boxed();
    let mut fingerprints: BTreeMap<_, _> = reads.try_collect().await?;
    let point = archive.point().await?;

    // A fingerprint is that of the point only if its entity was not written between the two.
    let written = archive.reader()?.written(&inspector.declaration.name, before.into(), point.into()).await?;
    for entity in written.entities {
        fingerprints.remove(&EntityId::from(entity.id));
    }
    Ok(UndoPoint { point, fingerprints: Arc::new(fingerprints) })
}

/// Returns whether the point is known to have the committed state of an entity.
pub(super) async fn has_state_of(undo: &UndoPoint, inspector: &Inspector, id: &EntityId) -> Result<bool, ScanError> {
    let Some(known) = undo.fingerprints.get(id) else { return Ok(false) };
    Ok(*known == fingerprint(inspector, id).await?)
}

async fn fingerprint(inspector: &Inspector, id: &EntityId) -> Result<Fingerprint, ScanError> {
    let mut hash = XxHash3_128::new();
    let Some(committed) = inspector.committed(id).await? else { return Ok(Fingerprint(hash.finish_128())) };
    let mut add = |bytes: &[u8]| {
        hash.write(&bytes.len().to_le_bytes());
        hash.write(bytes);
    };

    let Some((state, events)) = committed.state else {
        // The state and its events are too large to send between nodes.
        add(&committed.records.to_le_bytes());
        add(&committed.bytes.to_le_bytes());
        return Ok(Fingerprint(hash.finish_128()));
    };
    add(&state);
    for event in &events {
        add(event);
    }

    // After a delete, a new map can have the same field as the old one, and other entries.
    for map in maps_in(&state) {
        let mut rest = Some(Span::default());
        while let Some(span) = rest {
            let page = inspector.entries(id, map, span, Direction::Up).await?;
            for (key, entry) in &page.entries {
                add(key);
                add(entry);
            }
            rest = page.rest;
        }
    }
    Ok(Fingerprint(hash.finish_128()))
}

/// Returns a write that is applied only if the entity has none of its entries.
pub(super) fn only_adding(replacement: Replacement) -> Put {
    debug_assert!(replacement.fields.is_empty(), "only the first write of an entity has fields");
    let entries = replacement.entries.iter().map(|(map, key, _)| (*map, key.clone(), None)).collect();
    Put::Amend(replacement, Amendment { entries, ..Amendment::default() })
}
