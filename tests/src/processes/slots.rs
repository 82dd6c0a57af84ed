//! The nodes of a run and their current processes.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use casty::admin::Recover;
use casty::archive::{Archive, Point};
use futures_util::future::try_join_all;

use super::folder::Folder;
use super::network::host_name;
use super::node::{ARCHIVE, Answer, Order, Status, VIOLATIONS};
use super::{Clock, Disk, HarnessError, Network, Process, sweep};
use crate::processes::process::end_of;

/// The default time limit for an order to a node.
pub(super) const LIMIT: Duration = Duration::from_secs(20);

/// The file extension of histories.
const HISTORY: &str = "history";

/// The settings with which nodes are started.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The node program.
    pub program: PathBuf,
    /// Arguments that are passed before the options of a node.
    pub arguments: Vec<OsString>,
    /// The number of nodes that bootstrap the cluster.
    pub founders: usize,
    /// The number of replicas of each group.
    pub replicas: usize,
    /// The default ask timeout of the nodes.
    pub ask_timeout: Duration,
    /// How long a node may be unreachable before the cluster removes it.
    pub remove_after: Duration,
    /// Whether the nodes keep their state in folders, so that it survives a restart.
    pub durable: bool,
    /// Whether the nodes acknowledge writes before they are synced to disk.
    pub unsynced: bool,
    /// The number of the program of maps, indexes and flows, if the nodes run these.
    pub rollout: Option<usize>,
    /// Whether the nodes make payments, and have an archive and a mirror.
    pub payments: bool,
    /// Whether a process ends when the store of its node fails, so that a supervisor can start it again.
    pub supervised: bool,
}

/// The nodes of a run, numbered from 0. Their processes, network and files are removed when this value is dropped. If a test
/// has failed, their logs are printed first.
#[derive(Debug)]
pub struct Processes {
    // The fields are in the order in which they must be dropped.
    slots: Vec<Slot>,
    /// The network between the nodes.
    pub network: Network,
    disks: BTreeMap<usize, Disk>,
    folder: Folder,
    setup: Setup,
    clock: Clock,
    is_restored: bool,
}

/// A node: its process, if it runs, and the number of its last incarnation.
#[derive(Debug, Default)]
struct Slot {
    process: Option<Process>,
    incarnation: u32,
}

impl Setup {
    /// Returns the settings of a cluster of `founders` nodes with three replicas, which are kept in memory.
    pub fn new(program: impl Into<PathBuf>, founders: usize) -> Self {
        let (ask_timeout, remove_after) = (Duration::from_secs(5), Duration::from_secs(20));
        let (program, arguments) = (program.into(), Vec::new());
        Self {
            program,
            arguments,
            founders,
            replicas: 3,
            ask_timeout,
            remove_after,
            durable: false,
            unsynced: false,
            rollout: None,
            payments: false,
            supervised: false,
        }
    }
}

impl Processes {
    /// Starts all nodes of a cluster, and waits until they are ready.
    pub async fn start(network: Network, setup: Setup) -> Result<Self, HarnessError> {
        let mut processes = Self::empty(network, setup)?;
        for node in 0..processes.setup.founders {
            processes.begin(node)?;
        }
        processes.all_ready(LIMIT).await?;
        Ok(processes)
    }

    /// Returns a run without processes.
    pub fn empty(network: Network, setup: Setup) -> Result<Self, HarnessError> {
        sweep();
        let folder = Folder::create(network.run())?;
        if setup.payments {
            let path = folder.path().join(ARCHIVE);
            fs::create_dir(&path).map_err(|source| HarnessError::File { action: "create", path, source })?;
        }
        Ok(Self {
            slots: Vec::new(),
            network,
            disks: BTreeMap::new(),
            folder,
            setup,
            clock: Clock::start(),
            is_restored: false,
        })
    }

    /// Starts a stopped node, without waiting until it is ready. Each start begins a new incarnation.
    pub fn begin(&mut self, node: usize) -> Result<(), HarnessError> {
        self.slots.resize_with(self.slots.len().max(node + 1), Slot::default);
        let incarnation = self.slots[node].incarnation + 1;
        let mut command = self.network.command(node, &self.setup.program);
        command.args(&self.setup.arguments);
        command.args(["--id", &name(node), "--address", &self.network.address(node)]);
        // The programs of earlier releases lack this option.
        if self.network.advertised(node) != self.network.address(node) {
            command.args(["--advertise", &self.network.advertised(node)]);
        }
        for seed in (0..self.setup.founders).filter(|seed| *seed != node) {
            command.args(["--seed", &self.network.advertised(seed)]);
        }
        let numbers = [
            ("--nodes", self.setup.founders as u64),
            ("--replicas", self.setup.replicas as u64),
            ("--ask-timeout-ms", self.setup.ask_timeout.as_millis() as u64),
            ("--remove-after-ms", self.setup.remove_after.as_millis() as u64),
            ("--origin-us", self.clock.origin_us()),
            ("--life", u64::from(incarnation)),
            ("--number", node as u64),
        ];
        for (option, number) in numbers {
            command.arg(option).arg(number.to_string());
        }
        if self.setup.durable {
            command.arg("--data-dir").arg(self.data_dir(node));
        }
        if self.setup.unsynced {
            command.arg("--unsynced");
        }
        if let Some(program) = self.setup.rollout {
            command.arg("--rollout").arg(program.to_string());
        }
        if self.setup.payments {
            command.arg("--outside").arg(self.folder.path());
        }
        if self.setup.supervised {
            command.arg("--supervised");
        }
        if self.is_restored {
            command.arg("--join-only");
        }
        command.arg("--history").arg(self.folder.path().join(format!("{}.{incarnation}.{HISTORY}", name(node))));
        let process = Process::start(name(node), command, self.log_path(node, incarnation))?;
        self.slots[node] = Slot { process: Some(process), incarnation };
        Ok(())
    }

