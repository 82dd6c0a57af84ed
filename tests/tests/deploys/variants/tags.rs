//! An enum behind serde's `tag`, `content` or `untagged` gains a variant.

use casty::contract::Reversibility::UntilUsed;
use casty::data::Map;
use casty::monitor::{ExportSummary, FindingKind, JsonLines, Status as Health};
use casty::prelude::*;
use casty::testkit::{Program, TestCluster};
use casty_tests::health::finding_about;
use serde::{Deserialize, Serialize};

use super::{Put, Show, assert_waits, put};

const PLACES: [&str; 2] = ["field", "value"];

macro_rules! program {
    ($module:ident, #[$format:meta], { $($variants:tt)* }, $all:expr, $($arguments:tt)*) => {
        #[allow(dead_code, reason = "no test needs all of a program")]
        mod $module {
            use super::*;

            #[derive(Clone, Copy, Debug, Serialize, Deserialize)]
            #[$format]
            pub(super) enum Payment { $($variants)* }

            const ALL: &[Payment] = { use Payment::*; &$all };

            #[message]
            #[derive(Debug)]
            pub(super) struct Booked {
                #[self_describing]
                payment: Payment,
            }

            #[persistent($($arguments)*, maps(earlier))]
            pub(super) struct Bill {
                #[self_describing]
                payments: Vec<Payment>,
                earlier: Map<u64, Booked>,
            }

            #[actor(name = "variant.Bill")]
            impl Bill {
                fn new(_: EntityId) -> Self { Self { payments: Vec::new(), earlier: Map::new() } }

                #[handler]
                fn put(&mut self, Put(place, number): Put) {
                    match &*place {
                        "field" => self.payments.push(ALL[number]),
                        _ => _ = self.earlier.push(Booked { payment: ALL[number] }),
                    }
                }

                #[handler]
                fn show(&self, _: Show) -> String { format!("{:?}", (&self.payments, self.earlier.first())) }
            }

            #[persistent($($arguments)*, events = Booked)]
            pub(super) struct Journal { lines: String }

            impl EventSourced for Journal {
                fn apply(&mut self, event: Booked) { self.lines += &format!("{event:?}") }
            }

            #[actor(name = "variant.Journal")]
            impl Journal {
                fn new(_: EntityId) -> Self { Self { lines: String::new() } }

                #[handler]
                fn put(&mut self, Put(_, number): Put, ctx: &mut Ctx<Self>) {
                    ctx.emit(self, Booked { payment: ALL[number] });
                }

                #[handler]
                fn show(&self, _: Show) -> String { self.lines.clone() }
            }

            pub(super) fn program() -> Program { Program::of::<Bill>().and::<Journal>() }
        }
    };
}

