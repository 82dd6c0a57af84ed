//! Two versions of a diary, which stores fields, and of a logbook, which stores events. Version 2 adds a note.
//!
//! Each write has the number of its step, and applies only after the step before it. So a client may repeat it.

use crate::prelude::*;

/// The names of the entity types.
pub(in crate::testkit::workload) const DIARIES: &str = "diaries";
pub(in crate::testkit::workload) const LOGBOOKS: &str = "logbooks";

/// The id of the diary that counts the notes of all others.
pub(in crate::testkit::workload) const INDEX: &str = "index";

/// Both versions handle this.
#[message(name = "casty.testkit.diary.Write")]
#[derive(Clone, Copy, Debug)]
pub(in crate::testkit::workload) struct Write {
    /// The last step of the entity before this one.
    pub(in crate::testkit::workload) after: u64,
    pub(in crate::testkit::workload) step: u64,
    pub(in crate::testkit::workload) effect: Effect,
}

#[message]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::testkit::workload) enum Effect {
    Advance,
    /// The handler changes the state, and then returns an error.
    Undo,
    Delete,
}

/// Only version 2 handles this, and the next two.
#[message(name = "casty.testkit.diary.SetNote")]
pub(in crate::testkit::workload) struct SetNote {
    pub(in crate::testkit::workload) after: u64,
    pub(in crate::testkit::workload) step: u64,
}

#[message(name = "casty.testkit.diary.Noted")]
pub(in crate::testkit::workload) struct Noted;

#[message(name = "casty.testkit.diary.Read")]
pub(in crate::testkit::workload) struct Read;

/// The fields of version 2.
#[message]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::testkit::workload) struct Values {
    pub(in crate::testkit::workload) step: u64,
    /// The step that has set the note. In the index: the number of notes.
    pub(in crate::testkit::workload) note: u64,
    /// In a logbook with a note: the number of steps since.
    pub(in crate::testkit::workload) since_note: u64,
}

#[message]
pub(in crate::testkit::workload) enum Entry {
    Advanced(u64),
    Noted(u64),
}

/// Writes the handler of [`Write`], which is the same in all four actors. It replies with the last step.
macro_rules! write_step {
    ($actor:ident, $write:ident, $ctx:ident, $advance:expr) => {{
        if $actor.step != $write.after {
            return Ok($actor.step);
        }
        if $write.effect == Effect::Delete {
            $ctx.delete();
            return Ok(0);
        }
        $advance;
        if $write.effect == Effect::Undo { Err($write.after) } else { Ok($write.step) }
    }};
}

pub(in crate::testkit::workload) mod v1 {
    use super::*;

    #[persistent]
    pub(in crate::testkit::workload) struct Diary {
        step: u64,
    }

    #[actor(name = "casty.testkit.Diary", undo_on_err)]
    impl Diary {
        fn new(_: EntityId) -> Self {
            Self { step: 0 }
        }

        #[handler]
        fn write(&mut self, write: Write, ctx: &mut Ctx<Self>) -> Result<u64, u64> {
            write_step!(self, write, ctx, self.step = write.step)
        }
    }

    #[persistent(events = Entry, snapshot_every = 2)]
    pub(in crate::testkit::workload) struct Logbook {
        step: u64,
    }

    impl EventSourced for Logbook {
        fn apply(&mut self, (Entry::Advanced(step) | Entry::Noted(step)): Entry) {
            self.step = step;
        }
    }

    #[actor(name = "casty.testkit.Logbook", undo_on_err)]
    impl Logbook {
        fn new(_: EntityId) -> Self {
            Self { step: 0 }
        }

        #[handler]
        fn write(&mut self, write: Write, ctx: &mut Ctx<Self>) -> Result<u64, u64> {
            write_step!(self, write, ctx, ctx.emit(self, Entry::Advanced(write.step)))
        }
    }
}

pub(in crate::testkit::workload) mod v2 {
    use super::*;

    #[persistent(version = 2, default(note), back_to = 1)]
    pub(in crate::testkit::workload) struct Diary {
        step: u64,
        note: u64,
    }

    #[actor(name = "casty.testkit.Diary", undo_on_err)]
    impl Diary {
        fn new(_: EntityId) -> Self {
            Self { step: 0, note: 0 }
        }

        #[handler]
        fn write(&mut self, write: Write, ctx: &mut Ctx<Self>) -> Result<u64, u64> {
            write_step!(self, write, ctx, self.step = write.step)
        }

        #[handler]
        fn set_note(&mut self, SetNote { after, step }: SetNote, ctx: &mut Ctx<Self>) -> u64 {
            if self.step == after {
                self.step = step;
                self.note = step;
                ctx.post(&ctx.entity::<Self>(DIARIES, INDEX), Noted);
            }
            self.step
        }

        #[handler]
        fn noted(&mut self, _: Noted) {
            self.note += 1;
        }

        #[handler]
        fn read(&self, _: Read) -> Values {
            Values { step: self.step, note: self.note, since_note: 0 }
        }
    }

    #[persistent(version = 2, default(note, since_note), back_to = 1, events = Entry, snapshot_every = 2)]
    pub(in crate::testkit::workload) struct Logbook {
        step: u64,
        note: u64,
        since_note: u64,
    }

    impl EventSourced for Logbook {
        fn apply(&mut self, entry: Entry) {
            match entry {
                Entry::Advanced(step) => {
                    self.step = step;
                    self.since_note += u64::from(self.note > 0);
                }
                Entry::Noted(step) => *self = Self { step, note: step, since_note: 0 },
            }
        }
    }

    #[actor(name = "casty.testkit.Logbook", undo_on_err)]
    impl Logbook {
        fn new(_: EntityId) -> Self {
            Self { step: 0, note: 0, since_note: 0 }
        }

        #[handler]
        fn write(&mut self, write: Write, ctx: &mut Ctx<Self>) -> Result<u64, u64> {
            write_step!(self, write, ctx, ctx.emit(self, Entry::Advanced(write.step)))
        }

        #[handler]
        fn set_note(&mut self, SetNote { after, step }: SetNote, ctx: &mut Ctx<Self>) -> u64 {
            if self.step == after {
                ctx.emit(self, Entry::Noted(step));
            }
            self.step
        }

        #[handler]
        fn read(&self, _: Read) -> Values {
            Values { step: self.step, note: self.note, since_note: self.since_note }
        }
    }
}