    /// Starts a name server on a host that has no node. The nodes that start afterwards know each other only by name.
    pub async fn serve_names(&mut self, host: usize) -> Result<Process, HarnessError> {
        self.network.resolve_at(host, self.folder.path())?;

        let mut arguments = vec![self.network.ip(host).to_string()];
        for node in 0..self.setup.founders {
            arguments.push(format!("{}={}", host_name(node), self.network.ip(node)));
        }
        self.start_beside(host, "serve-names", &arguments).await
    }

    /// Starts the node program in another role, such as `call-casty`, and waits until it is ready.
    pub async fn start_beside(&self, host: usize, role: &str, arguments: &[String]) -> Result<Process, HarnessError> {
        let mut command = self.network.command(host, &self.setup.program);
        command.arg(role).args(arguments);

        let process = Process::start(role.to_owned(), command, self.folder.path().join(format!("{role}.log")))?;
        process.ready(LIMIT).await?;
        Ok(process)
    }

    /// Verifies the archive of the stopped cluster, restores a point, and starts the founders on new disks. Returns the
    /// entity types that the restore has paused.
    pub async fn restore(&mut self, point: Point) -> Result<Vec<String>, HarnessError> {
        self.is_restored = true;
        self.setup.durable = true;

        let refused = |why| HarnessError::Refused { node: "the archive".to_owned(), why };
        let archive = Archive::new(self.folder().join(ARCHIVE));
        archive.verify(self.folder()).await.map_err(|error| refused(error.to_string()))?;
        let recover = Recover::from_archive(archive, point.into(), self.data_dir(0)).node_id(name(0)).paused();
        let recovered = recover.await.map_err(|error| refused(error.to_string()))?;

        for node in 0..self.setup.founders {
            self.begin(node)?;
        }
        Ok(recovered.paused)
    }

    /// Sets the program that nodes run from their next start on.
    pub fn use_program(&mut self, program: impl Into<PathBuf>) {
        self.setup.program = program.into();
    }

    /// Sets the number of the program of maps, indexes and flows that nodes run from their next start on.
    pub fn roll_out(&mut self, program: usize) {
        self.setup.rollout = Some(program);
    }

    /// Starts a stopped node, and waits until it is ready.
    pub async fn restart(&mut self, node: usize) -> Result<(), HarnessError> {
        self.begin(node)?;
        self.process(node)?.ready(LIMIT).await
    }

    /// Kills all processes at once, and waits until they have ended.
    pub async fn kill_all(&mut self) -> Result<(), HarnessError> {
        let all: Vec<Process> = self.slots.iter_mut().filter_map(|slot| slot.process.take()).collect();
        try_join_all(all.into_iter().map(Process::kill)).await.map(drop)
    }

    /// Kills the process of a node, and waits until it has ended.
    pub async fn kill(&mut self, node: usize) -> Result<(), HarnessError> {
        self.take(node)?.kill().await
    }

    /// Shuts a node down gracefully, and waits until its process has ended.
    pub async fn stop(&mut self, node: usize) -> Result<(), HarnessError> {
        self.take(node)?.stop(LIMIT).await
    }

    /// Makes a node leave the cluster and stop, and waits until its process has ended.
    pub async fn leave(&mut self, node: usize) -> Result<(), HarnessError> {
        self.take(node)?.leave(LIMIT).await
    }

    /// Removes the process of a node from this value and returns it.
    pub fn take(&mut self, node: usize) -> Result<Process, HarnessError> {
        let process = self.slots.get_mut(node).and_then(|slot| slot.process.take());
        process.ok_or_else(|| HarnessError::NotRunning { node: name(node) })
    }

    /// Returns the process of a node.
    pub fn process(&self, node: usize) -> Result<&Process, HarnessError> {
        let process = self.slots.get(node).and_then(|slot| slot.process.as_ref());
        process.ok_or_else(|| HarnessError::NotRunning { node: name(node) })
    }

