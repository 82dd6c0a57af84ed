//! The data that all running actors of one type in one system share.

use std::any::TypeId;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::blocking::Blocking;
use super::meters::Meters;
use crate::actor::system::Shared;
use crate::base::StableMap;

/// The data that all running actors of one type in one system share: the system and the metrics.
pub(in crate::actor) struct ActorType {
    /// The wire name.
    pub(in crate::actor) name: &'static str,
    pub(in crate::actor) id: TypeId,
    pub(in crate::actor) shared: Arc<Shared>,
    pub(in crate::actor) meters: Arc<Meters>,
    /// Whether the actors may block their thread, if the system belongs to a node with several threads.
    pub(in crate::actor) blocking: Option<Blocking>,
}

/// The actor types that have, or had, running actors. The map has at most one entry for each actor type of the program.
#[derive(Default)]
pub(in crate::actor) struct ActorTypes(Mutex<StableMap<TypeId, Known>>);

struct Known {
    meters: Arc<Meters>,
    /// The shared data, while an actor of the type is running. The reference is weak, because an [`ActorType`] owns the
    /// system, which owns this map.
    living: Weak<ActorType>,
}

impl ActorType {
    /// Returns the shared data for an actor type. Creates it if no actor of the type is running.
    pub(in crate::actor) fn of(shared: &Arc<Shared>, id: TypeId, name: &'static str) -> Arc<Self> {
        let types = &shared.types().0;
        let known = types.lock().get(&id).map(|known| (known.living.upgrade(), Arc::clone(&known.meters)));
        let meters = match known {
            Some((Some(living), _)) => return living,
            Some((None, meters)) => meters,
            // This runs the user's metrics recorder, so no lock is held here.
            None => Arc::new(Meters::new(shared.env().system(), name)),
        };
        let blocking = shared.env().handler_threads().is_some().then(|| Blocking::new(name));
        let new = Arc::new(Self { name, id, shared: Arc::clone(shared), meters: Arc::clone(&meters), blocking });
        let mut types = types.lock();
        let known = types.entry(id).or_insert_with(|| Known { meters, living: Weak::new() });
        // Another thread may have been faster.
        known.living.upgrade().unwrap_or_else(|| {
            known.living = Arc::downgrade(&new);
            new
        })
    }
}
