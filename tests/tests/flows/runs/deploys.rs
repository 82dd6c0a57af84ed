//! Deploys and rollbacks that meet the runs of a `#[flow]`.

use std::collections::{HashMap, HashSet};

use casty::cluster::EntityTypeError;
use casty::contract::Contract;
use casty::durable::{CancelCause, Flow, OutcomeError};
use casty::testkit::Program;
use futures_util::FutureExt;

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

program!(screening {
    #[flow(at_once = 9)]
    pub(super) async fn sell(flow: &mut Run<'_, Self>) -> Result<u8, ()> {
        flow.call(&flow.entity::<Self>("ticket", flow.id()), Book { cents: 5 }).undo(Book { cents: -5 }).await;
        if flow.added("screen") {
            flow.attempt("screen", Retry::forever(), |_| sleep(MINUTE / 2).map(Ok::<_, String>)).await.map_err(drop)?;
        }
        flow.sleep("hold", When::after(HOUR)).await;
        Ok(2)
    }
});

async fn steps_of<M>(cluster: &TestCluster, id: &str, run: RunId<M>) -> Vec<String> {
    let details = cluster.node().monitor().run(&RunName::new("ticket", id, run)).await.unwrap();
    details.steps.into_iter().skip(1).map(|step| step.name).collect()
}

#[tokio::test]
async fn a_step_is_added_rolled_back_and_added_again_while_runs_are_under_way() {
    let (cluster, tickets, ann) = selling().await;
    cluster.deploy(Program::of::<screening::Ticket>()).await.unwrap();
    let bob = tickets.entity("bob").sell().await.unwrap();
    cluster.advance(30 * MINUTE).await;
    let cy = tickets.entity("cy").sell().await.unwrap();
    cluster.advance(SECOND).await;
    assert_eq!(steps_of(&cluster, "cy", cy).await, ["screen"]);

    cluster.deploy(Program::of::<first::Ticket>()).await.unwrap();
    let dan = tickets.entity("dan").sell().await.unwrap();
    let stuck = cluster.try_advance(40 * MINUTE).await.unwrap_err();
    assert!(matches!(stuck.work(), [cy] if cy.reason().contains("no longer has the step")), "{stuck}");
    assert_eq!(tickets.try_outcome("bob", bob).await, Ok(Some(Ok(Ok(1)))));

    cluster.deploy(Program::of::<screening::Ticket>()).await.unwrap();
    cluster.advance(2 * HOUR).await;
    for (id, run, value, steps) in
        [("ann", ann, 1, &["hold"][..]), ("bob", bob, 1, &["screen", "hold"]), ("cy", cy, 2, &["screen", "hold"])]
    {
        assert_eq!(tickets.outcome(id, run).await, Ok(Ok(Ok(value))));
        assert_eq!(steps_of(&cluster, id, run).await, steps);
    }
    assert_eq!(tickets.outcome("dan", dan).await, Ok(Ok(Ok(2))));
    assert_eq!(steps_of(&cluster, "dan", dan).await, ["hold"]);
}

/// Defines a program whose flow has these added steps, each of which notes its name. The flow returns their number.
macro_rules! adding {
    ($name:ident, $($step:literal),*) => {
        program!($name {
            #[flow]
            pub(super) async fn sell(flow: &mut Run<'_, Self>) -> Result<u8, ()> {
                let mut made = 0;
                $(if flow.added($step) {
                    flow.with($step, |ticket, _| ticket.notes.push($step.to_owned())).await;
                    made += 1;
                })*
                flow.sleep("hold", When::after(HOUR)).await;
                Ok(made)
            }
        });
    };
}

adding!(charging, "fee");
adding!(logging, "log", "fee");

