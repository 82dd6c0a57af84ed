//! The settings and the kinds of events of one run.

use rand::RngExt;
use rand::rngs::StdRng;

/// A copy repairs most mistakes before a check sees them. So each cause of a copy occurs in only some runs.
#[derive(Clone, Copy, Debug)]
pub(super) struct Plan {
    /// The longest pause between two steps of a client, in milliseconds.
    pub(super) pause_ms: u64,
    /// The rows of a batch and of a page, and those of one entity in a batch. `None` is the limit of production.
    pub(super) batch_rows: Option<usize>,
    pub(super) entity_rows: Option<usize>,
    pub(super) backlog_bytes: u64,
    /// Whether the map `right` is hidden. Each move of a map then needs a copy.
    pub(super) hides_map: bool,
    pub(super) sink_refuses: bool,
    pub(super) sink_goes_back: bool,
    pub(super) operator_copies: bool,
    pub(super) operator_retires: bool,
}

impl Plan {
    pub(super) fn draw(rng: &mut StdRng) -> Self {
        Self {
            pause_ms: 250,
            batch_rows: [Some(1), Some(2), Some(9), Some(9), None][rng.random_range(0..5)],
            // A batch may need a drop for each of the three maps, before its first entry.
            entity_rows: rng.random_ratio(1, 3).then_some(4),
            backlog_bytes: if rng.random_ratio(1, 4) { rng.random_range(300..4_000) } else { u64::MAX },
            hides_map: rng.random_ratio(1, 6),
            sink_refuses: rng.random_ratio(1, 3),
            sink_goes_back: rng.random_ratio(1, 3),
            operator_copies: rng.random_ratio(1, 4),
            operator_retires: rng.random_ratio(1, 8),
        }
    }

    /// Returns a plan with fewer log entries. The checks read a whole table after each one, and other workloads have large tables.
    pub(super) fn lighten(self) -> Self {
        Self { pause_ms: 1_200, batch_rows: self.batch_rows.and(Some(25)), entity_rows: None, ..self }
    }

    /// Returns whether the mirror of this version has a field or a map.
    pub(super) fn shows(&self, version: u32, name: &str) -> bool {
        match name {
            "pin" => version == 1,
            "extra" => version == 2,
            "right" => !self.hides_map,
            _ => true,
        }
    }

    pub(super) fn shown_maps(&self, version: u32) -> Vec<&'static str> {
        ["left", "right", "extra"].into_iter().filter(|name| self.shows(version, name)).collect()
    }
}
