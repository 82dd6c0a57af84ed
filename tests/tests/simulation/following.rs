//! Followers of a map and transient handlers under all faults.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use casty::data::{Cursor, Followed, Map, Page};
use casty::prelude::*;
use casty::testkit::sim::{Client, FaultKind, Faults, Scenario, Sim};
use casty_tests::thorough::repetitions;
use parking_lot::Mutex;
use tokio::time::{interval, timeout};

const ROOM: &str = "lobby";
const READERS: usize = 6;
const LAST_LINE: u64 = u64::MAX;

#[persistent(lines, maps(lines))]
#[derive(Default)]
struct Room {
    lines: Map<u64, u64>,
    draft: u64,
}

#[actor(name = "following.Room")]
impl Room {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message]
    fn say(&mut self, line: u64) -> u64 {
        self.lines.push(line)
    }

    /// Returns the number of lines.
    #[message(transient)]
    fn type_draft(&mut self, draft: u64) -> u64 {
        self.draft = draft;
        self.lines.page(u64::MAX, 1).cursor().key()
    }

    #[message]
    fn since(&self, from: u64) -> Page<u64> {
        self.lines.page(from, 5)
    }

    #[message]
    fn transcript(&self) -> Vec<u64> {
        self.lines.iter().map(|(_, line)| line).collect()
    }
}

/// What a browser keeps while it reconnects from node to node.
#[derive(Default)]
struct Reader {
    cursor: Cursor,
    lines: Vec<u64>,
    may_reset: bool,
}

impl Reader {
    /// Follows the room until this reader has enough lines.
    async fn read(&mut self, rooms: &Entities<Room>, are_enough: impl Fn(&[u64]) -> bool) -> Result<(), String> {
        let mut stream = rooms.follow(ROOM, self.cursor, |from| Since { from });
        while !are_enough(&self.lines) {
            match stream.next().await {
                Some(Ok(Followed::Entry { key, value, cursor })) if key == self.lines.len() as u64 => {
                    self.lines.push(value);
                    self.cursor = cursor;
                }
                Some(Ok(Followed::Reset { cursor })) if self.may_reset => {
                    self.lines.clear();
                    self.cursor = cursor;
                }
                Some(Ok(other)) => return Err(format!("{other:?} follows {:?}", self.cursor)),
                Some(Err(_)) => {}
                None => break,
            }
        }
        Ok(())
    }
}

#[derive(Default)]
struct Workload {
    readers: [tokio::sync::Mutex<Reader>; READERS],
    /// The lines whose writers have an answer, by their keys.
    said: Mutex<BTreeMap<u64, u64>>,
    /// Whether the faults may lose answered writes.
    loses_writes: bool,
}

impl Workload {
    fn add_to(run: &mut Scenario) {
        Self::default().add(run);
    }

    fn add_with_losses(run: &mut Scenario) {
        let readers = std::array::from_fn(|_| Reader { may_reset: true, ..Reader::default() }.into());
        Self { readers, loses_writes: true, ..Self::default() }.add(run);
    }

    fn add(self, run: &mut Scenario) {
        let workload = Arc::new(self);
        run.setup(|client| async move { Ok(client.node().entities::<Room>("room").start().await?) });
        let writers = workload.clone();
        run.client(move |client| writers.clone().write(client));
        for _ in 0..2 {
            let readers = workload.clone();
            run.client(move |client| readers.clone().read(client));
        }
        run.finally("each reader gets the whole transcript", move |client| workload.clone().check(client));
    }

    async fn write(self: Arc<Self>, client: Client) {
        let room = client.program::<Entities<Room>>().entity(ROOM);
        let mut pace = interval(Duration::from_millis(150));
        let mut line = client.number() << 32;
        while client.goes_on() {
            pace.tick().await;
            line += 1;

            let known = self.said.lock().last_key_value().map_or(0, |(key, _)| key + 1);
            if let Ok(count) = room.type_draft(line).await
                && count < known
            {
                return client.violates("a transient handler sees each answered write", format!("{count} of {known}"));
            }
            if let Ok(key) = room.say(line).await
                && !self.loses_writes
            {
                self.said.lock().insert(key, line);
            }
        }
    }

    async fn read(self: Arc<Self>, mut client: Client) {
        let rooms = client.program::<Entities<Room>>();
        let mut pace = interval(Duration::from_millis(100));
        while client.goes_on() {
            pace.tick().await;
            let Ok(mut reader) = self.readers[client.random(0..READERS as u64) as usize].try_lock() else { continue };

            let count = reader.lines.len() + client.random(1..100) as usize;
            if let Ok(Err(fault)) =
                timeout(Duration::from_secs(5), reader.read(&rooms, |lines| lines.len() >= count)).await
            {
                return client.violates("each line arrives once and in order", fault);
            }
        }
    }

    async fn check(self: Arc<Self>, client: Client) -> Result<(), String> {
        let rooms = client.program::<Entities<Room>>();
        // A reader with lost lines can have more than the transcript, so it reads up to this one.
        rooms.entity(ROOM).say(LAST_LINE).await.map_err(|error| error.to_string())?;
        let transcript = rooms.entity(ROOM).transcript().await.map_err(|error| error.to_string())?;
        let said = self.said.lock().clone();
        if said.is_empty() != self.loses_writes
            || said.iter().any(|(key, line)| transcript.get(*key as usize) != Some(line))
        {
            return Err(format!("{said:?} was said, and the transcript is {transcript:?}"));
        }

        for reader in &self.readers {
            let mut reader = reader.lock().await;
            let is_at_end = |lines: &[u64]| lines.len() >= transcript.len() && lines.last() == Some(&LAST_LINE);
            let reading = timeout(Duration::from_secs(60), reader.read(&rooms, is_at_end));
            reading.await.map_err(|_| "a reader does not catch up")??;
            if reader.lines != transcript {
                return Err(format!("a reader has {:?} of {transcript:?}", reader.lines));
            }
        }
        Ok(())
    }
}

#[test]
fn readers_that_change_nodes_get_each_line_once_under_all_faults() {
    Sim::new(3).durable().faults(Faults::with_disks()).run(0..repetitions(1, 30), Workload::add_to);
}

#[test]
fn readers_get_each_line_once_over_slow_links_before_an_upgrade_is_finalized() {
    let kinds = [FaultKind::SlowLink, FaultKind::Move, FaultKind::Split];
    Sim::new(3).faults(kinds.into_iter().fold(Faults::none(), Faults::with)).run(0..repetitions(1, 30), |run| {
        run.configure(|_, config| config.level_max(3));
        Workload::add_to(run);
    });
}

#[test]
fn readers_start_over_after_a_majority_has_lost_its_latest_writes() {
    let faults = Faults::none().with(FaultKind::LostWrites).with(FaultKind::Split);
    let faults = faults.every(Duration::from_secs(3)).longest(Duration::from_secs(1));
    let sim = Sim::new(3).durable().faults(faults).lasting(Duration::from_secs(8));
    let has_loss = |seed: &u64| {
        let run = sim.run_one(*seed, Workload::add_with_losses).unwrap_or_else(|failure| panic!("{failure}"));
        run.lines.iter().any(|line| line.text.contains("most replicas may lack their latest writes"))
    };

    // In half of the runs, most disks sync every write.
    let wanted = repetitions(1, 20);
    assert_eq!((0..20 * wanted as u64).filter(has_loss).take(wanted).count(), wanted);
}
