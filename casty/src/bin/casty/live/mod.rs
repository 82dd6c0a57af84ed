//! The commands for a running cluster. They call the admin service of one node over HTTP.

mod addresses;
mod admin;
mod archive;
mod audit;
mod canary;
mod diff;
mod download;
mod entities;
mod erase;
mod export;
mod flows;
mod import;
mod input;
mod mirror;
mod names;
mod operations;
mod parts;
mod pause;
mod progress;
mod put_back;
mod repair;
mod report;
mod runs;
mod seen;
mod status;
mod stranded;
mod stuck;
mod traffic;

use clap::{Args, Subcommand};

pub(crate) use self::progress::Progress;
use crate::output::{Exit, Failure};

const EXIT_CODES: &str =
    "Exit codes: 0 ok, 1 degraded or refused, 2 wrong usage, 3 unavailable, 4 unknown or no answer";

// Lets a command without subcommands accept `list`, like `casty archive list`.
#[derive(Args, Clone, Debug)]
struct ListWord {
    #[arg(hide = true, value_parser = ["list"])]
    list: Option<String>,
}

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Show the health and the nodes of a running cluster
    #[command(after_help = EXIT_CODES)]
    #[command(visible_alias = "nodes")]
    Status(status::Options),
    /// Check whether a node may stop now without stopping a group, or list the best order of restarts
    #[command(after_help = EXIT_CODES)]
    CanStop(status::CanStop),
    /// Try a new build on one node: move leaderships to it, check its work, and accept or stop it
    #[command(after_help = EXIT_CODES)]
    Canary(canary::Options),
    /// Pause a flow, or all background work of an entity type. Calls continue
    #[command(after_help = EXIT_CODES)]
    Pause(pause::Options),
    /// End a pause
    #[command(after_help = EXIT_CODES)]
    Resume(pause::Options),
    /// Show the rate, the failures and the latency of calls in the last minute, by type and message
    #[command(after_help = EXIT_CODES)]
    Calls(traffic::Calls),
    /// Name the panicking, overloaded, busiest and largest entities, and count the entities of each type
    #[command(after_help = EXIT_CODES)]
    Top(traffic::Top),
    /// Show the figures of the last hour, of the cluster or of one node
    #[command(after_help = EXIT_CODES)]
    Chart(traffic::Chart),
    /// List the last events: deploys, repairs, nodes that came and went, and elections
    #[command(after_help = EXIT_CODES)]
    Events(audit::Events),
    /// List the changes that operators have made, with their authors
    #[command(after_help = EXIT_CODES)]
    Audit(audit::Options),
    /// List the ids of the entities of a type
    #[command(after_help = EXIT_CODES)]
    Entities(entities::List),
    /// Show the committed state of an entity
    #[command(after_help = EXIT_CODES)]
    Entity(entities::Show),
    /// Count the runs of flows, by version and open step
    #[command(after_help = EXIT_CODES)]
    Flows(flows::Options),
    /// List, show or cancel the runs of flows, or skip an undo
    #[command(after_help = EXIT_CODES)]
    Runs(runs::Options),
    /// List, retry or discard reminders, posts and flows that keep failing
    #[command(after_help = EXIT_CODES)]
    Stuck(stuck::Options),
    /// Write entities as JSON lines, from the running cluster, a backup or the archive
    #[command(after_help = EXIT_CODES)]
    Export(export::Options),
    /// Create or replace entities from the lines of an export, or change single values
    #[command(after_help = EXIT_CODES)]
    Import(import::Options),
    /// Give entities their values from the archive, or one its value from a backup
    #[command(after_help = EXIT_CODES)]
    PutBack(put_back::Options),
    /// Delete one entity with its maps and reminders. Its flows stop, and post their undos
    #[command(after_help = EXIT_CODES)]
    Delete(repair::Delete),
    /// Delete one entity, and list what is left of it and until when. Succeeds only if nothing is
    #[command(after_help = EXIT_CODES)]
    Erase(erase::Erase),
    /// Rewrite the files of all nodes without deleted data, while they run
    #[command(after_help = EXIT_CODES)]
    Compact(erase::Compact),
    /// Move the replicas of a node to other nodes, and remove it from the cluster
    #[command(after_help = EXIT_CODES)]
    Leave(operations::Leave),
    /// Remove a node that is gone for good, and rebuild its replicas on other nodes
    #[command(after_help = EXIT_CODES)]
    #[command(visible_alias = "remove-node")]
    Remove(operations::Remove),
    /// Remove a state machine that no program starts any more, and delete its state
    #[command(after_help = EXIT_CODES)]
    RemoveMachine(operations::RemoveMachine),
    /// Back up the whole cluster at one moment, into `http.backup_dir` of the node at the URL, or into a folder of this machine
    #[command(after_help = EXIT_CODES)]
    Backup(operations::Backup),
    /// List, verify and drop the restore points of the archive, and find the entities that were written
    #[command(after_help = EXIT_CODES)]
    Archive(archive::Options),
    /// Show the mirrors, wait for one, print its views or its refused rows, copy it again, or retire it
    #[command(after_help = EXIT_CODES)]
    #[command(alias = "mirrors")]
    Mirror(mirror::Options),
}

pub(crate) fn run(command: &Command) -> Result<Exit, Failure> {
    match command {
        Command::Status(options) => status::status(options),
        Command::CanStop(options) => status::can_stop(options),
        Command::Canary(options) => canary::run(options),
        Command::Pause(options) => pause::pause(options),
        Command::Resume(options) => pause::resume(options),
        Command::Calls(options) => traffic::calls(options),
        Command::Top(options) => traffic::top(options),
        Command::Chart(options) => traffic::chart(options),
        Command::Events(options) => audit::events(options),
        Command::Audit(options) => audit::list(options),
        Command::Entities(options) => entities::list(options),
        Command::Entity(options) => entities::show(options),
        Command::Flows(options) => flows::list(options),
        Command::Runs(options) => runs::run(options),
        Command::Stuck(options) => stuck::run(options),
        Command::Export(options) => export::run(options),
        Command::Import(options) => import::run(options),
        Command::PutBack(options) => put_back::run(options),
        Command::Delete(options) => repair::delete(options),
        Command::Erase(options) => erase::erase(options),
        Command::Compact(options) => erase::compact(options),
        Command::Leave(options) => operations::leave(options),
        Command::Remove(options) => operations::remove(options),
        Command::RemoveMachine(options) => operations::remove_machine(options),
        Command::Archive(options) => archive::run(options),
        Command::Backup(options) => operations::backup(options),
        Command::Mirror(options) => mirror::run(options),
    }
}
