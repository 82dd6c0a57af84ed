//! An entity that keeps every write, so that an audit can count them.

use casty::data::Map;
use casty::prelude::*;

/// The name of the entity type.
pub(super) const LOGBOOK: &str = "logbook";

/// The numbers and texts of all writes, in the order in which they took effect.
#[persistent(maps(numbers, texts))]
pub(super) struct Logbook {
    numbers: Map<u64, u64>,
    texts: Map<u64, String>,
}

#[message]
pub(super) struct AppendLine {
    pub(super) number: u64,
    pub(super) text: String,
}

#[message]
pub(super) struct ListNumbers;

#[actor(name = "tests.Logbook")]
impl Logbook {
    fn new(_: EntityId) -> Self {
        Self { numbers: Map::default(), texts: Map::default() }
    }

    #[handler]
    pub(super) fn append(&mut self, line: AppendLine) {
        self.numbers.push(line.number);
        self.texts.push(line.text);
    }

    #[handler]
    pub(super) fn list(&self, _: ListNumbers) -> Vec<u64> {
        self.numbers.iter().map(|(_, number)| number).collect()
    }
}
