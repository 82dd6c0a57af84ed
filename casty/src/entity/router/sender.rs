//! Sends the frames of a router.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::base::{Lineage, NodeKey};
use crate::entity::meters::RequestMeters;
use crate::entity::protocol::{Call, RegionMessage, Request};
use crate::entity::{FrameTransport, Regions, Tracer};
use crate::net::wire::Kind;

/// The way of a frame to another node. Only frames that take the same way keep their order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Way {
    /// The link of a node, or the gateway of a client.
    #[default]
    Link,
    /// The direct connection of a client.
    Direct,
}

/// Sends frames to regions on this node and on peers.
pub(super) struct FrameSender {
    pub(super) me: NodeKey,
    pub(super) transport: Arc<dyn FrameTransport>,
    regions: Arc<Regions>,
    counter: AtomicU64,
    pub(super) meters: RequestMeters,
    tracer: Option<Tracer>,
}

impl FrameSender {
    pub(super) fn new(
        me: NodeKey,
        transport: Arc<dyn FrameTransport>,
        regions: Arc<Regions>,
        meters: RequestMeters,
        tracer: Option<Tracer>,
    ) -> Self {
        Self { me, transport, regions, counter: AtomicU64::new(0), meters, tracer }
    }

    /// Returns the shortest way to a node.
    pub(super) fn way_to(&self, node: NodeKey) -> Way {
        if self.transport.is_direct(node) { Way::Direct } else { Way::Link }
    }

    /// Sends a frame to the region on `to`. Returns `false` if the frame did not leave.
    pub(super) fn send(&self, to: NodeKey, way: Way, mut frame: RegionMessage) -> bool {
        if to == self.me {
            let Some(region) = self.regions.get(frame.group) else { return false };
            self.trace(&mut frame);
            region.deliver(self.me, frame);
            return true;
        }
        if let Call::Request(Request { lineage, .. }) = &mut frame.what
            && !lineage.is_empty()
        {
            // An earlier release gets only the parts that it can read.
            if !self.transport.reads_traces(to) {
                *lineage = Lineage::from(lineage.to_callers().filter(|_| self.transport.is_later(to)));
            } else if lineage.context().caller().is_some() && !self.transport.reads_caller_names(to) {
                *lineage = Lineage::new(lineage.to_callers(), lineage.context().called_by(""), None);
            } else if lineage.is_send() && !self.transport.reads_sends(to) {
                *lineage = std::mem::take(lineage).sent(false);
            }
        }
        match way {
            Way::Link => self.transport.post(to, Kind::ENTITY, &mut |out| frame.encode(out)),
            Way::Direct => self.transport.post_directly(to, &mut |out| frame.encode(out)),
        }
    }

    #[inline]
    pub(super) fn trace(&self, frame: &mut RegionMessage) {
        if let (Some(tracer), Call::Request(request)) = (&self.tracer, &mut frame.what)
            && request.lineage.context().trace().is_some()
        {
            tracer.serve(frame.session.entity_type, request);
        }
    }

    /// Returns a counter that is higher than all earlier ones.
    pub(super) fn next_counter(&self) -> u64 {
        self.counter.fetch_add(1, Ordering::Relaxed) + 1
    }
}
