//! The last recorded state of an event-sourced entity.

use bytes::Bytes;

use super::Layout;
use super::emitted::EmittedEvents;
use super::recorded::{RecordError, RecordLimits};
use super::saver::{Captured, Saver};
use crate::base::line;
use crate::codec::events::count_events;
use crate::codec::fields::{ChangeBytes, StateBytes};
use crate::codec::{DecodeError, EncodeError};

/// A snapshot of the state, and the events after it.
#[derive(Debug)]
pub(crate) struct History {
    pub(super) layout: &'static Layout,
    snapshot_every: u32,
    /// The number of events after which the next snapshot is due.
    next_snapshot_at: usize,
    snapshot: Bytes,
    /// Whether the snapshot itself is stored. If not, the next record must be a snapshot, so that events always have
    /// the version of the snapshot before them.
    stored: bool,
    /// The events, grouped by record.
    records: Vec<Bytes>,
    /// The number of events in `records`.
    count: usize,
    /// Their size.
    event_bytes: usize,
}

impl History {
    /// Creates the history of a state that is stored in this version.
    pub(super) fn stored(
        layout: &'static Layout,
        snapshot_every: u32,
        snapshot: Bytes,
        records: Vec<Bytes>,
    ) -> Result<Self, DecodeError> {
        let count = records.iter().map(|events| count_events(events)).sum::<Result<_, _>>()?;
        let next_snapshot_at = snapshot_every as usize;
        let event_bytes = records.iter().map(Bytes::len).sum();
        Ok(Self { layout, snapshot_every, next_snapshot_at, snapshot, stored: true, records, count, event_bytes })
    }

    /// Creates the history of a state that is not stored yet, or is stored in an older version.
    pub(super) fn unstored(layout: &'static Layout, snapshot_every: u32, snapshot: Bytes) -> Self {
        let next_snapshot_at = snapshot_every as usize;
        Self {
            layout,
            snapshot_every,
            next_snapshot_at,
            snapshot,
            stored: false,
            records: Vec::new(),
            count: 0,
            event_bytes: 0,
        }
    }

    /// Lets all further records append events. They may also change fields that this program does not know, and a snapshot would lose that.
    pub(super) fn stop_snapshots(&mut self) {
        self.next_snapshot_at = usize::MAX;
    }

    /// Returns whether the snapshot is stored in the version of the layout.
    pub(super) fn is_stored(&self) -> bool {
        self.stored
    }

    /// Returns the size of the snapshot and of the events after it.
    pub(super) fn bytes(&self) -> usize {
        self.snapshot.len() + self.event_bytes
    }

    /// Returns the last snapshot, and the events after it.
    pub(super) fn snapshot_and_events(&self) -> (Bytes, &[Bytes]) {
        (self.snapshot.clone(), &self.records)
    }

