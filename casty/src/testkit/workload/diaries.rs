//! Writes to diaries and logbooks while their version 2 is deployed, undone and deployed again, and checks each of their fields.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::sleep;

use super::objects::diary::{DIARIES, Effect, INDEX, LOGBOOKS, Read, SetNote, Values, Write, v1, v2};
use super::progress::finished;
use super::runs::report;
use crate::actor::AskError;
use crate::base::BoxError;
use crate::entity::{Entities, EntityTypeError};
use crate::node::Node;
use crate::testkit::Program;
use crate::testkit::sim::Client;

/// The number of entities. Those with an even number are diaries, and the others logbooks.
const BOOKS: u64 = 24;

/// The pauses between two writes of a client, in milliseconds.
const PAUSE_MS: Range<u64> = 0..300;

/// How long a client waits for a write. It is longer than a hand-over.
const WRITE_TIMEOUT: Duration = Duration::from_secs(3);

/// The values that the clients of a run have written. All clones share them. One client at a time writes to an entity.
#[derive(Clone)]
pub(in crate::testkit) struct Diaries(Arc<[Mutex<Book>]>);

/// The expected state of one entity.
#[derive(Default)]
struct Book {
    number: u64,
    values: Values,
    /// The highest step so far.
    steps: u64,
    /// A write that may have been applied. It is repeated before any other one.
    open: Option<Step>,
    /// Whether a first write may still arrive late. It would apply again after a delete.
    may_begin_again: bool,
    /// The notes that it has posted to the index.
    notes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Write(Effect),
    Note,
}

struct Types {
    diaries: Entities<v2::Diary>,
    logbooks: Entities<v2::Logbook>,
}

impl Default for Diaries {
    fn default() -> Self {
        Self((0..BOOKS).map(|number| Mutex::new(Book { number, ..Book::default() })).collect())
    }
}

impl Diaries {
    /// Starts the entity types on a node.
    pub(in crate::testkit) async fn start_types(node: Arc<Node>) -> Result<(), EntityTypeError> {
        start(&node).await.map(drop)
    }

    /// Returns the programs in the order in which they run.
    pub(in crate::testkit) fn programs() -> [Program; 4] {
        let old = Program::of::<v1::Diary>().and::<v1::Logbook>();
        let new = Program::of::<v2::Diary>().and::<v2::Logbook>();
        [old.clone(), new.clone(), old, new]
    }

    /// Writes through the node of the client, until the last rollout has ended.
    pub(in crate::testkit) async fn run(self, mut client: Client) {
        let Ok(types) = start(client.node()).await else { return };
        while client.goes_on() && !client.may_miss_writes() {
            if let Ok(mut book) = self.0[client.random(0..BOOKS) as usize].try_lock() {
                let step = match client.random(0..12) {
                    0 if book.values.step > 0 && !book.may_begin_again => Step::Write(Effect::Delete),
                    1 | 2 => Step::Write(Effect::Undo),
                    3..=5 => Step::Note,
                    _ => Step::Write(Effect::Advance),
                };
                let step = book.open.unwrap_or(step);
                match book.write(&types, step).await {
                    Ok(Ok(())) => {}
                    Ok(Err(_)) if client.may_miss_writes() => {}
                    Ok(Err(wrong)) => client.violates("each field has its last written value", wrong),
                    // Only version 2 takes notes. A client also stops with its node.
                    Err(AskError::Unavailable { .. }) if step == Step::Note => {}
                    Err(_) if client.has_seen_failures() || !client.node().is_serving() => {}
                    Err(error) => client.violates("a rollout stalls no call", format!("book {}: {error}", book.number)),
                }
            }
            sleep(Duration::from_millis(client.random(PAUSE_MS))).await;
        }
    }

    /// Compares all entities with what was written, when all nodes run version 2.
    pub(in crate::testkit) async fn check(self, client: Client) -> Result<(), String> {
        if client.may_miss_writes() {
            return Ok(());
        }
        let types = start(client.node()).await.map_err(|error| error.to_string())?;
        let mut wrong = Vec::new();
        let mut notes = 0;
        for book in &*self.0 {
            let mut book = book.lock().await;
            if let Some(open) = book.open {
                book.write(&types, open).await.map_err(|error| error.to_string())??;
            }
            let id = book.number.to_string();
            let read =
                if book.is_diary() { types.diaries.ask(id, Read).await } else { types.logbooks.ask(id, Read).await };
            let values = read.map_err(|error| error.to_string())?;
            if values != book.values {
                wrong.push(format!("book {} has {values:?} instead of {:?}", book.number, book.values));
            }
            notes += book.notes;
        }
        report(wrong)?;
        let look = || async {
            let counted = types.diaries.ask(INDEX, Read).await?.note;
            if counted == notes {
                Ok(())
            } else {
                Err(BoxError::from(format!("the index has {counted} of {notes} notes")))
            }
        };
        finished(&client, &types.diaries, look).await
    }
}

impl Book {
    fn is_diary(&self) -> bool {
        self.number.is_multiple_of(2)
    }

    /// Repeats the open write, or else makes a new one. The inner error says how the reply is wrong.
    async fn write(&mut self, types: &Types, new: Step) -> Result<Result<(), String>, AskError> {
        let is_repeated = self.open.is_some();
        if is_repeated {
            self.may_begin_again |= self.values.step == 0;
        } else {
            self.steps += 1;
        }
        let step = *self.open.get_or_insert(new);
        let reply = self.ask(types, step).await.inspect_err(|error| {
            if matches!(error, AskError::Unavailable { .. }) && !is_repeated {
                self.open = None;
            }
        })?;
        self.open = None;
        self.apply(step);
        let is_right = reply == self.values.step;
        Ok(if is_right {
            Ok(())
        } else {
            Err(format!("book {} is at step {reply} after {step:?}, instead of {:?}", self.number, self.values))
        })
    }

    /// Returns the step at which the entity is after a write.
    async fn ask(&self, types: &Types, kind: Step) -> Result<u64, AskError> {
        let (id, after, step) = (self.number.to_string(), self.values.step, self.steps);
        let reply = match (kind, self.is_diary()) {
            (Step::Note, true) => {
                return types.diaries.entity(id).ask(SetNote { after, step }).timeout(WRITE_TIMEOUT).await;
            }
            (Step::Note, false) => {
                return types.logbooks.entity(id).ask(SetNote { after, step }).timeout(WRITE_TIMEOUT).await;
            }
            (Step::Write(effect), true) => {
                types.diaries.entity(id).ask(Write { after, step, effect }).timeout(WRITE_TIMEOUT).await
            }
            (Step::Write(effect), false) => {
                types.logbooks.entity(id).ask(Write { after, step, effect }).timeout(WRITE_TIMEOUT).await
            }
        };
        reply.or_else(AskError::into_handler_error)
    }

    fn apply(&mut self, step: Step) {
        match step {
            Step::Write(Effect::Undo) => {}
            Step::Write(Effect::Delete) => self.values = Values::default(),
            Step::Write(Effect::Advance) => {
                self.values.step = self.steps;
                self.values.since_note += u64::from(!self.is_diary() && self.values.note > 0);
            }
            Step::Note => {
                self.values = Values { step: self.steps, note: self.steps, since_note: 0 };
                self.notes += u64::from(self.is_diary());
            }
        }
    }
}

async fn start(node: &Node) -> Result<Types, EntityTypeError> {
    let diaries = node.entities(DIARIES).shards(8).start().await?;
    let logbooks = node.entities(LOGBOOKS).shards(8).start().await?;
    Ok(Types { diaries, logbooks })
}
