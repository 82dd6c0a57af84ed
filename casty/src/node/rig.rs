//! The lower parts of node `a`, for the tests of one service. They run no task. The test plays node `b`, and node `c` is down.

use std::sync::Arc;

use serde::de::DeserializeOwned;

use super::NodeConfig;
use super::cluster::admission::Admission;
use super::cluster::bootstrap::{Bootstrap, Charter, Founder, Terms};
use super::cluster::meta::Topology;
use super::cluster::proposals::Proposals;
use super::cluster::replicas::Replicas;
use super::core::Core;
use super::record::NodeRecord;
use super::start::assemble_core;
use crate::actor::ActorSystem;
use crate::base::{GroupId, NodeKey};
use crate::codec::decode;
use crate::entity::{EntityTypes, Regions};
use crate::net::tests::support::{self, MemoryNet, frame, mesh};
use crate::net::wire::Kind;

pub(super) struct Rig {
    pub(super) core: Arc<Core>,
    pub(super) admission: Arc<Admission>,
    pub(super) proposals: Arc<Proposals>,
    pub(super) replicas: Arc<Replicas>,
    pub(super) entity_types: EntityTypes,
    _a: support::Node,
    b: support::Node,
}

impl Rig {
    /// Starts the first process of `a`, in a cluster that these nodes have founded.
    pub(super) async fn new(founders: &[&str]) -> Self {
        Self::numbering_from(0, founders).await
    }

    /// Starts a process of `a` whose numbers begin at `first_number`.
    pub(super) async fn numbering_from(first_number: u64, founders: &[&str]) -> Self {
        let mut nodes = mesh(Arc::new(MemoryNet::default()), &["a", "b"]).await;
        let b = nodes.remove(1);
        let a = nodes.remove(0);
        let incarnation = a.cluster.me().incarnation;
        let config = NodeConfig::new("127.0.0.1:0");
        let system = ActorSystem::builder("bank").first_number(first_number).build();
        let regions = Arc::<Regions>::default();
        let entity_types = EntityTypes::new(config.effective_replication().acknowledge);
        let core = assemble_core(&config, &a.cluster, &entity_types, system, 0, config.stores.clone(), regions.clone());

        let terms = Terms { size: founders.len() as _, groups: 1, replicas: 3 };
        let founders = founders.iter().map(|&id| Founder { id: id.into(), incarnation }).collect();
        let charter = Charter::new(founders, terms);
        core.agreed().send_replace(Some(Arc::new(Topology::founded(&charter))));
        let mut bootstrap = Bootstrap::new(core.me(), terms, false);
        bootstrap.restore(charter);
        let record = NodeRecord::load(config.stores.clone(), incarnation).await.unwrap();

        let admission = Arc::new(Admission::new(core.clone(), record, bootstrap, config.seed_wait()));
        let proposals = Arc::new(Proposals::new(core.clone()));
        let replicas = Arc::new(Replicas::new(core.clone(), proposals.clone(), entity_types.clone(), regions, &config));
        Self { core, admission, proposals, replicas, entity_types, _a: a, b }
    }

    pub(super) fn b(&self) -> NodeKey {
        self.b.key()
    }

    /// Returns all groups, including the meta group.
    pub(super) fn groups(&self) -> Vec<GroupId> {
        self.core.topology().unwrap().placements().keys().copied().collect()
    }

    /// Waits for the next message of this kind that `a` sends to `b`.
    pub(super) async fn sent<M: DeserializeOwned>(&mut self, kind: Kind) -> M {
        decode(&self.b.until("a message", frame(self.core.me(), kind)).await).unwrap()
    }
}
