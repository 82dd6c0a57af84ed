//! The table of peers with which this node maintains links. The table does no I/O: it decides what to do, and its
//! callers do it.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::handshake::{AcceptedConnection, DialledConnection, Reader, Writer};
use crate::base::{NodeKey, StableMap, label};
use crate::net::limits::PEERS_MAX;
use crate::net::wire::{Member, Reason, Terms};

/// How long this node tries to open a link with a peer that was introduced but is not a member.
pub(super) const INTRODUCED_FOR: Duration = Duration::from_secs(5);

const TOO_MANY: Reason = Reason::TooManyPeers { max: PEERS_MAX as u32 };

/// The peers that this node knows.
pub(crate) struct PeerTable {
    me: Member,
    /// Ends all admitted links.
    stop: CancellationToken,
    peers: StableMap<NodeKey, Peer>,
}

/// An incoming link that was admitted.
pub(super) struct Admitted {
    /// Ends the link.
    pub(super) cut: CancellationToken,
    /// Must be cancelled when the link has ended.
    pub(super) ended: CancellationToken,
    /// The link that this one replaces. It must end before the new link begins.
    pub(super) replaced: Option<Incoming>,
    /// Receives the connection of the bulk lane when it arrives.
    pub(super) bulk: oneshot::Receiver<Connection>,
}

/// A connection after its handshake.
pub(super) struct Connection {
    pub(super) terms: Terms,
    pub(super) reader: Reader,
    pub(super) writer: Writer,
}

impl From<DialledConnection> for Connection {
    fn from(DialledConnection { terms, reader, writer, .. }: DialledConnection) -> Self {
        Self { terms, reader, writer }
    }
}

impl From<AcceptedConnection> for Connection {
    fn from(accepted: AcceptedConnection) -> Self {
        Self { terms: accepted.terms(), reader: accepted.reader, writer: accepted.writer }
    }
}

/// An incoming link, with the means to end it and to wait for its end.
pub(super) struct Incoming {
    nonce: u64,
    /// Passes on the connection of the bulk lane. `None` after it has arrived.
    bulk: Option<oneshot::Sender<Connection>>,
    pub(super) cut: CancellationToken,
    pub(super) ended: CancellationToken,
}

/// A peer with which this node should have a link.
pub(super) struct Target {
    pub(super) member: Member,
    /// Whether this node dials. Otherwise the peer does.
    pub(super) dials: bool,
    /// Notified when this node should try again at once.
    pub(super) wake: Arc<Notify>,
    /// Ends the outgoing link.
    pub(super) cut: CancellationToken,
}

struct Peer {
    member: Member,
    /// Whether the membership protocol reports the peer as alive.
    alive: bool,
    /// After an introduction, the peer is wanted until this time, even if it is not alive.
    introduced_until: Option<Instant>,
    incoming: Option<Incoming>,
    /// Whether a task maintains the link with the peer.
    kept: bool,
    /// Whether this node introduces itself to the peer at the moment.
    introducing: bool,
    wake: Arc<Notify>,
    cut: CancellationToken,
}

impl PeerTable {
    /// Creates an empty table. All links end when `stop` is cancelled.
    pub(crate) fn new(me: Member, stop: CancellationToken) -> Self {
        Self { me, stop, peers: StableMap::default() }
    }

    /// Adds a peer that was found at an address, was reported by another node, or introduced itself.
    pub(crate) fn introduce(&mut self, member: Member, now: Instant) {
        if let Some(peer) = self.entry(member) {
            peer.introduced_until = Some(now + INTRODUCED_FOR);
            peer.wake.notify_one();
        }
    }

    /// Adds a peer that has introduced itself, and has answered at its address.
    ///
    /// A node that starts on an old copy of its directory has a lower bump than an earlier process. It needs a link to find that out.
    pub(super) fn meet(&mut self, member: Member, now: Instant) {
        if let Some(peer) = self.peers.get_mut(&member.key).filter(|peer| !peer.alive) {
            peer.member = member.clone();
        }
        self.introduce(member, now);
    }

