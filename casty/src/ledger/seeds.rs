//! Seeds, from which runs get their idempotency keys. The same cause and the same message give the same keys, so work that
//! a restore repeats keeps them.
//!
//! Each handler has a seed. Whatever it begins, posts or schedules gets a seed that is derived from that one, and is
//! stored with the message. The seed of a run is its id. None of these hashes may ever change, because a later release
//! can repeat the work.

use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use super::{Address, InvocationId, Ledger, StoredMessage, Trigger, When, millis};
use crate::base::{Level, StableMap};
use crate::codec::encode_transient;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Seed {
    pub(super) id: InvocationId,
    /// Whether a handler has committed work with it and may run again, as that of an open firing does.
    pub(super) is_spent: bool,
}

/// How a message is passed on.
#[derive(Clone, Copy)]
pub(super) enum Route<'a> {
    Run,
    /// A post, a call, a child or an item of a fan-out.
    Post(&'a Address),
    Undo(&'a Address),
    Reminder(&'a str, &'a When),
}

impl From<InvocationId> for Seed {
    fn from(id: InvocationId) -> Self {
        Self { id, is_spent: false }
    }
}

impl Seed {
    /// Returns the seed of a message that this cause passes on. Its schema does not count, because deploys change that.
    pub(super) fn derive(self, route: Route<'_>, wire_name: &str, body: &[u8]) -> Self {
        let times;
        let [kind, first, second]: [&[u8]; 3] = match route {
            Route::Run => [b"run", &[], &[]],
            Route::Post(to) => [b"post", to.entity_type.as_bytes(), to.entity.as_str().as_bytes()],
            Route::Undo(to) => [b"undo", to.entity_type.as_bytes(), to.entity.as_str().as_bytes()],
            Route::Reminder(name, when) => {
                // This type has only numbers and texts.
                times = encode_transient(when).unwrap_or_default();
                [b"reminder", name.as_bytes(), &times]
            }
        };
        InvocationId::of(&[&self.id.to_bytes(), kind, first, second, wire_name.as_bytes(), body]).into()
    }

    /// Returns another seed for each label and number.
    pub(super) fn vary(self, label: &str, number: u64) -> Self {
        InvocationId::of(&[&self.id.to_bytes(), label.as_bytes(), &number.to_le_bytes()]).into()
    }
}

/// Tells apart the equal messages of one handler or fan-out. Unlike a position, their count does not depend on the order
/// of the other messages.
#[derive(Default)]
pub(super) struct Twins(StableMap<InvocationId, u64>);

impl Twins {
    /// Returns a seed that this has not returned before.
    pub(super) fn distinct(&mut self, seed: Seed) -> Seed {
        let count = self.0.entry(seed.id).or_default();
        *count += 1;
        if *count == 1 { seed } else { seed.vary("twin", *count) }
    }
}

impl StoredMessage {
    /// Gives the message its seed. The cause must pass on no equal message.
    pub(super) fn caused_by(self, cause: Seed, route: Route<'_>) -> Self {
        Self { seed: Some(cause.derive(route, self.wire_name(), &self.body)), ..self }
    }
}

impl Ledger {
    pub(super) fn has_seeds(&self) -> bool {
        self.group.level() >= Level::SEEDS
    }

    /// Returns the seed of a message that the running handler passes on, unless the cluster is below their level.
    pub(super) fn next_seed(&mut self, route: Route<'_>, message: &StoredMessage, now: SystemTime) -> Option<Seed> {
        if !self.has_seeds() {
            return None;
        }
        let seed = self.seed_of_handler(now).derive(route, message.wire_name(), &message.body);
        Some(self.draft().own.twins.distinct(seed))
    }

    /// Returns the seed of a cause whose id can also occur in another cluster, which may use the same provider.
    pub(super) fn seed_in_cluster(&self, id: InvocationId) -> Seed {
        Seed::from(id).vary("cluster", self.group.founding_id())
    }

    fn seed_of_handler(&self, now: SystemTime) -> Seed {
        match self.trigger() {
            // The hook runs at each load, and only borrows the trigger of a post.
            _ if self.is_starting => self.request_id().into(),
            Some(Trigger::Post(consumed, _) | Trigger::Child(consumed, _)) => {
                consumed.seed.unwrap_or_else(|| self.seed_in_cluster(consumed.id))
            }
            Some(Trigger::Key(guard)) => {
                // A key that has expired may be used for other work, and that always falls into a later period.
                let period = millis(now) / guard.keep.max(1);
                self.seed_in_cluster(self.invocation_id()).vary("keep", guard.keep).vary("period", period)
            }
            Some(Trigger::Flow(firing)) => firing.step_id.into(),
            Some(Trigger::Firing(firing)) if !firing.seed.is_spent => firing.seed,
            // The work of a spent seed is stored, so the same messages now start further work.
            Some(Trigger::Firing(_) | Trigger::Answer(_)) | None => self.request_id().into(),
        }
    }
}
