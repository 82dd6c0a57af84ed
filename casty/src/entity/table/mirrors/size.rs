//! The size of the next batch. It shrinks after failures, because a sink may never manage a full one.

/// A batch ends with the entity that reaches this number of rows. It has no more rows of one entity either.
const MIRROR_BATCH_ROWS_MAX: usize = 1_000;

/// The same limit for their stored size.
const MIRROR_BATCH_BYTES_MAX: usize = 4 << 20;

/// How often the size can be halved.
const HALVINGS: u32 = 8;

/// The rows of one entity stay together through this many halvings.
const SPARED_HALVINGS: u32 = 3;

/// The number of successes in a row after which the size doubles.
const SUCCESSES_TO_GROW: u32 = 4;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct BatchSize {
    halvings: u32,
    successes: u32,
}

#[derive(Clone, Copy)]
pub(super) struct Limit {
    pub(super) rows: usize,
    bytes: usize,
}

#[cfg(feature = "sim")]
thread_local! {
    /// The most rows of a batch, and of one entity, in the simulation of this thread.
    static SIMULATED_ROWS: std::cell::Cell<[Option<usize>; 2]> = const { std::cell::Cell::new([None; 2]) };
}

impl BatchSize {
    /// Lowers the limits of all batches in this thread, so that the few rows of a simulation need several batches and pages.
    #[cfg(feature = "sim")]
    pub(crate) fn limit_rows(batch: Option<usize>, entity: Option<usize>) {
        SIMULATED_ROWS.set([batch, entity]);
    }

    pub(crate) fn failed(&mut self) {
        *self = Self { halvings: (self.halvings + 1).min(HALVINGS), successes: 0 };
    }

    pub(crate) fn succeeded(&mut self) {
        self.successes += 1;
        if self.successes == SUCCESSES_TO_GROW {
            *self = Self { halvings: self.halvings.saturating_sub(1), successes: 0 };
        }
    }

    /// Returns the size for refused rows. A sink takes long to refuse them again, and changes wait meanwhile.
    pub(crate) fn of_retry(self) -> Self {
        Self { halvings: self.halvings.max(SPARED_HALVINGS + 1), ..self }
    }

    pub(super) fn of_batch(self) -> Limit {
        let limit = Limit::halved(self.halvings);
        #[cfg(feature = "sim")]
        if let [Some(rows), _] = SIMULATED_ROWS.get() {
            return Limit { rows, ..limit };
        }
        limit
    }

    pub(super) fn of_entity(self) -> Limit {
        let limit = Limit::halved(self.halvings.saturating_sub(SPARED_HALVINGS));
        #[cfg(feature = "sim")]
        if let [_, Some(rows)] = SIMULATED_ROWS.get() {
            return Limit { rows, ..limit };
        }
        limit
    }
}

impl Limit {
    fn halved(times: u32) -> Self {
        Self { rows: MIRROR_BATCH_ROWS_MAX >> times, bytes: MIRROR_BATCH_BYTES_MAX >> times }
    }

    pub(super) fn is_reached(self, rows: usize, bytes: usize) -> bool {
        rows >= self.rows || bytes >= self.bytes
    }
}
