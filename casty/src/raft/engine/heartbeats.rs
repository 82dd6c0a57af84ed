//! Sends the heartbeats of all groups together, in one frame for each peer, and answers them likewise.
//!
//! Only the frame is shared. The core of a group creates each of its heartbeats, and the core of the follower answers it. So a group
//! that hangs is missing in the frames, and loses its leadership even though its process is alive.

use std::mem;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use openraft::async_runtime::WatchReceiver;
use tokio::task::coop::unconstrained;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout, timeout_at};

use super::core::Core;
use super::mesh::Mesh;
use super::peer::Peer;
use super::session::STALL_MAX;
use super::types::AppendResult;
use super::wire::{BUNDLED_MAX, Frame, Heartbeat, HeartbeatAnswer};
use crate::base::{GroupId, NodeKey, spawn_boxed_on};

/// A round gathers heartbeats for its period divided by this. Later ones leave alone.
const GATHERING_DIVISOR: u32 = 5;

/// The heartbeats of the current round to one peer.
#[derive(Default)]
pub(super) struct HeartbeatBundle {
    /// The groups whose heartbeats are still expected.
    awaited: Vec<GroupId>,
    heartbeats: Vec<Heartbeat>,
}

/// Starts a round of heartbeats in each period, until the host is dropped.
pub(super) async fn run_rounds(mesh: Weak<Mesh>, period: Duration) {
    let mut rounds = interval(period);
    rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        rounds.tick().await;
        let Some(mesh) = mesh.upgrade() else { return };
        mesh.run_round().await;
    }
}

impl Core {
    /// Has the core send heartbeats if it leads. A core whose queue is full skips them, so that no other group waits for it.
    pub(super) fn request_heartbeats(&self) {
        _ = unconstrained(self.unless_closed(self.raft.trigger().heartbeat())).now_or_never();
    }
}

impl Mesh {
    /// Has each group that this node leads send its heartbeats.
    async fn run_round(&self) {
        let led = self.led_groups();
        let mut peers = Vec::new();
        for (group, core) in &led {
            // Reads wait for the heartbeats of a group that confirms them, so these wait for no other group.
            if !core.take_has_confirmed() && led.len() > 1 {
                self.await_heartbeats(*group, core, &mut peers);
            }
        }
        for (_, core) in &led {
            core.request_heartbeats();
        }

        // A bundle leaves as soon as it is complete. But a group may be busy, or still wait for its last answer.
        let end = Instant::now() + self.settings.heartbeat / GATHERING_DIVISOR;
        while !peers.is_empty() {
            sleep(self.settings.hold).await;
            let is_last = Instant::now() >= end;
            peers.retain(|to| self.send_incomplete_bundle(*to, is_last));
        }
    }

    /// Sends the heartbeats that have come so far. Returns whether further ones are awaited.
    fn send_incomplete_bundle(&self, to: NodeKey, is_last: bool) -> bool {
        let peer = self.peer(to);
        let mut state = peer.lock();
        if is_last {
            state.bundle.awaited.clear();
        }
        let awaits_more = !state.bundle.awaited.is_empty();
        let heartbeats = mem::take(&mut state.bundle.heartbeats);
        drop(state);

        self.send_bundle(to, &peer, heartbeats);
        awaits_more
    }

    /// Notes a group in the bundles of its followers, and adds these to `peers`.
    fn await_heartbeats(&self, group: GroupId, core: &Core, peers: &mut Vec<NodeKey>) {
        let members = core.raft.server_metrics().borrow_watched().membership_config.clone();
        for (member, ()) in members.nodes() {
            let member = NodeKey(*member);
            if member == self.me() || !self.links().knows_heartbeat_bundles(member) {
                continue;
            }

            self.peer(member).lock().bundle.awaited.push(group);
            if !peers.contains(&member) {
                peers.push(member);
            }
        }
    }

