//! Starts a PostgreSQL primary and its standbys.

use std::fs;
use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use casty::BoxError;
use casty_launcher::{Process, Signal, once_started};
use rustix::process::geteuid;
use tokio_postgres::{Client, NoTls};

use crate::on_postgres::TABLES;

/// The user `nobody`. The server refuses to run as root.
const NOBODY: u32 = 65_534;

/// The tables start empty, so the last two settings keep the planner from scanning them, or planning each query again.
const SETTINGS: &str = "
listen_addresses = '127.0.0.1'
unix_socket_directories = ''
enable_seqscan = off
plan_cache_mode = force_generic_plan
";

/// Starts a server at each port. The first is the primary, and any one of the others has to sync each commit.
pub async fn start(folder: &Path, ports: &[u16]) -> Result<Vec<Process>, BoxError> {
    let (&primary, standbys) = ports.split_first().ok_or("there is no port")?;
    if geteuid().is_root() {
        chown(folder, Some(NOBODY), Some(NOBODY))?;
    }
    run(folder, &format!("initdb -U bench -A trust -E UTF8 --locale=C -D {primary}"))?;
    let file = folder.join(format!("{primary}/postgresql.conf"));
    let quorum = if standbys.is_empty() { "" } else { "synchronous_standby_names = 'ANY 1 (*)'\n" };
    fs::write(&file, fs::read_to_string(&file)? + SETTINGS + quorum)?;

    let mut servers = vec![start_server(folder, primary)?];
    let admin = once_started(async || connect(primary).await).await?;
    for standby in standbys {
        run(folder, &format!("pg_basebackup -h 127.0.0.1 -p {primary} -U bench -R -c fast -D {standby}"))?;
        servers.push(start_server(folder, *standby)?);
    }
    once_started(async || {
        let synchronous = admin.query("SELECT FROM pg_stat_replication WHERE sync_state = 'quorum'", &[]).await?;
        if synchronous.len() == standbys.len() { Ok(()) } else { Err("a standby is not synchronous".into()) }
    })
    .await?;

    admin.batch_execute(TABLES).await?;
    Ok(servers)
}

pub fn address(port: u16) -> String {
    format!("host=127.0.0.1 port={port} user=bench dbname=postgres")
}

pub async fn connect(port: u16) -> Result<Client, BoxError> {
    let (client, connection) = tokio_postgres::connect(&address(port), NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

fn start_server(folder: &Path, port: u16) -> Result<Process, BoxError> {
    let mut command = command(folder, &format!("postgres -D {port} -p {port}"));
    // SIGKILL would leave the server's children running.
    Ok(Process::start(command.stderr(Stdio::null()))?.drop_signal(Signal::QUIT))
}

/// Takes a program and its arguments, with spaces between them.
fn command(folder: &Path, line: &str) -> Command {
    let mut words = line.split(' ');
    let mut command = Command::new(words.next().unwrap_or_default());
    command.args(words).current_dir(folder);
    if geteuid().is_root() {
        command.uid(NOBODY).gid(NOBODY);
    }
    command
}

fn run(folder: &Path, line: &str) -> Result<(), BoxError> {
    let output = command(folder, line).output().map_err(|error| format!("cannot run `{line}`: {error}"))?;
    if !output.status.success() {
        return Err(format!("`{line}` has failed: {}", String::from_utf8_lossy(&output.stderr)).into());
    }
    Ok(())
}
