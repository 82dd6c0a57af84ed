//! The last recorded state of an entity.

use bytes::Bytes;

use super::NewerEntry;
use super::emitted::EmittedEvents;
use super::history::History;
use super::saver::{Captured, Saver};
use super::{EventsOf, KeptFields, Layout};
use crate::base::BoxError;
use crate::codec::{DecodeError, EncodeError};

/// The state as of the last record.
#[derive(Debug)]
pub(crate) struct RecordedState {
    kind: Kind,
    /// The bytes from which the entity was loaded, as long as nothing is recorded and its state in memory would not read back.
    loaded: Option<Box<Loaded>>,
    /// Set if the row has a newer version.
    kept: Option<KeptFields>,
}

/// The stored state of an entity, if it has one, and the events after it.
pub(crate) type Loaded = (Option<Bytes>, Vec<Bytes>);

#[derive(Debug)]
enum Kind {
    /// The fields of a state without events.
    Fields(Captured),
    /// The last snapshot, and the events after it.
    Events(Box<History>),
}

/// Why the changes of a handler cannot be recorded.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RecordError {
    /// The handler broke a rule.
    #[error("{0}")]
    RuleBroken(String),
    /// The record would be too large.
    #[error("the record takes {bytes} bytes, and the limit is {max}")]
    TooLarge {
        /// The size in bytes.
        bytes: usize,
        /// The limit in bytes.
        max: usize,
    },
    /// The record is of a kind that the cluster cannot store yet.
    #[error(
        "cannot delete an entity before the cluster has risen to the level of casty 0.1.1; upgrade all nodes, and see \
         `NodeConfig::level_after` and `level_max`"
    )]
    BelowLevel,
    /// The new value of a field would lack what a newer version has added to the stored one.
    #[error(transparent)]
    Protected(NewerEntry),
    /// A value cannot be encoded.
    #[error(transparent)]
    Encode(#[from] EncodeError),
    /// The encoded state cannot be decoded.
    #[error(transparent)]
    Decode(#[from] DecodeError),
}

/// The limits on the next record. Sizes are in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RecordLimits {
    /// The bytes that the record holds besides the state.
    pub(crate) overhead: usize,
    /// The limit for all fields of a state without events, for the events of one handler, and for later snapshots.
    pub(crate) record: usize,
    /// The limit for the first snapshot of a state version. It has to be recorded before any events of that version.
    pub(crate) snapshot: usize,
    /// Whether the record may have only the changed ranges of a field.
    pub(crate) may_patch: bool,
}

impl RecordLimits {
    /// Returns an error if a record with `bytes` bytes of state is over the limit.
    pub(crate) fn check(self, bytes: usize) -> Result<(), RecordError> {
        within(bytes + self.overhead, self.record)
    }

    /// Returns an error if a first snapshot of `bytes` bytes is over its limit.
    pub(super) fn check_first_snapshot(self, bytes: usize) -> Result<(), RecordError> {
        within(bytes + self.overhead, self.snapshot)
    }
}

fn within(bytes: usize, max: usize) -> Result<(), RecordError> {
    if bytes > max { Err(RecordError::TooLarge { bytes, max }) } else { Ok(()) }
}

