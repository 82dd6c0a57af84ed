//! `casty canary` tries a new build on one node.

use std::num::NonZeroU16;
use std::ops::ControlFlow::{Break, Continue};
use std::time::Duration;

use clap::{Args, Subcommand};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;

use super::admin::{Access, Admin};
use crate::output::{Exit, Failure, Text, count, or_empty};
use crate::times;

/// The number of handlers beyond which a list of them is shortened.
const LISTED: usize = 8;

#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    #[command(subcommand)]
    action: Action,
    #[command(flatten)]
    access: Access,
}

#[derive(Subcommand, Clone, Debug)]
enum Action {
    /// Make a node the leader of some groups. In a cluster with one group, it gets all the traffic
    Start(Start),
    /// Wait until the canary has done real work, and fail if anything fails
    Check(Check),
    /// Let all nodes with the canary's build lead their share of the groups
    Accept,
    /// Move leadership away from the canary's build, even after `accept`
    Stop,
}

#[derive(Args, Clone, Debug)]
struct Start {
    /// The id of the node
    node: String,
    /// How many groups the canary leads
    #[arg(long, value_name = "N", default_value = "1")]
    groups: NonZeroU16,
    /// Let the canary lead every group that it replicates
    #[arg(long, conflicts_with = "groups")]
    all: bool,
}

#[derive(Args, Clone, Debug)]
struct Check {
    /// How long the canary must lead, counted from `start`
    #[arg(long = "for", value_name = "DURATION", value_parser = times::duration, default_value = "30s")]
    time: Duration,
    /// How many entity writes the canary must handle
    #[arg(long, value_name = "N", default_value_t = 20)]
    writes: u64,
    /// How many failures of each kind are tolerated
    #[arg(long, value_name = "N", default_value_t = 0)]
    allow: u64,
    /// How long to wait for a verdict [default: five minutes more than `--for`]
    #[arg(long, value_name = "DURATION", value_parser = times::duration)]
    wait: Option<Duration>,
}

#[derive(Deserialize)]
struct Report {
    verdict: Text,
    reason: Text,
    node: Option<Text>,
    build: Text,
    groups: Vec<IgnoredAny>,
    leads: usize,
    all_groups: usize,
    panicking: Vec<Text>,
    untried: Vec<Text>,
}

pub(super) fn run(Options { action, access }: &Options) -> Result<Exit, Failure> {
    let admin = access.admin()?;
    match action {
        Action::Start(options) => start(&admin, options),
        Action::Check(options) => check(&admin, options),
        Action::Accept => accept(&admin),
        Action::Stop => stop(&admin),
    }
}

fn start(admin: &Admin, Start { node, groups, all }: &Start) -> Result<Exit, Failure> {
    let body = if *all { json!({ "node": node, "all": true }) } else { json!({ "node": node, "groups": groups }) };
    let answer = admin.with_progress(|| admin.post::<Report>("canary/start", &body))?;
    let Report { node, build, groups, leads, all_groups, .. } = &answer.value;
    let verb = if *leads == groups.len() { "leads" } else { "will lead" };
    let share = if groups.len() == *all_groups { ", so it gets all the traffic" } else { "" };
    let node = or_empty(node.as_ref());
    let all_groups = count(*all_groups as u64, "data group");
    let text =
        format!("{node} is the canary of the build {build}. It {verb} {} of {all_groups}{share}.\n", groups.len());
    admin.print(&answer.json, text)?;
    Ok(Exit::Ok)
}

fn check(admin: &Admin, Check { time, writes, allow, wait }: &Check) -> Result<Exit, Failure> {
    let time_ms = time.as_millis().to_string();
    let query = [("time_ms", &*time_ms), ("writes", &writes.to_string()), ("failures", &allow.to_string())];
    let wait = wait.unwrap_or(time.saturating_add(Duration::from_secs(300)));
    let answer = admin.watch(&admin.progress(), ("canary", &query), wait, |report: &Report| {
        if report.verdict.0 == "undecided" { Continue(report.reason.to_string()) } else { Break(()) }
    })?;
    let report = &answer.value;
    let mut text = format!("{}: {}\n", report.verdict, report.reason);
    text += &handlers("Panics in", &report.panicking);
    text += &match &*report.verdict.0 {
        "passed" => handlers("Not tried", &report.untried),
        "failed" => {
            "Unless this is a rollback, run `casty canary stop`, and give the node its earlier version.\n".to_owned()
        }
        _ => "That proves nothing. Wait longer, send it work, or give it more groups.\n".to_owned(),
    };
    admin.print(&answer.json, text)?;
    Ok(if report.verdict.0 == "passed" { Exit::Ok } else { Exit::Refused })
}

/// Returns a line with these handlers, if there are any.
fn handlers(title: &str, all: &[Text]) -> String {
    let mut listed: Vec<_> = all.iter().take(LISTED).map(Text::to_string).collect();
    if all.len() > LISTED {
        listed.push(format!("and {} more, which `--json` lists", all.len() - LISTED));
    }
    if all.is_empty() { String::new() } else { format!("{title}: {}\n", listed.join("; ")) }
}

fn accept(admin: &Admin) -> Result<Exit, Failure> {
    #[derive(Deserialize)]
    struct Accepted {
        build: Text,
    }

    let answer = admin.with_progress(|| admin.post::<Accepted>("canary/accept", &json!({})))?;
    admin
        .print(&answer.json, format!("The build {} is accepted. Its nodes lead their share.\n", answer.value.build))?;
    Ok(Exit::Ok)
}

fn stop(admin: &Admin) -> Result<Exit, Failure> {
    #[derive(Deserialize)]
    struct Stopped {
        left: Vec<IgnoredAny>,
    }

    let answer = admin.with_progress(|| admin.post::<Stopped>("canary/stop", &json!({})))?;
    if answer.value.left.is_empty() {
        admin.print(&answer.json, "The canary is stopped. Other builds lead all groups.\n".to_owned())?;
        return Ok(Exit::Ok);
    }
    let left = count(answer.value.left.len() as u64, "group");
    let causes =
        "Handlers are slow, no voter has another build, or entities need the new one. See `casty status --all`.";
    admin.print(
        &answer.json,
        format!("The canary is stopped, but no other build has taken over {left} yet.\n{causes}\n"),
    )?;
    Ok(Exit::Refused)
}
