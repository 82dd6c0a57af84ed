//! The state of the simulated network.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use rand::SeedableRng;
use rand::rngs::StdRng;

use super::dial::Dial;
use super::links::{Host, Links};
use super::pipe::{Pipe, Segment};
use super::traffic::Traffic;
use crate::base::StableMap;
use crate::testkit::sim::clock::SimClock;
use crate::testkit::sim::trace::Trace;

/// How many connections may wait to be accepted at one address. Further ones are refused.
const BACKLOG: usize = 128;

/// The simulated network with all its connections.
pub(in crate::testkit::sim) struct Network {
    pub(super) clock: Arc<SimClock>,
    trace: Arc<Trace>,
    state: Mutex<State>,
}

pub(super) struct State {
    pub(super) rng: StdRng,
    pub(super) links: Links,
    pub(super) traffic: Traffic,
    /// Hosts without power. They send nothing, so their peers do not see their connections close.
    pub(super) powered_off: BTreeSet<Host>,
    pub(super) listeners: StableMap<String, Listening>,
    pub(super) dials: BTreeMap<u64, Dial>,
    pub(super) connections: BTreeMap<u64, Connection>,
    next: u64,
}

/// The state of a listening socket.
pub(super) struct Listening {
    pub(super) host: Host,
    pub(super) backlog: VecDeque<(u64, Host)>,
    pub(super) waiting: Option<Waker>,
}

/// A connection. The first pipe leads from the host that opened the connection, the second one back to it.
pub(super) struct Connection {
    pub(super) pipes: [Pipe; 2],
    /// Whether the stream at each end was dropped.
    pub(super) dropped: [bool; 2],
}

impl Network {
    pub(in crate::testkit::sim) fn new(clock: Arc<SimClock>, trace: Arc<Trace>, seed: u64) -> Arc<Self> {
        let state = State {
            rng: StdRng::seed_from_u64(seed),
            links: Links::default(),
            traffic: Traffic::default(),
            powered_off: BTreeSet::new(),
            listeners: StableMap::default(),
            dials: BTreeMap::new(),
            connections: BTreeMap::new(),
            next: 0,
        };
        Arc::new(Self { clock, trace, state: Mutex::new(state) })
    }

    /// Replaces the state of the links between the hosts.
    pub(in crate::testkit::sim) fn set_links(&self, links: Links) {
        self.lock().links = links;
    }

    /// Returns the bytes that were sent from one host to another since the last call.
    #[cfg(feature = "sim")]
    pub(in crate::testkit::sim) fn take_counts(&self) -> StableMap<(Host, Host), u64> {
        self.lock().traffic.take_counts()
    }

    /// Breaks every connection between two hosts.
    pub(in crate::testkit::sim) fn break_connections(&self, a: Host, b: Host) {
        for connection in self.lock().connections.values_mut() {
            let [pipe, _] = &connection.pipes;
            if [(a, b), (b, a)].contains(&(pipe.from, pipe.to)) {
                connection.reset();
            }
        }
    }

    /// Closes all connections of a host whose process was killed, as the operating system would.
    ///
    /// Must be called before the runtime of the process is dropped. Dropping the runtime closes the streams in an order that can
    /// differ between two runs with the same seed.
    pub(in crate::testkit::sim) fn end_process(&self, host: Host) {
        let (now, mut state) = (self.clock.now(), self.lock());
        let State { rng, links, connections, .. } = &mut *state;
        for Connection { pipes, dropped } in connections.values_mut() {
            for (pipe, dropped) in pipes.iter_mut().zip(dropped) {
                if pipe.from == host && !*dropped && !pipe.is_closing() {
                    pipe.end(now + links.latency(pipe.from, pipe.to, rng));
                }
            }
        }
    }

    /// Cuts the power of a host. Its sockets are lost, and its peers are not notified.
    pub(in crate::testkit::sim) fn power_off(&self, host: Host) {
        let mut state = self.lock();
        state.powered_off.insert(host);
        state.listeners.retain(|_, listening| listening.host != host);
    }

    /// Restores the power of a host. The host has lost its connections, so a peer that still sends on one gets a reset.
    pub(in crate::testkit::sim) fn power_on(&self, host: Host) {
        self.lock().powered_off.remove(&host);
    }

    /// Delivers everything that is due and completes the connection attempts that are due.
    pub(in crate::testkit::sim) fn deliver(&self) {
        let (now, mut state) = (self.clock.now(), self.lock());
        state.finish_dials(now);
        state.traffic.wake_writers();
        let State { links, powered_off, connections, .. } = &mut *state;
        for (id, connection) in connections.iter_mut() {
            for direction in 0..2 {
                let (from, to) = connection.endpoints(direction);
                if connection.pipes[direction].has_data_in_transit()
                    && links.is_open(from, to)
                    && !powered_off.contains(&to)
                {
                    self.deliver_direction(*id, connection, direction, now);
                }
            }
        }
        connections.retain(|_, connection| connection.dropped != [true, true] || connection.has_data_in_transit());
    }

    fn deliver_direction(&self, id: u64, connection: &mut Connection, direction: usize, now: Duration) {
        while let Some(segment) = connection.pipes[direction].next_due(now) {
            let (what, bytes) = match &segment {
                Segment::Bytes(bytes) => (b"bytes", bytes.as_slice()),
                Segment::End => (b"ended", &[][..]),
            };
            self.trace.event(&[what, &id.to_le_bytes(), &[direction as u8], bytes]);
            match segment {
                // The receiving stream was dropped, so the host resets the connection.
                Segment::Bytes(_) if connection.dropped[1 - direction] => return connection.reset(),
                segment => connection.pipes[direction].receive(segment),
            }
        }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl State {
    /// Returns a new unique number for a connection or a connection attempt.
    pub(super) fn number(&mut self) -> u64 {
        self.next += 1;
        self.next
    }

    /// Returns when data arrives that is sent now.
    pub(super) fn due(&mut self, now: Duration, from: Host, to: Host) -> Duration {
        now + self.links.latency(from, to, &mut self.rng)
    }

    /// Opens a connection to an address.
    ///
    /// # Errors
    ///
    /// Returns `ConnectionRefused` if no socket listens there or its backlog is full.
    pub(super) fn connect(&mut self, from: Host, address: &str) -> io::Result<u64> {
        let id = self.number();
        let refused = || io::Error::from(io::ErrorKind::ConnectionRefused);
        let listening = self.listeners.get_mut(address).filter(|listening| listening.backlog.len() < BACKLOG);
        let listening = listening.ok_or_else(refused)?;
        listening.backlog.push_back((id, from));
        if let Some(waker) = listening.waiting.take() {
            waker.wake();
        }
        let to = listening.host;
        self.connections
            .insert(id, Connection { pipes: [Pipe::new(from, to), Pipe::new(to, from)], dropped: [false; 2] });
        Ok(id)
    }
}

impl Connection {
    /// Returns the sender and the receiver of one direction.
    fn endpoints(&self, direction: usize) -> (Host, Host) {
        (self.pipes[direction].from, self.pipes[direction].to)
    }

    fn has_data_in_transit(&self) -> bool {
        self.pipes.iter().any(Pipe::has_data_in_transit)
    }

    pub(super) fn reset(&mut self) {
        self.pipes.iter_mut().for_each(Pipe::reset);
    }
}
