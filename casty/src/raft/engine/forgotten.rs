//! Entries that a node has acknowledged and no longer has.
//!
//! Such a node must not vote for a candidate that lacks these entries, and must not stand for election before it has them again. Usually,
//! it knows how far its earlier log went. But if its machine stopped before the latest writes were synced, the end is unknown. The vote is
//! still there, because it is always synced. Then the node takes no part in elections until it has asked the other replicas:
//!
//! - **The leader** of the group has all committed entries in its log. So the earlier log counts as long as this one.
//! - **If there is no leader, all other voters** say how far their logs go. A committed entry was acknowledged by a majority, so at least
//!   one other voter has it, and the earlier log counts as long as the longest of these. Only if a majority of the machines stopped at the
//!   same time can acknowledged entries be missing. The group then continues from the most recent log.
//!
//! An answer may include entries that its sender has not synced, and loses later. A node that waited for them would never vote again. So it
//! keeps asking, and stores the result only when its own log goes as far.

use std::collections::BTreeSet;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

use super::Engine;
use super::leadership::LeadershipWatch;
use super::mesh::{Mesh, OpenGroup};
use super::types::AppendRequest;
use super::wire::{Request, Response};
use crate::base::{CollectTree, NodeKey, join_all};
use crate::storage::{LogPosition, LogStore};

/// How long a node waits before it asks the other replicas again.
const ASK_PERIOD: Duration = Duration::from_millis(200);

/// The end of the log that this node had for a group earlier.
pub(super) struct Forgotten {
    end: watch::Sender<Option<LogPosition>>,
    /// A leader whose messages this node has refused because it has not asked it yet.
    refused: Mutex<Option<NodeKey>>,
    has_refused: Notify,
    /// The last term of which the group may have lost committed entries, until its machine has recorded that.
    pub(super) unrecorded_loss: Mutex<Option<u64>>,
}

/// How far the log of a replica goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LogEnd {
    /// The term and index of the last entry.
    pub(super) last: Option<(u64, u64)>,
    /// The term in which this node leads the group.
    pub(super) leads: Option<u64>,
    /// Whether its machine stopped before the latest entries were synced.
    pub(super) doubts: bool,
}

/// The extent of the earlier log, according to the other replicas.
struct Conclusion {
    /// It has had no committed entry after this one.
    end: LogPosition,
    /// Whether most voters have doubts, so that committed entries may be gone.
    may_lack_writes: bool,
}

impl Forgotten {
    pub(super) fn new(end: Option<LogPosition>) -> Arc<Self> {
        Arc::new(Self {
            end: watch::Sender::new(end),
            refused: Mutex::default(),
            has_refused: Notify::new(),
            unrecorded_loss: Mutex::default(),
        })
    }

    /// Returns where the earlier log ended, as far as this node knows.
    pub(super) fn end(&self) -> Option<LogPosition> {
        *self.end.borrow()
    }

    /// Returns a receiver that is notified when this node learns how far the earlier log can have gone.
    pub(super) fn watch(&self) -> watch::Receiver<Option<LogPosition>> {
        self.end.subscribe()
    }

    /// Returns whether this node has to ask the leader before it takes this message from it. A leader of a later term knows nothing of the
    /// earlier log.
    pub(super) fn refuses(&self, from: NodeKey, request: &AppendRequest) -> bool {
        let refuses = self.end().is_some_and(|end| end.is_unknown() && request.vote.leader_id.term <= end.term);
        if refuses {
            *self.refused.lock() = Some(from);
            self.has_refused.notify_one();
        }
        refuses
    }
}

impl OpenGroup {
    /// Returns how far the log of this node goes.
    pub(super) fn log_end(&self, me: NodeKey) -> Option<LogEnd> {
        let raft = &self.core.raft;
        let now = LeadershipWatch::new(me, raft.server_metrics()).view();
        let leads = now.leader.filter(|_| now.leads);
        // The library publishes its own view a moment later.
        let last = self.log.bounds().ok()?.last;
        Some(LogEnd {
            last: last.map(|last| (last.term, last.index)),
            leads: leads.map(|leader| leader.term),
            doubts: self.forgotten.end().is_some_and(|end| end.is_unknown() && last < Some(end)),
        })
    }
}

impl Engine {
    /// Returns whether the end of the earlier log is unknown, and may have been after that of the present one.
    pub(in crate::raft) fn has_doubts(&self) -> bool {
        self.lacks_forgotten_entries() && self.forgotten.end().is_some_and(LogPosition::is_unknown)
    }

