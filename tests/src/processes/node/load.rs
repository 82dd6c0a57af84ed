//! The clients that run in a node program, and the history file to which they append each operation before they continue.

use std::fs::File;
use std::io::{self, Write};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use casty::base::BoxError;
use casty::prelude::*;
use casty::testkit::workload::{
    Books, MapsAndFlows, Notes, Objects, Pace, Surroundings, check_couriers, read_all, run,
};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde::Serialize;
use tokio::sync::Mutex as AsyncMutex;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{MissedTickBehavior, interval};

use super::{Options, VIOLATIONS};
use crate::processes::Clock;

/// The period with which the running time is counted.
const TICK: Duration = Duration::from_millis(5);

/// The number of the client that reads every object at the end. It is the highest client number of an incarnation.
const LAST_CLIENT: u64 = 0xff;

/// The number of the client of maps, indexes and flows.
const MAPS_AND_FLOWS_CLIENT: u64 = LAST_CLIENT - 1;

/// The clients of one incarnation of a node.
pub(super) struct Load {
    objects: Arc<Objects>,
    /// The same objects, called through a cluster client instead of the node.
    from_outside: Arc<Objects>,
    _outside: casty::cluster::Client,
    node: Node,
    /// `None` unless the node has the option `--rollout`.
    maps_and_flows: Option<MapsAndFlows>,
    books: Books,
    pace: Pace,
    shared: Shared,
    running: AsyncMutex<JoinSet<()>>,
    ticks: AbortHandle,
}

/// One client.
struct Client {
    number: u64,
    shared: Shared,
    rng: StdRng,
}

/// The state that all clients share.
#[derive(Clone)]
struct Shared {
    first_number: u64,
    clock: Clock,
    goes_on: Arc<AtomicBool>,
    ran_us: Arc<AtomicU64>,
}

impl Load {
    /// Starts the entity types, but no clients.
    pub(super) async fn prepare(
        options: &Options,
        node: &Node,
        maps_and_flows: &MapsAndFlows,
    ) -> Result<Self, BoxError> {
        let objects = Objects::start(node).await?;
        let maps_and_flows = options.rollout.map(|_| maps_and_flows.clone());
        if let Some(maps_and_flows) = &maps_and_flows {
            maps_and_flows.start(node).await?;
        }
        let outside = casty::cluster::Client::connect(options.client()).await?;
        let from_outside = Objects::find(&outside).await?;
        let books = match &options.history {
            None => Books::new(),
            Some(path) => {
                let file = Mutex::new(File::create(path)?);
                Books::journaled(move |entry| write_down(&file, &entry))
            }
        };
        let ran_us = Arc::new(AtomicU64::new(0));
        let shared = Shared {
            first_number: options.first_client(),
            clock: Clock::from_origin_us(options.origin_us),
            goes_on: Arc::new(AtomicBool::new(true)),
            ran_us: ran_us.clone(),
        };
        let ticks = tokio::spawn(count(ran_us)).abort_handle();
        Ok(Self {
            objects,
            from_outside,
            _outside: outside,
            node: node.clone(),
            maps_and_flows,
            books,
            pace: Pace::default(),
            shared,
            running: AsyncMutex::default(),
            ticks,
        })
    }

    /// Starts clients. Clients with even numbers call through the node, and the others through a cluster client.
    pub(super) async fn begin(&self, clients: u64) {
        let mut running = self.running.lock().await;
        for number in 0..clients.min(MAPS_AND_FLOWS_CLIENT) {
            let objects = if number.is_multiple_of(2) { &self.objects } else { &self.from_outside };
            let (objects, books, pace) = (objects.clone(), self.books.clone(), self.pace.clone());
            let client = self.shared.client(number);
            running.spawn(async move { run(&objects, &books, &pace, client).await });
        }
        if let Some(maps_and_flows) = self.maps_and_flows.clone() {
            let shared = self.shared.clone();
            running.spawn(maps_and_flows.run(self.node.clone(), move || shared.client(MAPS_AND_FLOWS_CLIENT)));
        }
    }

    /// Waits until the clients have finished their current operations, and returns their notes.
    pub(super) async fn finish(&self) -> Notes {
        self.shared.goes_on.store(false, Ordering::Relaxed);
        let mut running = self.running.lock().await;
        while running.join_next().await.is_some() {}
        self.books.recording().notes
    }

    pub(super) async fn check_couriers(&self) -> Result<(), String> {
        check_couriers(&self.objects, &self.pace).await
    }

    pub(super) async fn check_maps_and_flows(&self) -> Result<usize, String> {
        let maps_and_flows = self.maps_and_flows.clone().ok_or("the node has no option `--rollout`")?;
        maps_and_flows.check(self.node.clone(), || self.shared.client(LAST_CLIENT)).await
    }

    /// Reads every object, and returns the ids of the objects that did not answer.
    pub(super) async fn last_look(&self) -> Vec<String> {
        read_all(&self.objects, &self.books, &self.pace, self.shared.client(LAST_CLIENT)).await
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.ticks.abort();
    }
}

impl Shared {
    fn client(&self, number: u64) -> Client {
        let number = self.first_number + number;
        Client { number, shared: self.clone(), rng: StdRng::seed_from_u64(number) }
    }
}

impl Surroundings for Client {
    fn number(&self) -> u64 {
        self.number
    }

    fn now(&self) -> Duration {
        self.shared.clock.now()
    }

    fn ran(&self) -> Duration {
        Duration::from_micros(self.shared.ran_us.load(Ordering::Relaxed))
    }

    fn random(&mut self, range: Range<u64>) -> u64 {
        self.rng.random_range(range)
    }

    fn goes_on(&self) -> bool {
        self.shared.goes_on.load(Ordering::Relaxed)
    }
}

/// Returns the workload of maps, indexes and flows. It writes its violations into a file beside the history.
pub(super) fn maps_and_flows(options: &Options) -> io::Result<MapsAndFlows> {
    let path = options.history.as_ref().map(|history| history.with_extension(VIOLATIONS));
    let file = path.map(File::create).transpose()?.map(Mutex::new);
    Ok(MapsAndFlows::new(move |violation| {
        tracing::error!(violation, "a guarantee is broken");
        if let Some(file) = &file {
            write_down(file, &violation);
        }
    }))
}

/// Counts how long this process has run. A pause of the process counts as two ticks at most.
async fn count(ran_us: Arc<AtomicU64>) {
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut last = ticks.tick().await;
    loop {
        ticks.tick().await;
        let now = tokio::time::Instant::now();
        let passed = (now - last).min(TICK * 2);
        last = now;
        ran_us.fetch_add(passed.as_micros() as u64, Ordering::Relaxed);
    }
}

/// Writes a line without buffering it, so that it survives when the process is killed.
fn write_down(file: &Mutex<File>, entry: &impl Serialize) {
    let Ok(mut line) = serde_json::to_vec(entry) else { return };
    line.push(b'\n');
    if let Err(error) = file.lock().unwrap_or_else(PoisonError::into_inner).write_all(&line) {
        tracing::error!(%error, "cannot write the history; the result of this run is not valid");
    }
}
