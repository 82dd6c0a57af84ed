//! A million entities, each with a reminder for the same moment.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant, SystemTime};

use casty::durable::When;
use casty::prelude::*;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::growth::resident_bytes;
use crate::load::{Call, Cluster, Load, on_one_thread};

const ENTITIES: usize = 1_000_000;
const CALLERS: usize = 250;

/// The time in which all reminders have to be set, and their entities have to leave memory.
const LEAD: Duration = Duration::from_secs(180);

static LIVE: AtomicUsize = AtomicUsize::new(0);
static FIRED: AtomicUsize = AtomicUsize::new(0);

#[persistent]
struct Sleeper {
    is_awake: bool,
}

#[actor(name = "counts.Sleeper", messages = "counts")]
impl Sleeper {
    fn new(_: EntityId) -> Self {
        LIVE.fetch_add(1, Ordering::Relaxed);
        Self { is_awake: false }
    }

    #[message]
    fn sleep_until(&mut self, time: SystemTime, ctx: &mut Ctx<Self>) {
        ctx.remind("wake", When::at(time), Wake);
    }

    #[message]
    fn wake(&mut self) {
        self.is_awake = true;
        FIRED.fetch_add(1, Ordering::Relaxed);
    }
}

impl Drop for Sleeper {
    fn drop(&mut self) {
        LIVE.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Prints the memory while the reminders wait, and the time in which they fire.
pub fn report() -> Result<(), BoxError> {
    on_one_thread(async {
        let cluster = Cluster::start(Load { call: Call::Write, callers: 0, entities: 20_000, nodes: 3 }).await?;
        let mut on_each = Vec::new();
        for node in cluster.nodes() {
            on_each.push(node.entities::<Sleeper>("sleeper").passivate_after(Duration::from_secs(1)).start().await?);
        }
        let (sleepers, before, begun, time) =
            (on_each.remove(0), resident_bytes()?, Instant::now(), SystemTime::now() + LEAD);
        let mut callers = JoinSet::new();
        for caller in 0..CALLERS {
            let sleepers = sleepers.clone();
            callers.spawn(async move {
                for number in (caller..ENTITIES).step_by(CALLERS) {
                    sleepers.entity(format!("user-{number}")).sleep_until(time).await?;
                }
                Ok(())
            });
        }
        callers.join_all().await.into_iter().collect::<Result<(), BoxError>>()?;
        println!("{ENTITIES} reminders were set in {:.0?}", begun.elapsed());
        sleep(time.duration_since(SystemTime::now() + Duration::from_secs(1))?).await;
        let (live, bytes) = (LIVE.load(Ordering::Relaxed), (resident_bytes()? - before) / (3 * ENTITIES) as f64);
        println!("{live} entities are in memory; an entity with its reminder takes {bytes:.0} bytes on each replica");
        while FIRED.load(Ordering::Relaxed) < ENTITIES {
            sleep(Duration::from_millis(100)).await;
        }
        println!("all have fired after {:.0?}", time.elapsed()?);
        Ok(())
    })
}
