//! Handles the frames that a host receives from its peers.

use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream::poll_fn;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::VoteRequest;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::assemblies::Turn;
use super::mesh::{Mesh, OpenGroup};
use super::peer::{IN_FLIGHT_MAX, Served};
use super::quiet::aloud;
use super::transfers::INSTALL_WAIT;
use super::types::{AppendRequest, EngineVote, TypeConfig};
use super::wire::{Envelope, Frame, Heartbeat, HeartbeatAnswer, Request, Response};
use crate::base::{GroupId, NodeKey, spawn_boxed_on};
use crate::raft::LeaderId;

impl OpenGroup {
    /// Returns the next committed entry, if the machine is so far behind that the entry has left the memory.
    fn evicted_before_its_turn(&self) -> Option<u64> {
        // The machine of a full disk may wait without end, and an election needs this log.
        if self.log.is_in_memory(0) || self.log.is_full() {
            return None;
        }
        let metrics = self.core.raft.data_metrics();
        let metrics = metrics.borrow_watched();
        let next = metrics.last_applied?.index + 1;
        let last = metrics.local_committed?.index.min(metrics.last_log?.index);
        (next <= last && !self.log.is_in_memory(next)).then_some(next)
    }
}

impl Mesh {
    pub(super) fn serve(self: &Arc<Self>, from: NodeKey, Envelope { group, frame }: Envelope) {
        match frame {
            Frame::Append { session, number, request } => {
                if !self.append(from, group, session, number, request) {
                    self.peer(from).lock().served.remove(&session);
                    self.send(from, group, Frame::Gone { session });
                }
            }
            Frame::Heartbeat { session, request } => self.serve_heartbeat(from, Heartbeat { group, session, request }),
            Frame::Heartbeats(heartbeats) => self.serve_bundle(from, heartbeats),
            Frame::End { session } => drop(self.peer(from).lock().served.remove(&session)),
            Frame::Appended { session, number, result } => self.peer(from).lock().pass_reply(session, (number, result)),
            Frame::HeartbeatAnswers(answers) => {
                let peer = self.peer(from);
                let mut state = peer.lock();
                for HeartbeatAnswer { session, result } in answers {
                    state.pass_reply(session, (0, result));
                }
            }
            Frame::Gone { session } => drop(self.peer(from).lock().sessions.remove(&session)),
            // Reads wait for this answer, so it takes no task.
            Frame::Ask { id, request: Request::Follows { term } } => {
                let follows = self.follows(group, LeaderId { term, node: from });
                let response = if follows { Response::Done } else { Response::Refused };
                self.send(from, group, Frame::Answer { id, response });
            }
            Frame::Ask { id, request } => self.answer(from, group, id, request),
            Frame::Answer { id, response } => {
                if let Some(caller) = self.peer(from).lock().asks.remove(&id) {
                    // The caller may no longer wait for the response.
                    let _ = caller.send(response);
                }
            }
        }
    }

    /// Passes an append to its session. The first append opens the session. Returns `false` if the session does not exist,
    /// cannot be opened, or cannot take the append.
    fn append(
        self: &Arc<Self>,
        from: NodeKey,
        group: GroupId,
        session: u64,
        number: u64,
        request: AppendRequest,
    ) -> bool {
        let Some((open_group, runtime)) = self.open_group(group).zip(self.runtime()) else { return false };
        if open_group.log.has_no_space() {
            // Without a reply, the leader sends no more entries, and opens a new session after a few seconds.
            return true;
        }
        if !open_group.takes(from, &request) {
            return false;
        }
        if open_group.needs_snapshot_instead(&request) {
            // The leader repeats its entries, and this node its request. An older leader sends a snapshot after its first compaction.
            if self.links().knows_catching_up(from) {
                self.send(from, group, Frame::Ask { id: self.next_id(), request: Request::Snapshot });
            }
            return false;
        }
        let peer = self.peer(from);
        let mut state = peer.lock();
        if number == 0 {
            let (input, appends) = mpsc::channel(IN_FLIGHT_MAX);
            state.serve(session, Served { group, next: 0, input });
            spawn_boxed_on(runtime, self.clone().follow(from, group, session, open_group, appends));
        }
        match state.served.get_mut(&session) {
            Some(served) if served.next == number && served.group == group => {
                served.next += 1;
                // The queue is full if the peer sends more than the limit. It is closed if an earlier append of the session
                // was refused.
                served.input.try_send(request).is_ok()
            }
            _ => false,
        }
    }

