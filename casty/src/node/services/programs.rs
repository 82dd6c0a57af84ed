//! Tells the peers the build of this node, and what its program can run, so that leaders can pass on what they cannot handle.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::base::NodeKey;
use crate::entity::{AnnouncedBuild, AnnouncedProgram, EntityTypes};
use crate::net::Role;
use crate::node::cluster::replicas::Replicas;
use crate::node::control::ControlMessage;
use crate::node::core::Core;
use crate::node::peers::Capability;

/// Announces the program of this node on each new link, and whenever it changes.
pub(crate) struct ProgramExchange {
    core: Arc<Core>,
    entity_types: EntityTypes,
    replicas: Arc<Replicas>,
    /// The last announcement. It is locked while one is sent, so that the peers get them in order.
    announced: Mutex<Option<AnnouncedProgram>>,
    announced_build: Mutex<Option<AnnouncedBuild>>,
}

impl ProgramExchange {
    pub(crate) fn new(core: Arc<Core>, entity_types: EntityTypes, replicas: Arc<Replicas>) -> Arc<Self> {
        Arc::new(Self { core, entity_types, replicas, announced: Mutex::default(), announced_build: Mutex::default() })
    }

    /// Announces the program to all peers if it has changed, and otherwise to the peer with a new link.
    pub(crate) fn announce(&self, new_peer: Option<NodeKey>) {
        // The build comes first, because it decides whether a peer yields to the program.
        self.announce_build(new_peer);
        let links = self.core.links();
        let holds_replicas = links.cluster().is_some_and(|cluster| cluster.me().role == Role::Replica);
        let mut announced = self.announced.lock();
        let serves = holds_replicas && !self.replicas.cannot_serve() && !self.core.readiness().declines_to_lead();
        let program = AnnouncedProgram { outline: self.entity_types.outline(), serves };
        if announced.as_ref() != Some(&program) {
            self.entity_types.programs().set_own(program.outline.clone());
            *announced = Some(program.clone());
            links.control_all_with(Capability::Programs, &ControlMessage::Program(program.clone()));
        }
        // A peer may have a link before it is a member.
        if let Some(peer) = new_peer.filter(|peer| links.supports(*peer, Capability::Programs)) {
            links.control(peer, &ControlMessage::Program(program));
        }
    }

    fn announce_build(&self, new_peer: Option<NodeKey>) {
        let links = self.core.links();
        let mut announced = self.announced_build.lock();
        let build = self.entity_types.steering().own();
        if announced.as_ref() != Some(&build) {
            *announced = Some(build.clone());
            links.control_all_with(Capability::Builds, &ControlMessage::Build(build.clone()));
        }
        if let Some(peer) = new_peer.filter(|peer| links.supports(*peer, Capability::Builds)) {
            links.control(peer, &ControlMessage::Build(build));
        }
    }

    /// Returns whether another node should lead, because its program can do more, or may be able to.
    pub(crate) fn prefers_other_leader(&self) -> bool {
        let is_silent = self.core.links().members().iter().any(|member| {
            member.key != self.core.me()
                && self.core.reaches(member.key)
                && !self.entity_types.programs().has_heard(member.key)
        });
        self.entity_types.prefers_other_leader(is_silent)
    }
}
