//! The rows of a flow that has begun. They belong to level 2, except for [named keys](NAMED_KEYS), an open [`Kind::Undo`], and
//! each [form](Form) but the first.
//!
//! An open run has a row among the reminders. Its *transcript* is a sequence of [entries](Entry): the message, and then each step that has ended.
//! The undo of a call precedes that call. The row has the end of the transcript. Earlier parts are *pages* in [`Space::Steps`], so no step logs
//! the whole transcript again.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::StepAddress;
use super::runs::Course;
use crate::base::{EntityId, Level, label, line};
use crate::codec::own::encode_into;
use crate::codec::plain::{Cursor, put_bytes};
use crate::codec::{DecodeError, decode, decode_prefix, encode_transient};
use crate::ledger::rows::{RUNNING, WATCHED};
use crate::ledger::{Action, Address, InvocationId, Operation, Space, StoredMessage, StoredReminder};

/// The end of a transcript becomes a page when it has more bytes than this.
const TAIL_BYTES: usize = 1 << 10;

/// Ends the name of the reminder in the name of a page. No UTF-8 has it.
const END_OF_NAME: u8 = 0xff;

/// The name of the first entry in the transcript of a run whose keys have the names of their steps.
const NAMED_KEYS: &str = "named keys";

/// Follows the form of an interrupted run. No starter begins with this byte. Level 4.
const INTERRUPTED: u8 = 0x80;

/// Precedes the origin of a run, which stands before its starter. Level 4.
const ORIGIN: u8 = 0x81;

/// The content of a run's row. It begins like that of an open firing, so it can also be read as one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RunRow {
    /// Its time is that of the run's next firing. Its message has only a name and a version, because the transcript has the rest.
    pub(crate) reminder: StoredReminder,
    /// The setting that replaces the reminder when the run ends.
    pub(crate) next: Option<StoredReminder>,
    pub(crate) id: InvocationId,
    /// The time for which the reminder was planned.
    pub(crate) began: u64,
    /// The [fingerprint](StoredMessage::fingerprint) of the message.
    pub(crate) fingerprint: u64,
    /// The number of steps that have ended.
    pub(crate) steps: u16,
    /// The size of the transcript, without the seeds of items.
    pub(crate) bytes: u64,
    pub(crate) pages: u16,
    pub(crate) tail: Bytes,
    pub(crate) open: Option<OpenStep>,
    /// The run of a `#[flow]` has only [`Stop::Deleted`].
    pub(crate) stop: Option<Stop>,
    /// It follows the other fields, unless it is the default.
    #[serde(skip)]
    pub(crate) form: Form,
}

/// The rules that a run follows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Form {
    /// Those of `#[message(flow)]`.
    #[default]
    Released,
    /// The same, after an operator has forced the run to stop.
    Forced,
    /// Those of `#[flow]`.
    Run(Box<Course>),
}

/// Why a run has to end early. The later cause stops it at more steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Stop {
    /// Its reminder was removed or replaced.
    Forgotten,
    Deleted,
}

/// The kind of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Kind {
    Message,
    Call,
    Run,
    With,
    Until,
    Sleep,
    /// Its value is the [`StoredMessage`] that takes the next call back. As the open step of a `#[message(flow)]`, it says that only the
    /// undos are left. In a `#[flow]`, it is the call of an undo that has failed, and waits for its next time.
    Undo,
    /// This and the next kinds belong to `#[flow]`.
    Attempt,
    /// Follows each step, with its times and its failures.
    Note,
    /// The same for an undo that has ended.
    Undone,
    /// The value that the function has returned.
    Result,
    /// This and the next two kinds are [fan-outs](super::runs::Fan). The first one has a single item.
    Child,
    Calls,
    Children,
    /// The target and the message of one item. The items and their replies precede the entry of their step.
    Item,
    Reply,
    /// The items of an undo that an operator has skipped.
    Left,
    /// Ends a round. No transcript has it.
    Again,
}

/// Tells a step from others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StepName<'a> {
    pub(crate) kind: Kind,
    /// For a call, this is the wire name of its message.
    pub(crate) name: &'a [u8],
    /// The entity type and the id of a call's target. A fan-out has only the second part, which sums its targets up. Both are empty
    /// in other steps.
    pub(crate) target: (&'a [u8], &'a [u8]),
}

