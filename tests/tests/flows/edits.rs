//! Deploys that change a flow.

use std::time::Duration;

use casty::contract::{Contract, Reversibility};
use casty::durable::{Flow, When};
use casty::prelude::*;
use casty::testkit::{Program, TestCluster};

use crate::stage::{HOUR, SECOND};

/// Defines a program whose order has these handlers, besides the ones that all programs have.
macro_rules! program {
    ($name:ident { $($handlers:tt)* }) => {
        mod $name {
            use super::*;

            #[persistent]
            #[derive(Default)]
            pub(super) struct Order {
                is_paid: bool,
                notes: Vec<String>,
            }

            #[actor(name = "edits.Order", messages = "edits.order")]
            impl Order {
                fn new(_: EntityId) -> Self {
                    Self::default()
                }

                #[message]
                pub(super) fn pay(&mut self) {
                    self.is_paid = true;
                }

                #[message]
                pub(super) fn get_notes(&self) -> Vec<String> {
                    self.notes.clone()
                }

                $($handlers)*
            }
        }
    };
}

program!(first {
    #[message(flow)]
    pub(super) async fn checkout(flow: &mut Flow<'_, Self>) {
        let price = flow.with("price", |_, _| 5_u32).await;
        flow.until("pay", When::after(Duration::MAX), |order| order.is_paid).await;
        flow.with("ship", |order, _| order.notes.push(format!("shipped for {price}"))).await;
    }
});

program!(inserted {
    #[message(flow)]
    async fn checkout(flow: &mut Flow<'_, Self>) {
        flow.with("price", |_, _| 5_u32).await;
        flow.with("check", |order, _| order.notes.push("checked".to_owned())).await;
        flow.until("pay", When::after(Duration::MAX), |order| order.is_paid).await;
    }
});

program!(retyped {
    #[message(flow)]
    async fn checkout(flow: &mut Flow<'_, Self>) {
        flow.with("price", |_, _| 5_i32).await;
        flow.until("pay", When::after(Duration::MAX), |order| order.is_paid).await;
        flow.with("ship", |_, _| ()).await;
    }
});

program!(shortened {
    #[message(flow)]
    async fn checkout(flow: &mut Flow<'_, Self>) {
        flow.with("price", |_, _| 5_u32).await;
    }
});

program!(plain {
    #[message]
    fn checkout(&mut self) -> bool {
        self.notes.push("handled".to_owned());
        true
    }
});

program!(without {});

// The recipe of the guide.
program!(second {
    #[message(flow, name = "edits.order::Checkout")]
    async fn checkout_v1(flow: &mut Flow<'_, Self>) {
        let price = flow.with("price", |_, _| 5_u32).await;
        flow.until("pay", When::after(Duration::MAX), |order| order.is_paid).await;
        flow.with("ship", |order, _| order.notes.push(format!("shipped for {price}"))).await;
    }

    #[message(flow, version = 2)]
    pub(super) async fn checkout(flow: &mut Flow<'_, Self>, gift: String) {
        flow.until("pay", When::after(Duration::MAX), |order| order.is_paid).await;
        flow.with("wrap", |order, _| order.notes.push(format!("wrapped for {gift}"))).await;
    }
});

/// Defines a program whose order is charged a fee, and is refunded when its time is over.
macro_rules! with_fee {
    ($name:ident, $fee:literal, $wait:literal) => {
        program!($name {
            #[message(flow, then = Self::ended)]
            pub(super) async fn checkout(flow: &mut Flow<'_, Self>) -> Result<(), ()> {
                let order = flow.entity::<Self>("order", flow.id());
                flow.call(&order, Book { cents: $fee }).undo(Book { cents: -$fee }).await;
                flow.sleep($wait, When::after(HOUR)).await;
                Err(())
            }

            fn ended(&mut self, _: Result<(), ()>) {}

            #[message]
            pub(super) fn cancel(&mut self, ctx: &mut Ctx<Self>) {
                ctx.forget("checkout");
            }

            #[message]
            fn book(&mut self, cents: i32) {
                self.notes.push(cents.to_string());
            }
        });
    };
}

with_fee!(cheap, 5, "hold");
with_fee!(dear, 50, "hold");
with_fee!(renamed, 5, "keep");

