//! Starts state machines. The meta group places the group of a machine as soon as enough nodes have offered the machine.

use std::collections::BTreeSet;
use std::future::{Future, IntoFuture};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::access::Access;
use super::adapter::{Adapter, AnyCopy};
use super::serve::{AnyMachine, Copies};
use super::{ReplicateError, Replicated, StateMachine};
use crate::base::{GroupId, StableMap, deadline, label};
use crate::codec::Shape;
use crate::entity::allocation::Placement;
use crate::node::cluster::meta::{Command, MACHINES_MAX, Topology, Verdict};
use crate::node::cluster::placement::Reconciler;
use crate::node::cluster::proposals::Proposals;
use crate::node::cluster::replicas::Replicas;
use crate::node::core::Core;
use crate::raft::Group;

/// How long the other nodes have to start the machine.
const START_MAX: Duration = Duration::from_secs(30);

/// How long to wait for the other nodes after a majority has the machine.
const COMPANY_MAX: Duration = Duration::from_secs(1);

/// Starts a replicated state machine when you await it. [`Node::replicate`](crate::cluster::Node::replicate) returns it.
#[must_use = "nothing is replicated until it is awaited"]
pub struct Replicate<M> {
    machines: Arc<Machines>,
    name: String,
    machine: M,
    within: Duration,
}

impl<M: StateMachine> Replicate<M> {
    pub(crate) fn new(machines: Arc<Machines>, name: String, machine: M) -> Self {
        Self { machines, name, machine, within: START_MAX }
    }

    /// Sets how long to wait for the other nodes. Default: 30 s.
    pub fn within(mut self, time: Duration) -> Self {
        self.within = time;
        self
    }

    async fn start(self) -> Result<Replicated<M>, ReplicateError> {
        let Self { machines, name, machine, within } = self;
        check_commands(&name, Shape::of::<M::Command>)?;

        let taken = ReplicateError::Taken { name: name.clone() };
        let access = machines.start(name, AnyCopy::new(machine), within).await?;
        Replicated::new(access).ok_or(taken)
    }
}

/// Rejects commands with an added field. A copy that lacks the field would apply another command than the others.
fn check_commands(name: &str, shape: fn() -> Shape) -> Result<(), ReplicateError> {
    let Some(field) = shape().schema().added_field() else { return Ok(()) };
    let why = format!("its commands cannot have the added field {field}; append a variant for the new command instead");
    Err(ReplicateError::NotStarted { name: name.to_owned(), why })
}

/// The state machines of a node.
pub(crate) struct Machines {
    core: Arc<Core>,
    proposals: Arc<Proposals>,
    replicas: Arc<Replicas>,
    reconciler: Arc<Reconciler>,
    copies: Arc<Copies>,
    /// The program's access to each machine, by name.
    accesses: Mutex<StableMap<String, Arc<Access>>>,
    /// The names of the machines that the program is starting.
    starting: Mutex<BTreeSet<String>>,
    next_attempt: AtomicU64,
}

impl Machines {
    pub(crate) fn new(
        core: Arc<Core>,
        proposals: Arc<Proposals>,
        replicas: Arc<Replicas>,
        reconciler: Arc<Reconciler>,
    ) -> Arc<Self> {
        Arc::new(Self {
            copies: Copies::new(core.clone(), replicas.clone()),
            accesses: Mutex::default(),
            starting: Mutex::default(),
            next_attempt: AtomicU64::new(core.first_number()),
            core,
            proposals,
            replicas,
            reconciler,
        })
    }

    pub(crate) fn copies(&self) -> &Arc<Copies> {
        &self.copies
    }

    /// Gives a machine its group after that has started over.
    pub(crate) fn replace_group(&self, group: Arc<Group>) {
        for access in self.accesses.lock().values().filter(|access| access.group().id() == group.id()) {
            access.replace_group(group.clone());
        }
        self.copies.replace_group(group);
    }

    /// Starts a machine, or returns the running one if it has this name and type.
    fn start(
        self: Arc<Self>,
        name: String,
        copy: AnyCopy,
        within: Duration,
    ) -> BoxFuture<'static, Result<Arc<Access>, ReplicateError>> {
        async move {
            let running = self.accesses.lock().get(&name).cloned();
            if let Some(access) = running {
                if !access.copy.is_like(&copy) {
                    return Err(ReplicateError::Taken { name });
                }
                let group = access.group().id();
                if self.core.topology().is_some_and(|now| now.machine(&name) == Some(group) && now.has_begun(group)) {
                    return Ok(access);
                }
            }
            if !self.starting.lock().insert(name.clone()) {
                return Err(ReplicateError::Taken { name });
            }
            let attempt = self.next_attempt.fetch_add(1, Ordering::Relaxed);
            let mut starting = Starting { machines: self, name, attempt, succeeded: false };
            let access = starting.start(copy, within).await?;
            starting.succeeded = true;
            Ok(access)
        }
        .boxed()
    }
}

/// A machine that is being started. When it is dropped, the program can start a machine with this name again. If the start has
/// failed, the node also withdraws its offer from the cluster.
struct Starting {
    machines: Arc<Machines>,
    name: String,
    attempt: u64,
    succeeded: bool,
}