/// The step for which a run waits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OpenStep {
    pub(crate) kind: Kind,
    pub(crate) name: String,
    pub(crate) target: (String, EntityId),
    /// When it was opened, in [milliseconds](crate::ledger::millis).
    pub(crate) since: u64,
    /// When a wait ends, a call counts as stuck, or an attempt is made.
    pub(crate) deadline: u64,
}

/// A part of a transcript. Texts are bytes, because a replay only compares them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Entry<'a> {
    pub(crate) step: StepName<'a>,
    /// Whether the handler of a call has returned `Err`.
    pub(crate) is_err: bool,
    pub(crate) schema: &'a [u8],
    pub(crate) value: &'a [u8],
}

impl Kind {
    const ALL: [Self; 17] = [
        Self::Message,
        Self::Call,
        Self::Run,
        Self::With,
        Self::Until,
        Self::Sleep,
        Self::Undo,
        Self::Attempt,
        Self::Note,
        Self::Undone,
        Self::Result,
        Self::Child,
        Self::Calls,
        Self::Children,
        Self::Item,
        Self::Reply,
        Self::Left,
    ];

    pub(crate) fn is_step(self) -> bool {
        matches!(self, Self::Call | Self::Run | Self::With | Self::Until | Self::Sleep | Self::Attempt)
            || self.has_items()
    }

    pub(crate) fn has_items(self) -> bool {
        matches!(self, Self::Child | Self::Calls | Self::Children)
    }

    /// Returns whether such a step has one target, and the wire name of its message as its name.
    pub(crate) fn has_target(self) -> bool {
        matches!(self, Self::Call | Self::Child)
    }

    /// Returns the name of the method that makes such a step.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Message => "message",
            Self::Call => "call",
            Self::Run => "run",
            Self::With => "with",
            Self::Until => "until",
            Self::Sleep => "sleep",
            Self::Undo | Self::Undone => "undo",
            Self::Attempt => "attempt",
            Self::Note => "note",
            Self::Result => "result",
            Self::Child => "child",
            Self::Calls => "calls",
            Self::Children => "children",
            Self::Item | Self::Reply | Self::Left => "item",
            Self::Again => "again",
        }
    }
}

impl<'a> StepName<'a> {
    /// Returns the name of a step that is no call.
    pub(crate) fn new(kind: Kind, name: &'a str) -> Self {
        Self { kind, name: name.as_bytes(), target: (&[], &[]) }
    }

    pub(crate) fn of_call(message: &'a str, entity_type: &'a str, id: &'a EntityId) -> Self {
        Self { kind: Kind::Call, name: message.as_bytes(), target: (entity_type.as_bytes(), id.as_str().as_bytes()) }
    }

    /// Returns the step as it is stored while the run waits for it.
    pub(crate) fn opened(self, since: u64, deadline: u64) -> OpenStep {
        let Address { entity_type, entity } = self.address();
        let name = String::from_utf8_lossy(self.name).into_owned();
        OpenStep { kind: self.kind, name, target: (entity_type, entity), since, deadline }
    }

    /// Returns whether a program means this step by a name. That of a call may be the last part of its wire name.
    pub(super) fn is_named(self, name: &str) -> bool {
        let last_part = self.name.rsplit(|byte| matches!(byte, b':' | b'.')).next();
        self.name == name.as_bytes() || self.kind.has_target() && last_part == Some(name.as_bytes())
    }

    /// Returns the target of a call.
    pub(super) fn address(self) -> Address {
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        Address { entity_type: text(self.target.0), entity: text(self.target.1).into() }
    }
}

impl std::fmt::Display for StepName<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let text = String::from_utf8_lossy;
        write!(f, "`{} {}`", self.kind.name(), label(&text(self.name)))?;
        if self.kind.has_target() {
            write!(f, " to {}/{}", label(&text(self.target.0)), label(&text(self.target.1)))?;
        } else if !self.target.1.is_empty() {
            write!(f, " to {}", line(&text(self.target.1)))?;
        }
        Ok(())
    }
}

impl OpenStep {
    pub(crate) fn name(&self) -> StepName<'_> {
        StepName { kind: self.kind, ..StepName::of_call(&self.name, &self.target.0, &self.target.1) }
    }
}

