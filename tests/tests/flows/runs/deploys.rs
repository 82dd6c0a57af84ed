//! Deploys and rollbacks that meet the runs of a `#[flow]`.

use casty::durable::{CancelCause, Flow, OutcomeError};
use casty::testkit::Program;

use super::*;

/// Defines a program whose ticket has these handlers, besides the ones that all programs have.
macro_rules! program {
    ($name:ident { $($handlers:tt)* }) => {
        mod $name {
            use super::*;

            #[persistent]
            #[derive(Default)]
            pub(super) struct Ticket {
                notes: Vec<String>,
            }

            #[actor(name = "runs.Ticket", messages = "runs.ticket")]
            impl Ticket {
                fn new(_: EntityId) -> Self {
                    Self::default()
                }

                #[message]
                fn book(&mut self, cents: i32) {
                    self.notes.push(cents.to_string());
                }

                #[message]
                pub(super) fn booked(&self) -> Vec<String> {
                    self.notes.clone()
                }

                $($handlers)*
            }
        }
    };
}

program!(first {
    #[flow(then = Self::sold)]
    pub(super) async fn sell(flow: &mut Run<'_, Self>) -> Result<u8, ()> {
        flow.call(&flow.entity::<Self>("ticket", flow.id()), Book { cents: 5 }).undo(Book { cents: -5 }).await;
        flow.sleep("hold", When::after(HOUR)).await;
        Ok(1)
    }

    fn sold(&mut self, _: Outcome<Result<u8, ()>>) {
        self.notes.push("first".to_owned());
    }
});

program!(second {
    #[flow(then = Self::sold, version = 2, at_once = 3)]
    pub(super) async fn sell(flow: &mut Run<'_, Self>) -> Result<String, ()> {
        flow.sleep("wait", When::after(HOUR)).await;
        Ok(String::new())
    }

    fn sold(&mut self, outcome: Outcome<Result<String, ()>>) {
        self.notes.push(format!("second: {:?}", outcome.map_err(|cancelled| cancelled.cause)));
    }
});

program!(released {
    #[message(flow)]
    async fn sell(flow: &mut Flow<'_, Self>) {
        flow.call(&flow.entity::<Self>("ticket", flow.id()), Book { cents: 5 }).undo(Book { cents: -5 }).await;
        flow.sleep("hold", When::after(HOUR)).await;
    }
});

async fn selling() -> (TestCluster, Entities<first::Ticket>, RunId<first::Sell>) {
    let cluster = TestCluster::start().program(Program::of::<first::Ticket>()).await;
    let tickets = cluster.entities::<first::Ticket>("ticket").await;
    let run = tickets.entity("ann").sell().await.unwrap();
    cluster.settle().await;
    (cluster, tickets, run)
}

#[tokio::test]
async fn a_run_whose_version_is_gone_is_stuck_at_once_and_its_cancel_goes_to_the_newest_then() {
    let (cluster, tickets, run) = selling().await;
    cluster.deploy(Program::of::<second::Ticket>()).await.unwrap();
    assert!(cluster.try_advance(MINUTE).await.is_err());
    tickets.cancel("ann", run).await.unwrap();
    assert_eq!(tickets.outcome("ann", run).await.unwrap().unwrap_err().cause, CancelCause::Program);
    assert_eq!(tickets.entity("ann").booked().await.unwrap(), ["5", "-5", "second: Err(Program)"]);
}

#[tokio::test]
async fn open_and_queued_runs_continue_after_a_rollback() {
    let (cluster, tickets, _) = selling().await;
    let queued = tickets.entity("ann").sell().await.unwrap();
    for program in [Program::of::<second::Ticket>(), Program::of::<released::Ticket>()] {
        cluster.deploy(program).await.unwrap();
        assert!(cluster.try_advance(2 * HOUR).await.is_err());
    }
    cluster.deploy(Program::of::<first::Ticket>()).await.unwrap();
    assert_eq!(tickets.outcome("ann", queued).await, Ok(Ok(Ok(1))));
    assert_eq!(tickets.entity("ann").booked().await.unwrap(), ["5", "first", "5", "first"]);
}

#[tokio::test]
async fn an_outcome_of_another_type_is_an_error() {
    let (cluster, _, run) = selling().await;
    cluster.advance(2 * HOUR).await;
    cluster.deploy(Program::of::<second::Ticket>()).await.unwrap();
    let tickets = cluster.entities::<second::Ticket>("ticket").await;
    let outcome = tickets.outcome::<second::Sell, _>("ann", run.to_string().parse().unwrap()).await;
    assert!(matches!(outcome, Err(OutcomeError::Unreadable { .. })), "{outcome:?}");
}