    /// Serves one session until the leader ends it or an append is refused.
    async fn follow(
        self: Arc<Self>,
        from: NodeKey,
        group: GroupId,
        session: u64,
        open_group: OpenGroup,
        mut appends: mpsc::Receiver<AppendRequest>,
    ) {
        let core = &open_group.core;
        let mut replies = Box::pin(core.raft.stream_append(poll_fn(move |cx| appends.poll_recv(cx))));
        let mut number = 0;
        while let Some(Some(Ok(result))) = core.unless_closed(replies.next()).await {
            // The library reads all committed entries at once. So the leader waits, or a slow machine would exceed the memory budget.
            while let Some(index) = open_group.evicted_before_its_turn()
                && self.peer(from).lock().served.contains_key(&session)
            {
                let applied = timeout(self.settings.heartbeat, core.applies(|applied| applied.index >= index));
                if Box::pin(applied).await == Ok(false) {
                    break;
                }
            }
            if !self.send(from, group, Frame::Appended { session, number, result }) {
                break;
            }
            number += 1;
        }
        // If the leader has ended the session, `served` no longer contains it. Otherwise, the leader has to be notified.
        if self.peer(from).lock().served.remove(&session).is_some() {
            self.send(from, group, Frame::Gone { session });
        }
    }

    fn answer(self: &Arc<Self>, from: NodeKey, group: GroupId, id: u64, request: Request) {
        let permit = self.requests.clone().try_acquire_owned().ok();
        let Some(((open_group, runtime), permit)) = self.open_group(group).zip(self.runtime()).zip(permit) else {
            self.send(from, group, Frame::Answer { id, response: Response::Refused });
            return;
        };
        let turn = matches!(request, Request::Chunk(_)).then(|| self.assemblies.next_turn(group));
        let mesh = self.clone();
        spawn_boxed_on(runtime, async move {
            let response = open_group.core.unless_closed(mesh.respond(from, group, &open_group, request, turn)).await;
            let response = response.flatten().unwrap_or(Response::Refused);
            mesh.send(from, group, Frame::Answer { id, response });
            drop(permit);
        });
    }

    async fn respond(
        &self,
        from: NodeKey,
        group: GroupId,
        open_group: &OpenGroup,
        request: Request,
        mut turn: Option<Turn>,
    ) -> Option<Response> {
        let raft = &open_group.core.raft;
        match request {
            Request::Vote(request) | Request::PreVote(request)
                if !open_group.may_vote(request.last_log_id.as_ref()) =>
            {
                None
            }
            Request::PreVote(_) if !open_group.may_elect() => None,
            Request::Vote(mut request) => {
                let own_vote = raft.server_metrics().borrow_watched().vote;
                name_former_leader(&mut request, own_vote);
                raft.vote(request).await.map(Response::Vote).ok()
            }
            Request::PreVote(request) => raft.pre_vote(request).await.map(Response::Vote).ok(),
            Request::LogEnd => open_group.log_end(self.me()).map(Response::LogEnd),
            Request::Transfer(_) if open_group.log.has_no_space() => None,
            Request::Transfer(request) => raft.handle_transfer_leader(request).await.map(Response::Transfer).ok(),
            // The leader sends the chunk again later, because it gets no reply in time.
            Request::Chunk(_) if !open_group.gets_space_within(INSTALL_WAIT).await => None,
            Request::Chunk(chunk) if !open_group.admits_snapshot(&chunk) => None,
            Request::Chunk(chunk) => {
                turn.as_mut()?.wait().await;
                aloud(self.assemble(from, group, open_group, chunk)).await
            }
            Request::Snapshot => open_group.purge_first_entry().await.map(|()| Response::Done),
            Request::PrepareSplit { index } => aloud(open_group.prepare_split(index)).await.map(|()| Response::Done),
            Request::Follows { .. } => None,
            Request::Apply { index } => {
                let applies = open_group.core.applies(|applied| applied.index >= index);
                timeout(self.settings.election_max, applies).await.ok()?.then_some(Response::Done)
            }
        }
    }
}

/// Completes the request of a candidate to which a leader hands over, so that the voter's lease for this leader ends.
///
/// The frame tells only the term of that leader. A term has one leader at most, so a voter with a committed vote of this term
/// knows the node. A voter that follows a leader of another term keeps its lease.
fn name_former_leader(request: &mut VoteRequest<TypeConfig>, own_vote: EngineVote) {
    if let Some(former) = &mut request.leadership_transfer_from
        && own_vote.committed
        && own_vote.leader_id.term == former.leader_id.term
    {
        *former = own_vote;
    }
}