#[tokio::test]
async fn an_added_step_is_found_behind_one_that_is_rolled_back_and_is_not_made_before_a_later_one() {
    let [charging, logging] = [Program::of::<charging::Ticket>(), Program::of::<logging::Ticket>()];
    for (before, after, notes) in [(&logging, &charging, &["log", "fee"][..]), (&charging, &logging, &["fee"])] {
        let cluster = TestCluster::start().program(before.clone()).await;
        let tickets = cluster.entities::<charging::Ticket>("ticket").await;
        let run = tickets.entity("ann").sell().await.unwrap();
        cluster.settle().await;
        cluster.deploy(after.clone()).await.unwrap();
        cluster.advance(2 * HOUR).await;
        assert_eq!(tickets.try_outcome("ann", run).await, Ok(Some(Ok(Ok(1)))));
        assert_eq!(tickets.entity("ann").booked().await.unwrap(), notes);
    }
}

program!(twins {
    #[flow]
    async fn sell(flow: &mut Run<'_, Self>) -> Result<u8, ()> {
        flow.call(&flow.entity::<Self>("ticket", flow.id()), Book { cents: 5 }).undo(Book { cents: -5 }).await;
        if flow.added("hold") {
            flow.sleep("hold", When::after(HOUR)).await;
        }
        Self::hold(flow).await;
        Ok(2)
    }

    fn hold<'f>(flow: &'f mut Run<'_, Self>) -> Step<'f, ()> {
        flow.sleep("hold", When::after(HOUR))
    }
});

#[tokio::test]
async fn a_step_with_the_name_of_an_added_one_is_not_made_again() {
    let (cluster, ..) = selling().await;
    cluster.deploy(Program::of::<twins::Ticket>()).await.unwrap();
    let stuck = cluster.try_advance(2 * HOUR).await.unwrap_err();
    assert!(stuck.to_string().contains("an added step has the same name"), "{stuck}");
}

/// Defines a program in which a helper books a fee, after these statements.
macro_rules! with_fee {
    ($name:ident, $flow:ident, $($added:tt)*) => {
        program!($name {
            #[flow]
            pub(super) async fn sell($flow: &mut Run<'_, Self>) {
                $($added)*
                Self::fee($flow, 5).await;
            }

            fn fee<'f>(flow: &'f mut Run<'_, Self>, cents: i32) -> Step<'f, ()> {
                flow.with("fee", move |ticket, _| ticket.notes.push(cents.to_string()))
            }
        });
    };
}

with_fee!(one_fee, flow,);
with_fee!(two_fees, flow,
    if flow.added("fee") {
        flow.with("fee", |ticket, _| ticket.notes.push("1".to_owned())).await;
    }
    if flow.added("rest") {
        flow.attempt("rest", Retry::forever(), |_| async { Ok::<_, String>(()) }).undo_nothing().await.unwrap();
    }
);

#[tokio::test]
async fn a_rollback_does_not_take_an_added_step_for_the_step_of_a_helper() {
    let cluster = TestCluster::start().program(Program::of::<two_fees::Ticket>()).await;
    let tickets = cluster.entities::<two_fees::Ticket>("ticket").await;
    let run = tickets.entity("ann").sell().await.unwrap();
    assert!(cluster.try_advance(2 * MINUTE).await.is_err());
    cluster.deploy(Program::of::<one_fee::Ticket>()).await.unwrap();
    let stuck = cluster.try_advance(HOUR).await.unwrap_err();
    assert!(stuck.to_string().contains("has made an added step with the same name"), "{stuck}");
    tickets.cancel("ann", run).await.unwrap();
    assert_eq!(tickets.outcome("ann", run).await.unwrap().unwrap_err().cause, CancelCause::Program);
}

program!(blunt {
    #[flow]
    async fn sell(flow: &mut Run<'_, Self>) -> Result<u8, ()> {
        flow.call(&flow.entity::<Self>("ticket", flow.id()), Book { cents: 5 }).undo(Book { cents: -5 }).await;
        flow.with("screen", |_, _| ()).await;
        flow.sleep("hold", When::after(HOUR)).await;
        Ok(2)
    }
});

#[test]
fn the_contract_allows_a_new_step_only_after_added() {
    let first = Program::of::<first::Ticket>().contract();
    let screening = Program::of::<screening::Ticket>().contract();
    let breaks = |one: &Contract, other: &Contract| one.changes_to(other).iter().any(|change| change.breaks);
    assert!(!breaks(&first, &screening) && !breaks(&screening, &first));
    assert!(breaks(&first, &Program::of::<blunt::Ticket>().contract()));
    let has_screen = |contract: &Contract| contract.may_have_step("runs.ticket::Sell", 1, "attempt", "screen");
    assert!(has_screen(&screening) && !has_screen(&first));
}

