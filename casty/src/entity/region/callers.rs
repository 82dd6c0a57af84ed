//! Finds requests to entities whose running handlers wait for the answer.

use parking_lot::Mutex;

use super::open::OpenRegion;
use crate::actor::reason_of_cycle;
use crate::base::{Callers, RequestId, SessionId, StableMap, label};
use crate::entity::protocol::{Outcome, Request};

/// The callers of the requests whose handlers are running or waiting. Only requests of entities have callers.
#[derive(Default)]
pub(super) struct CallersOf(Mutex<StableMap<RequestId, Callers>>);

impl CallersOf {
    pub(super) fn get(&self, request: RequestId) -> Callers {
        self.0.lock().get(&request).cloned().flatten()
    }

    pub(super) fn insert(&self, request: RequestId, callers: &Callers) {
        if callers.is_some() {
            self.0.lock().insert(request, callers.clone());
        }
    }

    pub(super) fn remove(&self, request: RequestId) {
        let mut callers = self.0.lock();
        if !callers.is_empty() {
            callers.remove(&request);
        }
    }

    #[cfg(feature = "sim-core")]
    pub(super) fn len(&self) -> usize {
        self.0.lock().len()
    }

    /// Removes all callers, because the region closes.
    pub(super) fn clear(&self) {
        self.0.lock().clear();
    }
}

impl OpenRegion {
    /// Returns the refusal of a request if a handler of its entity waits for the answer. Neither would ever continue.
    pub(super) fn refuse_cycle(&self, session: SessionId, request: &Request) -> Option<Outcome> {
        let callers = request.callers.as_deref()?;
        let waits = callers.iter().position(|caller| {
            let SessionId { entity_type, .. } = caller.request.session;
            let intake = self.intakes.get(&caller.request.session);
            entity_type == session.entity_type
                && caller.entity == request.entity
                && intake.is_some_and(|intake| intake.tag(caller.request.sequence).is_some())
        })?;
        let ring = callers[waits..].iter().map(|caller| (caller.request.session.entity_type, &caller.entity));
        let names = ring.chain([(session.entity_type, &request.entity)]).map(|(entity_type, entity)| {
            let name = self.parts.entity_types.name(entity_type).unwrap_or_else(|| entity_type.to_string());
            format!("{name}/{}", label(entity))
        });
        Some(Outcome::Unavailable(reason_of_cycle(&names.collect::<Vec<_>>().join(" -> "))))
    }
}