    /// Returns the next record, encoded. If a snapshot is due but the state is too large for it or would not read back, the
    /// record holds the events instead, and the next snapshot is due after another `snapshot_every` events.
    pub(super) fn next_record(
        &mut self,
        emitted: EmittedEvents,
        save: impl FnOnce(&mut Saver<'_>) -> Result<(), EncodeError>,
        limits: RecordLimits,
    ) -> Result<Option<Vec<u8>>, RecordError> {
        let EmittedEvents { events, count } = emitted;
        if count == 0 {
            return Ok(None);
        }
        if !self.stored || self.count + count >= self.next_snapshot_at {
            let mut captured = Captured::new(self.layout);
            captured.capture(save)?;
            let state = captured.encode()?;
            let fits = if self.stored { limits.check(state.len()) } else { limits.check_first_snapshot(state.len()) };
            match captured.check().map_err(RecordError::from).and(fits) {
                Ok(()) => return self.replace_snapshot(state).map(Some),
                Err(error) if !self.stored => return Err(error),
                Err(RecordError::TooLarge { .. }) => {}
                Err(error) => {
                    tracing::warn!(
                        target: "casty::state::history",
                        error = %line(&error),
                        "cannot store a snapshot; the entity keeps its events"
                    )
                }
            }
            self.next_snapshot_at = self.count + count + self.snapshot_every as usize;
        }
        limits.check(events.len())?;
        let change = ChangeBytes::Events(&events).encode()?;
        self.event_bytes += events.len();
        self.records.push(events.into());
        self.count += count;
        Ok(Some(change))
    }

    /// Returns a record with the snapshot, if it is not stored yet and fits.
    pub(super) fn first_record(&mut self, limits: RecordLimits) -> Option<Vec<u8>> {
        if self.stored || limits.check_first_snapshot(self.snapshot.len()).is_err() {
            return None;
        }
        self.replace_snapshot(self.snapshot.to_vec()).ok()
    }

    fn replace_snapshot(&mut self, state: Vec<u8>) -> Result<Vec<u8>, RecordError> {
        let change = ChangeBytes::Snapshot(StateBytes::decode(&state)?).encode()?;
        (self.snapshot, self.stored, self.count) = (state.into(), true, 0);
        self.next_snapshot_at = self.snapshot_every as usize;
        self.records.clear();
        self.event_bytes = 0;
        Ok(change)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::events::add_event;

    fn emitted(numbers: &[u64]) -> EmittedEvents {
        let mut events = Vec::new();
        numbers.iter().for_each(|number| add_event(number, &mut events).unwrap());
        EmittedEvents { events, count: numbers.len() }
    }

    fn save(total: &u64) -> impl FnOnce(&mut Saver<'_>) -> Result<(), EncodeError> {
        move |saver| saver.field("total", total)
    }

    fn state(total: u64) -> Bytes {
        let mut captured = Captured::new(&Layout::NONE);
        captured.capture(save(&total)).unwrap();
        captured.encode().unwrap().into()
    }

    fn limits(record: usize) -> RecordLimits {
        RecordLimits { overhead: 0, record, snapshot: record, may_patch: true }
    }

    /// Records `numbers` as events, which leave a state of `total`, and returns the record.
    fn record(history: &mut History, numbers: &[u64], total: u64) -> Vec<u8> {
        history.next_record(emitted(numbers), save(&total), limits(usize::MAX)).unwrap().unwrap()
    }

    fn is_snapshot(change: &[u8]) -> bool {
        matches!(ChangeBytes::decode(change).unwrap(), ChangeBytes::Snapshot(_))
    }

    #[test]
    fn the_first_record_and_every_nth_event_make_a_snapshot() {
        let mut history = History::unstored(&Layout::NONE, 4, state(0));
        assert!(history.next_record(emitted(&[]), save(&0), limits(0)).unwrap().is_none());
        let records = [(&[1][..], 1), (&[1, 1], 3), (&[2], 5), (&[1], 6), (&[4], 10)];
        let kinds = records.map(|(numbers, total)| is_snapshot(&record(&mut history, numbers, total)));
        assert_eq!(kinds, [true, false, false, true, false]);
        let (snapshot, events) = history.snapshot_and_events();
        assert_eq!(snapshot, state(6));
        assert_eq!(events, [emitted(&[4]).events]);
        assert_eq!(history.bytes(), snapshot.len() + events[0].len());
    }

    #[test]
    fn stored_events_count_towards_the_next_snapshot() {
        let stored = || (state(0), vec![Bytes::from(emitted(&[1, 2]).events)]);
        let (snapshot, records) = stored();
        let mut history = History::stored(&Layout::NONE, 4, snapshot, records).unwrap();
        assert!(!is_snapshot(&record(&mut history, &[3], 6)));
        assert!(is_snapshot(&record(&mut history, &[4], 10)));
        let (snapshot, mut records) = stored();
        records.push(Bytes::from_static(&[9]));
        assert!(History::stored(&Layout::NONE, 4, snapshot, records).is_err(), "a damaged record");
    }

    #[test]
    fn snapshot_every_1_makes_every_record_a_snapshot() {
        let mut history = History::unstored(&Layout::NONE, 1, state(0));
        assert!((1..4).all(|total| is_snapshot(&record(&mut history, &[1], total))));
        assert!(history.snapshot_and_events().1.is_empty());
    }

    #[test]
    fn a_state_too_large_for_a_snapshot_is_recorded_as_events() {
        let large = |saver: &mut Saver<'_>| saver.field("total", &[7_u8; 100][..]);
        let mut history = History::unstored(&Layout::NONE, 2, state(0));
        record(&mut history, &[1], 1);
        let kinds = [1, 2, 3, 4, 5]
            .map(|_| is_snapshot(&history.next_record(emitted(&[1]), large, limits(50)).unwrap().unwrap()));
        assert_eq!(kinds, [false; 5]);
        assert_eq!(history.next_snapshot_at, 6, "the state is not encoded for each event");
        assert!(
            is_snapshot(&history.next_record(emitted(&[1]), save(&1), limits(50)).unwrap().unwrap()),
            "it has shrunk"
        );
    }

    #[test]
    fn the_first_snapshot_of_a_version_may_be_larger() {
        let mut history = History::unstored(&Layout::NONE, 2, state(0));
        let large = |saver: &mut Saver<'_>| saver.field("total", &[7_u8; 100][..]);
        let next = |history: &mut History, overhead| {
            history.next_record(emitted(&[1]), large, RecordLimits { overhead, snapshot: 200, ..limits(50) })
        };
        let refused = next(&mut history, 100);
        assert!(matches!(refused, Err(RecordError::TooLarge { bytes: 201.., max: 200 })), "{refused:?}");
        assert!(is_snapshot(&next(&mut history, 50).unwrap().unwrap()));
    }

    #[test]
    fn a_record_over_the_limit_is_refused() {
        let mut history = History::unstored(&Layout::NONE, 3, state(0));
        let refused = |history: &mut History| {
            let next = history.next_record(emitted(&[5]), save(&6), limits(1));
            assert!(matches!(next, Err(RecordError::TooLarge { bytes: 2.., max: 1 })), "{next:?}");
        };
        refused(&mut history);
        record(&mut history, &[1], 1);
        refused(&mut history);
        record(&mut history, &[2, 3], 6);
        assert_eq!(history.snapshot_and_events(), (state(1), &[emitted(&[2, 3]).events.into()][..]));
        refused(&mut history);
    }
}
