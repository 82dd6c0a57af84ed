//! The least that three processes can do for a write. There are no elections, no state and no recovery.
//!
//! The leader sends the records that have arrived to both followers, and writes and syncs them meanwhile. It answers when one follower has
//! synced them too. Each answer is the number of all records so far.

use std::collections::VecDeque;
use std::fs::File;
use std::net::Ipv4Addr;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use casty_launcher::{Process, free_ports, once_started};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot};

use crate::Failure;
use crate::load::{Caller, Load, REGISTERS};

/// The size of a write in bytes.
const RECORD: usize = 64;

/// The size of a log. It is written in a circle.
const LOG_BYTES: u64 = 4 << 20;

const PAGE: usize = 4_096;

/// Passes writes to the task that has the connection.
#[derive(Clone)]
struct Writes(mpsc::UnboundedSender<oneshot::Sender<()>>);

impl Caller for Writes {
    async fn write(&mut self, _register: usize, _value: u64) -> Result<(), Failure> {
        let (sender, answer) = oneshot::channel();
        self.0.send(sender)?;
        Ok(answer.await?)
    }

    async fn read(&mut self, _register: usize) -> Result<(), Failure> {
        Err("the floor has no state to read".into())
    }
}

pub async fn measure(load: &Load, folder: &Path) -> Result<Vec<String>, Failure> {
    let ports = free_ports::<3>(Ipv4Addr::LOCALHOST)?;
    let mut links = load.links();
    let reached = links.to(&ports).await?;
    let mut servers = Vec::new();
    for (number, port) in ports.iter().enumerate() {
        let mut command = Command::new(std::env::current_exe()?);
        command.args([format!("--floor={port}"), format!("--log={}/{number}", folder.display())]);
        // The first server is the leader.
        if number == 0 {
            command.args(reached[1..].iter().map(|port| format!("--follower={port}")));
        }
        servers.push(Process::start(command.stderr(Stdio::null()))?);
    }
    let (writes, queue) = mpsc::unbounded_channel();
    tokio::spawn(call(connect(reached[0]).await?, queue));
    load.measure(async || Ok(Writes(writes.clone()))).await
}

/// Waits until a server greets. A delayed link accepts connections before its server does.
async fn connect(port: u16) -> Result<BufReader<TcpStream>, Failure> {
    once_started(async || {
        let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
        stream.set_nodelay(true)?;
        stream.read_u8().await?;
        Ok(BufReader::new(stream))
    })
    .await
}

async fn call(
    leader: BufReader<TcpStream>,
    mut queue: mpsc::UnboundedReceiver<oneshot::Sender<()>>,
) -> Result<(), Failure> {
    let mut leader = Counts::new(leader);
    let mut new = Vec::new();
    let mut waiting = VecDeque::new();
    let mut answered = 0;
    loop {
        tokio::select! {
            count = queue.recv_many(&mut new, REGISTERS) => {
                if count == 0 {
                    return Ok(());
                }
                leader.stream.write_all(&vec![7; count * RECORD]).await?;
                waiting.extend(new.drain(..));
            }
            stored = leader.next() => {
                let stored = stored?;
                // A caller that has gone has failed for another reason.
                waiting.drain(..(stored - answered) as usize).for_each(|caller| _ = caller.send(()));
                answered = stored;
            }
        }
    }
}

/// Reads the answers of a server. A read can be cancelled without a loss.
struct Counts {
    stream: BufReader<TcpStream>,
    bytes: [u8; 8],
    filled: usize,
}

impl Counts {
    fn new(stream: BufReader<TcpStream>) -> Self {
        Self { stream, bytes: [0; 8], filled: 0 }
    }

    async fn next(&mut self) -> Result<u64, Failure> {
        while self.filled < self.bytes.len() {
            match self.stream.read(&mut self.bytes[self.filled..]).await? {
                0 => return Err("a server of the floor has ended".into()),
                read => self.filled += read,
            }
        }
        self.filled = 0;
        Ok(u64::from_le_bytes(self.bytes))
    }
}

/// The options with which the program starts itself as a server of the floor.
#[derive(clap::Args)]
#[group(id = "floor-role")]
pub struct Role {
    #[arg(long, hide = true)]
    floor: Option<u16>,
    #[arg(long, hide = true)]
    log: Option<PathBuf>,
    #[arg(long, hide = true)]
    follower: Vec<u16>,
}

impl Role {
    /// Does not return without an error if this process is a server.
    pub fn run(&self) -> Result<(), Failure> {
        let (Some(port), Some(log)) = (self.floor, &self.log) else { return Ok(()) };
        let log = File::create(log)?;
        // A sync is faster if the length of the file stays.
        (0..LOG_BYTES).step_by(PAGE).try_for_each(|offset| log.write_all_at(&[0; PAGE], offset))?;
        log.sync_all()?;
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(self.serve(port, &log))
    }

    async fn serve(&self, port: u16, log: &File) -> Result<(), Failure> {
        let mut followers = Vec::new();
        for port in &self.follower {
            followers.push(Counts::new(connect(*port).await?));
        }
        let (mut from, _) = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await?.accept().await?;
        from.set_nodelay(true)?;
        from.write_u8(0).await?;
        let mut buffer = vec![0; REGISTERS * RECORD];
        let mut stored = 0;
        let mut confirmed = 0;
        loop {
            let read = from.read(&mut buffer).await?;
            if read == 0 {
                return Err("the callers have ended".into());
            }
            let batch = &mut buffer[..read.next_multiple_of(RECORD)];
            from.read_exact(&mut batch[read..]).await?;
            for follower in &mut followers {
                follower.stream.write_all(batch).await?;
            }
            log.write_all_at(batch, stored * RECORD as u64 % (LOG_BYTES - (REGISTERS * RECORD) as u64))?;
            log.sync_data()?;
            stored += (batch.len() / RECORD) as u64;
            while let [one, other] = &mut followers[..]
                && confirmed < stored
            {
                let count = tokio::select! { count = one.next() => count, count = other.next() => count };
                confirmed = confirmed.max(count?);
            }
            from.write_u64_le(stored).await?;
        }
    }
}
