//! The followers and the writers. Each has its own HTTP/1.1 connection.

use std::fmt;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::SocketAddr;
use std::sync::LazyLock;
use std::time::Duration;

use casty::BoxError;
use futures_util::future::try_join_all;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::task::JoinSet;
use tokio::time::{Instant, interval, sleep, sleep_until, timeout};

use crate::usage::Usage;

/// The measured time. Each stream sends one comment in it.
const ROUND: Duration = Duration::from_secs(15);

const PATIENCE: Duration = Duration::from_secs(60);
const WRITERS: usize = 48;
const LINE_BYTES: usize = 100;

/// A line has the microseconds from this instant to when its write was due.
static EPOCH: LazyLock<Instant> = LazyLock::new(Instant::now);

type Connection = BufReader<TcpStream>;

/// Takes the delay of each delivery, or the error of a follower.
type Deliveries = UnboundedSender<Result<Duration, BoxError>>;

#[derive(Clone, Copy, Debug)]
pub struct Load {
    pub followers: usize,
    pub rooms: usize,
    pub writes_per_second: usize,
}

pub struct Figures {
    /// In ascending order.
    delays: Vec<Duration>,
    cpu_seconds: f64,
    bytes_per_connection: f64,
}

impl Load {
    /// Runs one round. Fails unless each follower gets each line of its room once and in order.
    pub async fn measure(self, servers: &[SocketAddr], processes: &[u32], round: u64) -> Result<Figures, BoxError> {
        let (deliveries, mut delivered) = unbounded_channel();
        let mut receive = async |count| {
            let mut delays = Vec::with_capacity(count);
            for _ in 0..count {
                delays.push(timeout(PATIENCE, delivered.recv()).await.ok().flatten().ok_or("a line is missing")??);
            }
            Ok::<_, BoxError>(delays)
        };

        let empty = Usage::of(processes)?;
        let mut followers = JoinSet::new();
        let mut arrivals = interval(Duration::from_millis(1));
        for number in 0..self.followers {
            arrivals.tick().await;
            let mut connection = connect(servers[number % servers.len()]).await?;
            request(&mut connection, &format!("GET /room/{}/feed", number % self.rooms), "").await?;
            let deliveries = deliveries.clone();
            followers.spawn(async move {
                if let Err(error) = follow(connection, &deliveries).await {
                    _ = deliveries.send(Err(error));
                }
            });
        }

        // Afterwards each room exists, and each connection has used its buffers.
        let first_lines: Vec<_> = (0..self.rooms).map(|room| (*EPOCH, room)).collect();
        tokio::try_join!(write(servers, &first_lines), receive(self.followers))?;
        sleep(Duration::from_secs(1)).await;
        let idle = Usage::of(processes)?;

        let lines = self.schedule(round);
        let ((), mut delays) =
            tokio::try_join!(write(servers, &lines), receive(lines.len() * self.followers / self.rooms))?;
        let cpu_seconds = Usage::of(processes)?.cpu_seconds - idle.cpu_seconds;
        followers.shutdown().await;
        delays.sort();
        Ok(Figures { delays, cpu_seconds, bytes_per_connection: (idle.bytes - empty.bytes) / self.followers as f64 })
    }

    /// Returns the random times and rooms of the writes. Both systems get the same ones in a round.
    fn schedule(self, round: u64) -> Vec<(Instant, usize)> {
        let random = BuildHasherDefault::<DefaultHasher>::new();
        // The writers connect first.
        let start = Instant::now() + Duration::from_millis(100);
        let mut lines = Vec::new();
        for number in 0..self.writes_per_second * ROUND.as_secs() as usize {
            let share = random.hash_one((round, number, "time")) as f64 / u64::MAX as f64;
            let room = random.hash_one((round, number, "room")) as usize % self.rooms;
            lines.push((start + ROUND.mul_f64(share), room));
        }
        lines.sort();
        lines
    }
}

/// Writes a line to each of these rooms when it is due. Its delay counts from then, even if its writer is late.
async fn write(servers: &[SocketAddr], lines: &[(Instant, usize)]) -> Result<(), BoxError> {
    let writer = async |number: usize| {
        let mut connection = connect(servers[number % servers.len()]).await?;
        for (due, room) in lines.iter().skip(number).step_by(WRITERS) {
            sleep_until(*due).await;
            let body = format!(r#"{{"text":"{:LINE_BYTES$}"}}"#, (*due - *EPOCH).as_micros());
            request(&mut connection, &format!("POST /room/{room}/say"), &body).await?;
            connection.read_exact(&mut [0; "null".len()]).await?;
        }
        Ok(())
    };
    try_join_all((0..WRITERS).map(writer)).await.map(drop)
}

async fn follow(mut connection: Connection, deliveries: &Deliveries) -> Result<(), BoxError> {
    let mut expected = 0;
    let mut line = String::new();
    while connection.read_line(&mut line).await? > 0 {
        // Neither server splits an event, so the sizes of chunks are lines of their own.
        if let Some(data) = line.strip_prefix("data: ") {
            let (key, text): (u64, &str) = serde_json::from_str(data).map_err(|_| format!("unexpected: {data}"))?;
            if key != expected {
                return Err(format!("line {key} has arrived instead of line {expected}").into());
            }
            expected += 1;
            deliveries.send(Ok(EPOCH.elapsed() - Duration::from_micros(text.trim_ascii().parse()?)))?;
        }
        line.clear();
    }
    Err("a stream has ended".into())
}

async fn connect(server: SocketAddr) -> Result<Connection, BoxError> {
    let socket = TcpStream::connect(server).await?;
    socket.set_nodelay(true)?;
    Ok(BufReader::new(socket))
}

/// Sends a request, and reads the headers of its response.
async fn request(connection: &mut Connection, target: &str, body: &str) -> Result<(), BoxError> {
    let headers = format!("host: localhost\r\ncontent-type: application/json\r\ncontent-length: {}", body.len());
    connection.write_all(format!("{target} HTTP/1.1\r\n{headers}\r\n\r\n{body}").as_bytes()).await?;
    let mut head = String::new();
    while connection.read_line(&mut head).await? > "\r\n".len() {}
    if head.starts_with("HTTP/1.1 200") { Ok(()) } else { Err(format!("`{target}` has failed: {head}").into()) }
}

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let millis = |percent: usize| self.delays[self.delays.len() * percent / 100].as_secs_f64() * 1e3;
        write!(f, "median {:6.1} ms, 99th percentile {:6.1} ms, ", millis(50), millis(99))?;
        write!(f, "{:7.1} µs of CPU per delivery, ", self.cpu_seconds * 1e6 / self.delays.len() as f64)?;
        write!(f, "{:5.1} kB per idle connection", self.bytes_per_connection / 1e3)
    }
}
