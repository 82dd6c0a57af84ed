//! Keeps the messages that the handlers of one cell sent in order, although commits and read indexes can end in any
//! order.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::actor::scope::Held;
use crate::base::{EntityId, stable_hash_parts};
use crate::entity::open_sends::{OpenSend, OpenSends};

/// The sends of one handler.
pub(in crate::entity::region) struct HeldSends {
    /// The hash of the entity.
    pub(in crate::entity::region) entity: u64,
    /// The position among the sends of the cell's handlers, from 1.
    pub(in crate::entity::region) number: u64,
    pub(in crate::entity::region) sends: Vec<Held>,
    pub(in crate::entity::region) open: OpenSend,
}

/// The sends of one cell that have not left yet. The sends of a handler wait for those of all earlier handlers.
pub(super) struct Sends {
    /// The hash of the entity.
    entity: u64,
    numbered: u64,
    released: u64,
    /// Sends that are ready to leave, but wait for earlier ones.
    #[expect(clippy::box_collection, reason = "most cells never have any")]
    waiting: Option<Box<BTreeMap<u64, HeldSends>>>,
}

impl Sends {
    /// Creates the collection for a cell of an entity.
    pub(super) fn of(entity_type: u32, entity: &EntityId) -> Self {
        let entity = stable_hash_parts(&[&entity_type.to_le_bytes(), entity.as_str().as_bytes()]);
        Self { entity, numbered: 0, released: 0, waiting: None }
    }

    /// Numbers the sends of a handler. Returns `None` if there are none.
    pub(super) fn number(&mut self, sends: Vec<Held>, all: &Arc<OpenSends>) -> Option<HeldSends> {
        if sends.is_empty() {
            return None;
        }
        self.numbered += 1;
        Some(HeldSends { entity: self.entity, number: self.numbered, sends, open: all.open() })
    }

    /// Marks the sends of a handler as ready. Returns all sends that may leave now, in order.
    pub(super) fn release(&mut self, held_sends: HeldSends) -> Vec<HeldSends> {
        if held_sends.number != self.released + 1 {
            self.waiting.get_or_insert_default().insert(held_sends.number, held_sends);
            return Vec::new();
        }

        self.released += 1;
        let mut leaving = vec![held_sends];
        while let Some(next) = self.waiting.as_mut().and_then(|waiting| waiting.remove(&(self.released + 1))) {
            self.released += 1;
            leaving.push(next);
        }
        leaving
    }

    /// Returns how many handlers have sent messages.
    pub(super) fn numbered(&self) -> u64 {
        self.numbered
    }

    /// Takes the sends that are ready, although they wait for earlier ones that will never be ready.
    pub(super) fn take_ready(&mut self) -> impl Iterator<Item = HeldSends> + use<> {
        self.waiting.take().map_or_else(BTreeMap::new, |waiting| *waiting).into_values()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn held_sends(sends: &mut Sends) -> HeldSends {
        sends.number(vec![Box::new(|| Box::pin(async {}))], &Arc::default()).unwrap()
    }

    fn numbers(held_sends: impl IntoIterator<Item = HeldSends>) -> Vec<u64> {
        held_sends.into_iter().map(|held_sends| held_sends.number).collect()
    }

    #[test]
    fn sends_leave_in_the_order_of_their_handlers() {
        let mut sends = Sends::of(1, &"entity".into());
        let [first, second, third] = std::array::from_fn(|_| held_sends(&mut sends));
        assert_eq!(numbers(sends.release(second)), [0_u64; 0]);
        assert_eq!(numbers(sends.release(first)), [1, 2]);
        assert_eq!(numbers(sends.release(third)), [3]);
    }

    #[test]
    fn ready_sends_are_kept_when_earlier_ones_are_lost() {
        let mut sends = Sends::of(1, &"entity".into());
        let [_lost, second, third] = std::array::from_fn(|_| held_sends(&mut sends));
        sends.release(third);
        sends.release(second);
        assert_eq!(numbers(sends.take_ready()), [2, 3]);
    }

    #[test]
    fn a_handler_without_sends_gets_no_number() {
        assert!(Sends::of(1, &"entity".into()).number(Vec::new(), &Arc::default()).is_none());
    }
}
