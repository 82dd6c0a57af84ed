//! `casty leave`, `remove`, `remove-machine` and `backup` start an operation, and follow it in the cluster report.

use std::num::NonZeroUsize;
use std::ops::ControlFlow::{Break, Continue};
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;

use super::admin::{Access, Admin};
use super::download;
use super::report::{CLUSTER, Cluster};
use crate::output::{Exit, Failure, Text, confirm, count, note};
use crate::times;

#[derive(Args, Clone, Debug)]
pub(crate) struct Leave {
    /// The id of the node
    node: String,
    /// How long to wait for the node to leave. It keeps leaving after a timeout
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = times::duration)]
    wait: Duration,
    #[command(flatten)]
    access: Access,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct Remove {
    /// The id of the node
    node: String,
    /// How long to wait for the removal to finish. It continues after a timeout
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = times::duration)]
    wait: Duration,
    #[command(flatten)]
    access: Access,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct RemoveMachine {
    /// The name of the state machine
    name: String,
    /// Skip the confirmation prompt at a terminal
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    access: Access,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct Backup {
    /// Download the backup into a new subdirectory of this one, and verify it. Requires the `export` role, and works
    /// with any node
    #[arg(long, visible_alias = "out", value_name = "DIR", value_parser = crate::place::folder())]
    into: Option<PathBuf>,
    /// Afterwards, keep only this many of the cluster's backups in that directory
    #[arg(long, value_name = "NUMBER", requires = "into")]
    keep: Option<NonZeroUsize>,
    /// How long to wait for the backup to finish. It continues after a timeout
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = times::duration)]
    wait: Duration,
    #[command(flatten)]
    access: Access,
}

pub(super) fn leave(options: &Leave) -> Result<Exit, Failure> {
    let (admin, id) = (options.access.admin()?, options.node.as_str());
    let (progress, node) = (admin.progress(), Text(id.to_owned()));
    begin(&admin, "leave", id)?;
    // A node that waits for its cluster knows no groups, and only itself. A node that has left does not even list itself.
    let has_left =
        |cluster: &Cluster| cluster.node(id).is_none() && (cluster.served_by == node || !cluster.groups.is_empty());
    let (mut was_leaving, mut gave_up) = (false, false);
    let last = admin.watch(&progress, CLUSTER, options.wait, |cluster: &Cluster| {
        let state = cluster.node(id).map_or("unknown", |node| &node.state.0);
        was_leaving |= state == "leaving";
        gave_up = was_leaving && state == "up";
        if has_left(cluster) || gave_up {
            return Break(());
        }
        Continue(format!("{node} is {}, and has {}", Text(state.to_owned()), count(cluster.replicas_on(id), "replica")))
    });
    drop(progress);
    let cluster = last.map_err(lost_sight)?.value;
    if gave_up {
        return Err(Exit::Refused
            .because(format_args!("cannot remove {node}: it has stopped leaving; see its log, and try again")));
    }
    if !has_left(&cluster) {
        let replicas = count(cluster.replicas_on(id), "replica");
        return Err(lost_sight(
            Exit::Unknown.because(format_args!("`--wait` has passed, and {node} still has {replicas}")),
        ));
    }
    let text =
        format!("{node} has left the cluster. Stop its process now. If it starts again, it joins as a new node.\n");
    admin.print(&json!({ "node": id, "state": "left" }).to_string(), text)?;
    Ok(Exit::Ok)
}

