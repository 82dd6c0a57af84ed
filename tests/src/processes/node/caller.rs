//! A process beside the cluster that writes to logbooks, in casty or in etcd. Each order is one attempt, and the harness repeats it.

use std::sync::Arc;
use std::time::Duration;

use casty::base::BoxError;
use casty::cluster::{Client, ClientConfig};
use casty::prelude::*;
use rand::distr::{Alphanumeric, SampleString};
use serde::{Deserialize, Serialize};

use super::etcd::EtcdGateway;
use super::logbook::{AppendLine, LOGBOOK, ListNumbers, Logbook};
use super::words::{orders, say};
use super::{Answer, Numbered, Order, Said};

/// The size of a large write.
pub const LARGE_BYTES: usize = 1_000_000;

const SMALL_BYTES: usize = 100;

/// The time limit of a read.
const READ_LIMIT: Duration = Duration::from_secs(10);

/// An order to a caller. `member` is the member of etcd that is asked. A client of casty chooses its nodes by itself.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum CallerOrder {
    /// Appends a line to a logbook, unless an earlier attempt has done so.
    Append {
        /// The member of etcd.
        member: usize,
        /// The logbook. In casty, consecutive logbooks belong to different groups.
        logbook: usize,
        /// The number of the line.
        number: u64,
        /// Whether the line has [`LARGE_BYTES`].
        is_large: bool,
        /// The time limit of the attempt.
        limit: Duration,
    },
    /// Reads the numbers of a logbook, each as often as it was written. The answer is [`Answer::Numbers`].
    List {
        /// The member of etcd.
        member: usize,
        /// The logbook.
        logbook: usize,
    },
    /// Asks for the progress of a member of etcd. The answer is [`Answer::Replicas`].
    EtcdProgress {
        /// The member.
        member: usize,
    },
}

/// Calls casty through a client.
struct CastyCaller {
    _client: Client,
    logbooks: Entities<Logbook>,
    /// The groups of entities.
    groups: Vec<casty::GroupId>,
    /// Random letters, which no compression shortens.
    letters: String,
}

/// Calls casty at these seeds, until standard input ends.
pub(super) async fn call_casty(seeds: Vec<String>) -> Result<(), BoxError> {
    let client = Client::connect(ClientConfig::new(seeds).tls(Tls::insecure())).await?;
    let logbooks = client.entities::<Logbook>(LOGBOOK).await?;
    let mut groups: Vec<_> = (0..100).map(|id| logbooks.group_of(&id.to_string())).collect();
    groups.sort();
    groups.dedup();

    let letters = Alphanumeric.sample_string(&mut rand::rng(), LARGE_BYTES);
    let caller = Arc::new(CastyCaller { _client: client, logbooks, groups, letters });
    serve(move |order| caller.clone().handle(order)).await;
    Ok(())
}

/// Calls the members of etcd at these addresses, until standard input ends.
pub(super) async fn call_etcd(members: Vec<String>) {
    let gateway = Arc::new(EtcdGateway::new(members));
    serve(move |order| {
        let gateway = gateway.clone();
        let call = move || match order {
            CallerOrder::Append { member, logbook, number, is_large, limit } => {
                gateway.append(member, logbook, number, bytes_of_line(is_large), limit).map(|()| Answer::Done)
            }
            CallerOrder::List { member, logbook } => gateway.list(member, logbook, READ_LIMIT).map(Answer::Numbers),
            CallerOrder::EtcdProgress { member } => Ok(Answer::Replicas(vec![gateway.progress(member, READ_LIMIT)?])),
        };
        async move { tokio::task::spawn_blocking(call).await? }
    })
    .await;
}

async fn serve<F>(handle: impl Fn(CallerOrder) -> F)
where
    F: Future<Output = Result<Answer, BoxError>> + Send + 'static,
{
    let mut orders = orders();
    say(&Said::Ready);

    while let Some(Numbered { number, what }) = orders.recv().await {
        let answer = move |what| say(&Said::Answer(Numbered { number, what }));
        let Order::Caller(order) = what else {
            answer(Answer::Failed { why: "a caller is no node".to_owned() });
            continue;
        };
        let call = handle(order);
        tokio::spawn(
            async move { answer(call.await.unwrap_or_else(|error| Answer::Failed { why: error.to_string() })) },
        );
    }
}

fn bytes_of_line(is_large: bool) -> usize {
    if is_large { LARGE_BYTES } else { SMALL_BYTES }
}

impl CastyCaller {
    async fn handle(self: Arc<Self>, order: CallerOrder) -> Result<Answer, BoxError> {
        match order {
            CallerOrder::Append { logbook, number, is_large, limit, .. } => {
                let line = AppendLine { number, text: self.letters[..bytes_of_line(is_large)].to_owned() };
                self.logbooks.keyed(self.id_of(logbook)?, number.to_string()).append(line).timeout(limit).await?;
                Ok(Answer::Done)
            }
            CallerOrder::List { logbook, .. } => {
                let logbook = self.logbooks.entity(self.id_of(logbook)?);
                Ok(Answer::Numbers(logbook.list(ListNumbers).timeout(READ_LIMIT).await?))
            }
            CallerOrder::EtcdProgress { .. } => Err("this caller calls casty".into()),
        }
    }

    /// Returns an entity id for a logbook, so that the logbooks take turns among the groups.
    fn id_of(&self, logbook: usize) -> Result<String, BoxError> {
        let group = self.groups[logbook % self.groups.len()];
        let mut ids = (0..1_000).map(|suffix| format!("{logbook}-{suffix}"));
        Ok(ids.find(|id| self.logbooks.group_of(id) == group).ok_or("the group has no entities")?)
    }
}