/// Each older program would decode the new variant without an error, as another one.
macro_rules! programs {
    ($form:ident, #[$format:meta], { $($old:tt)* }, { $($new:tt)* }, $added:expr) => {
        mod $form {
            use super::*;

            program!(old, #[$format], { $($old)* }, [Card { cents: 1 }], version = 1);
            program!(new, #[$format], { $($new)* }, [Card { cents: 1 }, $added], version = 2, back_to = 1);

            #[tokio::test]
            async fn only_the_entities_that_use_the_variant_wait_and_they_lose_nothing() {
                roll_back(old::program(), new::program(), JsonLines::of::<old::Bill>("bill")).await;
            }

            pub(super) fn programs() -> [Program; 2] { [old::program(), new::program()] }
        }
    };
}

programs!(
    internal,
    #[serde(tag = "type")],
    { Card { cents: u64 }, #[serde(other)] Unknown },
    { Card { cents: u64 }, Bank { cents: u64 }, #[serde(other)] Unknown },
    Bank { cents: 2 }
);
programs!(
    adjacent,
    #[serde(tag = "type", content = "details")],
    { Card { cents: u64 }, #[serde(other)] Unknown },
    { Card { cents: u64 }, Bank, #[serde(other)] Unknown },
    Bank
);
programs!(
    untagged,
    #[serde(untagged)],
    { Card { cents: u64 } },
    { Bank { cents: u64, account: u64 }, Card { cents: u64 } },
    Bank { cents: 2, account: 7 }
);

// These programs have gained a variant, and have kept their version.
program!(
    same_internal,
    #[serde(tag = "type")],
    { Card { cents: u64 }, Bank { cents: u64 }, #[serde(other)] Unknown },
    [Card { cents: 1 }],
    version = 1
);
program!(
    same_adjacent,
    #[serde(tag = "type", content = "details")],
    { Card { cents: u64 }, Bank, #[serde(other)] Unknown },
    [Card { cents: 1 }],
    version = 1
);
program!(
    same_untagged,
    #[serde(untagged)],
    { Card { cents: u64 }, Bank { account: u64 } },
    [Card { cents: 1 }, Bank { account: 7 }],
    version = 1
);

/// The references work with each program, because all have the same messages.
async fn start(program: Program) -> (TestCluster, Entities<same_untagged::Bill>, Entities<same_untagged::Journal>) {
    let cluster = TestCluster::start().program(program).await;
    let bills = cluster.entities("bill").await;
    let journals = cluster.entities("journal").await;
    (cluster, bills, journals)
}

async fn roll_back(old: Program, new: Program, lines: JsonLines) {
    let (cluster, bills, journals) = start(old.clone()).await;
    cluster.deploy(new.clone()).await.unwrap();
    for place in PLACES {
        bills.ask(place, put(place, 1)).await.unwrap();
        bills.ask("plain", put(place, 0)).await.unwrap();
    }
    // The first event becomes a snapshot.
    for (id, number) in [("event", 0), ("event", 1), ("plain", 0), ("plain", 0)] {
        journals.ask(id, put("", number)).await.unwrap();
    }

    cluster.deploy(old).await.unwrap();
    for place in PLACES {
        assert_waits(bills.ask(place, Show).await, 2);
        bills.ask("plain", put(place, 0)).await.unwrap();
    }
    bills.ask("plain", Show).await.unwrap();
    assert_waits(bills.ask("field", put("value", 0)).await, 2);
    bills.ask("value", put("value", 0)).await.unwrap();
    assert_waits(journals.ask("event", put("", 0)).await, 2);
    journals.ask("plain", put("", 0)).await.unwrap();
    finding_about(cluster.node(), Health::Unavailable, FindingKind::NewVariantUsed, &["2 entities", "`bill`"]).await;
    let export = cluster.node().monitor().export(lines);
    let mut summary = ExportSummary::default();
    let written = tokio::task::spawn_blocking(move || export.write_to(&mut Vec::new(), &mut summary).map(|()| summary));
    assert_eq!(written.await.unwrap().unwrap().errors.len(), PLACES.len());

    cluster.deploy(new).await.unwrap();
    for place in PLACES {
        assert!(bills.ask(place, Show).await.unwrap().contains("Bank"), "{place}");
    }
    assert!(journals.ask("event", Show).await.unwrap().contains("Bank"));
}

#[tokio::test]
async fn a_variant_with_a_tag_needs_a_new_version_and_the_contract_sees_it() {
    let forms = [(internal::programs(), same_internal::program()), (adjacent::programs(), same_adjacent::program())];
    for ([old, new], same) in forms {
        let verdicts = old.contract().verdicts_to(&new.contract());
        assert_eq!(verdicts.iter().map(|it| it.reversibility).collect::<Vec<_>>(), [UntilUsed; 2], "{verdicts:?}");
        let (cluster, ..) = start(old).await;
        let error = cluster.deploy(same).await.unwrap_err().to_string();
        assert!(error.contains("raise the version"), "{error}");
    }
}

#[tokio::test]
async fn without_a_new_version_the_last_variant_of_an_untagged_enum_is_refused_and_kept() {
    let [old, _] = untagged::programs();
    let (cluster, bills, _) = start(old.clone()).await;
    cluster.deploy(same_untagged::program()).await.unwrap();
    for place in PLACES {
        bills.ask(place, put(place, 1)).await.unwrap();
    }
    cluster.deploy(old).await.unwrap();
    for place in PLACES {
        bills.ask(place, Show).await.unwrap_err();
    }
    cluster.deploy(same_untagged::program()).await.unwrap();
    for place in PLACES {
        assert!(bills.ask(place, Show).await.unwrap().contains("Bank"), "{place}");
    }
}

#[test]
fn the_contract_of_a_release_fits_although_it_lacks_the_number_of_tags() {
    let [old, _] = internal::programs();
    let text = old.contract().to_string();
    assert!(text.contains("tagged2?"), "{text}");
    let released: casty::contract::Contract = text.replace("tagged2?", "any~?").parse().unwrap();
    assert_eq!(released, old.contract());
}