    /// Returns whether this node dials the peer. Of two nodes, the one with the smaller key dials.
    pub(super) fn dials(&self, peer: NodeKey) -> bool {
        self.me.key < peer
    }

    /// Sets the members that are believed to be alive. Ends the links with earlier incarnations of these members,
    /// because such a process has no other way to learn that it was replaced.
    pub(crate) fn set_alive(&mut self, alive: &[Member]) {
        for peer in self.peers.values_mut() {
            peer.alive = false;
        }
        for member in alive {
            if let Some(peer) = self.entry(member.clone()) {
                peer.alive = true;
            }
        }
        for peer in self.peers.values().filter(|peer| !peer.alive) {
            let replaced = |new: &Member| new.id == peer.member.id && new.incarnation > peer.member.incarnation;
            if alive.iter().any(replaced) {
                peer.cut.cancel();
                peer.incoming.iter().for_each(|incoming| incoming.cut.cancel());
            }
        }
        self.forget_idle();
    }

    /// Admits a new incoming link.
    pub(super) fn admit(&mut self, member: Member, nonce: u64) -> Result<Admitted, Reason> {
        self.check_link(&member, nonce)?;
        let (cut, ended) = (self.stop.child_token(), CancellationToken::new());
        let peer = self.entry(member).ok_or(TOO_MANY)?;
        let (bulk_sender, bulk) = oneshot::channel();
        let incoming = Incoming { nonce, bulk: Some(bulk_sender), cut: cut.clone(), ended: ended.clone() };
        let replaced = peer.incoming.replace(incoming);
        Ok(Admitted { cut, ended, replaced, bulk })
    }

    /// Returns the sender that passes the connection of a bulk lane to its link. The nonce must be that of the current
    /// link, and the link must not have a bulk lane yet.
    pub(super) fn attach(&mut self, key: NodeKey, nonce: u64) -> Result<oneshot::Sender<Connection>, Reason> {
        let incoming = self.peers.get_mut(&key).and_then(|peer| peer.incoming.as_mut());
        let incoming = incoming.filter(|incoming| incoming.nonce == nonce);
        incoming.and_then(|incoming| incoming.bulk.take()).ok_or(Reason::StaleLink)
    }

    /// Returns an error if a link could not be [admitted](Self::admit) now.
    pub(super) fn check_link(&self, member: &Member, nonce: u64) -> Result<(), Reason> {
        self.check_incarnation(member)?;
        if self.dials(member.key) {
            return Err(Reason::WrongDialler);
        }
        match self.peers.get(&member.key) {
            None if self.peers.len() >= PEERS_MAX => Err(TOO_MANY),
            Some(Peer { incoming: Some(incoming), .. }) if nonce <= incoming.nonce => Err(Reason::StaleLink),
            _ => Ok(()),
        }
    }

    /// Returns an error if a newer incarnation of the node is alive.
    pub(super) fn check_incarnation(&self, member: &Member) -> Result<(), Reason> {
        let newer =
            |peer: &&Peer| peer.alive && peer.member.id == member.id && peer.member.incarnation > member.incarnation;
        match self.peers.values().find(newer) {
            Some(peer) => {
                Err(Reason::Superseded { yours: Box::new(member.clone()), newest: Box::new(peer.member.clone()) })
            }
            None => Ok(()),
        }
    }

    /// Notes whether this node introduces itself to a peer at the moment.
    pub(super) fn set_introducing(&mut self, peer: NodeKey, introducing: bool) {
        self.peers.get_mut(&peer).into_iter().for_each(|peer| peer.introducing = introducing);
    }

    /// Refuses the check of a node that was given the address of a peer to which this node introduces itself. It may belong to
    /// another cluster, and would accept the introduction after the check.
    pub(super) fn check_address(&self, member: &Member) -> Result<(), Reason> {
        let is_taken = |peer: &Peer| peer.introducing && peer.member.addr == member.addr && peer.member.id != member.id;
        if self.peers.values().any(is_taken) { Err(Reason::Busy) } else { Ok(()) }
    }

    /// Removes the incoming link with this nonce after it has ended.
    pub(super) fn release(&mut self, key: NodeKey, nonce: u64) {
        if let Some(peer) = self.peers.get_mut(&key) {
            peer.incoming.take_if(|incoming| incoming.nonce == nonce);
        }
        self.forget_idle();
    }

