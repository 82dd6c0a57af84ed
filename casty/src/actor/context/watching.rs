//! Watching other actors, and links between actors.

use std::sync::Arc;

use futures_util::FutureExt;

use super::extras::Watch;
use super::{Ctx, Home};
use crate::actor::life::cell::{AnyCell, Cell};
use crate::actor::life::watch::{ActorId, Interest, Signal, Terminated, Watcher};
use crate::actor::remote::{ExportError, TooManyLinks, export_cell};
use crate::actor::{Actor, ActorRef, ActorTarget, WatchesOthers};

/// Why an actor cannot watch another actor, or link with it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum WatchError {
    /// An entity cannot watch, because it has no fixed place that could be notified.
    #[error("cannot watch or link in an entity: let another actor watch, and send a message to the entity")]
    InEntity,
    /// The other actor is on another node, and this actor cannot be made known to that node.
    #[error("cannot link with an actor on another node: {0}")]
    Untold(#[from] ExportError),
    /// There are too many links with actors on other nodes.
    #[error(transparent)]
    TooMany(#[from] TooManyLinks),
}

impl<A: Actor> Ctx<A> {
    /// Calls `on_terminated` once when `other` stops, or soon if `other` has already stopped.
    ///
    /// `on_terminated` runs before the messages that wait in the mailbox, so it can run before messages that `other` sent
    /// earlier. Watching an actor that is already watched changes nothing. An entity never stops, so watching one has no
    /// effect. An actor on another node also counts as stopped when its node is lost:
    /// [`StopReason::NodeLost`](super::super::StopReason::NodeLost).
    pub fn watch<B: Actor>(&mut self, other: &ActorRef<B>) -> Result<(), WatchError>
    where
        A: WatchesOthers,
    {
        self.add_watch(other)
    }

    /// Cancels [`watch`](Self::watch). Returns `false` if this actor did not watch `other`.
    pub fn unwatch<B: Actor>(&mut self, other: &ActorRef<B>) -> bool {
        self.remove_watch(&other.id())
    }

    /// Links this actor with `other`: if one of them stops abnormally, the other stops too.
    /// [`StopReason::is_normal`](super::super::StopReason::is_normal) tells whether a stop is normal. If `other` has already
    /// stopped abnormally, this actor stops after the current message.
    ///
    /// The link is removed when one of the actors stops normally. It survives restarts. An entity never stops, so a link
    /// with one has no effect.
    ///
    /// A link with an actor on another node works in the same way, as soon as that node has received the link. A broken
    /// connection between the nodes does not stop the actors. If one of them stops or unlinks in the meantime, the other is
    /// notified when the connection is back. If a node is lost, all its actors count as stopped abnormally. Once linked,
    /// this actor can be called from other nodes, and it no longer stops when its last reference is dropped.
    pub fn link<B: Actor>(&mut self, other: &ActorRef<B>) -> Result<(), WatchError> {
        let Home::Local(me) = &self.home else { return Err(WatchError::InEntity) };
        match other.target() {
            ActorTarget::Local(other) => {
                let other = other.cell();
                me.sideband.add(linked(other), || me.id());
                other.sideband.add(linked(me), || other.id());
            }
            ActorTarget::Remote(other) => {
                // An entity, or another target without an address, never stops.
                let Some(theirs) = other.address().ok().filter(|address| address.entity().is_none()) else {
                    return Ok(());
                };
                let (ours, remote_key) = (export_cell(Arc::clone(me) as _)?, (theirs.node, theirs.number));
                me.sideband.link_remote(remote_key);
                let linked = me.shared().env().exchange().map_or(Ok(()), |node| node.link(ours, &theirs));
                if let Err(error) = linked {
                    me.sideband.unlink_remote(remote_key);
                    return Err(error.into());
                }
            }
        }
        Ok(())
    }

    /// Removes the [`link`](Self::link) between the two actors, whichever of them created it. Returns `false` if they were
    /// not linked.
    pub fn unlink<B: Actor>(&mut self, other: &ActorRef<B>) -> bool {
        let Home::Local(me) = &self.home else { return false };
        match other.target() {
            ActorTarget::Local(other) => {
                other.cell().sideband.remove(me.key(), Interest::Link);
                me.sideband.remove(other.cell().key(), Interest::Link)
            }
            ActorTarget::Remote(other) => {
                let Some(theirs) = other.address().ok().filter(|address| address.entity().is_none()) else {
                    return false;
                };
                if let Some(node) = me.shared().env().exchange() {
                    node.unlink(me.number, &theirs);
                }
                me.sideband.unlink_remote((theirs.node, theirs.number))
            }
        }
    }

    /// Removes the link with an actor that has stopped. Returns `false` if the two actors are no longer linked.
    pub(in crate::actor) fn remove_link(&self, other: &ActorId) -> bool {
        let Home::Local(me) = &self.home else { return false };
        match (other.key(), other.remote_key()) {
            (Some(key), _) => me.sideband.remove(key, Interest::Link),
            (None, Some(remote_key)) => me.sideband.unlink_remote(remote_key),
            (None, None) => false,
        }
    }

    /// Removes the watch on an actor that has stopped. Returns `false` if this actor no longer watches it, or was already
    /// notified.
    pub(in crate::actor) fn remove_watched(&mut self, who: &ActorId) -> bool {
        self.extras.as_mut().is_some_and(|extras| extras.watched.remove(who).is_some())
    }

    fn add_watch<B: Actor>(&mut self, other: &ActorRef<B>) -> Result<(), WatchError> {
        let Home::Local(me) = &self.home else { return Err(WatchError::InEntity) };
        let (me, who) = (Arc::clone(me), other.id());
        let extras = self.extras();
        if extras.watched.contains_key(&who) {
            return Ok(());
        }
        let watch = match other.target() {
            ActorTarget::Local(local) => {
                let there: Arc<dyn AnyCell> = Arc::clone(local.cell()) as _;
                let cell = Arc::downgrade(&(Arc::clone(&me) as Arc<dyn AnyCell>));
                let watcher = Watcher { key: me.key(), cell, interest: Interest::Watch };
                there.sideband().add(watcher, || other.id());
                Watch::Cell(Arc::downgrade(&there), me.key())
            }
            ActorTarget::Remote(remote) => {
                // `ended` sends its request to the other node at once. Do not call it in the task: once `watch` has returned,
                // the program may stop the other actor, and the reason would be lost.
                let (ended, who) = (remote.ended(), who.clone());
                let notify = async move {
                    let reason = ended.await;
                    let terminated = Terminated { who, reason };
                    me.signal(Signal::Terminated(terminated));
                };
                Watch::Task(extras.run(notify.boxed()))
            }
        };
        extras.watched.insert(who, watch);
        Ok(())
    }

    fn remove_watch(&mut self, other: &ActorId) -> bool {
        let Some(extras) = &mut self.extras else { return false };
        extras.watched.remove(other).map(Watch::end).is_some()
    }
}

/// Returns the watcher that is added to a linked actor, so that `cell` is notified when that actor stops.
fn linked<A: Actor>(cell: &Arc<Cell<A>>) -> Watcher {
    let key = cell.key();
    let cell: Arc<dyn AnyCell> = Arc::clone(cell) as _;
    Watcher { key, cell: Arc::downgrade(&cell), interest: Interest::Link }
}