    /// Returns the numbers of the running nodes.
    pub fn running(&self) -> Vec<usize> {
        (0..self.slots.len()).filter(|node| self.slots[*node].process.is_some()).collect()
    }

    /// Waits until all running nodes are ready.
    pub async fn all_ready(&self, limit: Duration) -> Result<(), HarnessError> {
        let all = self.slots.iter().filter_map(|slot| slot.process.as_ref());
        try_join_all(all.map(|process| process.ready(limit))).await.map(drop)
    }

    /// Returns an error if a process has ended unexpectedly. Clients may not notice this, because another node takes over.
    pub fn check_all_running(&self) -> Result<(), HarnessError> {
        self.slots.iter().filter_map(|slot| slot.process.as_ref()).try_for_each(Process::check_running)
    }

    /// Sends an order to a node, and waits for its answer.
    pub async fn tell(&self, node: usize, order: Order) -> Result<Answer, HarnessError> {
        self.tell_within(node, order, LIMIT).await
    }

    /// Sends an order to a node, and waits for its answer for at most `limit`.
    pub async fn tell_within(&self, node: usize, order: Order, limit: Duration) -> Result<Answer, HarnessError> {
        self.process(node)?.tell(order, limit).await
    }

    /// Returns a node's view of the cluster.
    pub async fn status(&self, node: usize) -> Result<Status, HarnessError> {
        match self.tell(node, Order::Status).await? {
            Answer::Status(status) => Ok(status),
            other => Err(HarnessError::Refused { node: name(node), why: format!("it answered {other:?}") }),
        }
    }

    /// Returns the address on which a node listens.
    pub fn address(&self, node: usize) -> Result<SocketAddr, HarnessError> {
        let address = self.network.address(node);
        let wrong = |error| HarnessError::Refused { node: name(node), why: format!("its address {address}: {error}") };
        address.parse().map_err(wrong)
    }

    /// Returns the folder in which a durable node keeps its state.
    pub fn data_dir(&self, node: usize) -> PathBuf {
        let extension = if self.is_restored { "restored" } else { "disk" };
        self.folder.path().join(format!("{}.{extension}", name(node)))
    }

    /// Mounts a disk of `bytes` bytes as the data folder of a node. Call this before the node starts.
    pub fn mount(&mut self, node: usize, bytes: u64) -> Result<&Disk, HarnessError> {
        let disk = Disk::mount(self.data_dir(node), bytes)?;
        self.disks.insert(node, disk);
        self.disk(node)
    }

    /// Returns the disk that was [mounted](Self::mount) for a node.
    pub fn disk(&self, node: usize) -> Result<&Disk, HarnessError> {
        let none = || HarnessError::Refused { node: name(node), why: "no disk is mounted for it".to_owned() };
        self.disks.get(&node).ok_or_else(none)
    }

    /// Returns the folder of the run. It is deleted when this value is dropped.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Returns the histories that clients have written so far. Each incarnation of each node has its own file.
    pub fn histories(&self) -> Result<Vec<PathBuf>, HarnessError> {
        self.files(HISTORY)
    }

    /// Returns the violations that the clients and handlers of maps, indexes and flows have noticed, also in killed processes.
    pub fn violations(&self) -> Result<Vec<String>, HarnessError> {
        let mut violations = Vec::new();
        for path in self.files(VIOLATIONS)? {
            let lines =
                fs::read_to_string(&path).map_err(|source| HarnessError::File { action: "read", path, source })?;
            violations.extend(lines.lines().map(str::to_owned));
        }
        Ok(violations)
    }

    fn files(&self, extension: &str) -> Result<Vec<PathBuf>, HarnessError> {
        let failed = |source| HarnessError::File { action: "read", path: self.folder.path().to_owned(), source };
        let entries = fs::read_dir(self.folder.path()).map_err(failed)?;
        let paths = entries.map(|entry| entry.map(|entry| entry.path())).collect::<Result<Vec<_>, _>>();
        let paths = paths.map_err(failed)?.into_iter();
        Ok(paths.filter(|path| path.extension().is_some_and(|found| found == extension)).collect())
    }

    /// Kills all running nodes, and waits until their processes have ended.
    pub async fn end(mut self) -> Result<(), HarnessError> {
        for node in self.running() {
            self.kill(node).await?;
        }
        Ok(())
    }

    /// Returns the clock of the run.
    pub fn clock(&self) -> Clock {
        self.clock
    }

    fn log_path(&self, node: usize, incarnation: u32) -> PathBuf {
        self.folder.path().join(format!("{}.{incarnation}.log", name(node)))
    }

    /// Prints the end of every log.
    fn show_logs(&self) {
        for (node, slot) in self.slots.iter().enumerate() {
            for incarnation in 1..=slot.incarnation {
                eprintln!("{}, incarnation {incarnation}:\n{}", name(node), end_of(&self.log_path(node, incarnation)));
            }
        }
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.show_logs();
        }
    }
}

/// Returns the name of a node.
pub(super) fn name(node: usize) -> String {
    format!("node-{}", node + 1)
}
