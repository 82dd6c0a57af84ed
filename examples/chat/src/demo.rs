//! Runs three nodes on this machine. It stands in for the supervisor and the load balancer of a real deployment.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use std::{env, fs, io};

use casty::BoxError;
use futures_util::future::{join_all, try_join_all};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;
use tokio::time::sleep;

/// The command of the three processes.
pub(crate) const CHILD: &str = "node-of-demo";

/// How long a node stays down.
const DOWNTIME: Duration = Duration::from_secs(2);

/// Runs the nodes and the load balancer until Ctrl-C.
pub(crate) async fn run() -> Result<(), BoxError> {
    let folder = tempfile::Builder::new().prefix("casty-chat-").tempdir()?;
    let listener = match TcpListener::bind("127.0.0.1:8080").await {
        Ok(listener) => listener,
        Err(_) => TcpListener::bind("127.0.0.1:0").await?,
    };
    let addresses = free_addresses(6)?;
    let (binds, apis) = addresses.split_at(3);
    let seeds = binds.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
    let secret = format!("{:032x}", rand::random::<u128>());

    let mut nodes = Vec::new();
    for (number, (bind, api)) in (1..).zip(binds.iter().zip(apis)) {
        let name = format!("node-{number}");
        let mut command = node_command()?;
        command
            .env("CASTY_NODE_ID", &name)
            .env("CASTY_BIND", bind.to_string())
            .env("CASTY_SEEDS", &seeds)
            .env("CASTY_EXPECTED_SIZE", "3")
            .env("CASTY_SECRET", &secret)
            .env("CASTY_DATA_DIR", folder.path().join(&name))
            .env("CASTY_HTTP_API", api.to_string());
        nodes.push(supervise(name, command, *api, folder.path()));
    }

    println!("Starting three nodes. Their data and logs are in {}.", folder.path().display());
    tokio::select! {
        biased;
        interrupted = tokio::signal::ctrl_c() => Ok(interrupted?),
        Err(error) = try_join_all(nodes) => Err(error),
        Err(error) = balance(listener, apis.to_vec()) => Err(error.into()),
    }
}

/// Ends this process when its parent is gone, which holds its standard input.
pub(crate) fn exit_with_parent() {
    std::thread::spawn(|| {
        drop(io::copy(&mut io::stdin(), &mut io::sink()));
        std::process::exit(1)
    });
}

fn free_addresses(count: usize) -> io::Result<Vec<SocketAddr>> {
    let listeners = (0..count).map(|_| std::net::TcpListener::bind("127.0.0.1:0")).collect::<io::Result<Vec<_>>>()?;
    listeners.iter().map(std::net::TcpListener::local_addr).collect()
}

fn node_command() -> io::Result<Command> {
    let mut command = Command::new(env::current_exe()?);
    command.arg(CHILD).stdin(Stdio::piped()).kill_on_drop(true);
    // The shell may have the settings of another cluster.
    for (variable, _) in env::vars_os().filter(|(variable, _)| variable.to_string_lossy().starts_with("CASTY_")) {
        command.env_remove(variable);
    }
    // The demo is not optimised, and a busy machine must not cause elections.
    command.envs([("CASTY_ELECTION_TIMEOUT", "2s"), ("CASTY_LINK_TIMEOUT", "10s")]);
    Ok(command)
}

/// Starts a node again whenever it ends. Fails if the node ends with an error of its own.
async fn supervise(name: String, mut command: Command, api: SocketAddr, folder: &Path) -> Result<Infallible, BoxError> {
    let log = folder.join(format!("{name}.log"));
    command.stderr(fs::File::create(&log)?);
    loop {
        let mut child = command.spawn()?;
        // `wait` would close it.
        let _stdin = child.stdin.take();
        tokio::select! {
            () = listens(api) => println!("{name} is ready, as process {}.", child.id().unwrap_or_default()),
            _ = child.wait() => {}
        }

        let status = child.wait().await?;
        if let Some(error) = fs::read_to_string(&log)?.lines().last().and_then(|line| line.strip_prefix("error: ")) {
            return Err(format!("{name} has failed: {error}").into());
        }
        println!("{name} has ended ({status}), and starts again.");
        sleep(DOWNTIME).await;
    }
}

/// Waits until a node opens its port for calls, which it does when it is ready.
async fn listens(api: SocketAddr) {
    while TcpStream::connect(api).await.is_err() {
        sleep(Duration::from_millis(100)).await;
    }
}

/// Passes each connection to the next node that accepts it.
async fn balance(listener: TcpListener, mut apis: Vec<SocketAddr>) -> io::Result<Infallible> {
    join_all(apis.iter().copied().map(listens)).await;
    println!(
        "
Open http://{}/ in two windows, and ask the assistant something.
While it answers, stop the process that calls the model: `kill` is a deploy, and `kill -9` is a crash.
Ctrl-C ends the chat, and deletes its data.
",
        listener.local_addr()?
    );

    loop {
        let (browser, _) = listener.accept().await?;
        apis.rotate_left(1);
        tokio::spawn(forward(browser, apis.clone()));
    }
}

async fn forward(mut browser: TcpStream, apis: Vec<SocketAddr>) -> io::Result<()> {
    let mut node = TcpStream::connect(&apis[..]).await?;
    browser.set_nodelay(true)?;
    node.set_nodelay(true)?;
    copy_bidirectional(&mut browser, &mut node).await?;
    Ok(())
}
