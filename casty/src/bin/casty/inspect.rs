//! `casty inspect` shows the stored data of a node.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;

use crate::output::{note, say, show};

/// The node must not be running. The command reads the whole file, so it finds any damage.
#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    /// The folder of a node, a file that the node has set aside (`casty.redb.given-up-N`), or a backup
    path: PathBuf,
    /// List the entities of this group
    #[arg(long)]
    entities: Option<u16>,
}

/// Runs the command. The exit code is 2 if the file cannot be read.
pub(crate) fn run(options: &Options) -> ExitCode {
    match casty::admin::inspect(&options.path) {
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