    /// Returns the peers that need a link and have no task that maintains one. The caller must start a task for each of
    /// them.
    pub(crate) fn start_keeping(&mut self, now: Instant) -> Vec<NodeKey> {
        let unmaintained = self.peers.iter_mut().filter(|(_, peer)| !peer.kept && peer.is_wanted(now));
        unmaintained
            .map(|(key, peer)| {
                peer.kept = true;
                *key
            })
            .collect()
    }

    /// Returns what the task that maintains a link should do next. Returns `None` if the link is no longer wanted.
    pub(super) fn target(&mut self, key: NodeKey, now: Instant) -> Option<Target> {
        let dials = self.dials(key);
        let peer = self.peers.get_mut(&key)?;
        if peer.is_wanted(now) {
            if peer.cut.is_cancelled() {
                peer.cut = self.stop.child_token();
            }
            return Some(Target { member: peer.member.clone(), dials, wake: peer.wake.clone(), cut: peer.cut.clone() });
        }
        peer.kept = false;
        self.forget_idle();
        None
    }

    fn entry(&mut self, member: Member) -> Option<&mut Peer> {
        if member.key == self.me.key {
            return None;
        }
        let full = self.peers.len() >= PEERS_MAX;
        if full && !self.peers.contains_key(&member.key) {
            tracing::debug!(
                target: "casty::net::transport::peers",
                member = %label(&member),
                known = self.peers.len(),
                "a peer was ignored: the peer table is full"
            );
            return None;
        }
        let new = || Peer {
            member: member.clone(),
            alive: false,
            introduced_until: None,
            incoming: None,
            kept: false,
            introducing: false,
            wake: Arc::default(),
            cut: self.stop.child_token(),
        };
        let peer = self.peers.entry(member.key).or_insert_with(new);
        // The same incarnation may have moved to another address.
        if member.bump >= peer.member.bump {
            peer.member = member;
        }
        Some(peer)
    }

    fn forget_idle(&mut self) {
        self.peers.retain(|_, peer| peer.kept || peer.alive || peer.incoming.is_some());
    }
}

