//! A primary and two standbys, of which either one has to sync each commit. Each caller has a connection and prepared statements.

use std::fs;
use std::net::Ipv4Addr;
use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use casty_launcher::{Process, Signal, free_ports, once_started};
use rustix::process::geteuid;
use tokio_postgres::{Client, NoTls, Statement};

use crate::Failure;
use crate::load::{Caller, LINE_BYTES, Load, ORDERS_EACH, REGISTERS};

/// The user `nobody`. The server refuses to run as root.
const NOBODY: u32 = 65_534;

/// The settings that differ from the defaults. There is room for the connections of two rounds, because old ones close late.
const SETTINGS: &str = "
listen_addresses = '127.0.0.1'
unix_socket_directories = ''
max_connections = 600
synchronous_standby_names = 'ANY 1 (*)'
";

struct Connection {
    client: Client,
    update: Statement,
    select: Statement,
}

impl Caller for Connection {
    const MAX: usize = 256;

    async fn write(&mut self, register: usize, value: u64) -> Result<(), Failure> {
        match self.client.execute(&self.update, &[&(register as i32), &(value as i64)]).await? {
            1 => Ok(()),
            rows => Err(format!("PostgreSQL has changed {rows} rows instead of one").into()),
        }
    }

    async fn read(&mut self, register: usize) -> Result<(), Failure> {
        Ok(self.client.query_one(&self.select, &[&(register as i32)]).await.map(drop)?)
    }
}

/// A connection whose statements append to a history, and look up orders.
struct Tables(Connection);

impl Caller for Tables {
    const MAX: usize = Connection::MAX;

    async fn write(&mut self, register: usize, value: u64) -> Result<(), Failure> {
        let line = format!("{value:LINE_BYTES$}");
        Ok(self.0.client.execute(&self.0.update, &[&(register as i32), &line]).await.map(drop)?)
    }

    async fn read(&mut self, register: usize) -> Result<(), Failure> {
        match self.0.client.query(&self.0.select, &[&(register as i32)]).await?.len() {
            ORDERS_EACH => Ok(()),
            found => Err(format!("PostgreSQL has found {found} orders").into()),
        }
    }
}

async fn measure_tables(load: &Load, admin: &Client, port: u16) -> Result<Vec<String>, Failure> {
    let tables = format!(
        "CREATE TABLE lines (history int, number bigserial, line text NOT NULL, PRIMARY KEY (history, number));
         CREATE TABLE orders (id int PRIMARY KEY, customer int NOT NULL);
         INSERT INTO orders SELECT id, id % {REGISTERS} FROM generate_series(0, {REGISTERS} * {ORDERS_EACH} - 1) id;
         CREATE INDEX ON orders (customer, id)"
    );
    admin.batch_execute(&tables).await?;
    admin.batch_execute("VACUUM ANALYZE orders").await?;
    load.measure(async || {
        let client = connect(port).await?;
        let select = client.prepare("SELECT id FROM orders WHERE customer = $1 ORDER BY id").await?;
        let update = client.prepare("INSERT INTO lines (history, line) VALUES ($1, $2)").await?;
        Ok(Tables(Connection { client, update, select }))
    })
    .await
}

pub async fn measure(load: &Load, folder: &Path) -> Result<Vec<String>, Failure> {
    if geteuid().is_root() {
        chown(folder, Some(NOBODY), Some(NOBODY))?;
    }
    let ports = free_ports::<3>(Ipv4Addr::LOCALHOST)?;
    let primary = ports[0];
    let mut links = load.links();
    let reached = links.to(&ports).await?[0];
    run(folder, &format!("initdb -U bench -A trust -E UTF8 --locale=C -D {primary}"))?;
    let settings = folder.join(format!("{primary}/postgresql.conf"));
    fs::write(&settings, fs::read_to_string(&settings)? + SETTINGS)?;
    let mut servers = vec![start(folder, primary)?];
    let admin = once_started(async || connect(primary).await).await?;
    for standby in &ports[1..] {
        run(folder, &format!("pg_basebackup -h 127.0.0.1 -p {reached} -U bench -R -c fast -D {standby}"))?;
        servers.push(start(folder, *standby)?);
    }
    once_started(async || {
        match admin.query("SELECT FROM pg_stat_replication WHERE sync_state = 'quorum'", &[]).await?.len() {
            2 => Ok(()),
            count => Err(format!("PostgreSQL has {count} synchronous standbys instead of two").into()),
        }
    })
    .await?;
    if load.tables {
        return measure_tables(load, &admin, reached).await;
    }
    let table = "CREATE TABLE registers (id int PRIMARY KEY, value bigint NOT NULL) WITH (fillfactor = 50)";
    let rows = format!("INSERT INTO registers SELECT generate_series(0, {REGISTERS} - 1), 0");
    admin.batch_execute(&format!("{table}; {rows}; ANALYZE registers")).await?;
    load.measure(async || {
        let client = connect(reached).await?;
        let select = client.prepare("SELECT value FROM registers WHERE id = $1").await?;
        let update = client.prepare("UPDATE registers SET value = $2 WHERE id = $1").await?;
        Ok(Connection { client, update, select })
    })
    .await
}

fn start(folder: &Path, port: u16) -> Result<Process, Failure> {
    let mut command = command(folder, &format!("postgres -D {port} -p {port}"));
    // SIGKILL would leave the server's children running.
    Ok(Process::start(command.stderr(Stdio::null()))?.drop_signal(Signal::QUIT))
}

async fn connect(port: u16) -> Result<Client, Failure> {
    let settings = format!("host=127.0.0.1 port={port} user=bench dbname=postgres");
    let (client, connection) = tokio_postgres::connect(&settings, NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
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

fn run(folder: &Path, line: &str) -> Result<(), Failure> {
    let output = command(folder, line).output().map_err(|error| format!("cannot run `{line}`: {error}"))?;
    match output.status.success() {
        true => Ok(()),
        false => Err(format!("`{line}` has failed: {}", String::from_utf8_lossy(&output.stderr)).into()),
    }
}
