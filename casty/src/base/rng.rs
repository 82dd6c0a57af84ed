//! Random numbers for code that cannot be given a generator.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;

use rand::rngs::StdRng;
use rand::{SeedableRng, TryRng};

thread_local! {
    static GENERATOR: RefCell<StdRng> = RefCell::new(StdRng::from_rng(&mut rand::rng()));
    static SEEDED: Cell<bool> = const { Cell::new(false) };
}

/// The random number generator of the current thread. The operating system seeds it, unless a simulation does.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ThreadRng;

impl ThreadRng {
    /// Seeds the generator of this thread, so that `seed` determines all its later random numbers.
    #[cfg(any(test, feature = "sim-core"))]
    pub(crate) fn seed(seed: u64) {
        GENERATOR.set(StdRng::seed_from_u64(seed));
        SEEDED.set(true);
    }

    /// Returns whether this thread must behave the same whenever it starts with the same seed.
    pub(crate) fn is_seeded() -> bool {
        SEEDED.get()
    }
}

impl TryRng for ThreadRng {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        GENERATOR.with_borrow_mut(StdRng::try_next_u32)
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        GENERATOR.with_borrow_mut(StdRng::try_next_u64)
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        GENERATOR.with_borrow_mut(|generator| generator.try_fill_bytes(bytes))
    }
}
