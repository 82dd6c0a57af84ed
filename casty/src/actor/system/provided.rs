//! Values that a program gives to its actors, such as a pool of database connections.

use std::any::{Any, TypeId, type_name};
use std::fmt;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

use crate::base::StableMap;

/// The provided values, one for each type.
#[derive(Clone, Default)]
pub(crate) struct Provided(StableMap<TypeId, (&'static str, Arc<dyn Any + Send + Sync>)>);

// The builder of a system has these traits since release 0.1.0. It only passes the values on, and never uses them.
impl UnwindSafe for Provided {}
impl RefUnwindSafe for Provided {}

impl Provided {
    /// Adds a value, or replaces the one of the same type.
    pub(crate) fn add<T: Send + Sync + 'static>(&mut self, value: T) {
        self.0.insert(TypeId::of::<T>(), (type_name::<T>(), Arc::new(value)));
    }

    /// Returns whether there is a value of the type with this name.
    #[cfg(feature = "cluster")]
    pub(crate) fn has(&self, type_name: &str) -> bool {
        self.0.values().any(|(name, _)| *name == type_name)
    }

    /// Returns the value of this type.
    pub(crate) fn get<T: Send + Sync + 'static>(&self) -> Option<Arc<T>> {
        let (_, value) = self.0.get(&TypeId::of::<T>())?;
        Arc::clone(value).downcast().ok()
    }
}

impl fmt::Debug for Provided {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.values().map(|(name, _)| name)).finish()
    }
}