impl<'a> Entry<'a> {
    /// Appends the entry to a transcript.
    pub(crate) fn add_to(&self, transcript: &mut Vec<u8>) {
        let StepName { kind, name, target } = self.step;
        transcript.extend([kind as u8, self.is_err.into()]);
        for part in [name, target.0, target.1, self.schema, self.value] {
            put_bytes(part, transcript);
        }
    }

    /// Reads the next entry of a transcript.
    pub(crate) fn read(transcript: &mut Cursor<'a>) -> Option<Self> {
        let kind = *Kind::ALL.get(transcript.number::<usize>()?)?;
        let is_err = transcript.flag()?;
        let step = StepName { kind, name: transcript.bytes()?, target: (transcript.bytes()?, transcript.bytes()?) };
        Some(Self { step, is_err, schema: transcript.bytes()?, value: transcript.bytes()? })
    }

    /// Iterates over the entries of a transcript, up to the first malformed one.
    pub(crate) fn all(transcript: &'a [u8]) -> impl Iterator<Item = Self> {
        let mut rest = Cursor(transcript);
        std::iter::from_fn(move || Self::read(&mut rest))
    }

    /// Reads the next step of a transcript.
    pub(crate) fn read_step(transcript: &mut Cursor<'a>) -> Option<Self> {
        std::iter::from_fn(|| Self::read(transcript)).find(|entry| entry.step.kind.is_step())
    }

    /// Returns whether the keys of a transcript's run have the names of their steps.
    pub(super) fn has_named_keys(transcript: &'a [u8]) -> bool {
        Self::all(transcript).next().is_some_and(|message| message.step.name == NAMED_KEYS.as_bytes())
    }
}

impl RunRow {
    /// Begins a run with the message of a reminder.
    pub(crate) fn begin(
        id: InvocationId,
        reminder: &StoredReminder,
        message: &StoredMessage,
        next: Option<StoredReminder>,
        level: u16,
    ) -> Self {
        let header = StoredMessage::new(&message.name, message.version, "", Bytes::new());
        let mut row = Self {
            reminder: StoredReminder {
                planned: reminder.planned,
                when: reminder.when.clone(),
                action: Action::Handle(header),
            },
            next,
            id,
            began: reminder.planned,
            fingerprint: message.fingerprint(),
            steps: 0,
            bytes: 0,
            pages: 0,
            tail: Bytes::new(),
            open: None,
            stop: None,
            form: Form::Released,
        };
        // Two releases must never send two keys for one step, so a run keeps the kind of keys with which it has begun.
        let step = StepName::new(Kind::Message, if level >= Level::NAMED_STEP_KEYS { NAMED_KEYS } else { "" });
        row.add(&Entry { step, is_err: false, schema: message.schema.as_bytes(), value: &message.body });
        row
    }

    /// Returns whether the content of a reminder's row is a run.
    pub(crate) fn is_in(content: &[u8]) -> bool {
        matches!(content.first(), Some(&(RUNNING | WATCHED)))
    }

    /// Decodes the content of a reminder's row, if it is a run.
    pub(crate) fn of(content: &[u8]) -> Result<Option<Self>, DecodeError> {
        let Some((&(RUNNING | WATCHED), body)) = content.split_first() else { return Ok(None) };
        let (run, length) = decode_prefix(body)?;
        let rest = &body[length..];
        if rest.is_empty() {
            return Ok(Some(run));
        }

        let (mut form, length) = decode_prefix(rest)?;
        let mut rest = &rest[length..];
        if let Form::Run(course) = &mut form {
            if let [INTERRUPTED, after @ ..] = rest {
                course.is_interrupted = true;
                rest = after;
            }
            if let [ORIGIN, after @ ..] = rest {
                let (origin, length) = decode_prefix(after)?;
                course.origin = Some(origin);
                rest = &after[length..];
            }
            if !rest.is_empty() {
                course.starter = Some(decode(std::mem::take(&mut rest))?);
            }
        }
        // This fails if any bytes are left.
        decode::<()>(rest)?;
        Ok(Some(Self { form, ..run }))
    }

    /// Decodes a content only if it is a run that is [stuck](Self::trouble), [withdraws](Self::withdraws) its call, or may
    /// [cut](Self::cut_at) or interrupt its attempt. The table and the runner need nothing of any other run.
    pub(crate) fn watched(content: &[u8]) -> Option<Self> {
        if content.first() == Some(&WATCHED) { Self::of(content).ok().flatten() } else { None }
    }

