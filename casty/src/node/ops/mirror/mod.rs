//! Keeps copies of entities in other systems. `docs/internals/mirrors.md` describes the whole.
//!
//! Each node runs a [feeder] for each mirror of each group that it leads. The [program] of the mirror turns stored rows into those of a
//! [delivery]. A [handle] sends [orders] to all leaders, and the [status] sums up their feeders.

mod delivery;
mod error;
mod feeder;
mod handle;
mod meters;
pub(crate) mod orders;
pub(crate) mod program;
#[cfg(feature = "export")]
mod render;
mod start;
pub(crate) mod status;
pub(crate) mod views;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc};
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

pub use self::error::MirrorError;
use self::feeder::{Feeder, LedGroup, Request};
pub use self::handle::{Mirror, RefusedRow};
use self::program::Program;
pub use self::start::StartMirror;
use self::status::Progress;
use crate::base::{GroupId, SmallMap, spawn_boxed};
use crate::ledger::millis;
use crate::node::NodeConfig;
use crate::node::cluster::replicas::Replicas;
use crate::node::core::Core;

/// How often a node with mirrors measures them.
const PERIOD: Duration = Duration::from_secs(1);

/// The most orders that wait for one feeder. Further ones are sent again.
const MIRROR_ORDERS_MAX: usize = 1_024;

/// The part of a node in the mirrors.
pub(crate) struct Mirroring {
    core: Arc<Core>,
    replicas: Arc<Replicas>,
    is_held: bool,
    /// The mirrors that the program has started, by name.
    programs: Mutex<SmallMap<String, Arc<Program>>>,
    programs_changed: Notify,
    feeds: Mutex<SmallMap<(String, GroupId), Feed>>,
}

/// A running feeder, as the rest of its node sees it.
#[derive(Clone)]
struct Feed {
    led: LedGroup,
    program: Option<Arc<Program>>,
    requests: mpsc::Sender<Request>,
    progress: Arc<Mutex<Progress>>,
}

impl Feed {
    fn runs(&self, led: &LedGroup, program: Option<&Arc<Program>>) -> bool {
        self.led.is(led) && self.program.as_ref().map(Arc::as_ptr) == program.map(Arc::as_ptr)
    }
}

impl Mirroring {
    pub(crate) fn new(core: Arc<Core>, replicas: Arc<Replicas>, config: &NodeConfig) -> Arc<Self> {
        Arc::new(Self {
            core,
            replicas,
            is_held: config.holds_reminders,
            programs: Mutex::default(),
            programs_changed: Notify::new(),
            feeds: Mutex::default(),
        })
    }

    /// Starts and stops feeders until the node stops.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut leaders = self.core.router().watch_leaders();
        let mut tasks = SmallMap::new();
        let mut measured = BTreeSet::new();
        loop {
            leaders.mark_unchanged();
            self.arrange(&mut tasks);
            self.measure(&mut measured);
            tokio::select! {
                biased;
                Ok(()) = leaders.changed() => {}
                () = self.programs_changed.notified() => {}
                // A node without mirrors has no timer for them.
                () = sleep(self.core.env().idle_period(PERIOD)), if !measured.is_empty() => {}
            }
        }
    }

    /// Gives each led group a feeder for each mirror that its table or the program has.
    fn arrange(self: &Arc<Self>, tasks: &mut SmallMap<(String, GroupId), AbortOnDropHandle<()>>) {
        let programs = self.programs.lock().clone();
        let mut feeds = self.feeds.lock();
        let mut earlier = std::mem::take(&mut *feeds);
        for led in self.core.host().groups().iter().filter_map(|group| self.led(group.id())) {
            let names: BTreeSet<_> = programs.keys().cloned().chain(led.table.mirror_names()).collect();
            for name in names {
                let program = programs.get(&name);
                let key = (name, led.group.id());
                let feed = earlier.remove(&key).filter(|feed| feed.runs(&led, program)).unwrap_or_else(|| {
                    let (requests, received) = mpsc::channel(MIRROR_ORDERS_MAX);
                    let feed = Feed { led: led.clone(), program: program.cloned(), requests, progress: Arc::default() };
                    let feeder = Feeder::new(self.clone(), key.0.clone(), &feed);
                    tasks.insert(key.clone(), AbortOnDropHandle::new(spawn_boxed(feeder.run(received))));
                    feed
                });
                feeds.insert(key, feed);
            }
        }
        tasks.retain(|key, _| feeds.contains_key(key));
    }

    /// Returns a data group if this node leads it.
    fn led(&self, id: GroupId) -> Option<LedGroup> {
        let group = self.core.host().group(id)?;
        let leader = group.leadership().borrow().ours?;
        Some(LedGroup { group, leader, table: self.replicas.table(id)? })
    }

    fn program(&self, name: &str) -> Option<Arc<Program>> {
        self.programs.lock().get(name).cloned()
    }

    fn now_ms(&self) -> u64 {
        millis(self.core.env().now())
    }
}