impl Starting {
    async fn start(&self, copy: AnyCopy, within: Duration) -> Result<Arc<Access>, ReplicateError> {
        let machines = &self.machines;
        let name = self.name.as_str();
        let deadline = deadline(within);
        let unavailable = || ReplicateError::Unavailable { name: name.to_owned(), after: within };
        let offer = Command::Offer { name: name.to_owned(), node: machines.core.me(), attempt: self.attempt };
        match machines.proposals.agree(&offer, deadline).await {
            Some(Verdict::Agreed) => {}
            Some(_) => return Err(ReplicateError::TooMany { name: name.to_owned(), max: MACHINES_MAX }),
            None => return Err(unavailable()),
        }
        let mut agreed = machines.core.watch_topology();
        let access = loop {
            let (id, topology) = timeout_at(deadline, self.placed(&mut agreed)).await.map_err(|_| unavailable())?;
            let changing = machines.copies.changing.lock().await;
            // The data of a group that the machine has left meanwhile may already be deleted.
            if machines.core.topology().is_some_and(|now| now.machine(name) != Some(id)) {
                continue;
            }
            let opened = open(machines, name, id, &copy, &topology).await?;
            drop(changing);
            machines.accesses.lock().insert(name.to_owned(), opened.clone());
            // If a voter of the new group leaves before the machine has begun, the machine moves to another group.
            let settled = |now: &Topology| now.machine(name) != Some(id) || now.has_begun(id);
            let now = timeout_at(deadline, agreed.wait_for(|now| now.as_deref().is_some_and(settled))).await;
            let now = now.ok().and_then(Result::ok).and_then(|now| now.clone()).ok_or_else(unavailable)?;
            if now.machine(name) == Some(id) {
                break opened;
            }
        };
        let group = access.group().id();
        let mut leadership = access.group().leadership();
        let led = timeout_at(deadline, leadership.wait_for(|now| now.leader.is_some())).await;
        led.map_err(|_| unavailable())?.map_err(|_| unavailable())?;
        // A machine that began with a bare majority cannot lose any of its nodes. The other nodes will most likely call soon.
        let whole = |topology: &Topology| topology.has_all_voters(group, &machines.reconciler.zones());
        let whole = agreed.wait_for(|now| now.as_deref().is_some_and(whole));
        if timeout_at(deadline.min(Instant::now() + COMPANY_MAX), whole).await.is_err() {
            tracing::warn!(
                target: "casty::node::services::machines::start",
                name = %label(&name),
                "a state machine has fewer voters than it could have: start it on every node"
            );
        }
        Ok(access)
    }

    /// Waits until the group of the machine has a placement.
    async fn placed(&self, agreed: &mut watch::Receiver<Option<Arc<Topology>>>) -> (GroupId, Arc<Topology>) {
        loop {
            let now = agreed.borrow_and_update().clone();
            // A topology from before the offer may still have a removed machine of the same name.
            if let Some(topology) = now
                && topology.has_offer(&self.name, self.machines.core.me(), self.attempt)
                && let Some(group) = topology.machine(&self.name)
                && topology.placements().contains_key(&group)
            {
                return (group, topology);
            }
            // The node keeps the sender, and the caller keeps the node.
            if agreed.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }
}

impl Drop for Starting {
    fn drop(&mut self) {
        self.machines.starting.lock().remove(&self.name);
        if self.succeeded {
            return;
        }
        let core = &self.machines.core;
        let proposals = self.machines.proposals.clone();
        // This has no effect after the machine has begun. The copy of this node then stays, and a later call returns it.
        let withdraw =
            Command::Withdraw { name: std::mem::take(&mut self.name), node: core.me(), attempt: self.attempt };
        core.tasks().spawn(async move {
            proposals.agree(&withdraw, Instant::now() + START_MAX).await;
        });
    }
}

async fn open(
    machines: &Machines,
    name: &str,
    id: GroupId,
    copy: &AnyCopy,
    topology: &Topology,
) -> Result<Arc<Access>, ReplicateError> {
    let failed = |why: String| ReplicateError::NotStarted { name: name.to_owned(), why };
    // Each of the first voters writes the same first entry to its own log. Every other node waits for entries from the leader.
    let founds = |placement: &&Placement| !topology.has_begun(id) && placement.has(machines.core.me());
    let voters = topology.placements().get(&id).filter(founds).map_or(&[][..], |placement| &placement.replicas);
    let log = machines.core.stores().log(id).map_err(|error| failed(error.to_string()))?;
    let group = machines.core.host().open(id, log, Box::new(Adapter(copy.encoded.clone())), voters).await;
    let group = group.map_err(|error| failed(error.to_string()))?;
    machines.replicas.campaign_if_first(group.clone(), voters);
    machines.copies.insert(AnyMachine { group: group.clone(), copy: copy.encoded.clone() });
    machines.reconciler.wake();
    Ok(Access::new(name.into(), machines.core.clone(), machines.copies.clone(), group, copy.clone()))
}

impl<M: StateMachine> IntoFuture for Replicate<M> {
    type Output = Result<Replicated<M>, ReplicateError>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.start())
    }
}
