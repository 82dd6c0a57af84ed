//! An actor type as an entity: what it stores, and how its cells start.

use std::marker::PhantomData;
use std::sync::Arc;

use super::inbox::{Inbox, Shared};
use super::instance::Instance;
use super::task::CellTask;
use super::{CellHandle, CellParts, Keep};
use crate::actor::{FromId, Registered};
use crate::base::BoxError;
use crate::ledger::{FlowOf, Handlers};
use crate::state::{Declared, Layout, Reader};

/// An actor type that can run as an entity.
pub trait EntityType: Send + Sync {
    /// Returns the layout of the persistent fields; `None` if the actor has none.
    fn layout(&self) -> Option<&'static Layout>;

    /// Returns whether the actor has an `on_stop`.
    fn has_on_stop(&self) -> bool {
        false
    }

    /// Returns whether all fields of the actor are persistent.
    fn keeps_all(&self) -> bool {
        false
    }

    /// Returns the oldest version whose programs may run the state, if the actor has `back_to`.
    fn back_to(&self) -> Option<u32> {
        None
    }

    /// Returns the maps and the indexes of the state.
    fn declared(&self) -> &'static Declared {
        &Declared::NONE
    }

    /// Returns the flows of the actor.
    fn flows(&self) -> &'static [FlowOf] {
        &[]
    }

    /// Starts a cell. Its `on_start` runs later, in the task of the cell.
    ///
    /// # Errors
    ///
    /// Returns an error if the actor cannot be created, or its state cannot be read.
    fn start(&self, parts: CellParts) -> Result<Arc<dyn CellHandle>, BoxError>;
}

impl dyn EntityType {
    /// Returns what a program with this actor stores and reads; `None` if the actor has no state.
    pub(crate) fn reader(&self) -> Option<Reader> {
        Some(Reader { back_to: self.back_to(), ..self.layout()?.reader().with(self.declared()) })
    }
}

/// The [`EntityType`] of the actor `A`. `K` defines its persistent state.
pub(crate) struct Of<A, K>(PhantomData<fn() -> (A, K)>);

impl<A, K> Of<A, K> {
    /// The only value of this type.
    pub(crate) const NEW: Self = Self(PhantomData);
}

impl<A: Registered + FromId, K: Keep<A>> EntityType for Of<A, K> {
    fn layout(&self) -> Option<&'static Layout> {
        K::LAYOUT
    }

    fn has_on_stop(&self) -> bool {
        A::HAS_STOP
    }

    fn keeps_all(&self) -> bool {
        K::KEEPS_ALL
    }

    fn back_to(&self) -> Option<u32> {
        K::BACK_TO
    }

    fn declared(&self) -> &'static Declared {
        K::DECLARED
    }

    fn flows(&self) -> &'static [FlowOf] {
        A::__FLOWS
    }

    fn start(&self, parts: CellParts) -> Result<Arc<dyn CellHandle>, BoxError> {
        let shared = Shared::new(&parts);
        let inbox = Arc::new(Inbox::new(shared.clone()));
        let handlers = const { &Handlers { actor: A::NAME, messages: A::MESSAGES, flows: A::__FLOWS } };
        CellTask::start(parts, shared, K::LAYOUT, handlers, &mut |ledger, route, system| {
            Ok(Box::new(Instance::<A, K>::new(ledger, route, system, inbox.clone())?))
        })?;
        Ok(inbox)
    }
}
