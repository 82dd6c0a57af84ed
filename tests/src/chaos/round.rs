//! One round: starts a cluster, injects faults, and checks what the clients observed.

use std::collections::BTreeSet;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use casty::testkit::invariants::judge;
use casty::testkit::workload::{MapsAndFlows, Notes, Recording};
use futures_util::future::try_join_all;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until};

use super::bad_disk::{DiskFault, supervise};
use super::damage::Damage;
use super::evidence::{gather, keep};
use super::fault::Fault;
use super::options::Wires;
use super::report::RoundReport;
use super::restore::restore_and_check;
use super::sight::find_recovered;
use super::windows::Windows;
use crate::processes::node::{Answer, Order, PaymentOrder};
use crate::processes::{HarnessError, Network, Process, Processes, Quality, Setup, unavailable};
use crate::skips::skipped;

/// The time within which a cluster must answer requests again after the faults have ended.
const RECOVERY_LIMIT: Duration = Duration::from_secs(10);

/// How long the clients continue at most after all replicas are rebuilt, so that each object is written once more.
const REWRITE_LIMIT: Duration = Duration::from_secs(10);

/// How often the histories are read to see whether each object was written.
const REREAD_PERIOD: Duration = Duration::from_millis(250);

/// The time within which every group must have all its replicas again after the faults have ended.
const WHOLE_LIMIT: Duration = Duration::from_secs(20);

/// How often the nodes are asked whether every group has all its replicas.
const LOOK_PERIOD: Duration = Duration::from_millis(50);

/// How long the checks of maps, indexes and flows may take. Each of the three gives up earlier.
const CHECK_LIMIT: Duration = Duration::from_secs(70);

/// How long a node may take to leave. The node itself gives up earlier.
const LEAVE_LIMIT: Duration = Duration::from_secs(65);

/// How long a node may be unreachable before the cluster removes it. This is longer than a round, so that paused and
/// partitioned nodes stay members.
const REMOVE_AFTER: Duration = Duration::from_secs(600);

/// The time without further faults after a node was killed, so that the failover can be measured.
const FAILOVER: Duration = Duration::from_secs(2);

/// How long after its deadline an ask may end, because the machine is busy with whole clusters.
const LATE_MAX: Duration = Duration::from_millis(500);

/// The maximum number of replicas of a group.
const REPLICAS_MAX: usize = 5;

/// The settings of a round.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The seed of the random choices.
    pub seed: u64,
    /// The number of clients on each node.
    pub clients: u64,
    /// The number of nodes that join and leave besides the founders.
    pub spares: usize,
    /// How often the data of a durable node is damaged or reverted after the other faults. At most 2.
    pub bad_disks: usize,
    /// How long faults are injected.
    pub faults_for: Duration,
    /// The folder to which the logs and histories are copied if there are violations or unproven checks.
    pub evidence: Option<PathBuf>,
}

/// Starts a cluster, injects faults under load, repairs the cluster, and checks what the clients observed.
pub async fn round(wires: Wires, mut setup: Setup, plan: Plan) -> Result<RoundReport, HarnessError> {
    // The more replicas there are, the more nodes may be lost at a time.
    setup.replicas = (setup.founders - 1 + setup.founders % 2).min(REPLICAS_MAX);
    setup.remove_after = REMOVE_AFTER;
    setup.rollout = Some(0);
    setup.payments = true;
    setup.supervised = true;
    let network = network(wires, setup.founders + plan.spares)?;
    let mut report = RoundReport { seed: plan.seed, wires: describe(&network).to_owned(), ..RoundReport::default() };
    let mut round = Round::begin(network, setup, plan).await?;
    let notes = match round.run(&mut report).await {
        Ok(notes) => notes,
        // The nodes caused the failure. The clients' history is checked nevertheless.
        Err(fault @ (HarnessError::Ended { .. } | HarnessError::Late { .. } | HarnessError::Refused { .. })) => {
            // Clients that still write while their files are read one after the other would leave a history that contradicts itself.
            round.processes.kill_all().await?;
            report.violations.push(format!(
                "a node did not carry out an order, or did not answer again within {RECOVERY_LIMIT:?} after the faults: {fault}"
            ));
            Notes::default()
        }
        Err(error) => return Err(error),
    };
    let mut recording = gather(round.processes.histories()?)?;
    recording.notes = notes;
    report.violations.extend(round.processes.violations()?);
    round.write(&mut report, recording);
    if let Some(evidence) = round.plan.evidence.as_ref().filter(|_| !report.is_good()) {
        keep(round.processes.folder(), &evidence.join(format!("round-{}", report.seed)))?;
    }
    round.processes.end().await?;
    Ok(report)
}

