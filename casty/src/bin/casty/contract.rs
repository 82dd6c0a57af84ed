//! `casty contract` lists the differences between two contracts, and which of them break compatibility.

use std::path::PathBuf;
use std::process::ExitCode;

use casty::base::line;
use casty::contract::{Contract, ContractError};
use clap::Args;

/// The contracts to compare. A program writes its own contract, see `casty::contract`.
#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    /// The earlier contract
    old: PathBuf,
    /// The later contract
    new: PathBuf,
}

/// Runs the command. The exit code is 1 if a change breaks compatibility, and 2 if a contract cannot be read.
pub(crate) fn run(options: &Options) -> ExitCode {
    compare(options).unwrap_or_else(|error| {
        eprintln!("{error}");
        ExitCode::from(2)
    })
}

fn compare(options: &Options) -> Result<ExitCode, ContractError> {
    let (old, new) = (Contract::read(&options.old)?, Contract::read(&options.new)?);
    let changes = old.changes_to(&new);
    changes.iter().for_each(|change| println!("{change}"));
    if changes.is_empty() {
        println!("the contracts are the same");
    }
    for (path, _) in [(&options.old, &old), (&options.new, &new)].into_iter().filter(|(_, it)| it.is_outdated()) {
        eprintln!(
            "note: an earlier release wrote {path:?}, so only fingerprints were compared, which miss some edits; write it again \
             with CASTY_CONTRACT=write"
        );
    }
    new.unknown_parts().iter().for_each(|unknown| eprintln!("note: {}", line(unknown)));
    Ok(ExitCode::from(u8::from(changes.iter().any(|change| change.breaks))))
}
