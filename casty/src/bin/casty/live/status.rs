//! `casty status` and `casty can-stop`.

use std::ops::ControlFlow::{Break, Continue};
use std::time::Duration;

use clap::Args;
use indicatif::{HumanBytes, HumanCount};

use super::ListWord;
use super::admin::{Access, Admin};
use super::report::{Backup, CLUSTER, Cluster, Group, LastBackup, Node, Stop};
use crate::output::{Exit, Failure, count, or_empty, span, table};
use crate::times;

/// The number of nodes, findings and types beyond which `status` shortens their lists.
const ROWS: usize = 12;

#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    #[command(flatten)]
    list: ListWord,
    /// How long to wait for the status to become `ok`, such as 60s
    #[arg(long, value_name = "DURATION", value_parser = times::duration)]
    wait: Option<Duration>,
    /// List all nodes, findings, types and groups
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    access: Access,
}

#[derive(Args, Clone, Debug)]
#[command(override_usage = "casty can-stop [OPTIONS] <NODE>
       casty can-stop [OPTIONS] --order")]
pub(crate) struct CanStop {
    /// The id of the node
    #[arg(required_unless_present = "order")]
    node: Option<String>,
    /// List all nodes in the restart order that needs the fewest handovers, with the leaders last
    #[arg(long, conflicts_with_all = ["node", "wait"])]
    order: bool,
    /// How long to wait for the node to become safe to stop, such as 5m
    #[arg(long, value_name = "DURATION", value_parser = times::duration)]
    wait: Option<Duration>,
    #[command(flatten)]
    access: Access,
}

pub(super) fn status(options: &Options) -> Result<Exit, Failure> {
    let admin = options.access.admin()?;
    let answer = admin.watch(&admin.progress(), CLUSTER, options.wait.unwrap_or_default(), |cluster: &Cluster| {
        let health = &cluster.health;
        if health.exit() == Exit::Ok {
            Break(())
        } else {
            Continue(format!("{}: {}", health.status, health.sentence()))
        }
    })?;
    let cluster = &answer.value;
    let rows = if options.all { usize::MAX } else { ROWS };
    let mut parts = vec![format!("{}: {}\n{}\n", cluster.name, cluster.health.status, cluster.health.sentence())];
    parts.extend([findings(cluster, rows), nodes(cluster, rows)]);
    parts.extend(options.all.then(|| groups(cluster)));
    parts.push(totals(cluster, rows));
    parts.retain(|part| !part.is_empty());
    admin.print(&answer.json, parts.join("\n"))?;
    Ok(cluster.health.exit())
}

pub(super) fn can_stop(options: &CanStop) -> Result<Exit, Failure> {
    let admin = options.access.admin()?;
    let Some(node) = &options.node else { return restart_order(&admin) };
    let sentence = |stop: &Stop| match &stop.reason {
        Some(reason) => format!("{}: {reason}", if stop.allowed { "yes" } else { "no" }),
        None => if stop.allowed { "yes" } else { "no" }.to_owned(),
    };
    let query = [("node", node.as_str())];
    let answer =
        admin.watch(&admin.progress(), ("can-stop", &query), options.wait.unwrap_or_default(), |stop: &Stop| {
            if stop.allowed { Break(()) } else { Continue(sentence(stop)) }
        })?;
    admin.print(&answer.json, sentence(&answer.value) + "\n")?;
    Ok(if answer.value.allowed { Exit::Ok } else { Exit::Refused })
}

/// Prints one node on each line, in the order in which to restart them.
///
/// During a deploy, a stopping leader prefers a successor with the earlier build. So its groups move once more for each
/// of their replicas that restarts after it.
fn restart_order(admin: &Admin) -> Result<Exit, Failure> {
    let (path, query) = CLUSTER;
    let cluster: Cluster = admin.get(path, query)?.value;
    if cluster.health.exit() == Exit::Unknown {
        let text = format!("cannot tell which nodes lead: {}", cluster.health.sentence());
        return Err(Failure { exit: Exit::Unknown, text });
    }

    let mut nodes: Vec<_> = cluster.nodes.iter().collect();
    nodes.sort_by_cached_key(|&node| {
        let led = cluster.groups.iter().filter(|group| group.leader.as_ref() == Some(&node.id));
        let with_calls = led.clone().filter(|group| group.kind.0 != "meta").count();
        // A node that is down comes first, because the others may not be able to stop without it.
        (node.state.0 != "unreachable", with_calls, led.count(), by_name(node))
    });

    let ids: Vec<_> = nodes.iter().map(|node| &node.id.0).collect();
    let lines = nodes.iter().map(|node| format!("{}\n", node.id)).collect();
    admin.print(&serde_json::json!({ "order": ids }).to_string(), lines)?;
    Ok(Exit::Ok)
}

/// Returns a sort key that puts node-2 before node-10.
fn by_name(node: &Node) -> (&str, usize, &str) {
    let id = &node.id.0;
    (id.trim_end_matches(|char: char| char.is_ascii_digit()), id.len(), id)
}

fn findings(cluster: &Cluster, rows: usize) -> String {
    let all = &cluster.health.findings;
    let mut text = String::new();
    for finding in all.iter().take(rows) {
        text += &format!("- {}\n", finding.text);
        text.extend(finding.remedy.iter().filter(|remedy| !remedy.0.is_empty()).map(|remedy| format!("  {remedy}\n")));
    }
    if all.len() > rows {
        text += &format!("- and {} more; `--all` lists them\n", all.len() - rows);
    }
    text
}

