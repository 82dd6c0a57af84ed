//! `casty contract` lists the differences between two contracts, which of them break compatibility, and whether their deploy can be undone.

use std::path::PathBuf;
use std::process::ExitCode;

use casty::base::line;
use casty::contract::{Contract, ContractChange, ContractError, DeployVerdict, Reversibility};
use clap::Args;
use serde_json::{Value, json};

use crate::output::{note, say, say_json};

#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    /// The old contract
    old: PathBuf,
    /// The new contract
    new: PathBuf,
    /// Also exit with 1 if a change cannot be rolled back, needs two deploys, or adds a variant
    #[arg(long)]
    reversible: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Runs the command. The exit code is 1 if a change breaks compatibility, and 2 if a contract cannot be read.
pub(crate) fn run(options: &Options) -> ExitCode {
    compare(options).unwrap_or_else(|error| {
        note(error);
        ExitCode::from(2)
    })
}

fn compare(options: &Options) -> Result<ExitCode, ContractError> {
    let (old, new) = (Contract::read(&options.old)?, Contract::read(&options.new)?);
    let changes = old.changes_to(&new);
    let verdicts = old.verdicts_to(&new);
    let breaks = changes.iter().any(|change| change.breaks);
    let rollback = old.rollback_from(&new);
    let is_reversible = rollback.0 == Some(Reversibility::Reversible);

    if options.json {
        let changes: Value = changes.iter().map(change_json).collect();
        let verdicts: Value = verdicts.iter().map(verdict_json).collect();
        let rollback = rollback.0.map(|worst| worst.to_string());
        say_json(&json!({ "breaks": breaks, "changes": changes, "verdicts": verdicts, "rollback": rollback }));
    } else {
        changes.iter().for_each(say);
        verdicts.iter().for_each(say);
        if changes.is_empty() {
            say("the contracts are the same");
        }
    }

    for (path, _) in [(&options.old, &old), (&options.new, &new)].into_iter().filter(|(_, it)| it.is_outdated()) {
        note(format_args!(
            "note: an earlier release wrote {path:?}, so only fingerprints were compared, which miss some edits; write it again \
             with CASTY_CONTRACT=write"
        ));
    }
    new.unknown_parts().iter().for_each(|unknown| note(format_args!("note: {}", line(unknown))));

    if !options.json {
        say(rollback);
    }
    Ok(ExitCode::from(u8::from(breaks || options.reversible && !is_reversible)))
}

fn change_json(change: &ContractChange) -> Value {
    json!({ "actor": change.actor, "what": change.what, "breaks": change.breaks })
}

fn verdict_json(verdict: &DeployVerdict) -> Value {
    json!({ "actor": verdict.actor, "reversibility": verdict.reversibility.to_string(), "reason": verdict.reason })
}
