//! Labels the build of this node, and keeps the [steering](crate::entity::Steering) up to date.

use std::collections::BTreeSet;
use std::fs::File;
use std::hash::Hasher;
use std::io::{self, Read};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::time::sleep;
use twox_hash::XxHash3_64;

use crate::base::{Level, line};
use crate::entity::controls::Controls;
use crate::entity::{EntityTypes, Steering};
use crate::net::Role;
use crate::node::cluster::meta::{Command, Topology};
use crate::node::cluster::proposals::Proposals;
use crate::node::core::Core;

/// How much of the executable file is hashed. Without optimisations, the whole file would take seconds. Its head has the linker's id.
const HASHED_BYTES: u64 = if cfg!(debug_assertions) { 256 << 10 } else { u64::MAX };

/// How often a restarted node checks whether its replica of the meta group has caught up. Its background work may wait for that.
const CATCH_UP_PERIOD: Duration = Duration::from_millis(20);

/// How often a node looks at the builds of its cluster.
const PERIOD: Duration = Duration::from_millis(500);

/// Returns eight hexadecimal digits that differ for each executable file. The first call reads the file.
pub(crate) fn default_label() -> Option<Arc<str>> {
    static LABEL: OnceLock<Option<Arc<str>>> = OnceLock::new();
    let read = || match hash_executable() {
        Ok(hash) => Some(format!("{:08x}", hash >> 32).into()),
        Err(error) => {
            tracing::warn!(
                target: "casty::node::services::builds",
                error = %line(&error),
                "cannot read the executable file, so this build has no label; set `build`"
            );
            None
        }
    };
    LABEL.get_or_init(read).clone()
}

fn hash_executable() -> io::Result<u64> {
    // On Linux, this is the running file, also if a deploy has replaced it.
    let file = File::open("/proc/self/exe").or_else(|_| File::open(std::env::current_exe()?))?;
    let mut hash = XxHash3_64::with_seed(file.metadata()?.len());
    let mut hashed = file.take(HASHED_BYTES);
    let mut buffer = vec![0; 64 << 10];
    loop {
        match hashed.read(&mut buffer)? {
            0 => return Ok(hash.finish()),
            read => hash.write(&buffer[..read]),
        }
    }
}

/// Follows the builds of the cluster until the node stops. The leader of the meta group also ends a deploy that is complete.
pub(crate) async fn follow(core: Arc<Core>, types: EntityTypes, proposals: Arc<Proposals>) {
    let steering = types.steering();
    while steering.own().is_stale && !core.has_caught_up() {
        sleep(CATCH_UP_PERIOD).await;
    }
    steering.caught_up();
    let mut news = steering.watch();
    let mut agreed = core.watch_topology();
    loop {
        if !types.programs().are_mixed() {
            steering.set_passed_on(false);
        }
        if let Some(topology) = core.topology() {
            steering.retain(|node| topology.nodes().contains_key(&node));
            if core.leads_meta()
                && let Some(settled) = settle(steering, &topology)
            {
                // If this fails, the next round proposes it again.
                proposals.propose(&Command::Control(settled.into())).await;
            }
        }
        tokio::select! {
            biased;
            Ok(()) = news.changed() => {}
            Ok(()) = agreed.changed() => {}
            () = sleep(core.env().idle_period(PERIOD)) => {}
        }
    }
}

/// Returns the next controls, if the builds of the nodes call for others.
fn settle(steering: &Steering, topology: &Topology) -> Option<Controls> {
    if topology.level().number < Level::CONTROLS {
        return None;
    }
    let before = steering.own().controls;
    let mut running = BTreeSet::new();
    for (node, _) in topology.nodes().iter().filter(|(_, entry)| entry.role == Role::Replica) {
        match steering.of(*node) {
            Some(announced) => running.extend(announced.label),
            // The very first builds must not wait for a node that may be the first of a deploy.
            None if before.settled.is_empty() => {}
            // The node may return with any build.
            None => return None,
        }
    }
    let mut next = Controls::clone(&before);
    next.settle(&running);
    (next != *before).then(|| Controls { revision: before.revision + 1, ..next })
}
