//! The events that a handler emits while it runs.

use serde::Serialize;

use super::recorded::RecordError;
use super::saver::{Captured, Saver};
use super::{EventSourced, Layout};
use crate::base::stable_hash;
use crate::codec::events::add_encoded;
use crate::codec::{EncodeError, Format, Use};
use crate::state::Persistent;

/// The largest state, in bytes, that debug builds check for changes made without an event.
const WATCHED_BYTES_MAX: usize = 64 << 10;

/// The events of the running handler, and the check that nothing else changes the state.
#[derive(Debug, Default)]
pub(crate) struct Emitted {
    events: Vec<u8>,
    count: usize,
    /// Why the handler's changes cannot be recorded.
    error: Option<Box<RecordError>>,
    /// A fingerprint of the state after the last event; `None` if the state is not checked.
    fingerprint: Option<u64>,
}

/// All events of one handler.
#[derive(Debug, Default)]
pub(crate) struct EmittedEvents {
    /// The encoded events, one after the other.
    pub(crate) events: Vec<u8>,
    /// The number of events.
    pub(crate) count: usize,
}

impl Emitted {
    /// Records an event and applies it to the actor.
    pub(crate) fn emit<A: Persistent + EventSourced>(&mut self, actor: &mut A, event: A::Event)
    where
        A::Event: Serialize,
    {
        self.check(|saver| actor.save(saver));
        let mut bytes = Vec::new();
        let encoded = format_of_events(A::LAYOUT).encode(&event, Use::Event, &mut bytes);
        self.add(encoded.map(|()| bytes));
        actor.apply(event);
        if self.fingerprint.is_some() {
            self.watch(|saver| actor.save(saver));
        }
    }

    /// Records an encoded event, or why it cannot be encoded.
    fn add(&mut self, event: Result<Vec<u8>, EncodeError>) {
        if let Err(error) = event.and_then(|event| add_encoded(&event, &mut self.events)) {
            let is_refusal = error.is_too_deep() || error.is_unsupported;
            let error = if is_refusal { error.into() } else { RecordError::RuleBroken(error.to_string()) };
            self.error.get_or_insert(Box::new(error));
        }
        self.count += 1;
    }

    /// Starts to check that only events change the state that `save` saves. Does nothing in release builds.
    pub(crate) fn watch(&mut self, save: impl FnOnce(&mut Saver<'_>) -> Result<(), EncodeError>) {
        self.fingerprint = if cfg!(debug_assertions) { fingerprint(save) } else { None };
    }

    /// Notes an error if the state changed without an event.
    fn check(&mut self, save: impl FnOnce(&mut Saver<'_>) -> Result<(), EncodeError>) {
        if let Some(expected) = self.fingerprint
            && fingerprint(save) != Some(expected)
        {
            let error =
                "a handler changed persistent fields without an event: emit an event, and change the fields in `apply`";
            self.error.get_or_insert_with(|| RecordError::RuleBroken(error.to_owned()).into());
        }
    }

    /// Returns the events of a handler that has ended, or why its changes cannot be recorded.
    pub(crate) fn take(
        &mut self,
        save: impl FnOnce(&mut Saver<'_>) -> Result<(), EncodeError>,
    ) -> Result<EmittedEvents, RecordError> {
        self.check(save);
        let emitted_events =
            EmittedEvents { events: std::mem::take(&mut self.events), count: std::mem::take(&mut self.count) };
        self.error.take().map_or(Ok(emitted_events), |error| Err(*error))
    }

    /// Discards the events of the running handler.
    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }
}

fn format_of_events(layout: &Layout) -> &'static Format {
    layout.events.map_or_else(Format::unchecked, |events| Format::of(events.shape))
}

/// Returns a fingerprint of the state, or `None` if the state is too large to check.
fn fingerprint(save: impl FnOnce(&mut Saver<'_>) -> Result<(), EncodeError>) -> Option<u64> {
    let mut captured = Captured::new(&Layout::NONE);
    captured.capture(save).ok()?;
    let bytes = captured.encode().ok()?;
    (bytes.len() <= WATCHED_BYTES_MAX).then(|| stable_hash(&bytes))
}

#[cfg(test)]
mod tests {
    use super::super::{Emits, OldState, StateError};
    use super::*;
    use crate::codec::events::events_in;

    #[derive(Default)]
    struct Sum {
        total: u64,
        text: String,
    }

    impl Persistent for Sum {
        const LAYOUT: &'static Layout = &Layout::NONE;

        fn save(&self, saver: &mut Saver<'_>) -> Result<(), EncodeError> {
            saver.field("total", &self.total)?;
            saver.field("text", &self.text)
        }

        fn load(&mut self, _state: &mut OldState) -> Result<(), StateError> {
            Ok(())
        }
    }

    impl Emits for Sum {
        type Event = u8;
    }

    impl EventSourced for Sum {
        fn apply(&mut self, event: u8) {
            self.total += u64::from(event);
        }
    }

    /// Returns a checked actor whose text has `text` bytes.
    fn watched(text: usize) -> (Sum, Emitted) {
        let (sum, mut emitted) = (Sum { total: 0, text: "x".repeat(text) }, Emitted::default());
        emitted.watch(|saver| sum.save(saver));
        (sum, emitted)
    }

    fn take(sum: &Sum, emitted: &mut Emitted) -> Result<EmittedEvents, RecordError> {
        emitted.take(|saver| sum.save(saver))
    }

    #[test]
    fn events_are_returned_once_and_in_order() {
        let (mut sum, mut emitted) = watched(0);
        [1, 2].into_iter().for_each(|event| emitted.emit(&mut sum, event));
        let emitted_events = take(&sum, &mut emitted).unwrap();
        assert_eq!((emitted_events.count, sum.total), (2, 3));
        assert_eq!(events_in(&emitted_events.events).map(Result::unwrap).collect::<Vec<_>>(), [[1], [2]]);
        assert_eq!(take(&sum, &mut emitted).unwrap().count, 0);
    }

    #[test]
    fn a_change_without_an_event_is_detected() {
        let unrecorded: [fn(&mut Sum, &mut Emitted); 3] = [
            |sum, _| sum.total += 1,
            |sum, emitted| {
                emitted.emit(sum, 1);
                sum.total += 1;
            },
            |sum, emitted| {
                sum.total += 1;
                emitted.emit(sum, 1);
            },
        ];
        for change in unrecorded {
            let (mut sum, mut emitted) = watched(0);
            change(&mut sum, &mut emitted);
            assert!(take(&sum, &mut emitted).unwrap_err().to_string().contains("without an event"));
        }
    }

    #[test]
    fn a_large_state_is_not_checked() {
        let (mut sum, mut emitted) = watched(WATCHED_BYTES_MAX);
        sum.total += 1;
        emitted.emit(&mut sum, 1);
        assert_eq!(take(&sum, &mut emitted).unwrap().count, 1);
    }
}
