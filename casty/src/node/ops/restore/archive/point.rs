//! Copies the entries between two cuts from the replicas to the store.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::cut::Moment;
use super::fault::Fault;
use super::status::Job;
use super::upload::{Upload, Writer};
use crate::base::{GroupId, NodeKey};
use crate::entity::table::{Command, decode_command, is_split};
use crate::node::cluster::meta::archive::{GapCause, Progress};
use crate::node::ops::restore::backup::protocol::{Answer, Lack, Step, hash_of};
use crate::node::ops::restore::backup::round::PART_WAIT_MAX;
use crate::node::record::NodeRecord;
use crate::storage::archive::ArchiveError;
use crate::storage::archive::content::{Cut, Item, Positions};
use crate::storage::archive::name::{Head, Kind};
use crate::storage::{LogEntry, LogPosition, Payload};

/// How long a former replica that is behind may take to catch up. It gets only what was on its way when it lost the group.
const FORMER_WAIT_MAX: Duration = Duration::from_secs(3);

/// A point that is in the store.
pub(super) struct Written {
    pub(super) head: Head,
    pub(super) entry_bytes: u64,
    pub(super) machine_bytes: u64,
    /// Whether its entries lead from the states of the new base to its own.
    pub(super) continues_base: bool,
}

impl Moment {
    /// Writes the point that follows the last one. `base` has the positions of a base that has begun since then.
    pub(super) async fn write(
        &self,
        writer: &Arc<Writer>,
        last: &Progress,
        base: &Positions,
    ) -> Result<Written, Fault> {
        let mut upload = Upload::new(writer, Job::Point, last.last.id.number + 1);
        let mut starts = last.positions.clone();
        let mut machine_bytes = 0;
        let mut continues_base = true;
        // In this order, a parent comes before its children.
        for (&group, &through) in &self.positions {
            let mut after = starts.get(&group).copied();
            if after.is_none() && group.is_child() {
                // No archived split has created it.
                return Err(Fault::Gap(GapCause::Lost(group)));
            }
            let has_table = group.is_data(self.round.families());
            let frozen = base.get(&group).copied();
            // A group that the base lacks has to begin in this point.
            let mut meets_base = if frozen.is_some() { frozen == after } else { !last.positions.contains_key(&group) };
            while after != Some(through) {
                let entries = self.fetch(writer, group, after, through).await?;
                for entry in &entries {
                    meets_base |= frozen == Some(entry.at);
                    after = Some(entry.at);
                    if !has_table && group != GroupId::META {
                        machine_bytes += entry.bytes();
                    } else if has_table && let Some(child) = child_of(group, entry) {
                        // A child that has lost this beginning has another term there.
                        starts.entry(child).or_insert(LogPosition { index: 0, ..entry.at });
                    }
                }
                upload.add(Item::Entries(group, entries)).await?;
            }
            continues_base &= meets_base;
        }
        let entry_bytes = upload.bytes();
        upload.add(self.last_item(writer)?).await?;
        let head = upload.finish(Kind::Point, self.time_ms, last.last.id.token).await?;
        Ok(Written { head, entry_bytes, machine_bytes, continues_base })
    }

    /// Writes a point without entries, from which the archive starts again.
    pub(super) async fn write_gap(&self, writer: &Arc<Writer>, number: u64, link: u64) -> Result<Head, Fault> {
        let mut upload = Upload::new(writer, Job::Point, number);
        upload.add(self.last_item(writer)?).await?;
        Ok(upload.finish(Kind::Gap, self.time_ms, link).await?)
    }

    fn last_item(&self, Writer { node, .. }: &Writer) -> Result<Item, Fault> {
        let charter = node.admission.charter().ok_or(Fault::Replaced)?;
        let record =
            NodeRecord::of_member(node.admission.record.incarnation(), charter).map_err(ArchiveError::unavailable)?;
        let cluster = node.core.system().name().to_owned();
        Ok(Item::Cut(Cut { positions: self.positions.clone(), cluster, node: node.core.id().clone(), record }))
    }

    /// Returns the next entries of a group, from its leader or else from another replica.
    async fn fetch(
        &self,
        writer: &Writer,
        group: GroupId,
        after: Option<LogPosition>,
        through: LogPosition,
    ) -> Result<Vec<LogEntry>, Fault> {
        let heartbeat = writer.node.core.host().settings().heartbeat;
        // If only a replica that is behind or restarts may still have the first entries, it gets this time.
        let began = Instant::now();
        while began.elapsed() < PART_WAIT_MAX {
            let (nodes, mut is_awaited) = self.replicas(writer, group);
            for node in nodes {
                match self.round.ask(node, Step::Entries { group, after, through }, PART_WAIT_MAX).await? {
                    Answer::Entries(entries, hash) if !entries.is_empty() && hash == hash_of(&entries) => {
                        return Ok(entries);
                    }
                    Answer::Lacks(Lack::Differs) => return Err(Fault::Gap(GapCause::Lost(group))),
                    Answer::Lacks(Lack::Behind) => {
                        is_awaited |= began.elapsed() < FORMER_WAIT_MAX || !is_former_replica(writer, group, node);
                    }
                    Answer::Lacks(Lack::Purged) => {}
                    _ => return Err(self.round.unexpected(node).into()),
                }
            }
            if !is_awaited {
                break;
            }
            sleep(heartbeat).await;
        }
        Err(Fault::Gap(GapCause::Purged(group)))
    }

    /// Returns the leader of a group, and the other reachable nodes that may have its log. Also returns whether one is unreachable.
    fn replicas(&self, Writer { node, .. }: &Writer, group: GroupId) -> (Vec<NodeKey>, bool) {
        let leaders = &self.round.participants.leaders;
        let leader = leaders.iter().find(|(_, groups)| groups.contains(&group)).map(|(leader, _)| *leader);

        let mut others = Vec::new();
        if let Some(topology) = node.core.topology()
            && let Some(placement) = topology.placements().get(&group)
        {
            others.extend(placement.replicas.iter().chain(&placement.before).chain(&placement.leaving));
            others.extend(topology.followers(group).unwrap_or_default());
        }

        let mut nodes = Vec::from_iter(leader);
        let mut has_unreachable = false;
        for other in others {
            if !node.core.reaches(other) {
                has_unreachable = true;
            } else if !nodes.contains(&other) {
                nodes.push(other);
            }
        }
        (nodes, has_unreachable)
    }
}

/// Returns whether a node has lost a group, and only has to delete its replica.
fn is_former_replica(writer: &Writer, group: GroupId, node: NodeKey) -> bool {
    let Some(topology) = writer.node.core.topology() else { return false };
    topology.placements().get(&group).is_some_and(|placement| placement.leaving.contains(&node))
}

/// Returns the group that an entry of a data group creates.
fn child_of(parent: GroupId, entry: &LogEntry) -> Option<GroupId> {
    let Payload::Command(command) = &entry.payload else { return None };
    match is_split(command).then(|| decode_command(command))? {
        Ok(Command::Split { first, creates: true }) => parent.at(first),
        _ => None,
    }
}