    pub(in crate::raft) fn unrecorded_loss(&self) -> Option<u64> {
        *self.forgotten.unrecorded_loss.lock()
    }

    pub(in crate::raft) fn set_unrecorded_loss(&self, term: Option<u64>) {
        *self.forgotten.unrecorded_loss.lock() = term;
    }

    /// Finds out how far the earlier log can have gone, if this is unknown.
    pub(super) async fn recall(self, mesh: Arc<Mesh>, log: Arc<dyn LogStore>) {
        let Some(unknown) = self.forgotten.end().filter(|end| end.is_unknown()) else { return };
        let mut voters = Vec::new();
        let mut known = None;
        while self.lacks_forgotten_entries() {
            // After the first result, the log fills again, and may name voters of long ago.
            if known.is_none() {
                voters = self.voter_sets();
            }
            let Some(ends) = self.core.unless_closed(self.ask_replicas(&mesh, &voters)).await else { return };
            // No result lacks a committed entry, so the lowest one holds.
            if let Some(found) = self.conclude(&*log, unknown, &voters, &ends)
                && known.is_none_or(|known| found.end < known)
            {
                if found.may_lack_writes {
                    self.set_unrecorded_loss(Some(found.end.term));
                    tracing::error!(
                        target: "casty::raft::engine::forgotten",
                        group = %self.group,
                        "most replicas may lack their latest writes, after a loss of power or damage on a disk; the group continues from the \
                         most recent replica, and the last acknowledged changes may be missing"
                    );
                }
                known = Some(found.end);
                self.forgotten.end.send_replace(known);
            }
            let has_news = async {
                tokio::select! {
                    biased;
                    () = self.forgotten.has_refused.notified() => {}
                    () = self.has_forgotten_entries_again() => {}
                }
            };
            // The wait also ends after this time.
            drop(timeout(ASK_PERIOD, has_news).await);
        }
        if let Some(known) = known
            && !self.core.is_closed()
        {
            // If this fails, the group stops, or the next start asks again.
            drop(log.set_forgotten(known, Box::new(|_| {})));
        }
    }

    /// Waits until the log goes as far as the earlier one. Waits without end if the group stops.
    async fn has_forgotten_entries_again(&self) {
        let mut metrics = self.core.raft.data_metrics();
        while self.lacks_forgotten_entries() {
            if metrics.changed().await.is_err() {
                return pending().await;
            }
        }
    }

    /// Asks the other voters and the leader how far their logs go.
    async fn ask_replicas(&self, mesh: &Mesh, voters: &[BTreeSet<NodeKey>]) -> Vec<(NodeKey, LogEnd)> {
        let mut others: BTreeSet<NodeKey> = voters.iter().flatten().copied().collect_tree();
        others.extend(*self.forgotten.refused.lock());
        others.remove(&self.me);
        let ask = async |node| match mesh.ask(node, self.group, Request::LogEnd, mesh.settings.election_max).await {
            Ok(Response::LogEnd(end)) => Some((node, end)),
            _ => None,
        };
        join_all(others.into_iter().filter(|node| mesh.links().knows_log_ends(*node)).map(ask))
            .await
            .into_iter()
            .flatten()
            .collect()
    }

    /// Returns how far the earlier log can have gone, if these answers tell it. It ended in the term of `end`.
    fn conclude(
        &self,
        log: &dyn LogStore,
        end: LogPosition,
        sets: &[BTreeSet<NodeKey>],
        ends: &[(NodeKey, LogEnd)],
    ) -> Option<Conclusion> {
        let own = log.bounds().ok()?.last;
        let position = |last: Option<(u64, u64)>| last.map(|(term, index)| LogPosition { term, index });
        if let Some((_, leader)) = ends.iter().find(|(_, other)| other.leads.is_some_and(|term| term >= end.term)) {
            return Some(Conclusion { end: position(leader.last)?, may_lack_writes: false });
        }
        let answered = |voter: &NodeKey| *voter == self.me || ends.iter().any(|(node, _)| node == voter);
        if sets.iter().all(BTreeSet::is_empty) || !sets.iter().flatten().all(answered) {
            return None;
        }
        let longest = ends.iter().map(|(_, end)| position(end.last)).chain([own]).max().flatten()?;
        let doubts =
            |voter: &&NodeKey| **voter == self.me || ends.iter().any(|(node, end)| node == *voter && end.doubts);
        // The replica with the longest log may have lost nothing, or may conclude after the others have no doubts any more.
        let may_lack_writes = sets.iter().any(|set| set.iter().filter(doubts).count() * 2 > set.len());
        Some(Conclusion { end: longest, may_lack_writes })
    }
}
