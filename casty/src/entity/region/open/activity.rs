//! Tells an operator what an entity is doing, without a message to it.

use tokio::time::Instant;

use super::cells::Cells;
use super::sessions::Sessions;
use crate::base::EntityId;
use crate::codec::own::encode;
use crate::entity::orders::Activity;
use crate::entity::protocol::Outcome;

/// Returns the encoded [`Activity`] of an entity, or `None` if it is not in memory.
pub(super) fn of(now: Instant, entity_type: u32, id: &EntityId, cells: &mut Cells, sessions: &Sessions) -> Outcome {
    let activity = cells.find(entity_type, id).and_then(|key| {
        let entity = cells.get(key)?;
        let since = entity.cell().map_or(now, |cell| cell.last_used());
        let running = sessions.first_in_cell(key).map(|tag| (tag, (now - since).as_millis() as u64));
        let waiting = sessions.in_cell(key).skip(1).count() + entity.waiting().len();
        Some(Activity { running, waiting: waiting as u64 })
    });
    encode(&activity).map_or(Outcome::Failed, |activity| Outcome::Value(activity.into()))
}