/// Lists the nodes. If there are too many, those that need attention stay in the list.
fn nodes(cluster: &Cluster, rows: usize) -> String {
    let mut nodes: Vec<_> = cluster.nodes.iter().map(|node| (remark(node, cluster.time_ms), node)).collect();
    let is_plain = |(remark, node): &(String, &Node)| remark.is_empty() && node.state.0 == "up";
    nodes.sort_by_key(|(_, node)| by_name(node));
    if nodes.len() > rows {
        nodes.sort_by_key(is_plain);
    }
    let others = nodes.split_off(rows.min(nodes.len()));
    let row = |(remark, node): (String, &Node)| {
        let details = node.details.as_ref();
        let disk = details.and_then(|details| details.disk.as_ref()).filter(|disk| disk.total_bytes > 0);
        [
            node.id.to_string(),
            node.state.to_string(),
            or_empty(node.address.as_ref()),
            or_empty(node.zone.as_ref()),
            or_empty(details.map(|details| &details.release)),
            or_empty(node.program.as_ref().map(|program| &program.id)),
            or_empty(node.build.as_ref()),
            or_empty(details.map(|details| span(cluster.time_ms.saturating_sub(details.started_ms)))),
            cluster.groups.iter().filter(|group| group.leader.as_ref() == Some(&node.id)).count().to_string(),
            cluster.replicas_on(&node.id.0).to_string(),
            or_empty(details.map(|details| HumanCount(details.entities))),
            or_empty(node.process.as_ref().and_then(|it| it.processor_percent).map(|percent| format!("{percent}%"))),
            or_empty(node.process.as_ref().and_then(|it| it.memory_bytes).map(HumanBytes)),
            or_empty(disk.map(|disk| format!("{:.0}%", disk.used_bytes as f64 * 100.0 / disk.total_bytes as f64))),
            if node.stop.allowed { "yes" } else { "no" }.to_owned(),
            remark,
        ]
    };
    let headers = [
        "NODE",
        "STATE",
        "ADDRESS",
        "ZONE",
        "RELEASE",
        "PROGRAM",
        "BUILD",
        ">UPTIME",
        ">LEADS",
        ">GROUPS",
        ">ENTITIES",
        ">CPU",
        ">MEMORY",
        ">DISK",
        "MAY STOP",
        "",
    ];
    let mut text = table(headers, nodes.into_iter().map(row));
    if !others.is_empty() {
        let up = others.iter().filter(|(_, node)| node.state.0 == "up").count();
        text += &format!("and {} more, of which {up} are up; `--all` lists them\n", others.len());
    }
    text
}

fn remark(node: &Node, now_ms: u64) -> String {
    match (&node.details, node.unreachable_since_ms) {
        (_, Some(since)) => {
            let removal = node.removal_ms.map(|time| format!(", removal in {}", span(time.saturating_sub(now_ms))));
            format!("silent for {}{}", span(now_ms.saturating_sub(since)), or_empty(removal))
        }
        (Some(details), None) => or_empty(details.waits_for.as_ref().map(|what| format!("waits for {what}"))),
        (None, None) => "no details".to_owned(),
    }
}

fn groups(cluster: &Cluster) -> String {
    let row = |group: &Group| {
        let replicas = group.replicas.iter().map(|replica| match replica.state.0.as_str() {
            "leader" | "current" => replica.node.to_string(),
            _ => format!("{} ({})", replica.node, replica.state),
        });
        [
            group.id.to_string(),
            group.kind.to_string(),
            group.leader.as_ref().map_or("none".to_owned(), ToString::to_string),
            or_empty(group.spare.map(|spare| if spare < 0 { "no majority".to_owned() } else { spare.to_string() })),
            replicas.collect::<Vec<_>>().join(", "),
            or_empty(group.is_moving.then_some("moving")),
        ]
    };
    table([">GROUP", "KIND", "LEADER", ">MAY FAIL", "REPLICAS", ""], cluster.groups.iter().map(row))
}

fn totals(cluster: &Cluster, rows: usize) -> String {
    let mut lines = Vec::new();
    if !cluster.groups.is_empty() {
        let number = |test: fn(&&Group) -> bool| cluster.groups.iter().filter(test).count();
        let some =
            [(number(|group| group.leader.is_none()), "without a leader"), (number(|group| group.is_moving), "moving")];
        let some = some.iter().filter(|(number, _)| *number > 0).map(|(number, what)| format!(", {number} {what}"));
        lines.push(format!("Groups: {}{}", cluster.groups.len(), some.collect::<String>()));
    }
    if !cluster.types.is_empty() {
        let types = cluster.types.iter().take(rows).map(|it| format!("{} {}", it.name, HumanCount(it.in_memory)));
        let more = cluster.types.len().checked_sub(rows).filter(|more| *more > 0);
        let types: Vec<_> = types.chain(more.map(|more| format!("and {}", count(more as u64, "more type")))).collect();
        lines.push(format!("Entities in memory: {}", types.join("; ")));
    }
    // The line of the last backup says the rest.
    let is_news =
        |backup: &Backup| backup.state.0 != "done" || cluster.last_backup.is_none() || backup.lacks_machines();
    lines.extend(cluster.backup().map(|(backup, _)| backup).filter(is_news).map(|backup| backup.sentence()));
    if let Some(LastBackup { node, name, time_ms, bytes }) = &cluster.last_backup {
        let age = span(cluster.time_ms.saturating_sub(*time_ms));
        lines.push(format!("Last backup: {name}, {age} ago, {}, written by {node}.", HumanBytes(*bytes)));
    }
    lines.extend(cluster.archive.iter().map(|archive| format!("Archive: {}", archive.summary)));
    lines.extend(cluster.mirrors.iter().map(|mirror| format!("Mirror {}", mirror.sentence())));
    lines.push(format!("Answered by {}.\n", cluster.served_by));
    lines.join("\n")
}
