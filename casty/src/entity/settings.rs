//! The options of an entity type on this node.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use super::acknowledge::Acknowledge;

/// How long an entity may be idle before it leaves memory, if the program does not set it.
const PASSIVATE_AFTER: Duration = Duration::from_secs(120);

/// How large the maps of one entity may be together, if the program does not set it. It is half of a table in memory that splits.
pub(crate) const MAP_BYTES_MAX: u64 = 128 << 20;

/// The options of one entity type on this node. They may change while entities run.
#[derive(Clone, Debug)]
pub(crate) struct EntityTypeSettings(Arc<Values>);

#[derive(Debug)]
struct Values {
    answers_early: AtomicBool,
    passivate_after_ms: AtomicU64,
    map_bytes_max: AtomicU64,
}

/// The options that a program sets when it starts an entity type. `None` leaves an option as it is.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct EntityOptions {
    /// When requests are answered.
    pub(crate) acknowledge: Option<Acknowledge>,
    /// How long an entity may be idle before it leaves memory.
    pub(crate) passivate_after: Option<Duration>,
    pub(crate) map_bytes_max: Option<u64>,
}

impl EntityTypeSettings {
    pub(crate) fn new(acknowledge: Acknowledge) -> Self {
        let settings = Self(Arc::new(Values {
            answers_early: AtomicBool::new(false),
            passivate_after_ms: AtomicU64::new(0),
            map_bytes_max: AtomicU64::new(MAP_BYTES_MAX),
        }));
        let passivate_after = Some(PASSIVATE_AFTER);
        settings.apply(EntityOptions { acknowledge: Some(acknowledge), passivate_after, map_bytes_max: None });
        settings
    }

    /// Applies the options that the program has set.
    pub(crate) fn apply(&self, options: EntityOptions) {
        if let Some(acknowledge) = options.acknowledge {
            self.0.answers_early.store(acknowledge == Acknowledge::Leader, Ordering::Relaxed);
        }
        if let Some(bytes) = options.map_bytes_max {
            self.0.map_bytes_max.store(bytes, Ordering::Relaxed);
        }
        if let Some(after) = options.passivate_after {
            self.0.passivate_after_ms.store(u64::try_from(after.as_millis()).unwrap_or(u64::MAX), Ordering::Relaxed);
        }
    }

    /// Returns how large the maps of one entity may be together.
    pub(crate) fn map_bytes_max(&self) -> u64 {
        self.0.map_bytes_max.load(Ordering::Relaxed)
    }

    /// Returns whether the leader answers before the quorum has the change.
    pub(crate) fn answers_early(&self) -> bool {
        self.0.answers_early.load(Ordering::Relaxed)
    }

    /// Returns how long an entity may be idle before it leaves memory.
    pub(crate) fn passivate_after(&self) -> Duration {
        match self.0.passivate_after_ms.load(Ordering::Relaxed) {
            u64::MAX => Duration::MAX,
            after => Duration::from_millis(after),
        }
    }
}
