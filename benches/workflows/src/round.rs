//! The loop that times callers. `peers/round.js` has the same loop for the peers in JavaScript.

use std::fmt::Debug;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Instant;

use casty::prelude::BoxError;
use tokio::task::JoinSet;

use crate::arrivals::Arrivals;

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
    /// Reads an account.
    Read,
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
            ["read"] => Ok(Self::Read),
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
    /// Calls go to random targets until the next line of the input.
    Open,
}

/// A line `WORK CALLERS TARGETS LENGTH [RATE]`. The length is a number of seconds or `each`, and with a rate, seconds or `open`.
#[derive(Clone, Copy, Debug)]
pub struct Round {
    work: Work,
    pub callers: usize,
    targets: u64,
    length: Length,
    /// The [`Arrivals`] in a second. Without them, each caller makes one call after the other.
    rate: Option<f64>,
}

impl FromStr for Round {
    type Err = BoxError;

    fn from_str(line: &str) -> Result<Self, BoxError> {
        let (work, callers, targets, length, rate) = match line.split(' ').collect::<Vec<_>>()[..] {
            [work, callers, targets, length] => (work, callers, targets, length, None),
            [work, callers, targets, length, rate] => (work, callers, targets, length, Some(rate.parse()?)),
            _ => return Err(format!("cannot parse `{line}`: a round has four or five words").into()),
        };
        let length = match (length, rate) {
            ("each", None) => Length::EachTarget,
            ("open", Some(_)) => Length::Open,
            (seconds, _) => Length::Seconds(seconds.parse()?),
        };
        Ok(Self { work: work.parse()?, callers: callers.parse()?, targets: targets.parse()?, length, rate })
    }
}

impl Round {
    /// Makes the calls, and returns the number and the times of the calls as JSON.
    pub async fn run(self, callers: Vec<impl Caller>) -> Result<String, BoxError> {
        let numbers = Arc::new(AtomicU64::new(0));
        let begun = Instant::now();
        let arrivals = self.rate.map(|rate| self.arrivals(rate, begun));
        let mut tasks = JoinSet::new();
        for caller in callers {
            tasks.spawn(self.keep_calling(caller, numbers.clone(), begun, arrivals.clone()));
        }
        let times_of_each = tasks.join_all().await;
        let seconds = begun.elapsed().as_secs_f64();

        let mut times = times_of_each.into_iter().collect::<Result<Vec<_>, _>>()?.concat();
        times.sort_by(f64::total_cmp);
        let calls = times.len();
        let median = times.get(calls / 2).ok_or("the round has made no call")?;
        let p99 = times[calls * 99 / 100];
        let slowest = times[calls - 1];
        let times = format!(r#""median_ms":{median},"p99_ms":{p99},"slowest_ms":{slowest}"#);
        Ok(format!(r#"{{"calls":{calls},"seconds":{seconds},{times}}}"#))
    }

    fn arrivals(self, rate: f64, begun: Instant) -> Arrivals {
        if let Length::Seconds(seconds) = self.length {
            return Arrivals::begin(rate, move || begun.elapsed().as_secs_f64() >= seconds);
        }
        let next_line = thread::spawn(|| io::stdin().lines().next());
        Arrivals::begin(rate, move || next_line.is_finished())
    }

    /// Returns the time of each call in milliseconds.
    async fn keep_calling(
        self,
        caller: impl Caller,
        numbers: Arc<AtomicU64>,
        begun: Instant,
        arrivals: Option<Arrivals>,
    ) -> Result<Vec<f64>, BoxError> {
        let random = RandomState::new();
        let mut times = Vec::new();
        loop {
            let number = numbers.fetch_add(1, Ordering::Relaxed);
            let id = random.hash_one(number);
            let due = match &arrivals {
                Some(arrivals) => arrivals.next().await,
                None => Some(Instant::now()),
            };
            let Some(sent) = due else { return Ok(times) };
            let target = match self.length {
                // Each call that has arrived is made, also if the system has fallen behind.
                _ if arrivals.is_some() => id % self.targets,
                Length::Seconds(seconds) if (sent - begun).as_secs_f64() < seconds => id % self.targets,
                Length::EachTarget if number < self.targets => number,
                _ => return Ok(times),
            };
            caller.call(Call { work: self.work, id, target, targets: self.targets }).await?;
            times.push(sent.elapsed().as_secs_f64() * 1e3);
        }
    }
}