/// Defines the first program with an added call, whose guard has this name.
macro_rules! with_added_call {
    ($name:ident, $guard:literal) => {
        program!($name {
            #[flow]
            async fn sell(flow: &mut Run<'_, Self>) -> Result<u8, ()> {
                let ticket = flow.entity::<Self>("ticket", flow.id());
                flow.call(&ticket, Book { cents: 5 }).undo(Book { cents: -5 }).await;
                if flow.added($guard) {
                    flow.call(&ticket, Booked).await;
                }
                flow.sleep("hold", When::after(HOUR)).await;
                Ok(1)
            }
        });
    };
}

with_added_call!(by_last_part, "Booked");
with_added_call!(by_wire_name, "runs.ticket::Booked");
with_added_call!(by_label, "check");

#[test]
fn the_contract_rejects_an_added_call_whose_guard_does_not_name_its_message() {
    let first = Program::of::<first::Ticket>().contract();
    let breaks_to = |later: Program| {
        let changes = first.changes_to(&later.contract());
        changes.iter().filter(|change| change.breaks).map(ToString::to_string).collect::<String>()
    };
    assert_eq!(breaks_to(Program::of::<by_last_part::Ticket>()), "");
    assert_eq!(breaks_to(Program::of::<by_wire_name::Ticket>()), "");

    let breaks = breaks_to(Program::of::<by_label::Ticket>());
    assert!(breaks.contains(r#"write `added("runs.ticket::Booked")`"#), "{breaks}");
}

#[message]
enum Seating {
    Standing,
}

#[message]
enum Place {
    Standing,
    Box,
}

/// Defines a program whose flow stores this value, and waits.
macro_rules! storing {
    ($name:ident, $value:expr) => {
        program!($name {
            #[flow]
            pub(super) async fn sell(flow: &mut Run<'_, Self>) {
                flow.with("choose", |_, _| $value).await;
                flow.sleep("hold", When::after(HOUR)).await;
            }
        });
    };
}

storing!(seated, Seating::Standing);
storing!(placed, Place::Standing);
storing!(numbered, 7_u8);
storing!(hashed, vec![HashMap::from([(1_u8, 2_u8)])]);

#[tokio::test]
async fn a_renamed_type_with_a_new_variant_strands_no_run_and_another_type_is_a_break() {
    let [seated, placed] = [Program::of::<seated::Ticket>(), Program::of::<placed::Ticket>()];
    let breaks = |later: &Program| seated.contract().changes_to(&later.contract()).iter().any(|change| change.breaks);
    assert!(!breaks(&placed) && breaks(&Program::of::<numbered::Ticket>()));
    for [before, after] in [[&seated, &placed], [&placed, &seated]] {
        let cluster = TestCluster::start().program(before.clone()).await;
        let tickets = cluster.entities::<seated::Ticket>("ticket").await;
        let run = tickets.entity("ann").sell().await.unwrap();
        cluster.settle().await;
        cluster.deploy(after.clone()).await.unwrap();
        cluster.advance(2 * HOUR).await;
        assert_eq!(tickets.try_outcome("ann", run).await, Ok(Some(Ok(()))));
    }
}

program!(paying {
    #[flow]
    async fn sell(flow: &mut Run<'_, Self>, payees: HashSet<String>) {
        flow.with("count", |_, _| payees.len()).await;
    }
});

#[tokio::test]
async fn a_type_does_not_start_if_a_flow_has_a_hash_table_in_a_value_or_an_argument() {
    let (cluster, ..) = selling().await;
    for (program, named) in [(Program::of::<hashed::Ticket>(), "choose"), (Program::of::<paying::Ticket>(), "payees")] {
        let error = cluster.deploy(program).await.unwrap_err();
        assert!(matches!(&error, EntityTypeError::HashTable { place, .. } if place.contains(named)), "{error}");
    }
}