struct Round {
    processes: Processes,
    damage: Damage,
    plan: Plan,
    /// The nodes whose current processes run clients.
    loaded: BTreeSet<usize>,
    /// The nodes that are leaving.
    leaving: JoinSet<(usize, Result<(), HarnessError>)>,
    leaves: usize,
    replaced: usize,
    /// The number of the program that is being rolled out.
    program: usize,
    rollouts: usize,
    /// The number of purchases that were sent.
    purchases: u32,
    /// The descriptions of all faults and repairs.
    done: Vec<String>,
    /// For each kill of a node in a healthy cluster: the time of the kill, and the time of the next fault.
    kills: Vec<(Duration, Duration)>,
    /// The times at which the faults began and ended.
    faults: (Duration, Duration),
    /// The times under faults in which a majority of the replicas ran and was connected.
    able: Vec<(Duration, Duration)>,
    /// The time from the end of the faults until every group had all its replicas.
    whole: Option<Duration>,
}

impl Round {
    async fn begin(network: Network, setup: Setup, plan: Plan) -> Result<Self, HarnessError> {
        let damage = Damage::none(setup.founders, setup.replicas, network.can_part(), network.can_delay(), plan.seed);
        let damage = damage.with_spares(plan.spares);
        let damage = if setup.durable { damage.of_durable_nodes() } else { damage };
        let processes = Processes::start(network, setup).await?;
        Ok(Self {
            processes,
            damage,
            plan,
            loaded: BTreeSet::new(),
            leaving: JoinSet::new(),
            leaves: 0,
            replaced: 0,
            program: 0,
            rollouts: 0,
            purchases: 0,
            done: Vec::new(),
            kills: Vec::new(),
            faults: Default::default(),
            able: Vec::new(),
            whole: None,
        })
    }

    async fn run(&mut self, report: &mut RoundReport) -> Result<Notes, HarnessError> {
        self.load().await?;
        self.inject_faults().await?;
        self.recover().await?;
        self.whole = self.become_whole(self.faults.1).await?;
        self.write_all().await?;
        self.damage_disks(report).await?;
        self.deploy_last_program(report).await?;
        let notes = self.finish(report).await?;
        restore_and_check(&mut self.processes, self.purchases, report).await?;
        Ok(notes)
    }

    /// Injects random faults and repairs until the time is over. Then ends all faults.
    async fn inject_faults(&mut self) -> Result<(), HarnessError> {
        let end = Instant::now() + self.plan.faults_for;
        self.faults.0 = self.processes.clock().now();
        let mut undisturbed = Duration::ZERO;
        loop {
            let next = Instant::now() + self.damage.pause() + undisturbed;
            sleep_until(next.min(end)).await;
            self.processes.check_all_running()?;
            while let Some(left) = self.leaving.try_join_next() {
                self.has_left(left)?;
            }
            self.replaced += find_recovered(&self.processes, &mut self.damage).await?;
            if next >= end {
                break;
            }
            if self.program < MapsAndFlows::LAST_PROGRAM && self.is_rolled_out() {
                self.begin_rollout(self.program + 1);
            }
            self.purchase().await?;
            let is_healthy = self.damage.is_calm() && self.damage.is_whole() && self.damage.all_run();
            let fault = self.damage.next();
            let fails_over = is_healthy && matches!(fault, Fault::Kill(_));
            self.apply(&fault).await?;
            let now = self.processes.clock().now();
            if let Some((_, until)) = self.able.last_mut() {
                *until = now.min(*until);
            }
            if self.damage.has_majority() {
                self.able.push((now, Duration::MAX));
            }
            undisturbed = if fails_over { FAILOVER } else { Duration::ZERO };
            if fails_over {
                let now = self.processes.clock().now();
                self.kills.push((now, Duration::MAX));
            }
            self.load().await?;
        }
        for repair in self.damage.repair() {
            self.apply(&repair).await?;
        }
        while let Some(left) = self.leaving.join_next().await {
            self.has_left(left)?;
        }
        for restart in self.damage.restart() {
            self.apply(&restart).await?;
        }
        self.faults.1 = self.processes.clock().now();
        Ok(())
    }

