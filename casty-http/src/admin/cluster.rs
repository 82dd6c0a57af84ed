//! Reports on the cluster, and removes nodes and state machines from it.

use casty::monitor::ClusterReport;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::backups::Backup;
use super::call::{Answer, Call, accepted, ok};
use crate::tokens::Role;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OfNode {
    node: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OfMachine {
    name: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OfChart {
    node: Option<String>,
    #[serde(default)]
    after_ms: u64,
}

#[derive(Serialize)]
struct Cluster<'a> {
    #[serde(flatten)]
    report: &'a ClusterReport,
    role: Option<Role>,
    backup: Option<Backup>,
}

pub(super) async fn report(call: Call) -> Answer {
    let report = call.monitor.cluster().await;
    let report = if call.role >= Some(Role::Inspect) { &report.with_ids() } else { &*report };
    let backup = call.config.backups.as_ref().and_then(|backups| backups.last());
    ok(&Cluster { report, role: call.role, backup })
}

pub(super) async fn can_stop(call: Call) -> Answer {
    let OfNode { node } = call.query()?;
    ok(&call.monitor.can_stop(&node).await?)
}

pub(super) async fn chart(call: Call) -> Answer {
    let OfChart { node, after_ms } = call.query()?;
    ok(&call.monitor.chart(node.as_deref(), after_ms).await?)
}

pub(super) async fn leave(call: Call) -> Answer {
    let OfNode { node } = call.json()?;
    let warning = leave_warning(&call, &node).await;
    call.monitor.ask_to_leave(&node).await?;
    accepted(&warning)
}

pub(super) async fn remove(call: Call) -> Answer {
    let OfNode { node } = call.json()?;
    let warning = leave_warning(&call, &node).await;
    call.monitor.remove_node(&node).await?;
    accepted(&warning)
}

/// Returns the answer to a node's removal. It has to be read first, because a later report may no longer list the node.
async fn leave_warning(call: &Call, node: &str) -> Value {
    let report = call.monitor.cluster().await;
    let warning = report.nodes.iter().find(|it| it.id.as_str() == node).and_then(|it| it.leave_warning.as_ref());
    warning.map_or(json!({}), |warning| json!({ "warning": warning }))
}

pub(super) async fn remove_machine(call: Call) -> Answer {
    let OfMachine { name } = call.json()?;
    call.monitor.remove_machine(&name).await?;
    accepted(&json!({}))
}
