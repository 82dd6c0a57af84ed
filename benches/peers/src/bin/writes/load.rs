//! The work that all systems do.

use std::time::{Duration, Instant};

use tokio::task::JoinSet;

use crate::Failure;
use crate::counts::Counter;
use crate::links::Links;

/// The number of registers. No two callers write the same one.
pub const REGISTERS: usize = 4_096;

/// The size of a line in a history.
pub const LINE_BYTES: usize = 100;

/// How many orders a look-up finds. Each register stands for one customer.
pub const ORDERS_EACH: usize = 20;

/// The callers that write every register once, before the rounds.
const FIRST_CALLERS: usize = 64;

/// Writes or reads one register at a time.
pub trait Caller: Sized + Send + 'static {
    /// The most callers that the system can have.
    const MAX: usize = REGISTERS;

    /// Returns when the value is replicated.
    fn write(&mut self, register: usize, value: u64) -> impl Future<Output = Result<(), Failure>> + Send;

    /// Returns when it has the latest value that the system promises.
    fn read(&mut self, register: usize) -> impl Future<Output = Result<(), Failure>> + Send;
}

pub struct Load {
    pub callers: Vec<usize>,
    pub rounds: u16,
    pub round: Duration,
    /// Whether the callers read instead of writing.
    pub reads: bool,
    /// Whether a write appends to a history, and a read is a look-up in an index.
    pub tables: bool,
    /// The delay of each link in each direction.
    pub delay: Option<Duration>,
    /// Whether system calls are counted.
    pub counts: bool,
}

impl Load {
    /// Returns a cell for each number of callers, with the figures of its median round.
    pub async fn measure<C: Caller>(
        &self,
        connect: impl AsyncFn() -> Result<C, Failure>,
    ) -> Result<Vec<String>, Failure> {
        let mut first = JoinSet::new();
        for number in 0..FIRST_CALLERS {
            let mut caller = connect().await?;
            first.spawn(async move {
                for register in (number..REGISTERS).step_by(FIRST_CALLERS) {
                    caller.write(register, 0).await?;
                }
                Ok::<_, Failure>(())
            });
        }
        first.join_all().await.into_iter().collect::<Result<(), _>>()?;
        let mut cells = Vec::new();
        for count in self.callers.iter().copied() {
            let mut rounds = Vec::new();
            for _ in (0..self.rounds).filter(|_| (1..=C::MAX).contains(&count)) {
                let mut callers = Vec::new();
                for _ in 0..count {
                    callers.push(connect().await?);
                }
                rounds.push(self.run(callers).await?);
            }
            rounds.sort();
            cells.push(rounds.into_iter().nth(usize::from(self.rounds) / 2).map(|(_, cell)| cell).unwrap_or_default());
        }
        Ok(cells)
    }

    /// Returns the links for the servers of one system.
    pub fn links(&self) -> Links {
        Links::new(self.delay)
    }

    /// Returns the calls in a second, and the cell that describes the round.
    async fn run(&self, callers: Vec<impl Caller>) -> Result<(u64, String), Failure> {
        let counter = self.counts.then(Counter::start).transpose()?;
        let count = callers.len();
        let started = Instant::now();
        let mut tasks = JoinSet::new();
        let Self { round, reads, .. } = *self;
        for (number, mut caller) in callers.into_iter().enumerate() {
            tasks.spawn(async move {
                let mut times = Vec::new();
                for register in (number..REGISTERS).step_by(count).cycle().take_while(|_| started.elapsed() < round) {
                    let sent = Instant::now();
                    if reads {
                        caller.read(register).await?;
                    } else {
                        caller.write(register, times.len() as u64 + 1).await?;
                    }
                    times.push(sent.elapsed());
                }
                Ok::<_, Failure>(times)
            });
        }
        let times: Vec<_> = tasks.join_all().await.into_iter().collect::<Result<_, _>>()?;
        let (took, mut times) = (started.elapsed(), times.concat());
        times.sort_unstable();
        let percentile = |percent| times.get(times.len() * percent / 100).ok_or("no call has been answered");
        let rate = (times.len() as f64 / took.as_secs_f64()) as u64;
        let cell = match (counter, self.delay) {
            (Some(counter), _) => counter.end(times.len())?,
            (None, Some(delay)) => format!("{:.2}", percentile(50)?.div_duration_f64(2 * delay)),
            (None, None) => format!("{rate} ({:.1} ms)", percentile(99)?.as_secs_f64() * 1e3),
        };
        Ok((rate, cell))
    }
}
