//! Values that would not read back, where they meet other features.

use casty::machine::{ApplyError, StateMachine};
use casty::prelude::*;
use casty::storage::MemoryEntityStore;
use casty::{ReplyStream, SelfDescribing, StreamError};
use casty_tests::cluster::{Cluster, config, node, ready};
use casty_tests::log::Log;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::edits::Iban;
use super::{alone, alone_with, refusal};

#[message]
#[derive(Clone, Copy, Debug, PartialEq)]
enum Status {
    New,
    #[serde(skip)]
    Draft,
    Open,
    Paid,
}

const STATUSES: [Status; 4] = [Status::New, Status::Draft, Status::Open, Status::Paid];

/// Starts with the status whose index is its id.
#[persistent(except(starts))]
struct Invoice {
    status: Status,
    cents: u64,
    friend: Option<(EntityRef<Invoice>, Status)>,
    starts: u8,
}

#[actor(name = "refusals.Invoice")]
impl Invoice {
    fn new(id: EntityId) -> Self {
        Self { status: STATUSES[id.as_str().parse::<usize>().unwrap()], cents: 0, friend: None, starts: 0 }
    }

    #[message]
    fn touch(&mut self) -> u8 {
        self.starts += 1;
        self.starts
    }

    #[message]
    fn add(&mut self, cents: u64, status: Option<usize>) {
        self.cents += cents;
        self.status = status.map_or(self.status, |index| STATUSES[index]);
    }

    #[message]
    fn befriend(&mut self, friend: EntityRef<Invoice>, status: usize) {
        self.friend = Some((friend, STATUSES[status]));
    }