    /// Damages one node at a time under load, and waits until it has repaired itself.
    async fn damage_disks(&mut self, report: &mut RoundReport) -> Result<(), HarnessError> {
        let mut rng = StdRng::seed_from_u64(self.plan.seed);
        for _ in 0..self.plan.bad_disks {
            let nodes = self.processes.running();
            let (node, fault) = (nodes[rng.random_range(0..nodes.len())], DiskFault::choose(&mut rng));
            self.log(format_args!("damage node-{}: {fault:?}", node + 1));
            self.loaded.remove(&node);
            // The node starts with the program that is being rolled out.
            self.damage.record(&Fault::Deploy(node));

            fault.inject(&mut self.processes, node, &mut rng).await?;
            if supervise(&mut self.processes, node).await? {
                report.repairs += 1;
            } else if fault.is_certain() {
                report.violations.push(format!("node-{} has started with an earlier copy of its data", node + 1));
            }
            self.load().await?;
        }
        Ok(())
    }

    /// Sends a purchase through a node that runs clients, so that the next fault meets its flows.
    async fn purchase(&mut self) -> Result<(), HarnessError> {
        let up = self.loaded.iter().copied().filter(|node| self.damage.is_up(*node));
        let Some(node) = up.cycle().nth(self.purchases as usize) else { return Ok(()) };
        self.processes.tell(node, Order::Payments(PaymentOrder::Send(self.purchases))).await?;
        self.purchases += 1;
        Ok(())
    }

    /// Returns whether all processes have the present program, and have started its entity types.
    fn is_rolled_out(&self) -> bool {
        let is_ready = |node: &usize| self.processes.process(*node).is_ok_and(Process::is_ready);
        self.damage.outdated().is_none() && self.processes.running().iter().all(is_ready)
    }

    fn begin_rollout(&mut self, program: usize) {
        self.log(format_args!("roll out program {program}"));
        self.program = program;
        self.rollouts += 1;
        self.processes.roll_out(program);
        self.damage.begin_rollout();
    }

    /// Gives each node the last program, which the final checks need.
    async fn deploy_last_program(&mut self, report: &mut RoundReport) -> Result<(), HarnessError> {
        if self.program < MapsAndFlows::LAST_PROGRAM {
            self.begin_rollout(MapsAndFlows::LAST_PROGRAM);
        }
        // A node without a disk may only stop while all groups are whole.
        while self.damage.is_whole()
            && let Some(node) = self.damage.outdated()
        {
            self.damage.record(&Fault::Deploy(node));
            self.apply(&Fault::Deploy(node)).await?;
            self.processes.all_ready(RECOVERY_LIMIT).await?;
            self.load().await?;
            if self.become_whole(self.processes.clock().now()).await?.is_none() {
                report
                    .violations
                    .push(format!("some group did not have all its replicas within {WHOLE_LIMIT:?} after a deploy"));
            }
        }
        Ok(())
    }

    /// Waits until all nodes are ready and each of them can read every object.
    async fn recover(&mut self) -> Result<(), HarnessError> {
        let deadline = Instant::now() + RECOVERY_LIMIT;
        let left = || deadline.saturating_duration_since(Instant::now());
        self.processes.all_ready(left()).await?;
        self.load().await?;
        loop {
            let nodes = self.processes.running();
            let looks = nodes.iter().map(|node| self.processes.tell_within(*node, Order::LastLook, left()));
            if try_join_all(looks).await?.iter().all(|answer| *answer == Answer::Silent(Vec::new())) {
                return Ok(());
            }
        }
    }