    pub(crate) fn pack(&self) -> Bytes {
        let is_watched =
            self.withdraws() || self.cut_at().is_some() || self.trouble().is_some() || self.is_interrupted();
        let mut out = Vec::with_capacity(256 + self.tail.len());
        out.push(if is_watched { WATCHED } else { RUNNING });
        // A run has only numbers, texts and bytes.
        let _ = encode_into(self, &mut out);
        if self.form != Form::Released {
            let _ = encode_into(&self.form, &mut out);
        }
        if self.is_interrupted() {
            out.push(INTERRUPTED);
        }
        if let Some(origin) = self.origin() {
            out.push(ORIGIN);
            let _ = encode_into(origin, &mut out);
        }
        if let Some(starter) = self.starter() {
            let _ = encode_into(&starter, &mut out);
        }
        out.into()
    }

    /// Returns the wire name and the version of the flow.
    pub(crate) fn flow(&self) -> (&str, u32) {
        match &self.reminder.action {
            Action::Handle(message) => (&message.name, message.version),
            Action::Delete | Action::Post(_) => ("", 0),
        }
    }

    /// Returns the message that has begun the run, which is the first entry of its transcript.
    pub(crate) fn message(&self, transcript: &Bytes) -> Option<StoredMessage> {
        let Entry { schema, value, .. } = Entry::all(transcript).next()?;
        let (name, version) = self.flow();
        let schema = str::from_utf8(schema).ok()?;
        Some(StoredMessage::new(name, version, schema, transcript.slice_ref(value)))
    }

    /// Adds the undo of the call that is open.
    pub(crate) fn add_undo(&mut self, undo: &StoredMessage) {
        // A stored message has only numbers, texts and bytes.
        let value = encode_transient(undo).unwrap_or_default();
        self.add(&Entry { step: StepName::new(Kind::Undo, ""), is_err: false, schema: &[], value: &value });
    }

    /// Adds an entry to the transcript. That of a step ends the open step.
    pub(crate) fn add(&mut self, entry: &Entry<'_>) {
        let mut tail = Vec::from(std::mem::take(&mut self.tail));
        let before = tail.len();
        entry.add_to(&mut tail);
        self.bytes += (tail.len() - before) as u64;
        self.tail = tail.into();
        if entry.step.kind.is_step() {
            self.steps += 1;
            self.open = None;
        }
    }

    /// Returns the operations that store the run under this name, and make it due at a time.
    pub(crate) fn store(mut self, name: &str, due: u64) -> impl Iterator<Item = Operation> + use<> {
        let page = self.take_page(name);
        self.reminder.planned = due;
        page.into_iter().chain([Operation::put(Space::Reminders, name, due, self.pack())])
    }

    /// Returns the operation that moves the end of the transcript into a page, if that end is long.
    pub(super) fn take_page(&mut self, name: &str) -> Option<Operation> {
        (self.tail.len() > TAIL_BYTES).then(|| self.end_page(name))
    }

    /// Returns the operation that moves the end of the transcript into a page.
    pub(super) fn end_page(&mut self, name: &str) -> Operation {
        let name = page_name(name.as_bytes(), self.pages);
        self.pages += 1;
        Operation::set(Space::Steps, name, Some(std::mem::take(&mut self.tail)))
    }

    /// Returns the whole transcript. `read` returns the page with a name. If it is missing, an operator has discarded the run.
    pub(crate) fn transcript<E>(
        &self,
        name: &[u8],
        mut read: impl FnMut(Vec<u8>) -> Result<Option<Bytes>, E>,
    ) -> Result<Option<Bytes>, E> {
        if self.pages == 0 {
            return Ok(Some(self.tail.clone()));
        }
        let mut transcript = Vec::with_capacity(usize::from(self.pages) * 2 * TAIL_BYTES);
        for page in 0..self.pages {
            let Some(page) = read(page_name(name, page))? else { return Ok(None) };
            transcript.extend_from_slice(&page);
        }
        transcript.extend_from_slice(&self.tail);
        Ok(Some(transcript.into()))
    }

    /// Returns the kind of the step for which the run waits.
    pub(crate) fn waits_for(&self) -> Option<Kind> {
        self.open.as_ref().map(|open| open.kind)
    }

