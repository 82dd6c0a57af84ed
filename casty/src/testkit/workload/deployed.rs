//! The shelves and the tellers on real processes, through a series of rollouts.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join3;
use tokio::time::sleep;

use super::objects::teller::{edited, first};
use super::{Shelves, Surroundings, Tellers, Witness};
use crate::entity::EntityTypeError;
use crate::node::{Node, NodeConfig};

/// How often the faults that handlers have noticed are reported. A killed process takes the latest ones with it.
const REPORT_PERIOD: Duration = Duration::from_millis(50);

/// The part of the workload that has maps, indexes and flows, for one real process. The cluster must not lose answered writes.
///
/// Its programs are rolled out in the order of their numbers. The second one adds a map and an index, and edits a flow so that all runs get
/// stuck. The third one undoes that, and the fourth one adds the map and the index again. The last one changes the values of the maps.
#[derive(Clone)]
pub struct MapsAndFlows {
    shelves: Shelves,
    tellers: Tellers,
    report: Arc<dyn Fn(String) + Send + Sync>,
}

impl MapsAndFlows {
    /// The number of the last program. It can follow any other one.
    pub const LAST_PROGRAM: usize = 4;

    /// Creates the workload of a process. `report` gets each violation that a client or a handler notices.
    pub fn new(report: impl Fn(String) + Send + Sync + 'static) -> Self {
        Self { shelves: Shelves::default(), tellers: Tellers::default(), report: Arc::new(report) }
    }

    /// Lets a node run the program with this number.
    pub fn configure(&self, config: NodeConfig, program: usize) -> NodeConfig {
        let shelves = Shelves::programs()[program.min(Self::LAST_PROGRAM)].clone();
        let program = if program == 1 { shelves.and::<edited::Teller>() } else { shelves.and::<first::Teller>() };
        self.tellers.configure(config).program(program)
    }

    /// Starts the entity types on a node.
    ///
    /// # Errors
    ///
    /// Fails if the cluster refuses the node's program.
    pub async fn start(&self, node: &Node) -> Result<(), EntityTypeError> {
        super::shelves::start(node).await?;
        super::baskets::Baskets::start(node).await?;
        super::tellers::start(node).await.map(drop)
    }

    /// Runs a client of the maps and indexes and one of the flows, until their surroundings stop them.
    pub async fn run<S: Surroundings + Sync>(self, node: Node, surroundings: impl Fn() -> S) {
        let client = || self.client(&node, surroundings());
        let reporter = client();
        let reports = async {
            while reporter.goes_on() {
                sleep(REPORT_PERIOD).await;
                for fault in self.tellers.take_faults() {
                    reporter.violates("each step of a flow takes effect once", fault);
                }
            }
        };
        join3(self.shelves.clone().run(client()), self.tellers.clone().run(client()), reports).await;
    }

    /// Waits until all flows have ended, and checks them, the maps and the indexes. Returns the number of transfers that flows have made
    /// or undone. All clients must have ended, and all nodes must run the last program.
    ///
    /// # Errors
    ///
    /// Returns the broken guarantee, or the work that has not ended.
    pub async fn check<S: Surroundings + Sync>(
        self,
        node: Node,
        surroundings: impl Fn() -> S,
    ) -> Result<usize, String> {
        let client = || self.client(&node, surroundings());
        Shelves::check(client()).await?;
        Shelves::check_swept(client()).await?;
        self.tellers.clone().check(client()).await
    }

    fn client<S>(&self, node: &Node, surroundings: S) -> OnProcess<S> {
        OnProcess { workload: self.clone(), node: node.clone(), surroundings }
    }
}

impl fmt::Debug for MapsAndFlows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MapsAndFlows").finish_non_exhaustive()
    }
}

/// A client in a real process. Other processes fail at any time.
struct OnProcess<S> {
    workload: MapsAndFlows,
    node: Node,
    surroundings: S,
}

impl<S: Surroundings> Surroundings for OnProcess<S> {
    fn number(&self) -> u64 {
        self.surroundings.number()
    }

    fn now(&self) -> Duration {
        self.surroundings.now()
    }

    fn ran(&self) -> Duration {
        self.surroundings.ran()
    }

    fn random(&mut self, range: Range<u64>) -> u64 {
        self.surroundings.random(range)
    }

    fn goes_on(&self) -> bool {
        self.surroundings.goes_on() && !self.node.is_closed()
    }
}

impl<S: Surroundings + Sync> Witness for OnProcess<S> {
    fn node(&self) -> &Node {
        &self.node
    }

    fn violates(&self, promise: &str, how: String) {
        (self.workload.report)(format!("{promise}: {how}"));
    }

    fn has_seen_failures(&self) -> bool {
        true
    }

    fn may_miss_writes(&self) -> bool {
        false
    }

    fn is_restored(&self) -> bool {
        false
    }
}
