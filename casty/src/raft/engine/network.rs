//! The consensus library's network, implemented with the links of the host.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, StreamExt, future};
use openraft::OptionalSend;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse};
use tokio::time::sleep;

use super::machine::SnapshotData;
use super::mesh::Mesh;
use super::quiet::aloud;
use super::session::{Route, STALL_MAX, Session};
use super::stand_in;
use super::types::{AppendRequest, AppendResult, EngineVote, Snapshot, TypeConfig};
use super::wire::{Request, Response};
use crate::base::{GroupId, NodeKey};

/// How long a candidate waits for a vote. A voter with a slow disk needs longer than an election timeout to save it.
const VOTE_WAIT: Duration = Duration::from_secs(5);

/// Creates the library's clients for one group.
pub(super) struct Network {
    pub(super) mesh: Arc<Mesh>,
    pub(super) group: GroupId,
}

impl Network {
    fn client(&self, to: u64, heartbeat: bool) -> Client {
        Client { route: Route { mesh: self.mesh.clone(), to: NodeKey(to), group: self.group, heartbeat } }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Client;

    async fn new_client(&mut self, to: u64, _: &()) -> Client {
        self.client(to, false)
    }

    async fn new_heartbeat_client(&mut self, to: u64, _: &()) -> Client {
        self.client(to, true)
    }
}

/// The library's client for one group on one peer.
pub(super) struct Client {
    route: Route,
}

impl Client {
    async fn ask(&self, request: Request, patience: Duration) -> Result<Response, RPCError<TypeConfig>> {
        let Route { mesh, to, group, .. } = &self.route;
        mesh.ask(*to, *group, request, patience).await.map_err(|why| unreachable(*to, why))
    }

    fn unexpected_response<T>(&self) -> Result<T, RPCError<TypeConfig>> {
        Err(unreachable(self.route.to, "the peer sent a response of the wrong type"))
    }
}

impl RaftNetworkV2<TypeConfig> for Client {
    type SnapshotData = SnapshotData;

    async fn append_entries(&mut self, _: AppendRequest, _: RPCOption) -> Result<AppendResult, RPCError<TypeConfig>> {
        // All appends, including heartbeats, use `stream_append`.
        Err(unreachable(self.route.to, "appends are sent in sessions only"))
    }

    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        _: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult, RPCError<TypeConfig>>>, RPCError<TypeConfig>>>
    where
        S: Stream<Item = AppendRequest> + OptionalSend + Unpin + 'static,
    {
        let route = self.route.clone();
        Box::pin(async move {
            let to = route.to;
            if route.mesh.stands_in_for(to, route.group) {
                let replies: BoxStream<'s, _> = Box::pin(stand_in::acknowledge(route, input));
                return Ok(replies);
            }
            if !route.mesh.is_up(to) {
                // The library delays its next attempt in the input stream. If this returned an error before polling the
                // stream, the library would retry immediately, in an endless loop.
                input.next().await;
                return Err(unreachable(to, "the peer is not connected"));
            }
            // The library sends no heartbeat while it waits for the reply to an earlier one. A late reply counts
            // for as long as it can renew the lease, and the next heartbeat still precedes the follower's election.
            let patience = if route.heartbeat { route.mesh.settings.election_max } else { STALL_MAX };
            match Session::open(route, input, patience) {
                Some(session) => {
                    let replies: BoxStream<'s, _> = Box::pin(session);
                    Ok(replies)
                }
                None => Err(unreachable(to, "the peer is not connected any more")),
            }
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let Route { mesh, to, group, .. } = &self.route;
        let response = if mesh.stands_in_for(*to, *group) {
            stand_in::grant(request)
        } else {
            match self.ask(Request::Vote(request), VOTE_WAIT).await? {
                Response::Vote(response) => response,
                _ => return self.unexpected_response(),
            }
        };

        // The library has counted this node's own vote already. If a crash lost it, the node could vote again in this term.
        if response.vote_granted {
            let core = mesh.open_group(*group).ok_or_else(|| unreachable(*to, "the group is closed"))?.core;
            let Some(Ok(())) = core.unless_closed(core.votes.finished()).await else {
                return Err(unreachable(*to, "this node cannot save its own vote"));
            };
        }
        Ok(response)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let Route { mesh, group, .. } = &self.route;
        if mesh.open_group(*group).is_some_and(|open_group| !open_group.may_elect()) {
            return Err(unreachable(self.route.to, "this node cannot save a vote in time"));
        }
        if self.route.mesh.stands_in_for(self.route.to, self.route.group) {
            return Ok(stand_in::grant(request));
        }
        // A node whose answers take longer could not use the leadership.
        match self.ask(Request::PreVote(request), mesh.settings.round_trip_max()).await? {
            Response::Vote(response) => Ok(response),
            _ => self.unexpected_response(),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        // Any other voter stands for election soon after this message, and could overtake a successor behind a slow link.
        // It votes for the successor without the message, so it only needs it if the transfer fails.
        let Route { mesh, to, group, .. } = &self.route;
        if *request.to_node_id() != to.0 {
            let closed = || unreachable(*to, "the group is closed");
            let core = mesh.open_group(*group).ok_or_else(closed)?.core;
            core.unless_closed(sleep(mesh.settings.round_trip_max())).await.ok_or_else(closed)?;
        }

        match self.ask(Request::Transfer(request), option.hard_ttl()).await? {
            Response::Transfer(response) => Ok(response),
            _ => self.unexpected_response(),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: EngineVote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let Route { mesh, to, group, .. } = &self.route;
        let failed = |why: &str| StreamingError::Unreachable(Unreachable::from_string(format!("{to}: {why}")));
        if mesh.stands_in_for(*to, *group) {
            return Ok(SnapshotResponse::new(vote));
        }
        // Check this before reading the state, which may take a while.
        if !mesh.is_up(*to) {
            return Err(failed("the peer is not connected"));
        }
        let SnapshotData::Local(replica) = snapshot.snapshot else {
            return Err(failed("cannot forward a received snapshot"));
        };
        let least = snapshot.meta.last_log_id;
        let transfer = async { mesh.send_snapshot(*to, *group, vote, least, &replica).await.map_err(failed) };
        match future::select(Box::pin(aloud(transfer)), Box::pin(cancel)).await {
            future::Either::Left((result, _)) => result,
            future::Either::Right((closed, _)) => Err(StreamingError::Closed(closed)),
        }
    }
}

pub(super) fn unreachable(to: NodeKey, why: &str) -> RPCError<TypeConfig> {
    RPCError::Unreachable(Unreachable::from_string(format!("{to}: {why}")))
}
