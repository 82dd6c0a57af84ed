//! `casty inspect` shows the stored data of a node.

use std::path::PathBuf;
use std::process::ExitCode;

use casty::admin::{ClusterBackup, InspectedEntity, InspectedGroup, Inspection};
use clap::Args;
use serde_json::{Value, json};

use crate::output::{note, say, say_json, show};
use crate::times;

#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    /// A node's data directory, a file that the node has set aside (`casty.redb.given-up-*`), or a backup
    path: PathBuf,
    /// List the entities of this group
    #[arg(long, value_name = "GROUP")]
    entities: Option<u16>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Runs the command. The exit code is 2 if the file cannot be read.
pub(crate) fn run(options: &Options) -> ExitCode {
    match casty::admin::inspect(&options.path) {
        Ok(inspection) if options.json => {
            say_json(&inspection_json(&inspection, options.entities));
            ExitCode::SUCCESS
        }
        Ok(inspection) => {
            show(&inspection);
            if let Some(backup) = &inspection.backup {
                say(format_args!("  the state is that of {}", humantime::format_rfc3339_millis(backup.time)));
            }
            let listed = inspection.groups.iter().filter(|group| Some(group.group.0) == options.entities);
            listed.flat_map(|group| &group.entities).for_each(|entity| say(format_args!("    {entity}")));
            ExitCode::SUCCESS
        }
        Err(error) => {
            note(error);
            ExitCode::from(2)
        }
    }
}

fn inspection_json(inspection: &Inspection, listed_group: Option<u16>) -> Value {
    let groups = inspection.groups.iter().map(|group| group_json(group, listed_group == Some(group.group.0)));
    json!({
        "file": inspection.file.to_string_lossy(),
        "node": inspection.node,
        "cluster": inspection.cluster,
        "nodes": inspection.nodes,
        "entity_types": inspection.entity_types,
        "groups": groups.collect::<Value>(),
        "backup": inspection.backup.as_ref().map(backup_json),
        "may_lack_writes": inspection.may_lack_writes,
    })
}

fn group_json(group: &InspectedGroup, lists_entities: bool) -> Value {
    json!({
        "group": group.group.0,
        "log": group.log.map(|(first, last)| json!({ "first": first, "last": last })),
        "term": group.term,
        "snapshot": group.snapshot,
        "entity_count": group.entities.len(),
        "entities": lists_entities.then(|| group.entities.iter().map(entity_json).collect::<Value>()),
    })
}

fn entity_json(entity: &InspectedEntity) -> Value {
    json!({ "type": entity.entity_type, "id": entity.id, "version": entity.version, "bytes": entity.bytes })
}

fn backup_json(backup: &ClusterBackup) -> Value {
    json!({
        "time_ms": times::millis(backup.time),
        "groups": backup.groups,
        "bytes": backup.bytes,
        "pause_us": backup.pause.as_micros() as u64,
        "types_in_databases": backup.types_in_databases,
        "machines_left_out": backup.machines_left_out,
    })
}