impl RecordedState {
    /// Creates the recorded state of an entity that was just loaded. `is_current` says whether it is stored in the version of
    /// `layout`. `save` saves the loaded state.
    pub(crate) fn new(
        layout: &'static Layout,
        loaded: Loaded,
        is_current: bool,
        save: impl FnOnce(&mut Saver<'_>) -> Result<(), EncodeError>,
    ) -> Result<Self, BoxError> {
        if let (Some(EventsOf { snapshot_every, .. }), Some(snapshot), true) = (layout.events, &loaded.0, is_current) {
            let history = History::stored(layout, snapshot_every, snapshot.clone(), loaded.1)?;
            return Ok(Self { kind: Kind::Events(history.into()), loaded: None, kept: None });
        }
        let mut captured = Captured::new(layout);
        captured.capture(save)?;
        if let (Some(state), true) = (&loaded.0, is_current) {
            captured.loaded_from(state);
        }
        let loaded = captured.check().is_err().then(|| Box::new(loaded));
        let kind = match layout.events {
            Some(events) => {
                Kind::Events(History::unstored(layout, events.snapshot_every, captured.encode()?.into()).into())
            }
            None => Kind::Fields(captured),
        };
        Ok(Self { kind, loaded, kept: None })
    }

    /// Notes that the loaded `state` was [narrowed](super::narrow), so that no record drops the fields of the newer version.
    pub(crate) fn keep(&mut self, kept: KeptFields, state: &[u8]) {
        self.kept = Some(kept);
        match &mut self.kind {
            Kind::Fields(captured) => captured.find_unknown_fields(state, kept.version),
            Kind::Events(history) => history.stop_snapshots(),
        }
    }

    /// Notes that the actor has been restored from this state. `save` saves it.
    pub(crate) fn note_restored(&mut self, save: impl FnOnce(&mut Saver<'_>) -> Result<(), EncodeError>) {
        if let Kind::Fields(captured) = &mut self.kind {
            captured.note_restored(save);
        }
    }

    /// Returns whether the row has fields of a newer version.
    pub(crate) fn keeps_newer_fields(&self) -> bool {
        self.kept.is_some()
    }

    /// Returns the encoded size of the state. The entries of maps are not part of it.
    pub(crate) fn bytes(&self) -> usize {
        match &self.kind {
            Kind::Fields(captured) => captured.value_bytes(),
            Kind::Events(history) => history.bytes(),
        }
    }

    /// Returns the layout of the state.
    pub(crate) fn layout(&self) -> &'static Layout {
        match &self.kind {
            Kind::Fields(captured) => captured.layout,
            Kind::Events(history) => history.layout,
        }
    }

    /// Returns whether the state is stored in the version of the layout, or in a newer one.
    pub(crate) fn is_stored(&self) -> bool {
        match &self.kind {
            Kind::Fields(captured) => captured.is_stored(),
            Kind::Events(history) => history.is_stored(),
        }
    }

    /// Returns the last recorded state, and the events after it. Without a state, the entity has the values from `new`.
    pub(crate) fn snapshot_and_events(&self) -> Result<(Option<Bytes>, &[Bytes]), EncodeError> {
        Ok(match (&self.loaded, &self.kind) {
            (Some(loaded), _) => (loaded.0.clone(), &loaded.1),
            (None, Kind::Fields(captured)) => (Some(captured.encode()?.into()), &[]),
            (None, Kind::Events(history)) => {
                let (snapshot, events) = history.snapshot_and_events();
                (Some(snapshot), events)
            }
        })
    }

    /// Returns the next record, encoded, for a handler that has ended; `None` if it changed nothing. `save` saves the
    /// state that the handler left. On an error the last recorded state stays as it is.
    pub(crate) fn next_record(
        &mut self,
        emitted: EmittedEvents,
        save: impl FnOnce(&mut Saver<'_>) -> Result<(), EncodeError>,
        limits: RecordLimits,
    ) -> Result<Option<Vec<u8>>, RecordError> {
        let record = match &mut self.kind {
            Kind::Fields(captured) => {
                let overhead =
                    limits.overhead + self.kept.map_or(0, |kept| kept.bytes as usize + captured.unknown_bytes());
                captured.next_record(save, RecordLimits { overhead, ..limits })?
            }
            Kind::Events(history) => history.next_record(emitted, save, limits)?,
        };
        self.loaded.take_if(|_| record.is_some());
        Ok(record)
    }

    /// Returns whether a handler that has ended may have changed the state. `save` saves the state that the handler left.
    pub(crate) fn is_changed(
        &self,
        emitted: &EmittedEvents,
        save: impl FnOnce(&mut Saver<'_>) -> Result<(), EncodeError>,
    ) -> bool {
        match &self.kind {
            Kind::Fields(captured) => captured.differs(save),
            Kind::Events(_) => emitted.count > 0,
        }
    }

    /// Returns a record with all fields, unless they are stored in this version. The values from `new` or from a migration may be
    /// others at the next start, so they have to be stored before they are shown. A state that cannot be stored is left as it is.
    pub(crate) fn first_record(&mut self, limits: RecordLimits) -> Option<Vec<u8>> {
        match &mut self.kind {
            _ if self.loaded.is_some() => None,
            Kind::Fields(captured) => captured.first_record(limits),
            Kind::Events(history) => history.first_record(limits),
        }
    }
}
