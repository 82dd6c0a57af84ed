//! The leader's side of a session: it sends appends and receives replies.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{Stream, StreamExt};
use openraft::errors::RPCError;
use tokio::sync::mpsc;
use tokio::time::{Instant, Sleep, sleep};

use super::mesh::Mesh;
use super::network::unreachable;
use super::peer::{IN_FLIGHT_MAX, Peer, Reply};
use super::types::{AppendRequest, AppendResult, TypeConfig};
use super::wire::{Frame, Heartbeat};
use crate::base::{GroupId, NodeKey};
use crate::raft::DataSent;

/// A session with entries has failed if an append has left, and has waited this long for a reply.
pub(super) const STALL_MAX: Duration = Duration::from_secs(5);

/// The endpoints of a session.
#[derive(Clone)]
pub(super) struct Route {
    pub(super) mesh: Arc<Mesh>,
    pub(super) to: NodeKey,
    pub(super) group: GroupId,
    /// Whether the session consists of a single heartbeat.
    pub(super) heartbeat: bool,
}

/// A stream of replies. It sends the appends of its input when it is polled.
///
/// At most [`IN_FLIGHT_MAX`] appends wait for replies. An append that only announces a commit is held back for a
/// moment. It is dropped if the next append arrives in this time, because that append announces the commit as well.
pub(super) struct Session<S> {
    route: Route,
    id: u64,
    peer: Arc<Peer>,
    input: S,
    input_ended: bool,
    replies: mpsc::Receiver<Reply>,
    sent: u64,
    answered: u64,
    /// An append that only announces a commit. It is held back until `release`.
    held: Option<AppendRequest>,
    release: Pin<Box<Sleep>>,
    /// The start of the current wait for a reply: when the last reply arrived, or when an append was sent while no other
    /// append was waiting.
    progress: Instant,
    /// The session fails if an append has waited this long for a reply.
    patience: Duration,
    /// Wakes the session to check whether the follower still replies.
    stall: Pin<Box<Sleep>>,
    /// Waits until the link has carried the queued appends. Meanwhile, the session neither sends nor stalls.
    leaving: Option<BoxFuture<'static, ()>>,
    ended: bool,
}

impl<S> Session<S> {
    /// Opens a session to a peer. Returns `None` if the peer is not connected.
    pub(super) fn open(route: Route, input: S, patience: Duration) -> Option<Self> {
        let (id, peer) = (route.mesh.next_id(), route.mesh.peer(route.to));
        let (sender, replies) = mpsc::channel(IN_FLIGHT_MAX);
        peer.lock().sessions.insert(id, sender);
        // An earlier session may have left appends in the queue.
        let leaving = if route.heartbeat { None } else { route.mesh.links().data_sent(route.to, route.group) };
        let session = Self {
            id,
            peer,
            input,
            input_ended: false,
            replies,
            sent: 0,
            answered: 0,
            held: None,
            release: Box::pin(sleep(Duration::ZERO)),
            progress: Instant::now(),
            patience,
            stall: Box::pin(sleep(patience)),
            leaving,
            ended: false,
            route,
        };
        // Check this after the session was registered. If the connection breaks from now on, the session is found and
        // fails.
        session.route.mesh.is_up(session.route.to).then_some(session)
    }

    fn send(&mut self, request: AppendRequest) -> Result<(), &'static str> {
        let Route { mesh, to, group, heartbeat } = &self.route;
        let session = self.id;
        let sent = if *heartbeat {
            let is_queued = mesh.send_heartbeat(*to, &self.peer, Heartbeat { group: *group, session, request });
            if is_queued { DataSent::Yes } else { DataSent::No }
        } else {
            mesh.send_data(*to, *group, Frame::Append { session, number: self.sent, request })
        };
        match sent {
            DataSent::No => return Err("the peer is not connected, or its lane is full"),
            DataSent::Yes => {}
            DataSent::Crowded => self.leaving = mesh.links().data_sent(*to, *group),
        }

