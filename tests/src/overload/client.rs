//! The clients.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use casty::AskError;
use casty::base::BoxError;
use casty::cluster::{Client, ClientConfig, Entities, Tls};
use parking_lot::Mutex;
use rand::RngExt;
use tokio::time::{Instant, interval};

use super::report::Second;
use super::{Compute, Worker};

/// How long the clients measure what the nodes can do, in seconds.
pub(super) const PROBE_SECONDS: u64 = 30;

/// How many clients wait for their answers at the same time.
const WAITING: usize = 100;

/// How long a request may take.
const TIMEOUT: Duration = Duration::from_secs(1);

/// How much later a client may notice the end of a request, because it sends so many others.
const GRACE: Duration = Duration::from_millis(250);

/// The number of entities.
const ENTITIES: u32 = 1_000;

/// The sizes of the requests in bytes. One request in fifty is large.
const SIZES: [usize; 2] = [100, 64 << 10];
const LARGE: u32 = 50;

/// How often the client that does not wait sends requests.
const PERIOD: Duration = Duration::from_millis(5);

/// The load of a client process.
#[derive(Clone, Copy)]
pub(super) struct Load {
    pub(super) seconds: u64,
    /// How many requests it sends in a second. `None`: each request follows the answer to the one before.
    pub(super) rate: Option<u64>,
}

impl Load {
    /// Clients that wait for their answers.
    pub(super) const WAITING: Self = Self { seconds: PROBE_SECONDS, rate: None };

    /// A client that sends so many requests in each second, whatever happens to them.
    pub(super) fn sending(rate: u64, seconds: u64) -> Self {
        Self { seconds, rate: Some(rate) }
    }
}

/// Runs the clients of one process, and prints each second.
pub(super) async fn run(seconds: u64, rate: Option<u64>, seeds: Vec<String>) -> io::Result<()> {
    let connect = async {
        let client = Client::connect(ClientConfig::new(seeds).tls(Tls::insecure()).cluster_name("overload")).await?;
        let workers = client.entities::<Worker>("worker").await?;
        Ok::<_, BoxError>((client, workers))
    };
    let (client, workers) = connect.await.map_err(io::Error::other)?;
    let (now, until) = (Arc::<Mutex<Second>>::default(), Instant::now() + Duration::from_secs(seconds));
    match rate {
        Some(rate) => drop(tokio::spawn(send(workers, rate, now.clone(), until))),
        None => {
            for _ in 0..WAITING {
                let (workers, now) = (workers.clone(), now.clone());
                tokio::spawn(async move {
                    while Instant::now() < until {
                        ask(&workers, &now).await;
                    }
                });
            }
        }
    }
    let mut ticks = interval(Duration::from_secs(1));
    ticks.tick().await;
    for _ in 0..seconds {
        ticks.tick().await;
        let second = std::mem::take(&mut *now.lock());
        println!("{}", serde_json::to_string(&second)?);
    }
    client.shutdown().await;
    Ok(())
}

/// Sends requests at a fixed rate.
async fn send(workers: Entities<Worker>, rate: u64, now: Arc<Mutex<Second>>, until: Instant) {
    let (begun, mut sent, mut ticks) = (Instant::now(), 0, interval(PERIOD));
    while Instant::now() < until {
        ticks.tick().await;
        let due = (begun.elapsed().as_secs_f64() * rate as f64) as u64;
        for _ in sent..due {
            let (workers, now) = (workers.clone(), now.clone());
            tokio::spawn(async move { ask(&workers, &now).await });
        }
        sent = due;
    }
}

/// Sends one request and records how it ends.
async fn ask(workers: &Entities<Worker>, now: &Mutex<Second>) {
    let (entity, is_large) = {
        let mut random = rand::rng();
        (random.random_range(0..ENTITIES), random.random_range(0..LARGE) == 0)
    };
    let (worker, data) = (workers.entity(format!("worker-{entity}")), vec![0; SIZES[usize::from(is_large)]]);
    now.lock().asked += 1;
    let begun = Instant::now();
    let answer = worker.compute(Compute { data }).timeout(TIMEOUT).await;
    let took = begun.elapsed();
    let mut now = now.lock();
    now.late += u64::from(took > TIMEOUT + GRACE);
    now.useful += answer.as_ref().copied().unwrap_or_default();
    match answer {
        Ok(_) if is_large => now.large += 1,
        Ok(_) => now.small += 1,
        Err(AskError::MailboxFull | AskError::Unavailable { .. }) => now.refused += 1,
        Err(AskError::Timeout { .. } | AskError::Unknown { .. }) => now.unknown += 1,
        Err(_) => now.other += 1,
    }
}
