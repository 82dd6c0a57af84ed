//! Calls that arrive independently of the answers, like the requests of many users.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use tokio::sync::{Mutex, mpsc};

/// The calls that have arrived, and wait for a free caller. Clones share them.
#[derive(Clone, Debug)]
pub struct Arrivals(Arc<Mutex<mpsc::UnboundedReceiver<Instant>>>);

impl Arrivals {
    /// Lets calls arrive at random, `rate` in a second on average, until `has_ended` returns `true`.
    pub fn begin(rate: f64, has_ended: impl Fn() -> bool + Send + 'static) -> Self {
        let (sender, receiver) = mpsc::unbounded_channel();
        // The timers of tokio would add up to a millisecond to each call.
        thread::spawn(move || {
            let random = RandomState::new();
            let mut due = Instant::now();
            for number in 0_u64.. {
                // The gaps between independent arrivals have an exponential distribution.
                let uniform = random.hash_one(number).max(1) as f64 / u64::MAX as f64;
                due += Duration::from_secs_f64(uniform.ln().abs() / rate);
                thread::sleep(due.saturating_duration_since(Instant::now()));
                if has_ended() || sender.send(due).is_err() {
                    return;
                }
            }
        });
        Self(Arc::new(Mutex::new(receiver)))
    }

    /// Waits for the next call, and returns when it was due. Its time counts from then, however late a caller takes it.
    pub async fn next(&self) -> Option<Instant> {
        self.0.lock().await.recv().await
    }
}