#[tokio::test]
async fn a_call_keeps_its_undo_when_a_deploy_changes_both() {
    let cluster = TestCluster::start().program(Program::of::<cheap::Order>()).await;
    let order = cluster.entities::<cheap::Order>("order").await.entity("ann");
    order.checkout().await.unwrap();
    cluster.settle().await;
    cluster.deploy(Program::of::<dear::Order>()).await.unwrap();
    cluster.advance(2 * HOUR).await;
    assert_eq!(order.get_notes().await.unwrap(), ["5", "-5"]);
}

#[tokio::test]
async fn a_stop_undoes_a_waiting_run_that_no_longer_fits() {
    let cluster = TestCluster::start().program(Program::of::<cheap::Order>()).await;
    let order = cluster.entities::<cheap::Order>("order").await.entity("ann");
    order.checkout().await.unwrap();
    cluster.settle().await;
    cluster.deploy(Program::of::<renamed::Order>()).await.unwrap();
    assert!(cluster.try_advance(2 * HOUR).await.is_err());
    order.cancel().await.unwrap();
    cluster.advance(SECOND).await;
    assert_eq!(order.get_notes().await.unwrap(), ["5", "-5"]);
}

// It has the messages of an order with a fee, and no flow.
program!(flowless {
    #[message]
    fn cancel(&mut self, ctx: &mut Ctx<Self>) {
        ctx.forget("checkout");
    }

    #[message]
    fn book(&mut self, cents: i32) {
        self.notes.push(cents.to_string());
    }
});

#[tokio::test]
async fn a_waiting_run_whose_function_is_gone_is_stuck_at_once_and_a_stop_undoes_it() {
    let cluster = TestCluster::start().program(Program::of::<cheap::Order>()).await;
    let orders = cluster.entities::<cheap::Order>("order").await;
    for id in ["ann", "bob"] {
        orders.entity(id).checkout().await.unwrap();
    }
    cluster.settle().await;
    cluster.deploy(Program::of::<flowless::Order>()).await.unwrap();
    assert_eq!(orders.stuck().await.unwrap().len(), 2);
    assert_eq!(cluster.node().monitor().entity("order", "ann").await.unwrap().live, None);
    orders.entity("ann").cancel().await.unwrap();
    assert!(cluster.try_advance(SECOND).await.is_err());
    assert_eq!(orders.entity("ann").get_notes().await.unwrap(), ["5", "-5"]);

    // The other run sleeps to its end when its function is back.
    cluster.deploy(Program::of::<cheap::Order>()).await.unwrap();
    cluster.advance(HOUR / 2).await;
    assert_eq!(orders.entity("bob").get_notes().await.unwrap(), ["5"]);
    cluster.advance(HOUR).await;
    assert_eq!(orders.entity("bob").get_notes().await.unwrap(), ["5", "-5"]);
}

/// Its migration marks each order as paid, and its index has each one stored again.
mod forgiving {
    use super::*;

    fn forgive(old: &mut casty::state::OldState) -> Result<(), BoxError> {
        Ok(old.put("is_paid", &true)?)
    }

    #[persistent(version = 2, migrate(1 = forgive), index(is_paid))]
    #[derive(Default)]
    pub(super) struct Order {
        is_paid: bool,
        notes: Vec<String>,
    }

    #[actor(name = "edits.Order", messages = "edits.order")]
    impl Order {
        fn new(_: EntityId) -> Self {
            Self::default()
        }

        #[message(flow)]
        async fn checkout(flow: &mut Flow<'_, Self>) {
            flow.with("price", |_, _| 5_u32).await;
            flow.until("pay", When::after(Duration::MAX), |order| order.is_paid).await;
        }
    }
}

#[tokio::test]
async fn a_migration_wakes_the_run_that_waits_for_its_change() {
    let (cluster, _) = waiting().await;
    cluster.deploy(Program::of::<forgiving::Order>()).await.unwrap();
    cluster.advance(HOUR).await;
    assert_eq!(cluster.node().monitor().flows().await.unwrap().flows, []);
}

/// Starts the first program, whose order of Ann waits for its payment.
async fn waiting() -> (TestCluster, Entities<first::Order>) {
    let cluster = TestCluster::start().program(Program::of::<first::Order>()).await;
    let orders = cluster.entities::<first::Order>("order").await;
    orders.entity("ann").checkout().await.unwrap();
    cluster.settle().await;
    (cluster, orders)
}

