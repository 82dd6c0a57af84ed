//! Watches the disks that hold ended runs.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use crate::base::{NodeKey, SharedSort, StableMap};
use crate::entity::EntityTypes;
use crate::entity::retention::Room;
use crate::node::core::Core;
use crate::node::ops::monitor::protocol::{Answer, Question};
use crate::node::ops::monitor::queries::Queries;
use crate::node::ops::monitor::view::Disk;
use crate::storage::disk_reserve;

/// The pause between two looks at the disks.
const PERIOD: Duration = Duration::from_secs(1);

/// How long a look waits for a replica.
const PATIENCE: Duration = Duration::from_secs(5);

fn room_on(disk: Option<Disk>, groups: u64) -> Room {
    let Some(Disk { used_bytes, total_bytes }) = disk else { return Room::Memory };
    let reserve = disk_reserve(total_bytes);
    let free = total_bytes.saturating_sub(used_bytes);
    if free < reserve { Room::Short { free, groups } } else { Room::Enough }
}

/// Asks the replicas of the groups that this node leads how full their disks are.
pub(crate) struct RoomWatch {
    core: Arc<Core>,
    entity_types: EntityTypes,
    queries: Arc<Queries>,
}

impl RoomWatch {
    pub(crate) fn new(core: Arc<Core>, entity_types: EntityTypes, queries: Arc<Queries>) -> Arc<Self> {
        Arc::new(Self { core, entity_types, queries })
    }

    /// Starts to tell the runners of this node how much room their groups have for ended runs.
    pub(crate) fn start(self: &Arc<Self>) {
        match self.core.stores().vitals() {
            None => self.entity_types.retention().set_in_memory(),
            Some(disk) if disk.space.is_some() => self.core.tasks().spawn(self.clone().watch_disks()),
            // A simulated disk has no size.
            Some(_) => {}
        }
    }

    async fn watch_disks(self: Arc<Self>) {
        let retention = self.entity_types.retention();
        // A replica that does not answer keeps its last figures, because it gets all rows when it returns.
        let mut disks = StableMap::<NodeKey, Option<Disk>>::default();
        loop {
            sleep(PERIOD).await;
            let groups = self.core.host().groups();
            let count = groups.len() as u64;
            let mut replicas = Vec::new();
            for group in groups {
                if retention.is_watched(group.id()) && group.leadership().borrow().ours.is_some() {
                    let roster = group.roster();
                    replicas.extend(roster.voters.union(&roster.learners).map(|node| (group.id(), *node)));
                }
            }

            let mut nodes: Vec<_> = replicas.iter().map(|(_, node)| *node).collect();
            nodes.shared_sort();
            nodes.dedup();
            disks.retain(|node, _| nodes.contains(node));
            for (node, answer) in self.queries.query_each(nodes, Question::Vitals, PATIENCE).await {
                let Answer::Vitals(vitals) = answer else { continue };
                // A disk that is closed or cannot be measured has no figures either, but it has been synced.
                let has_synced = vitals.details.sync_time.counts.iter().any(|count| *count > 0);
                if vitals.details.disk.is_some() || !has_synced && !disks.contains_key(&node) {
                    disks.insert(node, vitals.details.disk);
                }
            }

            let mut rooms = StableMap::<_, Room>::default();
            for (group, node) in replicas {
                let room = rooms.entry(group).or_default();
                if let Some(disk) = disks.get(&node) {
                    *room = room_on(*disk, count).min(*room);
                }
            }
            retention.set_rooms(rooms);
        }
    }
}
