//! Measures `follow` beside PostgreSQL with LISTEN/NOTIFY, behind the same HTTP server. `docs/benchmarks.md` has the
//! method and the results.
//!
//! `cargo run --release --bin follow -- COPIES ROUNDS` needs Linux, PostgreSQL's programs in `PATH`, and a hard limit
//! of 11,000 open files. Each system keeps `COPIES` copies of the data, 1 or 3, and has as many HTTP servers.

mod browsers;
mod database;
mod on_casty;
mod on_postgres;
mod usage;

use std::env;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;

use casty::BoxError;
use casty_http::Server;
use casty_launcher::{Process, exit_with_parent, free_ports};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::runtime::{Builder, Runtime};

use self::browsers::{Figures, Load};

const LOADS: [Load; 2] = [
    Load { followers: 1_000, rooms: 1, writes_per_second: 10 },
    Load { followers: 10_000, rooms: 10_000, writes_per_second: 300 },
];

/// The limit of connections and of streams. The defaults would depend on the machine's limit of open files.
const CONNECTIONS: usize = 16_384;

/// The most lines that either system reads at a time.
const PAGE_LINES: usize = 100;

/// A server prints this before its address.
const LISTENING: &str = "listening at ";

#[derive(Clone, Copy, Debug)]
enum System {
    Casty,
    Postgres,
}

fn main() -> Result<(), BoxError> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?;

    let args: Vec<String> = env::args().skip(1).collect();
    match args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["on-casty", folder, own, ref seeds @ ..] => {
            exit_with_parent();
            Runtime::new()?.block_on(on_casty::serve(folder, own, seeds))
        }
        ["on-postgres", port] => {
            exit_with_parent();
            Runtime::new()?.block_on(on_postgres::serve(port.parse()?))
        }
        [copies @ ("1" | "3"), rounds] => {
            Builder::new_current_thread().enable_all().build()?.block_on(compare(copies.parse()?, rounds.parse()?))
        }
        _ => Err("give the number of copies, 1 or 3, and the number of rounds".into()),
    }
}

/// Lets the systems take turns, and prints each round.
async fn compare(copies: usize, rounds: u64) -> Result<(), BoxError> {
    for load in LOADS {
        println!("{load:?}");
        for round in 0..rounds {
            for system in [System::Casty, System::Postgres] {
                let folder = tempfile::tempdir()?;
                let figures = measure(system, copies, load, round, folder.path()).await?;
                println!("{:<9} {figures}", format!("{system:?}"));
            }
        }
    }
    Ok(())
}

/// Starts a system, and measures one round.
async fn measure(system: System, copies: usize, load: Load, round: u64, folder: &Path) -> Result<Figures, BoxError> {
    let ports = &free_ports::<3>(Ipv4Addr::LOCALHOST)?[..copies];
    let databases = match system {
        System::Casty => Vec::new(),
        System::Postgres => database::start(folder, ports).await?,
    };

    let mut servers = Vec::new();
    for port in ports {
        let address = |port: &u16| format!("127.0.0.1:{port}");
        let seeds = ports.iter().filter(|other| *other != port).map(address);
        let mut command = Command::new(env::current_exe()?);
        match system {
            System::Casty => command.arg("on-casty").arg(folder.join(port.to_string())).arg(address(port)).args(seeds),
            System::Postgres => command.arg("on-postgres").arg(ports[0].to_string()),
        };
        servers.push(Process::start(&mut command)?);
    }
    let mut addresses = Vec::new();
    for server in &servers {
        addresses.push(server.stdout.after(LISTENING).await.parse()?);
    }

    let processes: Vec<_> = servers.iter().chain(&databases).map(Process::id).collect();
    load.measure(&addresses, &processes, round).await
}

/// Opens the HTTP server of either system.
async fn listen() -> Result<Server, BoxError> {
    let server = Server::bind("127.0.0.1:0").await?.connections_max(CONNECTIONS);
    println!("{LISTENING}{}", server.local_addr());
    Ok(server)
}