#[tokio::test]
async fn a_run_that_no_longer_fits_is_stuck_loses_nothing_and_continues_after_the_rollback() {
    for (program, cause) in [
        (Program::of::<inserted::Order>(), "step 2 was `until pay`, and is now `with check`"),
        (Program::of::<retyped::Order>(), "step 1, `with price`, returns another type"),
        (Program::of::<shortened::Order>(), "step 2 was `until pay`, and is now the end of the function"),
        (Program::of::<plain::Order>(), "is no flow in this program"),
        (Program::of::<without::Order>(), "has no handler for `edits.order::Checkout` of version 1"),
    ] {
        let (cluster, orders) = waiting().await;
        cluster.deploy(program).await.unwrap();
        orders.entity("ann").pay().await.unwrap();
        let error = cluster.try_advance(HOUR).await.unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
        assert_eq!(orders.entity("ann").get_notes().await.unwrap(), [""; 0]);

        cluster.deploy(Program::of::<first::Order>()).await.unwrap();
        cluster.advance(SECOND).await;
        assert_eq!(orders.entity("ann").get_notes().await.unwrap(), ["shipped for 5"], "{cause}");
    }
}

#[tokio::test]
async fn a_second_version_runs_beside_the_first_and_waits_after_a_rollback() {
    let (cluster, orders) = waiting().await;
    cluster.deploy(Program::of::<second::Order>()).await.unwrap();
    let newer = cluster.node().entities::<second::Order>("order").start().await.unwrap();
    assert!(!newer.entity("ann").checkout("Ann".to_owned()).await.unwrap(), "all versions have one name");
    assert!(newer.entity("bob").checkout("Bob".to_owned()).await.unwrap());
    cluster.settle().await;
    let versions =
        async || cluster.node().monitor().flows().await.unwrap().flows.iter().map(|it| it.version).collect::<Vec<_>>();
    assert_eq!(versions().await, [1, 2]);

    orders.entity("ann").pay().await.unwrap();
    cluster.settle().await;
    assert_eq!(orders.entity("ann").get_notes().await.unwrap(), ["shipped for 5"]);
    assert_eq!(versions().await, [2]);

    cluster.deploy(Program::of::<first::Order>()).await.unwrap();
    orders.entity("bob").pay().await.unwrap();
    assert!(cluster.try_advance(HOUR).await.is_err());
    cluster.deploy(Program::of::<second::Order>()).await.unwrap();
    cluster.advance(SECOND).await;
    assert_eq!(orders.entity("bob").get_notes().await.unwrap(), ["wrapped for Bob"]);
}

#[test]
fn the_contract_reports_changed_steps() {
    let text = Program::of::<first::Order>().contract().to_string();
    assert!(
        text.contains("flow edits.order::Checkout 1\n      step with \"price\"\n      step until \"pay\"\n"),
        "{text}"
    );
    let before: Contract = text.parse().unwrap();
    assert_eq!(before.to_string(), text);
    let breaks = |later: &Contract| {
        let changes = before.changes_to(later).into_iter().filter(|change| change.breaks);
        changes.map(|change| change.what).collect::<String>()
    };
    for (program, change) in [
        (Program::of::<inserted::Order>(), r#"step 2 was `until "pay"` and is `with "check"`"#),
        (Program::of::<shortened::Order>(), r#"step 2 was `until "pay"` and is the end"#),
        (Program::of::<plain::Order>(), "is no longer a flow"),
    ] {
        assert!(breaks(&program.contract()).contains(change), "{}", breaks(&program.contract()));
    }

    let second = Program::of::<second::Order>().contract();
    assert_eq!(breaks(&second), "");
    assert_eq!(
        before.verdicts_to(&second).iter().map(|it| it.reversibility).collect::<Vec<_>>(),
        [Reversibility::TwoDeploys]
    );

    let with_undo: Contract =
        text.replace("      step until", "      step undo Release\n      step until").parse().unwrap();
    assert_eq!(before.changes_to(&with_undo).iter().map(|change| change.breaks).collect::<Vec<_>>(), [false]);
    for wrong in ["actor a\n  step with ?", "actor a\n  flow unknown 1"] {
        assert!(wrong.parse::<Contract>().is_err());
    }
}