    /// Waits until every group has all its replicas again, and returns how long after `since` that was. Gives up after `WHOLE_LIMIT`.
    async fn become_whole(&mut self, since: Duration) -> Result<Option<Duration>, HarnessError> {
        let mut looks = interval(LOOK_PERIOD);
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            looks.tick().await;
            self.replaced += find_recovered(&self.processes, &mut self.damage).await?;
            let past = self.processes.clock().now().saturating_sub(since);
            if self.damage.is_whole() {
                return Ok(Some(past));
            }
            if past > WHOLE_LIMIT {
                return Ok(None);
            }
        }
    }

    /// Waits until every object has answered a write again, but at most for `REWRITE_LIMIT`.
    async fn write_all(&self) -> Result<(), HarnessError> {
        let deadline = Instant::now() + REWRITE_LIMIT;
        let mut looks = interval(REREAD_PERIOD);
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while Instant::now() < deadline {
            looks.tick().await;
            let so_far = Windows::of(&gather(self.processes.histories()?)?);
            if so_far.all_written_after(self.faults.1).is_ok() {
                break;
            }
        }
        Ok(())
    }

    /// Handles the result of a node that was told to leave.
    fn has_left(&mut self, left: Result<(usize, Result<(), HarnessError>), JoinError>) -> Result<(), HarnessError> {
        let (node, left) = left.expect("the task that waits for a leaving node does not panic");
        left?;
        self.damage.has_left(node);
        Ok(())
    }

    /// Waits until all clients finish, and reads every object once more. Returns the notes of the clients.
    async fn finish(&mut self, report: &mut RoundReport) -> Result<Notes, HarnessError> {
        let nodes = self.processes.running();
        let finished = try_join_all(nodes.iter().map(|node| self.processes.tell(*node, Order::Finish))).await?;
        let mut all = Notes::default();
        for answer in finished {
            if let Answer::Finished(notes) = answer {
                all.strange_replies.extend(notes.strange_replies);
                all.late.extend(notes.late);
            }
        }
        self.processes.tell(nodes[0], Order::LastLook).await?;
        if let Answer::Status(status) = self.processes.tell(nodes[0], Order::Status).await? {
            report.groups = status.leaders.len().saturating_sub(1);
        }
        if let Answer::Checked(Err(broken)) =
            self.processes.tell_within(nodes[0], Order::CheckCouriers, RECOVERY_LIMIT).await?
        {
            report.violations.push(format!("each post and each reminder is handled once: {broken}"));
        }
        self.check_maps_and_flows(report).await?;
        Ok(all)
    }

    /// Each node checks its own replicas, and the calls that the flows have made in its process.
    async fn check_maps_and_flows(&self, report: &mut RoundReport) -> Result<(), HarnessError> {
        for node in self.processes.running() {
            match self.processes.tell_within(node, Order::CheckMapsAndFlows, CHECK_LIMIT).await? {
                Answer::Transfers(Ok(transfers)) => report.transfers = transfers,
                broken => {
                    report.violations.push(format!("maps and indexes are right, and each flow ends: {broken:?}"));
                    break;
                }
            }
        }
        Ok(())
    }

    fn log(&mut self, event: impl fmt::Display) {
        self.done.push(format!("{:7.3} s  {event}", self.processes.clock().now().as_secs_f64()));
    }

    async fn apply(&mut self, fault: &Fault) -> Result<(), HarnessError> {
        let now = self.processes.clock().now();
        self.log(fault);
        if let Some((_, until)) = self.kills.last_mut() {
            *until = now.min(*until);
        }
        let processes = &mut self.processes;
        match fault {
            Fault::Kill(node) => {
                self.loaded.remove(node);
                processes.kill(*node).await
            }
            Fault::KillAll => {
                self.loaded.clear();
                processes.kill_all().await
            }
            Fault::Restart(node) => processes.begin(*node),
            Fault::Deploy(node) => {
                self.loaded.remove(node);
                processes.stop(*node).await?;
                processes.begin(*node)
            }
            Fault::Leave(node) => {
                self.loaded.remove(node);
                self.leaves += 1;
                let (node, process) = (*node, processes.take(*node)?);
                self.leaving.spawn(async move { (node, process.leave(LEAVE_LIMIT).await) });
                Ok(())
            }
            Fault::Pause(node) => processes.process(*node)?.pause(),
            Fault::Resume(node) => processes.process(*node)?.resume(),
            Fault::Part(partition, _) => processes.network.set(partition),
            Fault::Split(node, choice) if processes.process(*node)?.is_ready() => {
                processes.tell(*node, Order::Split { choice: *choice }).await.map(drop)
            }
            Fault::Split(..) => Ok(()),
            Fault::Heal => processes.network.heal(),
            Fault::Slow(quality) => processes.network.quality(*quality),
            Fault::Quicken => processes.network.quality(Quality::default()),
        }
    }

    /// Starts clients on every node that has become ready and runs none yet.
    async fn load(&mut self) -> Result<(), HarnessError> {
        for node in self.processes.running() {
            let idle = self.damage.is_up(node) && !self.loaded.contains(&node);
            if idle && self.processes.process(node)?.is_ready() {
                self.processes.tell(node, Order::Begin { clients: self.plan.clients }).await?;
                self.loaded.insert(node);
            }
        }
        Ok(())
    }

    fn write(&mut self, report: &mut RoundReport, mut recording: Recording) {
        let (late, too_late) =
            std::mem::take(&mut recording.notes.late).into_iter().partition(|(_, had, took)| *took < *had + LATE_MAX);
        recording.notes.late = too_late;
        let late: Vec<_> = late;
        report.late_asks = late.len();
        report.latest_ask_ms = late.iter().map(|(_, had, took)| ms(took.saturating_sub(*had))).max().unwrap_or(0);

        let judgement = judge(&recording);
        (report.operations, report.unknown) = (judgement.operations, judgement.unknown);
        report.violations.extend(judgement.violations);
        report.unproven = judgement.unproven;
        report.faults = std::mem::take(&mut self.done);
        (report.leaves, report.replaced) = (self.leaves, self.replaced);
        report.rollouts = self.rollouts;
        report.whole_ms = self.whole.map(ms);
        if self.whole.is_none() {
            report
                .violations
                .push(format!("some group did not have all its replicas within {WHOLE_LIMIT:?} after the faults"));
        }

        let windows = Windows::of(&recording);
        let (_, to) = self.faults;
        let able: Vec<_> = self.able.iter().map(|(since, until)| (*since, to.min(*until))).collect();
        let silences = windows.longest_silences(&able);
        report.unavailable_ms = silences.into_iter().map(|(object, silence)| (object, ms(silence))).collect();
        let failover = |(kill, until): &(Duration, Duration)| {
            let took = windows.all_written_after(*kill).ok()?;
            (took <= until.saturating_sub(*kill)).then(|| ms(took))
        };
        report.longest_failover_ms = self.kills.iter().filter_map(failover).max();
        match windows.all_written_after(to) {
            Ok(took) if took <= RECOVERY_LIMIT => report.recovery_ms = Some(ms(took)),
            Ok(took) => report.violations.push(format!("some object answered no write for {took:?} after the faults")),
            Err(object) => report.violations.push(format!("{object} answered no write after the faults")),
        }
    }
}

/// Creates the configured network, or a loopback network if namespaces cannot be created.
fn network(wires: Wires, nodes: usize) -> Result<Network, HarnessError> {
    match (wires, unavailable()) {
        (Wires::Loopback, _) => Ok(Network::loopback()),
        (_, Some(why)) => {
            skipped("partitions", &why);
            Ok(Network::loopback())
        }
        (Wires::Bridge, None) => Network::bridged(nodes),
        (Wires::Switch, None) => Network::switched(nodes),
    }
}

fn describe(network: &Network) -> &'static str {
    match (network.can_part(), network.can_delay()) {
        (_, true) => "a switch",
        (true, false) => "a bridge",
        (false, false) => "loopback",
    }
}

fn ms(time: Duration) -> u64 {
    time.as_millis() as u64
}
