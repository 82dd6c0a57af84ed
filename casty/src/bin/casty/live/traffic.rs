//! `casty calls`, `casty top` and `casty chart` show what the program does.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::Args;
use indicatif::{HumanBytes, HumanCount};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::ListWord;
use super::admin::Access;
use crate::output::{Exit, Failure, Text, latency, note, or_empty, table};
use crate::times;

/// The most rows of `casty chart`. Each sums several samples if there are more.
const CHART_ROWS: usize = 30;

#[derive(Args, Clone, Debug)]
pub(crate) struct Calls {
    #[command(flatten)]
    list: ListWord,
    #[command(flatten)]
    access: Access,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct Top {
    #[command(flatten)]
    list: ListWord,
    /// The number of entities in each list, up to 20
    #[arg(long, default_value_t = 10, value_name = "NUMBER")]
    limit: usize,
    #[command(flatten)]
    access: Access,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct Chart {
    /// The id of a node, even one that has stopped
    node: Option<String>,
    /// Start at this time
    #[arg(long, visible_alias = "last", alias = "from", value_name = "TIME", default_value = "1h", value_parser = times::past_or_seconds)]
    since: SystemTime,
    #[command(flatten)]
    access: Access,
}

#[derive(Deserialize)]
struct Call {
    r#type: Text,
    message: Text,
    calls: u64,
    per_second: f64,
    failed: u64,
    causes: BTreeMap<String, u64>,
    is_failing: bool,
    p50_us: u64,
    p99_us: u64,
}

pub(super) fn calls(options: &Calls) -> Result<Exit, Failure> {
    #[derive(Deserialize)]
    struct Report {
        calls: Option<Box<RawValue>>,
    }

    let admin = options.access.admin()?;
    let report = admin.with_progress(|| admin.get::<Report>("cluster", &[]))?.value;
    let json =
        report.calls.ok_or_else(|| Exit::Refused.because("cannot show calls: the node runs an earlier release"))?;
    let mut calls: Vec<Call> = serde_json::from_str(json.get()).map_err(|error| admin.strange(error))?;
    calls.sort_by_key(|call| std::cmp::Reverse((call.failed, call.calls)));
    let row = |call: &Call| {
        let causes = call.causes.iter().map(|(cause, calls)| format!("{} {}", HumanCount(*calls), Text(cause.clone())));
        [
            call.r#type.to_string(),
            call.message.to_string(),
            rate(call.per_second),
            percent(call.failed, call.calls),
            latency(call.p50_us),
            latency(call.p99_us),
            causes.collect::<Vec<_>>().join(", "),
        ]
    };
    let text = match calls.is_empty() {
        true => "No node or client has called an entity in the last minute.\n".to_owned(),
        false => table(["TYPE", "MESSAGE", ">CALLS/S", ">FAILED", ">P50", ">P99", "CAUSES"], calls.iter().map(row)),
    };
    admin.print(&format!(r#"{{"calls":{}}}"#, json.get()), text)?;
    Ok(if calls.iter().any(|call| call.is_failing) { Exit::Refused } else { Exit::Ok })
}

fn rate(per_second: f64) -> String {
    if per_second < 100.0 { format!("{per_second:.1}") } else { HumanCount(per_second as u64).to_string() }
}

fn percent(part: u64, all: u64) -> String {
    if part == 0 { "0%".to_owned() } else { format!("{:.1}%", (part as f64 * 100.0 / all.max(1) as f64).max(0.1)) }
}

#[derive(Deserialize)]
struct TopReport {
    types: Vec<Type>,
    busiest: Vec<Entity>,
    overloaded: Vec<Entity>,
    /// Earlier releases lack this list.
    #[serde(default)]
    panicking: Vec<Entity>,
    largest: Vec<Entity>,
    counted_ms: Option<u64>,
    errors: Vec<Text>,
}

#[derive(Deserialize)]
struct Type {
    name: Text,
    stored: Option<u64>,
    bytes: Option<u64>,
}

/// An entity of any list, with the figures of that list.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Entity {
    r#type: Text,
    id: Text,
    per_second: f64,
    failed: u64,
    waiting: u64,
    panics: u64,
    bytes: u64,
}

pub(super) fn top(options: &Top) -> Result<Exit, Failure> {
    let admin = options.access.admin()?;
    let answer = admin.with_progress(|| admin.get::<TopReport>("top", &[]))?;
    let TopReport { types, busiest, overloaded, panicking, largest, counted_ms, errors } = &answer.value;
    let name = |it: &Entity| format!("{} {}", it.r#type, it.id);
    let overloaded = overloaded.iter().take(options.limit).map(|it| {
        [name(it), HumanCount(it.failed).to_string(), or_empty((it.waiting > 0).then_some(HumanCount(it.waiting)))]
    });
    let panicking = panicking.iter().take(options.limit).map(|it| [name(it), HumanCount(it.panics).to_string()]);
    let busiest = busiest.iter().take(options.limit).map(|it| [name(it), rate(it.per_second)]);
    let largest = largest.iter().take(options.limit).map(|it| [name(it), HumanBytes(it.bytes).to_string()]);
    let types = types
        .iter()
        .filter(|it| it.stored.is_some())
        .map(|it| [it.name.to_string(), or_empty(it.stored.map(HumanCount)), or_empty(it.bytes.map(HumanBytes))]);
    let mut parts = vec![
        table(["PANICKING IN THE LAST MINUTE", ">PANICS"], panicking),
        table(["OVERLOADED IN THE LAST MINUTE", ">FAILED CALLS", ">MOST WAITING"], overloaded),
        table(["BUSIEST IN THE LAST MINUTE", ">REQUESTS/S"], busiest),
        table(["LARGEST", ">SIZE"], largest),
        table(["TYPE", ">STORED", ">SIZE"], types),
    ];
    parts.retain(|part| !part.is_empty());
    admin.print(&answer.json, parts.join("\n"))?;
    if counted_ms.is_none() {
        note("the stored entities are still being counted; try again later");
    }
    errors.iter().for_each(note);
    Ok(if errors.is_empty() { Exit::Ok } else { Exit::Unavailable })
}

#[derive(Deserialize)]
struct Samples {
    period_ms: u64,
    samples: Vec<Sample>,
}

#[derive(Deserialize)]
struct Sample {
    time_ms: u64,
    nodes: u64,
    calls: u64,
    failed: u64,
    call_p99_us: Option<u64>,
    commit_p99_us: Option<u64>,
    entities: u64,
    processor_percent: Option<u64>,
    memory_bytes: Option<u64>,
}

pub(super) fn chart(options: &Chart) -> Result<Exit, Failure> {
    let admin = options.access.admin()?;
    let after_ms = times::millis(options.since).to_string();
    let mut query = vec![("after_ms", after_ms.as_str())];
    query.extend(options.node.as_deref().map(|node| ("node", node)));
    let answer = admin.with_progress(|| admin.get::<Samples>("chart", &query))?;
    let Samples { period_ms, samples } = &answer.value;
    let row = |samples: &[Sample]| {
        let sum = |figure: fn(&Sample) -> u64| samples.iter().map(figure).fold(0, u64::saturating_add);
        let highest = |figure: fn(&Sample) -> Option<u64>| samples.iter().filter_map(figure).max();
        let nodes = if options.node.is_none() { samples.iter().map(|it| it.nodes).min() } else { None };
        let end = UNIX_EPOCH
            + Duration::from_millis(highest(|it| Some(it.time_ms)).unwrap_or(0).min(u32::MAX as u64 * 1_000));
        [
            humantime::format_rfc3339_seconds(end).to_string(),
            or_empty(nodes),
            rate(sum(|it| it.calls) as f64 * 1e3 / (samples.len() as f64 * *period_ms as f64)),
            percent(sum(|it| it.failed), sum(|it| it.calls)),
            or_empty(highest(|it| it.call_p99_us).map(latency)),
            or_empty(highest(|it| it.commit_p99_us).map(latency)),
            or_empty(highest(|it| Some(it.entities)).map(HumanCount)),
            or_empty(highest(|it| it.processor_percent).map(|percent| format!("{percent}%"))),
            or_empty(highest(|it| it.memory_bytes).map(HumanBytes)),
        ]
    };
    let headers =
        ["UNTIL", ">NODES", ">CALLS/S", ">FAILED", ">CALL P99", ">COMMIT P99", ">ENTITIES", ">CPU", ">MEMORY"];
    admin.print(&answer.json, table(headers, samples.chunks(samples.len().div_ceil(CHART_ROWS).max(1)).map(row)))?;
    if samples.is_empty() {
        note("there are no figures of this time; check the name of the node, or try again in ten seconds");
    }
    Ok(Exit::Ok)
}