    #[message]
    fn show(&self) -> String {
        format!("{:?} {}", self.status, self.cents)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_entity_whose_first_state_would_not_read_back_works_until_it_stores_that_state() {
    let (folder, store) = (TempDir::new().unwrap(), MemoryEntityStore::new());
    let node = alone_with(&folder, |config| config.entity_store("store", store)).await;
    let in_log = node.entities::<Invoice>("invoice").start().await.unwrap();
    let in_store = node.entities::<Invoice>("stored").stored_in("store").start().await.unwrap();
    for invoices in [in_log, in_store] {
        assert_eq!(invoices.entity("2").touch().await, Ok(1), "nothing is stored");
        for (id, status) in [("1", "Draft"), ("2", "Open")] {
            let invoice = invoices.entity(id);
            let (refused, shown) = tokio::join!(invoice.add(5, None), invoice.show());
            assert!(refusal(refused).contains("the field `status` would not read back"));
            assert_eq!(shown, Ok(format!("{status} 0")), "the handler is undone");
            assert_eq!(invoice.add(7, Some(0)).await, Ok(()), "a write may replace the value");
            assert!(
                refusal(invoice.add(1, Some(3)).await)
                    .contains("`#[self_describing]` on the persistent field `status`")
            );
            assert_eq!(invoice.show().await.as_deref(), Ok("New 7"));
        }
        let invoice = invoices.entity("0");
        assert_eq!(invoice.befriend(invoice.clone(), 0).await, Ok(()));
        assert!(refusal(invoice.befriend(invoice.clone(), 2).await).contains("`friend`"), "behind a reference");
    }
}

#[message]
struct Marked(usize);

#[persistent(events = Marked, snapshot_every = 2)]
struct Ledger {
    marks: Vec<Status>,
}

impl EventSourced for Ledger {
    fn apply(&mut self, Marked(index): Marked) {
        self.marks.push(STATUSES[index]);
    }
}

#[actor(name = "refusals.Ledger")]
impl Ledger {
    fn new(_: EntityId) -> Self {
        Self { marks: Vec::new() }
    }

    #[message]
    fn mark(&mut self, index: usize, ctx: &mut Ctx<Self>) {
        ctx.emit(self, Marked(index));
    }

    #[message]
    fn marks(&self) -> String {
        format!("{:?}", self.marks)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_entity_keeps_its_events_while_its_snapshot_would_not_read_back() {
    let folder = TempDir::new().unwrap();
    let node = alone(&folder).await;
    let ledger = node.entities::<Ledger>("ledger").start().await.unwrap().entity("a");
    assert!(refusal(ledger.mark(2).await).contains("`marks`"), "the first write needs a snapshot");
    for index in [0, 2, 2, 3] {
        ledger.mark(index).await.unwrap();
    }
    node.shutdown().await;
    let node = alone(&folder).await;
    let ledger = node.entities::<Ledger>("ledger").start().await.unwrap().entity("a");
    assert_eq!(ledger.marks().await.as_deref(), Ok("[New, Open, Open, Paid]"));
}

#[persistent]
struct Doubtful {
    data: Vec<Value>,
    transfers: Vec<(Iban, u64)>,
    #[self_describing]
    fine: Value,
}

#[actor(name = "refusals.Doubtful")]
impl Doubtful {
    fn new(_: EntityId) -> Self {
        Self { data: Vec::new(), transfers: Vec::new(), fine: Value::Null }
    }

    #[message]
    fn status(&self) -> Status {
        Status::New
    }
}

#[tokio::test]
async fn start_and_the_contract_name_doubtful_types_and_unknown_parts() {
    let log = Log::default();
    let _recording = log.record();
    let node = node(config(1, 1)).await;
    ready(&node).await;
    let doubtful = node.entities::<Doubtful>("doubtful").start().await.unwrap();
    assert_eq!(doubtful.entity("a").status().await, Ok(Status::New));
    let warnings = log.lines_with("entity_type=doubtful");
    let expected =
        ["name=data why=the value needs `deserialize_any`", "name=transfers parts=`1`", "`Status::Open` would be read"];
    assert!(
        warnings.len() == 3 && warnings.iter().zip(expected).all(|(line, part)| line.contains(part)),
        "{warnings:#?}"
    );
    let unknown = casty::contract::Contract::of_this_program().unwrap().unknown_parts();
    assert!(
        unknown.contains(&"refusals.Doubtful: in the field `transfers`, an edit inside `1` is not noticed".to_owned()),
        "{unknown:#?}"
    );
}

struct Clerk;

#[actor(name = "refusals.Clerk")]
impl Clerk {
    fn new(_: Status) -> Self {
        Self
    }

    #[message]
    fn status(&self) -> Status {
        Status::Open
    }

    #[message]
    fn statuses(&self) -> ReplyStream<Status> {
        ReplyStream::from_iter([Status::New, Status::Open])
    }

    #[message(self_describing)]
    fn values(&self, first: Value) -> ReplyStream<Value> {
        ReplyStream::from_iter([first])
    }
}

#[derive(Default)]
struct Echo;

impl StateMachine for Echo {
    type Command = (Status, SelfDescribing<Status>);
    type Output = Status;

    fn apply(&mut self, (_, SelfDescribing(status)): Self::Command) -> Status {
        status
    }

    fn snapshot(&self) -> Result<Vec<u8>, BoxError> {
        Ok(Vec::new())
    }

    fn restore(&mut self, _: &[u8]) -> Result<(), BoxError> {
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_other_value_arrives_as_another_variant() {
    let cluster = Cluster::start(2).await;
    let (here, there) = (cluster.node(0), cluster.node(1));
    let error = here.spawn_on::<Clerk>(there.id(), Status::Open).await.unwrap_err().to_string();
    assert!(error.contains("casty::SelfDescribing"), "{error}");
    let clerk = here.spawn_on::<Clerk>(there.id(), Status::New).await.unwrap();
    let reply = clerk.status().await;
    assert!(matches!(&reply, Err(AskError::Unknown { reason }) if reason.contains("`Status::Open`")), "{reply:?}");
    let mut statuses = clerk.statuses().await.unwrap();
    assert_eq!(
        [statuses.next().await, statuses.next().await],
        [Some(Ok(Status::New)), Some(Err(StreamError::Unreadable))]
    );
    assert_eq!(clerk.values(json!([1])).await.unwrap().next().await, Some(Ok(json!([1]))));

    let (echo, _other) = tokio::try_join!(here.replicate("echo", Echo), there.replicate("echo", Echo)).unwrap();
    assert_eq!(echo.apply((Status::New, SelfDescribing(Status::New))).await, Ok(Status::New));
    let error = echo.apply((Status::Open, SelfDescribing(Status::New))).await.unwrap_err().to_string();
    assert!(error.contains("`Status::Open`"), "{error}");
    let output = echo.apply((Status::New, SelfDescribing(Status::Open))).await;
    assert!(matches!(output, Err(ApplyError::Failed { .. })), "{output:?}");
}