impl Peer {
    /// Returns whether this node should have a link with the peer: while it is a member, and for a while after its
    /// introduction.
    fn is_wanted(&self, now: Instant) -> bool {
        self.alive || self.introduced_until.is_some_and(|until| now < until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::wire::Role;

    fn member(id: &str, incarnation: u64) -> Member {
        Member::new(id.into(), incarnation, "127.0.0.1:1", Role::Replica)
    }

    /// Returns a node that all others dial.
    fn me() -> Member {
        Member { key: NodeKey(u64::MAX), ..member("me", 1) }
    }

    fn table() -> PeerTable {
        PeerTable::new(me(), CancellationToken::new())
    }

    #[test]
    fn one_task_maintains_the_link_with_a_member_until_it_is_down() {
        let (mut table, now, a) = (table(), Instant::now(), member("a", 1));
        table.set_alive(&[me(), a.clone()]);
        assert_eq!(table.start_keeping(now), [a.key]);
        assert_eq!(table.start_keeping(now), []);
        assert!(table.target(a.key, now).is_some());
        table.set_alive(&[me()]);
        assert!(table.target(a.key, now).is_none());
        assert!(table.peers.is_empty());
    }

    #[test]
    fn a_peer_with_a_lower_bump_is_dialled_at_its_new_address_once_its_earlier_process_is_down() {
        let mut table = table();
        let now = Instant::now();
        let earlier = Member { bump: 9, ..member("a", 1) };
        let reverted = Member { addr: "127.0.0.1:2".to_owned(), ..member("a", 1) };
        table.set_alive(&[me(), earlier.clone()]);
        table.start_keeping(now);

        table.meet(reverted.clone(), now);
        assert_eq!(table.target(earlier.key, now).unwrap().member, earlier);
        table.set_alive(&[me()]);
        table.meet(reverted.clone(), now);
        assert_eq!(table.target(earlier.key, now).unwrap().member, reverted);
    }

    #[test]
    fn an_introduced_peer_is_dialled_for_a_while() {
        let (mut table, now, a) = (table(), Instant::now(), member("a", 1));
        table.introduce(a.clone(), now);
        table.introduce(me(), now);
        assert_eq!(table.start_keeping(now), [a.key]);
        assert!(table.target(a.key, now + INTRODUCED_FOR / 2).is_some());
        assert!(table.target(a.key, now + INTRODUCED_FOR).is_none());
    }

    #[test]
    fn a_node_at_the_address_of_a_peer_cannot_accept_the_introduction_to_that_peer() {
        let (mut table, a) = (table(), member("a", 1));
        table.introduce(a.clone(), Instant::now());
        assert_eq!(table.check_address(&member("b", 1)), Ok(()));
        table.set_introducing(a.key, true);
        assert_eq!(table.check_address(&member("b", 1)), Err(Reason::Busy));
        assert_eq!(table.check_address(&member("a", 2)), Ok(()), "the peer has restarted");
        table.set_introducing(a.key, false);
        assert_eq!(table.check_address(&member("b", 1)), Ok(()));
    }

    #[test]
    fn a_member_that_moved_is_dialled_at_its_new_address_despite_older_information() {
        let (mut table, now, a) = (table(), Instant::now(), member("a", 1));
        let moved = Member { bump: 9, addr: "127.0.0.1:2".to_owned(), ..a.clone() };
        table.set_alive(std::slice::from_ref(&a));
        table.admit(moved.clone(), 4).unwrap();
        assert_eq!(table.target(a.key, now).unwrap().member, moved);
        table.set_alive(std::slice::from_ref(&a));
        table.introduce(a.clone(), now);
        assert_eq!(table.target(a.key, now).unwrap().member, moved);
    }

    #[test]
    fn a_newer_link_replaces_an_older_one_and_never_the_reverse() {
        let (mut table, a) = (table(), member("a", 1));
        assert!(table.admit(a.clone(), 4).unwrap().replaced.is_none());
        assert!(table.admit(a.clone(), 6).unwrap().replaced.is_some());
        assert_eq!(table.admit(a.clone(), 5).err(), Some(Reason::StaleLink));
        table.release(a.key, 4);
        assert_eq!(table.peers.len(), 1, "link 6 is still open");
        table.release(a.key, 6);
        assert!(table.peers.is_empty());
    }

    #[test]
    fn a_bulk_lane_is_accepted_once_and_only_for_the_current_link() {
        let (mut table, a) = (table(), member("a", 1));
        assert_eq!(table.attach(a.key, 4).err(), Some(Reason::StaleLink));
        let older = table.admit(a.clone(), 4).unwrap();
        let _newer = table.admit(a.clone(), 6).unwrap();
        assert_eq!(table.attach(a.key, 4).err(), Some(Reason::StaleLink));
        assert!(table.attach(a.key, 6).is_ok());
        assert_eq!(table.attach(a.key, 6).err(), Some(Reason::StaleLink));
        drop(older);
    }

    #[test]
    fn links_with_an_earlier_incarnation_of_a_member_are_cut_and_refused() {
        let (mut table, now) = (table(), Instant::now());
        let (old, new) = (member("a", 1), member("a", 2));
        table.set_alive(std::slice::from_ref(&old));
        table.start_keeping(now);
        let incoming = table.admit(old.clone(), 1).unwrap();
        let outgoing = table.target(old.key, now).unwrap();
        table.set_alive(std::slice::from_ref(&new));
        assert!(incoming.cut.is_cancelled() && outgoing.cut.is_cancelled());
        assert_eq!(
            table.admit(old.clone(), 2).err(),
            Some(Reason::Superseded { yours: Box::new(old), newest: Box::new(new) })
        );
    }

    #[test]
    fn the_size_of_the_table_is_limited() {
        let mut table = table();
        for n in 0..PEERS_MAX {
            table.admit(member(&n.to_string(), 1), 1).unwrap();
        }
        assert!(matches!(table.admit(member("one more", 1), 1), Err(Reason::TooManyPeers { .. })));
    }
}