        if self.sent == self.answered {
            self.progress = Instant::now();
        }
        self.sent += 1;
        Ok(())
    }

    fn fail(&mut self, why: &'static str) -> Poll<Option<Result<AppendResult, RPCError<TypeConfig>>>> {
        self.ended = true;
        Poll::Ready(Some(Err(unreachable(self.route.to, why))))
    }

    /// Returns whether appends of the group wait for the link.
    fn waits_for_link(&mut self, cx: &mut Context<'_>) -> bool {
        if self.leaving.take_if(|leaving| leaving.as_mut().poll(cx).is_ready()).is_some() {
            self.progress = Instant::now();
        }
        self.leaving.is_some()
    }

    /// Returns whether the follower has not replied in time.
    fn stalled(&mut self, cx: &mut Context<'_>) -> bool {
        while self.stall.as_mut().poll(cx).is_ready() {
            let Route { mesh, to, group, heartbeat } = &self.route;
            if !heartbeat && self.leaving.is_none() {
                // Even a few appends wait long if many groups share a narrow link.
                self.leaving = mesh.links().data_sent(*to, *group);
            }
            let waited = if self.waits_for_link(cx) { Duration::ZERO } else { self.progress.elapsed() };
            if self.sent > self.answered && waited >= self.patience {
                return true;
            }
            let rest = if self.sent > self.answered { self.patience - waited } else { self.patience };
            self.stall.as_mut().reset(Instant::now() + rest);
        }
        false
    }
}

impl<S: Stream<Item = AppendRequest> + Unpin> Session<S> {
    /// Sends the available appends.
    fn take_input(&mut self, cx: &mut Context<'_>) -> Result<(), &'static str> {
        while !self.input_ended && self.sent - self.answered < IN_FLIGHT_MAX as u64 && !self.waits_for_link(cx) {
            match self.input.poll_next_unpin(cx) {
                Poll::Ready(Some(request)) => {
                    // Do not hold back the first append, which opens the session and may be a probe, nor heartbeats,
                    // which are urgent.
                    if request.entries.is_empty() && self.sent > 0 && !self.route.heartbeat {
                        if self.held.is_none() {
                            self.release.as_mut().reset(Instant::now() + self.route.mesh.settings.hold);
                        }
                        self.held = Some(request);
                    } else {
                        self.held = None;
                        self.send(request)?;
                    }
                }
                Poll::Ready(None) => self.input_ended = true,
                Poll::Pending => break,
            }
        }
        if let Some(request) = self.held.take_if(|_| self.input_ended || self.release.as_mut().poll(cx).is_ready()) {
            self.send(request)?;
        }
        // The wait may have just begun, or may not have been checked above.
        if self.leaving.is_some() && !self.waits_for_link(cx) {
            cx.waker().wake_by_ref();
        }
        Ok(())
    }
}

impl<S: Stream<Item = AppendRequest> + Unpin> Stream for Session<S> {
    type Item = Result<AppendResult, RPCError<TypeConfig>>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let session = &mut *self;
        if session.ended {
            return Poll::Ready(None);
        }
        if let Err(why) = session.take_input(cx) {
            return session.fail(why);
        }
        match session.replies.poll_recv(cx) {
            Poll::Ready(Some((number, result))) if number == session.answered => {
                session.answered += 1;
                session.progress = Instant::now();
                session.ended = result.is_err();
                return Poll::Ready(Some(Ok(result)));
            }
            Poll::Ready(Some(_)) => return session.fail("a reply from the peer was lost"),
            Poll::Ready(None) => return session.fail("the connection broke, or the peer does not serve the group"),
            Poll::Pending => {}
        }
        if session.input_ended && session.answered == session.sent {
            session.ended = true;
            return Poll::Ready(None);
        }
        if session.stalled(cx) {
            return session.fail("the peer does not reply");
        }
        Poll::Pending
    }
}

impl<S> Drop for Session<S> {
    fn drop(&mut self) {
        self.peer.lock().sessions.remove(&self.id);
        if self.sent > 0 && !self.route.heartbeat {
            self.route.mesh.send_data(self.route.to, self.route.group, Frame::End { session: self.id });
        }
    }
}
