//! The loop that times callers. `peers/round.js` has the same loop for the peers in JavaScript.

use std::fmt::Debug;
use std::hash::{BuildHasher, RandomState};
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use casty::prelude::BoxError;
use tokio::task::JoinSet;

/// The number of orders of each customer.
pub const ORDERS_EACH: u64 = 20;

/// The kind of a call.
#[derive(Clone, Copy, Debug)]
pub enum Work {
    /// Runs a workflow with this many steps.
    Steps(u64),
    /// Runs a workflow that moves a cent between two accounts.
    Transfer,
    /// Adds a cent to an account.
    Write,
    /// Stores all orders of a customer.
    Order,
    /// Looks up the ids of a customer's orders.
    LookUp,
    /// Replaces a document with this many new bytes.
    Put(usize),
    /// Reads a document, which must have this many bytes.
    Get(usize),
}

impl FromStr for Work {
    type Err = BoxError;

    fn from_str(text: &str) -> Result<Self, BoxError> {
        match text.split(':').collect::<Vec<_>>()[..] {
            ["steps", count] => Ok(Self::Steps(count.parse()?)),
            ["transfer"] => Ok(Self::Transfer),
            ["write"] => Ok(Self::Write),
            ["order"] => Ok(Self::Order),
            ["lookup"] => Ok(Self::LookUp),
            ["put", bytes] => Ok(Self::Put(bytes.parse()?)),
            ["get", bytes] => Ok(Self::Get(bytes.parse()?)),
            _ => Err(format!("cannot run `{text}`: there is no such work").into()),
        }
    }
}

/// One call of a round.
#[derive(Clone, Copy, Debug)]
pub struct Call {
    pub work: Work,
    /// A random number, which names a workflow and seeds a document.
    pub id: u64,
    /// The number of the account, customer or document.
    pub target: u64,
    /// The number of all targets.
    pub targets: u64,
}

/// A way to call a system.
pub trait Caller: Send + 'static {
    /// Makes the call, waits for its result, and checks that result.
    fn call(&self, call: Call) -> impl Future<Output = Result<(), BoxError>> + Send;
}

/// Fails unless a call has returned the expected value.
pub fn check<T: PartialEq + Debug>(found: T, expected: T) -> Result<(), BoxError> {
    if found != expected {
        return Err(format!("a call has returned {found:?} instead of {expected:?}").into());
    }
    Ok(())
}

#[derive(Clone, Copy, Debug)]
enum Length {
    /// Calls go to random targets, and none begins after this many seconds.
    Seconds(f64),
    /// Each target gets one call.
    EachTarget,
}

/// A line `WORK CALLERS TARGETS SECONDS`, or `WORK CALLERS TARGETS each`.
#[derive(Clone, Copy, Debug)]
pub struct Round {
    work: Work,
    pub callers: usize,
    targets: u64,
    length: Length,
}

impl FromStr for Round {
    type Err = BoxError;

    fn from_str(line: &str) -> Result<Self, BoxError> {
        let [work, callers, targets, length] = line.split(' ').collect::<Vec<_>>()[..] else {
            return Err(format!("cannot parse `{line}`: a round has four words").into());
        };
        let length = match length {
            "each" => Length::EachTarget,
            seconds => Length::Seconds(seconds.parse()?),
        };
        Ok(Self { work: work.parse()?, callers: callers.parse()?, targets: targets.parse()?, length })
    }
}

impl Round {
    /// Lets each caller make one call after the other, and returns the number and the times of the calls as JSON.
    pub async fn run(self, callers: Vec<impl Caller>) -> Result<String, BoxError> {
        let numbers = Arc::new(AtomicU64::new(0));
        let begun = Instant::now();
        let mut tasks = JoinSet::new();
        for caller in callers {
            tasks.spawn(self.keep_calling(caller, numbers.clone(), begun));
        }
        let times_of_each = tasks.join_all().await;
        let seconds = begun.elapsed().as_secs_f64();

        let mut times = times_of_each.into_iter().collect::<Result<Vec<_>, _>>()?.concat();
        times.sort_by(f64::total_cmp);
        let calls = times.len();
        let median = times.get(calls / 2).ok_or("the round has made no call")?;
        let p99 = times[calls * 99 / 100];
        Ok(format!(r#"{{"calls":{calls},"seconds":{seconds},"median_ms":{median},"p99_ms":{p99}}}"#))
    }

    /// Returns the time of each call in milliseconds.
    async fn keep_calling(
        self,
        caller: impl Caller,
        numbers: Arc<AtomicU64>,
        begun: Instant,
    ) -> Result<Vec<f64>, BoxError> {
        let random = RandomState::new();
        let mut times = Vec::new();
        loop {
            let number = numbers.fetch_add(1, Ordering::Relaxed);
            let id = random.hash_one(number);
            let sent = Instant::now();
            let target = match self.length {
                Length::Seconds(seconds) if (sent - begun).as_secs_f64() < seconds => id % self.targets,
                Length::EachTarget if number < self.targets => number,
                _ => return Ok(times),
            };
            caller.call(Call { work: self.work, id, target, targets: self.targets }).await?;
            times.push(sent.elapsed().as_secs_f64() * 1e3);
        }
    }
}
