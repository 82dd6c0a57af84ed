//! The task that owns foca. It passes packets and timers to foca, and carries out foca's requests.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use foca::{AccumulatingRuntime, Error, Foca, NoCustomBroadcast, OwnedNotification, State, Timer};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::seq::IteratorRandom;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until};

use super::codec::{GossipCodec, Observed};
use super::config::config;
use super::timers::Timers;
use super::view::{gone, joined, moved, sorted};
use crate::base::{label, line};
use crate::net::mesh::Mesh;
use crate::net::transport::look_for;
use crate::net::wire::{Kind, Member};
use crate::net::{Lane, PeerEvent};

/// The number of packets that are handled before the timers get their turn. After a pause of the node, the answers to
/// its probes are already in the queue. They must be read before a timer declares them missing.
const PACKETS_A_TURN: usize = 256;

/// The number of seeds, and of members that are down, that are asked for the other nodes at a time.
const ANNOUNCE_TO: usize = 2;

/// The inputs of the membership task.
pub(crate) enum Input {
    /// A packet arrived on the link with a peer.
    Packet(Bytes),
    /// The link with a peer is open.
    LinkUp(Member),
    /// This node leaves the cluster. The task notifies the other nodes and then the caller.
    Leave(oneshot::Sender<()>),
}

/// The state of the membership task.
pub(crate) struct Membership {
    mesh: Arc<Mesh>,
    foca: Foca<Member, GossipCodec, StdRng, NoCustomBroadcast>,
    requests: AccumulatingRuntime<Member>,
    timers: Timers,
    observed: Arc<Mutex<Observed>>,
    rng: StdRng,
    announce_at: Instant,
}

impl Membership {
    pub(crate) fn new(mesh: Arc<Mesh>) -> Self {
        let observed = mesh.observed.clone();
        let codec = GossipCodec::new(mesh.me.clone(), observed.clone());
        let foca = Foca::new(mesh.me.clone(), config(&mesh.timings), mesh.rng(b"gossip"), codec);
        Self {
            foca,
            requests: AccumulatingRuntime::new(),
            timers: Timers::default(),
            observed,
            rng: mesh.rng(b"announce"),
            announce_at: Instant::now() + mesh.timings.announce_every,
            mesh,
        }
    }

    /// Runs until this node leaves.
    pub(crate) async fn run(mut self, mut inputs: mpsc::Receiver<Input>) {
        loop {
            let wake_at = self.timers.next_at().map_or(self.announce_at, |at| at.min(self.announce_at));
            let mut input = tokio::select! {
                input = inputs.recv() => input,
                () = sleep_until(wake_at) => inputs.try_recv().ok(),
            };
            let mut left = PACKETS_A_TURN;
            while let Some(next) = input {
                if let Input::Leave(done) = next {
                    return self.leave(done);
                }
                self.handle(next);
                left -= 1;
                input = if left > 0 { inputs.try_recv().ok() } else { None };
            }
            self.fire_timers();
        }
    }

    fn handle(&mut self, input: Input) {
        let result = match input {
            Input::Packet(packet) => self.foca.handle_data(&packet, &mut self.requests),
            Input::LinkUp(peer) if self.is_active(&peer) => Ok(()),
            Input::LinkUp(peer) => self.foca.announce(peer, &mut self.requests),
            Input::Leave(_) => Ok(()),
        };
        self.carry_out(result);
    }

    fn fire_timers(&mut self) {
        let now = Instant::now();
        while let Some(timer) = self.timers.pop_due(now) {
            if self.is_refuted(&timer) {
                // foca would tell the member that it is down all the same, and the member would warn and rejoin.
                continue;
            }
            if let Timer::RemoveDown(member) = &timer {
                if self.mesh.inbound.belongs_to_cluster(member.key) {
                    // Only gossip knows its address, and a partition may last longer.
                    self.timers.set(now, self.mesh.timings.forget_after, timer);
                    continue;
                }
                self.observed.lock().known.remove(&member.id);
            }
            let result = self.foca.handle_timer(timer, &mut self.requests);
            self.carry_out(result);
        }
        if now >= self.announce_at {
            self.announce_at = now + self.mesh.timings.announce_every;
            self.announce_to_seeds();
            self.announce_to_down_members();
        }
    }

    /// Returns whether a timer belongs to a suspicion to which the member has objected in time.
    fn is_refuted(&self, timer: &Timer<Member>) -> bool {
        let Timer::ChangeSuspectToDown { member_id, incarnation, .. } = timer else { return false };
        self.foca.iter_members().any(|member| member.id() == member_id && member.incarnation() > *incarnation)
    }

    /// Asks two seeds for the other nodes, even if this node believes that the seeds are down.
    fn announce_to_seeds(&mut self) {
        let mut seeds = self.mesh.seeds.members();
        seeds.retain(|seed| self.mesh.links.is_open(seed.key));
        for seed in seeds.into_iter().sample(&mut self.rng, ANNOUNCE_TO) {
            let result = self.foca.announce(seed, &mut self.requests);
            self.carry_out(result);
        }
    }

