//! The load. A visit creates a room, uses each kind of durable work and of live update on it, and deletes it.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use casty::data::{Cursor, Followed, Map, Page};
use casty::durable::{Key, Run, When};
use casty::prelude::*;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

/// How long idempotency keys, and the rooms of failed visits, are kept.
const KEEP: Duration = Duration::from_secs(60);

/// How long a visit may take.
const VISIT_TIMEOUT: Duration = Duration::from_secs(30);

/// The number of entities that stay for the whole run.
const TALLIES: u32 = 1_000;

/// Counts the visits that were assigned to it.
#[persistent]
pub(crate) struct Tally {
    visits: u64,
}

#[actor("soak.tally")]
impl Tally {
    fn new(_: EntityId) -> Self {
        Self { visits: 0 }
    }

    #[message]
    fn count(&mut self) {
        self.visits += 1;
    }
}

/// What a room publishes on the topic with its id.
#[message]
#[derive(Clone)]
pub(crate) struct Announcement(String);

#[persistent(maps(lines), index(is_closed))]
#[derive(Default)]
pub(crate) struct Room {
    lines: Map<u64, String>,
    is_closed: bool,
}

#[actor("soak.room")]
impl Room {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message]
    fn say(&mut self, text: String, ctx: &mut Ctx<Self>) -> Result<(), String> {
        let topic = ctx.topic::<Announcement>(ctx.id().as_str()).map_err(|error| error.to_string())?;
        topic.publish(Announcement(text.clone()));
        self.lines.push(text);
        ctx.delete_later("abandoned", When::after(KEEP));
        Ok(())
    }

    #[message]
    fn since(&self, from: u64) -> Page<String> {
        self.lines.page(from, 100)
    }

    #[message]
    fn get_closed(&self) -> bool {
        self.is_closed
    }

    #[flow(keep = "1m")]
    async fn close(flow: &mut Run<'_, Self>, tally: u32) {
        let tally = flow.entity::<Tally>(Tally::NAME, tally.to_string());
        flow.call(&tally, Count).await;
        flow.bind("close", |room, _ctx| room.is_closed = true).await;
    }

    #[message]
    fn remove(&mut self, ctx: &mut Ctx<Self>) {
        ctx.delete();
    }
}

/// Visits a room whose id has not been used before.
pub(crate) async fn visit(rooms: &Entities<Room>, id: String) -> Result<(), BoxError> {
    timeout(VISIT_TIMEOUT, use_room(rooms, &id)).await?
}

async fn use_room(rooms: &Entities<Room>, id: &str) -> Result<(), BoxError> {
    let mut lines = rooms.follow(id, Cursor::START, |from| Since { from });
    let mut closings = rooms.subscribe(id, GetClosed);
    closings.next().await.ok_or("the subscription has ended")??;

    for text in ["hello", "goodbye"] {
        rooms.keyed(id, Key::new(text).keep(KEEP)).say(text.to_owned()).await?;
        match lines.next().await.ok_or("the follower has ended")?? {
            Followed::Entry { value, .. } if value == text => {}
            other => return Err(format!("the follower of {id} got {other:?} instead of {text:?}").into()),
        }
    }

    let run = rooms.entity(id).close(rand::random_range(0..TALLIES)).await?;
    rooms.outcome(id, run).await??;
    if !closings.next().await.ok_or("the subscription has ended")?? {
        return Err(format!("the subscriber of {id} has not seen it close").into());
    }

    rooms.entity(id).remove().await?;
    Ok(())
}

/// How many visits have ended in which way.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct VisitCounts {
    succeeded: AtomicU64,
    failed: AtomicU64,
}

impl VisitCounts {
    pub(crate) fn record(&self, result: Result<(), BoxError>) {
        let count = match result {
            Ok(()) => &self.succeeded,
            Err(error) => {
                eprintln!("a visit failed: {error}");
                &self.failed
            }
        };
        count.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn add(&self, other: &Self) {
        self.succeeded.fetch_add(other.succeeded.load(Ordering::Relaxed), Ordering::Relaxed);
        self.failed.fetch_add(other.failed.load(Ordering::Relaxed), Ordering::Relaxed);
    }

    /// Returns whether fewer than one in a hundred have failed. A few can time out on a busy machine.
    pub(crate) fn have_mostly_succeeded(&self) -> bool {
        self.failed.load(Ordering::Relaxed) * 100 < self.succeeded.load(Ordering::Relaxed)
    }
}

impl fmt::Display for VisitCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} visits, {} failed", self.succeeded.load(Ordering::Relaxed), self.failed.load(Ordering::Relaxed))
    }
}
