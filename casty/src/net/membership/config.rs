//! The configuration of foca.

use std::num::{NonZeroU8, NonZeroUsize};

use foca::{Config, PeriodicParams};

use crate::net::Timings;
use crate::net::limits::GOSSIP_BYTES_MAX;

/// The number of members that are asked to probe another member, and that receive news at a time.
const FAN_OUT: usize = 3;

/// How many times a node sends the same piece of news.
const TRANSMISSIONS: u8 = 10;

pub(super) fn config(timings: &Timings) -> Config {
    let every = |frequency, members| Some(PeriodicParams { frequency, num_members: at_least_one(members) });
    Config {
        probe_period: timings.probe_every,
        probe_rtt: timings.probe_answer_max,
        num_indirect_probes: at_least_one(FAN_OUT),
        max_transmissions: NonZeroU8::MIN.saturating_add(TRANSMISSIONS - 1),
        suspect_to_down_after: timings.suspicion,
        remove_down_after: Some(timings.forget_after),
        max_packet_size: at_least_one(GOSSIP_BYTES_MAX),
        notify_down_members: true,
        periodic_announce: every(timings.announce_every, 1),
        // The membership task does this, because it has to dial them first, and foca would stop when this node is alone.
        periodic_announce_to_down_members: None,
        periodic_gossip: every(timings.gossip_every, FAN_OUT),
    }
}

fn at_least_one(count: usize) -> NonZeroUsize {
    NonZeroUsize::new(count).unwrap_or(NonZeroUsize::MIN)
}