    /// Asks two members that are down for the other nodes. Without this, the parts of a cluster would stay apart after a
    /// partition until a seed returns.
    fn announce_to_down_members(&mut self) {
        let down = self.foca.iter_membership_state().filter(|member| member.state() == State::Down);
        // The address of a node that has left the cluster may belong to another program by now.
        let may_return =
            |member: &&Member| self.mesh.links.is_open(member.key) || self.mesh.inbound.belongs_to_cluster(member.key);
        let chosen = down.map(foca::Member::id).filter(may_return).cloned().sample(&mut self.rng, ANNOUNCE_TO);

        for member in chosen {
            if self.mesh.links.is_open(member.key) {
                let result = self.foca.announce(member, &mut self.requests);
                self.carry_out(result);
            } else {
                // The announcement follows when the link is up.
                self.mesh.spawn(look_for(self.mesh.clone(), member));
            }
        }
    }

    fn leave(mut self, done: oneshot::Sender<()>) {
        let result = self.foca.leave_cluster(&mut self.requests);
        self.carry_out(result);
        // This fails if the caller no longer waits.
        let _ = done.send(());
    }

    /// Carries out everything that foca requested in one step.
    fn carry_out(&mut self, result: Result<(), Error>) {
        if let Err(error) = result {
            self.mesh.gossip_errors.fetch_add(1, Ordering::Relaxed);
            self.mesh.failures.log("membership", "a step of the membership protocol failed", &error);
        }
        let now = Instant::now();
        while let Some((mut after, timer)) = self.requests.to_schedule() {
            if let Timer::ChangeSuspectToDown { member_id, .. } = &timer {
                // The suspect needs a round trip to object, and the link may still be slowing down. Without this time, a
                // node with slow links would tell the whole cluster that its healthy peers are down.
                after += 2 * self.mesh.round_trips.to(member_id.key).cautious();
            }
            self.timers.set(now, after, timer);
        }
        while let Some((to, packet)) = self.requests.to_send() {
            let sent = self.mesh.links.send(to.key, Lane::Control, Kind::GOSSIP, |out| out.extend_from_slice(&packet));
            if let Err(error) = sent {
                tracing::trace!(
                    target: "casty::net::membership::task",
                    peer = %label(&to),
                    error = %line(&error),
                    "a packet of the membership protocol was not sent"
                );
            }
        }
        let mut changed = false;
        while let Some(notification) = self.requests.to_notify() {
            changed |= self.is_change(&notification);
            if matches!(notification, OwnedNotification::Rejoin(_)) {
                // Nodes that rejoin at the same moment ignore each other's news, which are addressed to their old identities.
                self.announce_at = self.announce_at.min(now + self.mesh.timings.gossip_every);
            }
        }
        if changed {
            self.publish();
        }
        let (newer, reported_alive) = {
            let mut observed = self.observed.lock();
            (observed.newer_self.take(), std::mem::take(&mut observed.reported_alive))
        };
        if let Some(newer) = newer {
            self.mesh.supersede(&newer);
        }
        self.introduce_missed(reported_alive);
    }

    /// Dials the members that others report as alive and this node does not. If two nodes have declared each other
    /// down, they cannot learn this from nodes that joined later. They can only notify each other on a direct link, and
    /// then both rejoin.
    fn introduce_missed(&self, reported_alive: Vec<Member>) {
        let missed =
            reported_alive.into_iter().filter(|member| member.id != self.mesh.me.id && !self.is_active(member));
        for member in missed {
            self.mesh.with_peers(|peers| peers.introduce(member, Instant::now()));
        }
    }

    fn is_change(&self, notification: &OwnedNotification<Member>) -> bool {
        match notification {
            OwnedNotification::Rejoin(me) => {
                tracing::warn!(
                    target: "casty::net::membership::task",
                    me = %label(&me),
                    "this node was declared down and has rejoined; check its load and its network"
                );
                // Or the others know a later incarnation. Then the seeds say so.
                self.mesh.seeds.ask_again();
                false
            }
            OwnedNotification::Defunct | OwnedNotification::Active | OwnedNotification::Idle => false,
            _ => true,
        }
    }

    /// Publishes the new list of members, adjusts the links, and reports the changes to the layers above.
    fn publish(&self) {
        let mut alive: Vec<Member> = self.foca.iter_members().map(|member| member.id().clone()).collect();
        alive.push(self.mesh.me.clone());
        let after: Arc<[Member]> = sorted(alive).into();
        let before = self.mesh.view.send_replace(after.clone());
        self.mesh.with_peers(|peers| peers.set_alive(&after));
        for member in gone(&before, &after) {
            tracing::debug!(target: "casty::net::membership::task", member = %label(&member), "member down");
            self.mesh.notify(PeerEvent::MemberDown(member.clone()));
        }
        for member in joined(&before, &after) {
            tracing::debug!(target: "casty::net::membership::task", member = %label(&member), "member up");
            self.mesh.notify(PeerEvent::MemberUp(member.clone()));
        }
        moved(&before, &after).for_each(|member| self.mesh.notify_of_address(member));
    }

    /// Returns whether the peer is a member with this bump or a higher one. The bump matters because another process
    /// may have continued the incarnation.
    fn is_active(&self, peer: &Member) -> bool {
        self.foca.iter_members().any(|member| member.id().key == peer.key && member.id().bump >= peer.bump)
    }
}