pub(super) fn remove(options: &Remove) -> Result<Exit, Failure> {
    let admin = options.access.admin()?;
    let id = options.node.as_str();
    let node = Text(id.to_owned());
    let progress = admin.progress();
    begin(&admin, "remove", id)?;
    // A node that waits for its cluster knows no groups, and no other nodes.
    let is_removed = |cluster: &Cluster| cluster.node(id).is_none() && !cluster.groups.is_empty();
    let has_returned = |cluster: &Cluster| cluster.node(id).is_some_and(|node| node.state.0 == "up");
    let last = admin.watch(&progress, CLUSTER, options.wait, |cluster: &Cluster| {
        if is_removed(cluster) || has_returned(cluster) {
            return Break(());
        }
        Continue(format!("{node} is being removed, and has {}", count(cluster.replicas_on(id), "replica")))
    });
    drop(progress);
    let cluster = last.map_err(lost_sight)?.value;
    if has_returned(&cluster) {
        return Err(Exit::Refused.because(format_args!("cannot remove {node}: it answers again; use `casty leave`")));
    }
    if !is_removed(&cluster) {
        let replicas = count(cluster.replicas_on(id), "replica");
        return Err(lost_sight(
            Exit::Unknown.because(format_args!("`--wait` has passed, and {node} still has {replicas}")),
        ));
    }
    let text = format!("{node} is removed. If it returns, it stops once, and then joins as a new node.\n");
    admin.print(&json!({ "node": id, "state": "removed" }).to_string(), text)?;
    Ok(Exit::Ok)
}

/// Asks the cluster to continue without a node, and shows its warning.
fn begin(admin: &Admin, path: &str, node: &str) -> Result<(), Failure> {
    #[derive(Deserialize)]
    struct Begun {
        warning: Option<Text>,
    }

    if let Some(warning) = admin.post::<Begun>(path, &json!({ "node": node }))?.value.warning {
        note(format_args!("warning: {warning}"));
    }
    Ok(())
}

pub(super) fn remove_machine(options: &RemoveMachine) -> Result<Exit, Failure> {
    let admin = options.access.admin()?;
    let name = &options.name;
    // Unlike `casty delete`, this needs no `--yes` without a terminal, because existing scripts don't pass it.
    if !options.yes {
        let name = Text(name.clone());
        confirm(format_args!(
            "This permanently deletes the state machine {name} and its state on all nodes. Delete it?"
        ))?;
    }

    admin.with_progress(|| admin.post::<IgnoredAny>("remove-machine", &json!({ "name": name })))?;
    let text = format!("The state machine {} is removed.\n", Text(name.clone()));
    admin.print(&json!({ "machine": name, "state": "removed" }).to_string(), text)?;
    Ok(Exit::Ok)
}

pub(super) fn backup(options: &Backup) -> Result<Exit, Failure> {
    #[derive(Deserialize)]
    struct Started {
        name: Text,
    }

    let admin = options.access.admin()?;
    if let Some(into) = &options.into {
        return download::run(&admin, into, options.keep, options.wait);
    }
    let progress = admin.progress();
    admin.stay()?;
    let Started { name } = admin.post("backup", &json!({}))?.value;
    let last = admin.watch(&progress, CLUSTER, options.wait, |cluster: &Cluster| match cluster.backup() {
        Some((backup, _)) if backup.name == name && backup.state.0 == "running" => Continue(backup.sentence()),
        _ => Break(()),
    });
    drop(progress);
    let cluster = last.map_err(lost_sight)?.value;
    let node = &cluster.served_by;
    let Some((backup, json)) = cluster.backup().filter(|(backup, _)| backup.name == name) else {
        return Err(Exit::Unknown.because(format_args!(
            "cannot follow the backup {name}: {node} does not report it; the node may have restarted, or the URL leads to several nodes"
        )));
    };
    match backup.state.0.as_str() {
        "done" => admin
            .print(json, format!("{}\nIt is in `http.backup_dir` of {node}.\n", backup.sentence()))
            .map(|()| Exit::Ok),
        "failed" => Err(Exit::Refused.because(backup.sentence())),
        _ => Err(lost_sight(
            Exit::Unknown.because(format_args!("`--wait` has passed, and the backup {name} is not complete")),
        )),
    }
}

/// Describes a failure after the cluster has accepted the operation.
fn lost_sight(failure: Failure) -> Failure {
    Exit::Unknown.because(format_args!("{}; the operation may continue, see `casty status`", failure.text))
}
