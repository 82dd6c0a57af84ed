//! Streams all rows into the entities in order, kills nodes during the stream, and reads all totals at the end.

use std::collections::BTreeSet;
use std::time::Duration;

use casty::{BoxError, GroupId, NodeId};
use futures_util::future::{FutureExt, LocalBoxFuture};
use indicatif::ProgressBar;
use tokio::time::Instant;

use super::error::FlightsError;
use super::fleet::Fleet;
use super::kills::{Kill, Moment, UNANSWERED_MIN, busiest};
use super::plant::Sending;
use super::pump::Pump;
use super::rows::Flight;
use super::summary::{Summaries, Summary};
use super::totals::AllTotals;

/// The measurements of a stream.
#[derive(Clone, Debug)]
pub struct Streamed {
    /// The number of messages, all of which were answered.
    pub messages: usize,
    /// The time from the first message to the last answer, without the time in which the stream waited for a killed
    /// node's replacement.
    pub time: Duration,
    /// The longest time from a message to its answer.
    pub latency_max: Duration,
    /// The nodes that were killed.
    pub kills: Vec<Kill>,
}

/// Sends `sendings` in order, with at most `window` of them unanswered, and kills a node at each of `moments`.
///
/// Before the next kill, the stream pauses until the previously killed node has been replaced.
pub async fn stream(
    fleet: &mut impl Fleet,
    flights: &[Flight],
    sendings: &[Sending],
    moments: &[Moment],
    window: usize,
    progress: &ProgressBar,
) -> Result<Streamed, FlightsError> {
    let start = Instant::now();
    let mut pump = Pump::new();
    let mut measured = Measurements { latency_max: Duration::ZERO, kills: Vec::new(), flights, progress };
    let mut moments = moments.iter().copied().peekable();
    let (mut all_replaced, mut paused) = (true, Duration::ZERO);
    for (before, sending) in sendings.iter().enumerate() {
        if pump.len() >= window
            && let Some(answer) = pump.next().await
        {
            measured.answered(answer)?;
        }
        if let Some(answer) = pump.issue(ask(fleet, &flights[sending.row], *sending)) {
            measured.answered(answer)?;
        }
        let sent = before + 1;
        if !all_replaced && moments.peek().is_some_and(|moment| sent >= moment.from) {
            measured.drain(&mut pump).await?;
            let pause_start = Instant::now();
            fleet.wait_for_replacements().await?;
            paused += pause_start.elapsed();
            all_replaced = true;
        }
        if let Some(&moment) = moments.peek()
            && sent >= moment.from
        {
            // Answers that have already arrived are processed first, so that only pending messages count as unanswered.
            while let Some(answer) = pump.arrived() {
                measured.answered(answer)?;
            }
            if pump.len() >= UNANSWERED_MIN.min(window) || sent >= moment.latest {
                measured.kills.push(kill(fleet, pump.len())?);
                moments.next();
                all_replaced = false;
            }
        }
    }
    measured.drain(&mut pump).await?;
    let time = start.elapsed().saturating_sub(paused);
    Ok(Streamed { messages: sendings.len(), time, latency_max: measured.latency_max, kills: measured.kills })
}

/// Asks every aircraft for its totals, with at most `window` requests unanswered.
pub async fn read_back(
    fleet: &impl Fleet,
    expected: &AllTotals,
    window: usize,
    progress: &ProgressBar,
) -> Result<Summaries, FlightsError> {
    let mut pump = Pump::new();
    let mut summaries = Summaries::new();
    let mut keep = |(tailnum, answer): (String, Result<Summary, BoxError>)| match answer {
        Ok(summary) => {
            progress.inc(1);
            summaries.insert(tailnum, summary);
            Ok(())
        }
        Err(source) => Err(FlightsError::ReadBack { tailnum, source }),
    };
    for (tailnum, totals) in expected {
        if pump.len() >= window
            && let Some(answer) = pump.next().await
        {
            keep(answer)?;
        }
        let reply = fleet.report(tailnum, totals.flights);
        let tailnum = tailnum.clone();
        if let Some(answer) = pump.issue(async move { (tailnum, reply.await) }) {
            keep(answer)?;
        }
    }
    while let Some(answer) = pump.next().await {
        keep(answer)?;
    }
    Ok(summaries)
}

struct Answer {
    sending: Sending,
    group: GroupId,
    issued: Instant,
    result: Result<u64, BoxError>,
}

fn ask(fleet: &impl Fleet, flight: &Flight, sending: Sending) -> LocalBoxFuture<'static, Answer> {
    let group = fleet.group_of(&flight.tailnum);
    let reply = fleet.depart(sending.ordinal, flight);
    let issued = Instant::now();
    async move { Answer { sending, group, issued, result: reply.await } }.boxed_local()
}

fn kill(fleet: &mut impl Fleet, unanswered: usize) -> Result<Kill, FlightsError> {
    let leaders = fleet.leaders();
    let (node, groups) = busiest(&leaders, &fleet.running()).ok_or_else(|| {
        let led: BTreeSet<&NodeId> = leaders.iter().filter_map(|(_, leader)| leader.as_ref()).collect();
        FlightsError::NoLeaderToKill { running: fleet.running(), leaders: led.into_iter().cloned().collect() }
    })?;
    let at = Instant::now();
    fleet.kill(&node)?;
    Ok(Kill::new(node, groups, unanswered, at))
}

struct Measurements<'a> {
    latency_max: Duration,
    kills: Vec<Kill>,
    flights: &'a [Flight],
    progress: &'a ProgressBar,
}

impl Measurements<'_> {
    /// Waits until all requests are answered.
    async fn drain(&mut self, pump: &mut Pump<Answer>) -> Result<(), FlightsError> {
        while let Some(answer) = pump.next().await {
            self.answered(answer)?;
        }
        Ok(())
    }

    fn answered(&mut self, answer: Answer) -> Result<(), FlightsError> {
        let now = Instant::now();
        if let Err(source) = answer.result {
            let Sending { row, ordinal } = answer.sending;
            let tailnum = self.flights[row].tailnum.clone();
            return Err(FlightsError::Ask { row: row + 1, tailnum, ordinal, waited: now - answer.issued, source });
        }
        self.latency_max = self.latency_max.max(now - answer.issued);
        for kill in &mut self.kills {
            kill.answered(answer.group, answer.issued, now);
        }
        self.progress.inc(1);
        Ok(())
    }
}
