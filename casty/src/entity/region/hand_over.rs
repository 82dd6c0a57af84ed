//! Ends the entities of a group in order before another node takes over.
//!
//! The next leader starts new instances of the entities at once. An entity with an `on_stop` has ended before that, so its
//! `on_stop` never runs beside the next instance. Requests for these entities wait for the next leader.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use super::activation::Activation;
use super::cells::CellKey;
use super::open::OpenRegion;
use super::passivation::WAITING_MAX;
use super::{Outbox, Region};
use crate::base::{NodeKey, RequestId, SessionId, label};
use crate::entity::protocol::{Outcome, Request, RouterMessage};
use crate::raft::{Group, RaftError};

/// How long the entities of a group may take to end before another node takes over.
pub(crate) const ENDINGS_MAX: Duration = Duration::from_secs(5);

/// An order to a region from the holder of a [`Pause`].
pub(super) enum Order {
    /// End the entities that have an `on_stop`, start no others, and drop the sender when they have ended.
    End(oneshot::Sender<()>),
    /// Start entities again.
    Resume,
}

/// The entities with an `on_stop` have ended, or their time is over. Dropping this starts them again if the node still leads.
#[must_use = "the entities start again when this is dropped"]
pub(crate) struct Pause(Arc<Region>);

impl Drop for Pause {
    fn drop(&mut self) {
        self.0.push(|events| events.orders.push(Order::Resume));
    }
}

impl Region {
    /// Ends the entities that have an `on_stop`, and waits until they have ended, for `limit` at most.
    pub(crate) async fn end_entities(self: &Arc<Self>, limit: Duration) -> Pause {
        let pause = Pause(self.clone());
        let (ended, all_ended) = oneshot::channel();
        self.push(|events| events.orders.push(Order::End(ended)));
        if timeout(limit, all_ended).await.is_err() {
            tracing::warn!(group = %self.group, after = ?limit, "entities did not end in time; the next leader starts them anyway");
        }
        pause
    }

    /// Transfers the leadership of the group to another voter, after the entities with an `on_stop` have ended.
    pub(crate) async fn hand_over(self: &Arc<Self>, group: &Group, to: NodeKey) -> Result<(), RaftError> {
        let _pause = self.end_entities(ENDINGS_MAX).await;
        group.transfer(to).await
    }
}

/// The entities that end before another node takes over.
#[derive(Default)]
pub(super) struct Ending {
    /// The cells that have not ended yet.
    running: BTreeSet<CellKey>,
    /// The requests for entities that may not start.
    held: Vec<(SessionId, Request)>,
    /// Dropped when all cells have ended.
    done: Vec<oneshot::Sender<()>>,
    /// How many tasks hand the group over.
    pauses: usize,
}

impl OpenRegion {
    /// Carries out an order.
    pub(super) fn obey(&mut self, order: Order, outbox: &mut Outbox) {
        match order {
            Order::End(done) => {
                self.report_blocked(outbox);
                let ending = self.ending.get_or_insert_default();
                for (key, cell) in self.cells.iter_mut().filter(|(_, cell)| cell.has_on_stop) {
                    cell.finish();
                    ending.running.insert(key);
                }
                ending.done.push(done);
                ending.pauses += 1;
                self.check_ending();
            }
            Order::Resume => {
                if let Some(ending) = self.ending.as_mut().filter(|ending| ending.pauses > 1) {
                    ending.pauses -= 1;
                    return;
                }
                let Some(ending) = self.ending.take() else { return };
                self.run_all(ending.held, outbox);
                self.start_singletons();
            }
        }
    }

    /// If handlers have held all threads for too long, tells the senders of their requests.
    fn report_blocked(&mut self, outbox: &mut Outbox) {
        if !self.parts.system.env().entities_are_blocked() {
            return;
        }
        for cell in self.cells.iter() {
            let Some(RequestId { session, sequence }) = cell.cell.holds_thread() else { continue };
            tracing::error!(
                group = %self.region.group,
                entity = %label(&cell.entity),
                "a handler has held its thread for too long; this node hands its groups over, because it cannot serve other entities"
            );
            if let Some(peer) = self.intakes.get(&session).map(|intake| intake.peer) {
                let message = RouterMessage::HoldsThread { session, sequence, leader: self.leader };
                outbox.entry(peer).or_default().push(message);
            }
        }
    }

    /// Lets requests for an entity that this node cannot run wait for the next leader, which may be able to. Returns `why` as an error
    /// if no other node can lead, or if the others have just had their turn.
    pub(super) fn leave_to_another(&mut self, why: String) -> Result<Activation, String> {
        if self.ending.is_none() {
            let (me, voters) = (self.parts.me, self.parts.group.roster().voters);
            let is_candidate = |node: &NodeKey| *node != me && self.parts.post.is_linked(*node);
            let others: Vec<_> = voters.into_iter().filter(is_candidate).collect();
            self.hand_over_to = Some(self.search.attempt(me, &others, Instant::now()).ok_or(why)?);
            self.ending = Some(Ending::default());
        }
        Ok(Activation::Held)
    }

    /// Takes a request whose entity may not start. It waits for the next leader.
    pub(super) fn hold(&mut self, session: SessionId, request: &Request, outbox: &mut Outbox) {
        let Some(ending) = &mut self.ending else { return };
        if ending.held.len() >= WAITING_MAX {
            return self.answer(RequestId { session, sequence: request.sequence }, Outcome::Full, outbox);
        }
        ending.held.push((session, request.clone()));
        if let Some(intake) = self.intakes.get_mut(&session) {
            intake.started(request.sequence, request.tag);
        }
    }

    /// Ends a cell at once that an external store has loaded in the meantime.
    pub(super) fn cell_started(&mut self, key: CellKey) {
        let Some(ending) = &mut self.ending else { return };
        if let Some(cell) = self.cells.get_mut(key).filter(|cell| cell.has_on_stop) {
            cell.finish();
            ending.running.insert(key);
        }
    }

    /// Records that a cell has ended.
    pub(super) fn cell_ended(&mut self, key: CellKey) {
        if self.ending.as_mut().is_some_and(|ending| ending.running.remove(&key)) {
            self.check_ending();
        }
    }

    fn check_ending(&mut self) {
        if let Some(ending) = self.ending.as_mut().filter(|ending| ending.running.is_empty()) {
            ending.done.clear();
        }
    }
}
