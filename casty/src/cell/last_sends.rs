//! The sends of `on_stop`. Unlike a handler, that hook does not run again, so a send that is dropped becomes a dead letter.

use std::sync::Arc;

use crate::actor::scope::Held;
use crate::actor::{DeadReason, Env};
use crate::base::{EntityId, label, line};

/// Returns sends of this entity that record a dead letter if they never leave.
pub(super) fn watched(sends: Vec<Held>, env: &Arc<Env>, id: &EntityId) -> Vec<Held> {
    let watch = |send: Held| -> Held {
        let mut unsent = Unsent(Some((env.clone(), id.clone())));
        Box::new(move || {
            unsent.leaves();
            send()
        })
    };
    sends.into_iter().map(watch).collect()
}

/// Logs that an `on_stop` was not committed.
pub(super) fn warn_of_loss(actor: &str, id: &EntityId, why: &impl std::fmt::Display) {
    tracing::warn!(
        target: "casty::cell::task",
        actor = %label(&actor),
        entity = %label(&id),
        why = %line(why),
        "the changes and sends of on_stop may be lost"
    );
}

/// Records a dead letter when it is dropped before its message leaves.
struct Unsent(Option<(Arc<Env>, EntityId)>);

impl Unsent {
    fn leaves(&mut self) {
        self.0 = None;
    }
}

impl Drop for Unsent {
    fn drop(&mut self) {
        if let Some((env, id)) = self.0.take() {
            env.dead_letters()
                .record(DeadReason::Unavailable, "a message of `on_stop`", || format!("a target of {id}"));
        }
    }
}
