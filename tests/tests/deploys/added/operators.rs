//! Added fields in contracts, exports and imports.

use casty::contract::Reversibility::{self, OneWay, Reversible, UntilUsed};
use casty::monitor::{ExportSummary, JsonLines};

use super::*;

/// Returns the verdicts on the actor with this name that mention a text.
fn verdicts(later: Program, actor: &str, text: &str) -> Vec<(Reversibility, String)> {
    let (earlier, later) = (v1::program().contract(), later.contract());
    assert!(earlier.changes_to(&later).iter().all(|change| !change.breaks), "{:?}", earlier.changes_to(&later));
    let verdicts = earlier.verdicts_to(&later).into_iter().filter(|it| it.actor == actor && it.reason.contains(text));
    verdicts.map(|it| (it.reversibility, it.reason)).collect()
}

#[track_caller]
fn assert_verdict(later: Program, actor: &str, text: &str, expected: Reversibility) {
    let verdicts = verdicts(later, actor, text);
    assert!(matches!(&verdicts[..], [(found, _)] if *found == expected), "{verdicts:?}");
}

#[test]
fn the_contract_says_what_the_old_program_keeps_lacks_and_cannot_change() {
    let kept = "version 2 adds `Line.note`. Version 1 keeps that in a value that it changes in place. What it copies, moves or replaces lacks it.";
    assert_eq!(verdicts(v2::program(), "added.Card", "version 2"), [(Reversible, kept.to_owned())]);
    assert_verdict(v2::program(), "added.Journal", kept, Reversible);
    assert_verdict(
        v2::program(),
        "added.Account",
        "a value of `bundles`, `drafts` or `labels`, version 1 cannot",
        UntilUsed,
    );
    assert_verdict(lenient::program(), "added.Account", "It drops it from a value of `bundles`", Reversible);
    assert_verdict(one_way::program(), "added.Card", "only adds `Line.note`. Write `back_to = 1`", OneWay);
}

#[test]
fn the_contract_judges_messages_replies_and_steps() {
    assert_verdict(v2::program(), "added.Card", "`added::Print` adds `Line.note`", UntilUsed);
    assert_verdict(v2::program(), "added.Account", "adds `Search.text`", UntilUsed);
    assert_verdict(v2::program(), "added.Card", "the reply to `added::Charge` adds", Reversible);
    assert_verdict(v2::program(), "added.Account", "stores `Line.note` in the step", UntilUsed);

    let with_may_drop = v1::program().contract().verdicts_to(&lenient::program().contract());
    assert!(with_may_drop.iter().all(|verdict| verdict.reversibility == Reversible), "{with_may_drop:?}");
}

#[test]
fn a_new_variant_does_not_hide_an_added_field_of_the_same_message() {
    macro_rules! desk {
        ($module:ident, [$($variant:ident),*], $($added:tt)*) => {
            #[allow(dead_code, unused_variables, reason = "only its contract is used")]
            mod $module {
                use casty::prelude::*;

                #[message]
                pub(super) enum Ending { $($variant),* }

                pub(super) struct Desk;

                #[actor("added.desk")]
                impl Desk {
                    #[message]
                    fn record(&self, ending: Ending, $($added)*) {}
                }
            }
        };
    }
    desk!(old, [Won],);
    desk!(new, [Won, Lost], #[added] tricks: u8);

    let verdicts = Program::of::<old::Desk>().contract().verdicts_to(&Program::of::<new::Desk>().contract());
    let kinds: Vec<_> = verdicts.iter().map(|verdict| verdict.reversibility).collect();
    assert_eq!(kinds, [Reversibility::TwoDeploys, UntilUsed], "{verdicts:?}");
}

#[tokio::test]
async fn an_import_after_a_rollback_keeps_the_field_or_is_refused() {
    let (cluster, accounts) = deployed(v2::program()).await;
    let ann = accounts.entity("ann");
    for place in [Place::Entry, Place::Field, Place::Bundle, Place::Drafts] {
        ann.put(place, 0, noted(1)).await.unwrap();
    }
    cluster.deploy(v1::program()).await.unwrap();

    let lines = [JsonLines::of::<v1::Account>("account")];
    let export = cluster.node().monitor().export(lines[0].clone());
    let exported = tokio::task::spawn_blocking(move || {
        let mut text = Vec::new();
        export.write_to(&mut text, &mut ExportSummary::default()).unwrap();
        String::from_utf8(text).unwrap()
    });
    let exported = exported.await.unwrap();
    assert!(exported.contains(r#""value":{"cents":1}"#) && !exported.contains("tip"), "{exported}");

    let import = async |text: String| {
        let report = cluster.node().monitor().import(&lines, text.into(), 1).await.unwrap();
        report.error.map(|error| error.cause).unwrap_or_default()
    };
    let set = |path: &str| format!(r#"{{"type":"account","id":"ann","version":1,"set":{{"{path}":9}}}}"#);
    assert_eq!(import(exported.clone()).await, "", "equal values are not written");
    let whole = import(exported.replace(r#""visits":0"#, r#""visits":1"#)).await;
    assert!(whole.contains("replacing that map would lose them"), "{whole}");
    for path in ["bundles[0][1].cents", "drafts[1].cents"] {
        let cause = import(set(path)).await;
        assert!(cause.contains("the field `note`"), "{path}: {cause}");
    }
    for path in ["lines[0].cents", "last.cents"] {
        assert_eq!(import(set(path)).await, "", "{path}");
    }

    cluster.deploy(v2::program()).await.unwrap();
    for (place, cents) in [(Place::Entry, 9), (Place::Field, 9), (Place::Bundle, 1), (Place::Drafts, 1)] {
        assert_eq!(ann.look(place, 0).await, Ok(Some(noted(cents))), "{place:?}");
    }
}
