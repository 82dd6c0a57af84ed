//! Pools of reusable values, one for each thread and type. With them, a steady load allocates nothing.

use std::any::{Any, TypeId};
use std::cell::RefCell;

/// The maximum number of pools of a thread. When there are more, all are dropped, so that types and systems that no longer
/// exist use no memory.
const POOLS_MAX: usize = 256;

/// Takes a `T` out of this thread's pool with the number `key`.
#[inline]
pub(crate) fn take<T: 'static>(key: u64) -> Option<T> {
    let mut taken = None;
    with_pool((TypeId::of::<T>(), key), None, &mut |values| {
        taken = values.downcast_mut::<Vec<T>>().and_then(Vec::pop);
    });
    taken
}

/// Puts `value` into this thread's pool with the number `key`. Returns it if the pool already has `max` values.
#[inline]
pub(crate) fn give<T: 'static>(key: u64, max: usize, value: T) -> Option<T> {
    let mut value = Some(value);
    with_pool((TypeId::of::<T>(), key), Some(|| Box::new(Vec::<T>::new())), &mut |values| {
        if let Some(values) = values.downcast_mut::<Vec<T>>()
            && values.len() < max
            && let Some(value) = value.take()
        {
            values.push(value);
        }
    });
    value
}

/// Passes the content of a pool of this thread to `see`, as a `Vec`. `make` creates the pool if it does not exist. This
/// function does not depend on the type of the values, so it is compiled once.
fn with_pool(id: (TypeId, u64), make: Option<fn() -> Box<dyn Any>>, see: &mut dyn FnMut(&mut dyn Any)) {
    let _ = POOLS.try_with(|pools| {
        let Ok(mut pools) = pools.try_borrow_mut() else { return };
        if let Some(values) = pools.find(id, make) {
            see(values);
        }
    });
}

thread_local! {
    static POOLS: RefCell<Pools> = const { RefCell::new(Pools(Vec::new())) };
}

/// The pools of a thread. The last used one is first, because a thread mostly uses the same pool again.
struct Pools(Vec<Pool>);

struct Pool {
    id: (TypeId, u64),
    /// A `Vec<T>`.
    values: Box<dyn Any>,
}

impl Pools {
    fn find(&mut self, id: (TypeId, u64), make: Option<fn() -> Box<dyn Any>>) -> Option<&mut dyn Any> {
        if self.0.first().is_none_or(|pool| pool.id != id) {
            self.move_to_front(id, make)?;
        }
        self.0.first_mut().map(|pool| &mut *pool.values)
    }

    /// Moves the pool to the front. Creates it if it does not exist.
    #[cold]
    fn move_to_front(&mut self, id: (TypeId, u64), make: Option<fn() -> Box<dyn Any>>) -> Option<()> {
        if let Some(at) = self.0.iter().position(|pool| pool.id == id) {
            self.0.swap(0, at);
            return Some(());
        }
        let values = make?();
        if self.0.len() >= POOLS_MAX {
            self.0.clear();
        }
        self.0.insert(0, Pool { id, values });
        Some(())
    }
}
