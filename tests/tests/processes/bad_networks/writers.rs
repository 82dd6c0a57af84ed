//! Writes to logbooks through a caller, repeats each write until it is acknowledged, and audits the result.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use casty_tests::processes::node::{Answer, CallerOrder, Order};
use casty_tests::processes::{HarnessError, Process};
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::{DEADLINE, NODES, holds_within};

/// The number of writers of small lines. Each has a logbook, and in casty a group of its own.
pub(super) const SMALL_WRITERS: usize = 3;

/// The shortest time between two writes of a writer, and between two attempts.
const WRITE_PERIOD: Duration = Duration::from_millis(100);

const SMALL_ATTEMPT_LIMIT: Duration = Duration::from_secs(1);
const LARGE_ATTEMPT_LIMIT: Duration = Duration::from_secs(60);

/// The trouble that writers have had.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct WriteTroubles {
    /// The longest time between two acknowledgements of the same small writer.
    pub(super) longest_pause: Duration,
    pub(super) failed_attempts: u64,
}

/// Appends the numbers from 0 to a logbook, one after the other.
pub(super) struct LogbookWriter {
    caller: Arc<Process>,
    troubles: Arc<Mutex<WriteTroubles>>,
    logbook: usize,
    is_large: bool,
    /// The member of etcd that gets the next attempt.
    member: usize,
    acknowledged: u64,
}

/// The writers that keep writing small lines during a test.
pub(super) struct SteadyLoad {
    caller: Arc<Process>,
    troubles: Arc<Mutex<WriteTroubles>>,
    acknowledged: Arc<Mutex<[u64; SMALL_WRITERS]>>,
    is_stopping: Arc<AtomicBool>,
    tasks: JoinSet<LogbookWriter>,
}

impl LogbookWriter {
    /// Writes the next line. After a failure, it tries again at the next member.
    pub(super) async fn write(&mut self) {
        let Self { logbook, is_large, acknowledged: number, .. } = *self;
        let limit = if is_large { LARGE_ATTEMPT_LIMIT } else { SMALL_ATTEMPT_LIMIT };
        let began = Instant::now();
        let mut attempts = interval(WRITE_PERIOD);
        attempts.set_missed_tick_behavior(MissedTickBehavior::Delay);

        loop {
            attempts.tick().await;
            let order = CallerOrder::Append { member: self.member, logbook, number, is_large, limit };
            match self.caller.tell(Order::Caller(order), DEADLINE).await {
                Ok(_) => break,
                Err(HarnessError::Refused { why, .. }) => {
                    let log = || self.caller.log();
                    assert!(began.elapsed() < DEADLINE, "logbook {logbook} makes no progress: {why}\n{}", log());
                }
                Err(error) => panic!("{error}"),
            }
            self.troubles.lock().failed_attempts += 1;
            self.member = (self.member + 1) % NODES;
        }
        self.acknowledged += 1;
    }

    /// Checks that the logbook has each acknowledged line once, and nothing else.
    pub(super) async fn audit(&self) {
        let order = CallerOrder::List { member: self.member, logbook: self.logbook };
        let numbers = self.caller.tell(Order::Caller(order), DEADLINE).await.unwrap();
        assert_eq!(numbers, Answer::Numbers((0..self.acknowledged).collect()), "logbook {}", self.logbook);
    }
}

impl SteadyLoad {
    pub(super) fn start(caller: Arc<Process>) -> Self {
        let mut load = Self {
            caller,
            troubles: Arc::default(),
            acknowledged: Arc::default(),
            is_stopping: Arc::default(),
            tasks: JoinSet::new(),
        };
        for logbook in 0..SMALL_WRITERS {
            let writer = load.writer(logbook, logbook % NODES, false);
            load.tasks.spawn(keep_writing(writer, load.acknowledged.clone(), load.is_stopping.clone()));
        }
        load
    }

    /// Returns a writer of large lines, which begins at this member of etcd. Each one needs its own `number`.
    pub(super) fn large_writer(&self, number: usize, member: usize) -> LogbookWriter {
        self.writer(SMALL_WRITERS + number, member, true)
    }

    fn writer(&self, logbook: usize, member: usize, is_large: bool) -> LogbookWriter {
        let caller = self.caller.clone();
        LogbookWriter { caller, troubles: self.troubles.clone(), logbook, is_large, member, acknowledged: 0 }
    }

    /// Waits until each writer has got this many more acknowledgements.
    pub(super) async fn advance(&self, writes: u64) {
        let goals = self.acknowledged.lock().map(|count| count + writes);
        let is_done = async || self.acknowledged.lock().iter().zip(goals).all(|(count, goal)| *count >= goal);
        let has_advanced = holds_within(DEADLINE, is_done).await;
        assert!(has_advanced, "the writers have reached {:?} of {goals:?}", self.acknowledged.lock());
    }

    /// Returns the troubles since the last call.
    pub(super) fn take_troubles(&self) -> WriteTroubles {
        std::mem::take(&mut self.troubles.lock())
    }

    /// Lets the writers finish their writes, and audits their logbooks.
    pub(super) async fn stop_and_audit(&mut self) {
        self.is_stopping.store(true, Ordering::Relaxed);
        while let Some(writer) = self.tasks.join_next().await {
            writer.unwrap().audit().await;
        }
    }
}

async fn keep_writing(
    mut writer: LogbookWriter,
    acknowledged: Arc<Mutex<[u64; SMALL_WRITERS]>>,
    is_stopping: Arc<AtomicBool>,
) -> LogbookWriter {
    let mut turns = interval(WRITE_PERIOD);
    turns.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut acknowledged_at = Instant::now();

    while !is_stopping.load(Ordering::Relaxed) {
        turns.tick().await;
        writer.write().await;

        let pause = acknowledged_at.elapsed();
        acknowledged_at += pause;
        let mut troubles = writer.troubles.lock();
        troubles.longest_pause = troubles.longest_pause.max(pause);
        acknowledged.lock()[writer.logbook] = writer.acknowledged;
    }
    writer
}