    /// Adds a heartbeat to the bundle that awaits it, or else sends it alone. Returns `false` if it was not queued.
    pub(super) fn send_heartbeat(&self, to: NodeKey, peer: &Peer, heartbeat: Heartbeat) -> bool {
        let mut state = peer.lock();
        let bundle = &mut state.bundle;
        let Some(position) = bundle.awaited.iter().position(|group| *group == heartbeat.group) else {
            drop(state);
            let Heartbeat { group, session, request } = heartbeat;
            return self.send(to, group, Frame::Heartbeat { session, request });
        };

        bundle.awaited.swap_remove(position);
        bundle.heartbeats.push(heartbeat);
        if bundle.awaited.is_empty() || bundle.heartbeats.len() == BUNDLED_MAX {
            let heartbeats = mem::take(&mut bundle.heartbeats);
            drop(state);
            self.send_bundle(to, peer, heartbeats);
        }
        true
    }

    fn send_bundle(&self, to: NodeKey, peer: &Peer, heartbeats: Vec<Heartbeat>) {
        let sessions: Vec<u64> = heartbeats.iter().map(|heartbeat| heartbeat.session).collect();
        if heartbeats.is_empty() || self.send(to, GroupId::META, Frame::Heartbeats(heartbeats)) {
            return;
        }

        // The groups would otherwise wait for a whole lease before they try again.
        let mut state = peer.lock();
        for session in sessions {
            state.sessions.remove(&session);
        }
    }

    /// Answers a heartbeat that has arrived alone.
    pub(super) fn serve_heartbeat(self: &Arc<Self>, from: NodeKey, heartbeat: Heartbeat) {
        let Heartbeat { group, session, .. } = heartbeat;
        let Some((runtime, permit)) = self.runtime().zip(self.requests.clone().try_acquire_owned().ok()) else {
            return self.answer_alone(from, group, session, None);
        };

        let mesh = self.clone();
        spawn_boxed_on(runtime, async move {
            let result = mesh.pass_to_core(from, heartbeat).await;
            mesh.answer_alone(from, group, session, result);
            drop(permit);
        });
    }

    /// Answers a bundle of heartbeats.
    pub(super) fn serve_bundle(self: &Arc<Self>, from: NodeKey, heartbeats: Vec<Heartbeat>) {
        let Some((runtime, permit)) = self.runtime().zip(self.requests.clone().try_acquire_owned().ok()) else {
            for Heartbeat { group, session, .. } in heartbeats {
                self.answer_alone(from, group, session, None);
            }
            return;
        };

        let mesh = self.clone();
        spawn_boxed_on(runtime, async move {
            mesh.answer_together(from, heartbeats).await;
            drop(permit);
        });
    }

    async fn answer_together(&self, from: NodeKey, heartbeats: Vec<Heartbeat>) {
        let pass =
            async |heartbeat: Heartbeat| (heartbeat.group, heartbeat.session, self.pass_to_core(from, heartbeat).await);
        let mut results = FuturesUnordered::new();
        for heartbeat in heartbeats {
            results.push(pass(heartbeat));
        }

        // A group that is busy or waits for the disk must not cost the others their leases, so its answer takes a later frame.
        while let Some(first) = results.next().await {
            let deadline = Instant::now() + self.settings.hold;
            let mut answers = Vec::with_capacity(results.len() + 1);
            let mut next = Some(first);
            while let Some((group, session, result)) = next {
                match result {
                    Some(result) => answers.push(HeartbeatAnswer { session, result }),
                    None => self.answer_alone(from, group, session, None),
                }
                next = timeout_at(deadline, results.next()).await.ok().flatten();
            }

            if !answers.is_empty() {
                self.send(from, GroupId::META, Frame::HeartbeatAnswers(answers));
            }
        }
    }

    /// Returns the answer of a group's core, or `None` if the group does not take the heartbeat.
    async fn pass_to_core(&self, from: NodeKey, heartbeat: Heartbeat) -> Option<AppendResult> {
        let Heartbeat { group, request, .. } = heartbeat;
        let core = self.open_group(group).filter(|it| !it.lacks_space_for(&request) && it.takes(from, &request))?.core;

        // Without a limit, the heartbeats of a core that hangs would use up the permits of all groups.
        let patience = STALL_MAX.max(self.settings.election_max);
        timeout(patience, core.unless_closed(core.raft.append_entries(request))).await.ok()??.ok()
    }

    fn answer_alone(&self, to: NodeKey, group: GroupId, session: u64, result: Option<AppendResult>) {
        let frame = match result {
            Some(result) => Frame::Appended { session, number: 0, result },
            None => Frame::Gone { session },
        };
        self.send(to, group, frame);
    }
}