    /// Returns whether the run waits for the answer that has this address.
    pub(crate) fn awaits(&self, step: &StepAddress) -> bool {
        let is_open = match self.fan() {
            Some(fan) => step.item().is_some_and(|item| fan.is_open(item)),
            None => step.item().is_none() && self.open.is_some(),
        };
        is_open && self.id == step.run && self.place() == step.place
    }

    /// Returns whether the entity was deleted after the run has begun.
    pub(crate) fn is_deleted(&self) -> bool {
        self.stop == Some(Stop::Deleted)
    }

    /// Returns whether a call that its target refuses for good is withdrawn.
    pub(crate) fn may_give_up(&self, transcript: &[u8]) -> bool {
        match self.course() {
            Some(course) => course.bound_by.is_none() && course.undoing.is_none(),
            None => self.may_stop_early(transcript),
        }
    }

    /// Returns the time of the open step, or the deadline of the run if that comes first.
    pub(super) fn wake_time(&self) -> Option<u64> {
        let of_step = self.open.as_ref().map(|open| open.deadline).or_else(|| Some(self.pause()?.until))?;
        Some(self.course().and_then(|course| course.deadline).map_or(of_step, |of_run| of_run.min(of_step)))
    }

    /// Returns whether the run is planned for the time of its open step. Otherwise its time only says when it could continue.
    pub(super) fn awaits_its_time(&self, now: u64) -> bool {
        let has_time = match self.waits_for() {
            Some(Kind::Until | Kind::Sleep | Kind::Call) => true,
            Some(Kind::Attempt | Kind::Undo) => self.awaits_retry(now),
            Some(Kind::Child | Kind::Calls | Kind::Children) => !self.rests() || self.awaits_retry(now),
            Some(_) => false,
            None => self.pause().is_some_and(|pause| pause.is_plausible(now)),
        };
        has_time && self.wake_time() == Some(self.reminder.planned)
    }
}

/// Returns the name of a page of the run that has the reminder `name`.
pub(crate) fn page_name(name: &[u8], page: u16) -> Vec<u8> {
    [name, &[END_OF_NAME], &page.to_be_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::ledger::{OpenFiring, When, unpack_with};

    fn begin() -> (RunRow, StoredMessage) {
        let message = StoredMessage::new("m", 2, "u8", vec![7].into());
        let reminder = StoredReminder { planned: 5, when: When::now(), action: Action::Handle(message.clone()) };
        let next = StoredReminder { planned: 9, when: When::now(), action: Action::Delete };
        (RunRow::begin(InvocationId::of(&[]), &reminder, &message, Some(next), Level::NEWEST), message)
    }

    #[test]
    fn a_run_can_be_read_as_an_open_firing() {
        let (row, _) = begin();
        let (reminder, open) = unpack_with::<StoredReminder, OpenFiring>(&row.pack()).unwrap();
        assert_eq!((reminder, open), (row.reminder.clone(), Some(OpenFiring { next: row.next.clone() })));
        assert_eq!(StoredReminder::planned_in(&row.pack()), Some(5));
    }

    #[test]
    fn a_long_transcript_moves_into_pages_and_reads_back() {
        let (mut row, message) = begin();
        let mut pages = BTreeMap::new();
        let entry = Entry { step: StepName::new(Kind::With, "w"), is_err: false, schema: b"bytes", value: &[1; 100] };
        for _ in 0..100 {
            row.add(&entry);
            let operations: Vec<_> = row.clone().store("name", 6).collect();
            assert!(operations.iter().map(Operation::bytes).sum::<usize>() < 2 * TAIL_BYTES);
            for (space, name, content) in operations.iter().filter_map(Operation::row) {
                match space {
                    Space::Steps => assert!(pages.insert(name.to_vec(), content.unwrap().clone()).is_none()),
                    _ => row = RunRow::of(content.unwrap()).unwrap().unwrap(),
                }
            }
        }
        let transcript = row.transcript(b"name", |name| Ok::<_, ()>(pages.get(&name).cloned())).unwrap().unwrap();
        assert_eq!(row.message(&transcript), Some(message));
        assert!(Entry::all(&transcript).skip(1).eq([entry; 100]));
        assert_eq!((row.steps, row.bytes), (100, transcript.len() as u64));
        assert_eq!(row.transcript(b"name", |_| Ok::<_, ()>(None)), Ok(None));
    }
}
