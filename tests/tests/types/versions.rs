//! Entities that have slept through a version, and actors that have moved.

use casty::SelfDescribing;
use casty::actor::{Registered, WireMessage};
use casty::prelude::*;
use casty::state::{OldState, Persistent, restore, save};
use tempfile::TempDir;

use super::alone;

#[persistent]
struct First {
    sum: u32,
}

#[persistent(version = 2, renamed(amount = sum), default(limit = five))]
#[derive(Default)]
struct Second {
    amount: u32,
    limit: u32,
}

fn five() -> u32 {
    5
}

/// Returns the state of an entity that has slept through version 2, and checks that it equals that of one that has not.
fn slept<A: Persistent + Default + PartialEq + std::fmt::Debug>() -> Result<A, String> {
    let (first, mut second, mut stepwise, mut direct) =
        (save(&First { sum: 12 }).unwrap(), Second::default(), A::default(), A::default());
    restore(&mut second, first.clone()).unwrap();
    restore(&mut stepwise, save(&second).unwrap()).unwrap();
    restore(&mut direct, first).map_err(|error| error.to_string())?;
    assert_eq!(direct, stepwise);
    Ok(direct)
}

fn to_cents(old: &mut OldState, from: &str, to: &str) -> Result<(), BoxError> {
    let euros: u32 = old.take(from)?;
    Ok(old.put(to, &(100 * u64::from(euros)))?)
}

macro_rules! third {
    ($test:ident: ($($args:tt)*) { $($field:ident: $type:ty = $value:expr),* } |$old:ident| $migration:expr) => {
        #[test]
        fn $test() {
            #[persistent(version = 3, migrate(2 = migrate), $($args)*)]
            #[derive(Debug, Default, PartialEq)]
            struct Third {
                $($field: $type),*
            }

            fn migrate($old: &mut OldState) -> Result<(), BoxError> {
                $migration
            }

            assert_eq!(slept(), Ok(Third { $($field: $value),* }));
        }
    };
}

third!(a_migration_finds_a_renamed_field: (renamed(amount = sum), removed(limit)) { amount: u64 = 1_200 } |old| to_cents(old, "amount", "amount"));
third!(a_migration_replaces_a_renamed_field: (renamed(amount = sum), removed(limit)) { amount: u8 = 7 } |old| Ok(old.put("amount", &7_u8)?));
third!(a_migration_moves_a_renamed_field: (renamed(amount = sum), removed(limit)) { cents: u64 = 1_200 } |old| to_cents(old, "amount", "cents"));
third!(a_field_is_renamed_twice: (renamed(amount = sum, total = amount), removed(limit)) { total: u64 = 1_200 } |old| to_cents(old, "amount", "amount"));
third!(a_migration_converts_an_added_field: (renamed(amount = sum), default(limit = five_hundred)) { amount: u32 = 12, limit: u64 = 500 } |old| to_cents(old, "limit", "limit"));
third!(a_migration_reads_an_added_field: (renamed(amount = sum), default(limit = five)) { amount: u32 = 17, limit: u32 = 5 } |old| {
    let (amount, limit): (u32, u32) = (old.take("amount")?, old.take("limit")?);
    old.put("limit", &limit)?;
    Ok(old.put("amount", &(amount + limit))?)
});

third!(a_migration_gives_an_added_field_another_type: (renamed(amount = sum), default(limit = five_as_text)) { amount: u32 = 12, limit: String = five_as_text() } |old| {
    let limit: u32 = old.take("limit")?;
    Ok(old.put("limit", &format!("{limit} euros"))?)
});
third!(a_migration_keeps_its_own_default: (renamed(amount = sum), default(limit)) { amount: u64 = 1_200, limit: u64 = 500 } |old| {
    let limit: u32 = old.take("limit").unwrap_or(5);
    old.put("limit", &(100 * u64::from(limit)))?;
    to_cents(old, "amount", "amount")
});

fn five_as_text() -> String {
    "5 euros".to_owned()
}

fn five_hundred() -> u64 {
    500
}

#[test]
fn a_migration_does_not_compute_with_a_default_that_it_has_to_convert() {
    #[persistent(version = 3, renamed(amount = sum), default(limit = five_hundred), migrate(2 = migrate))]
    #[derive(Debug, Default, PartialEq)]
    struct Third {
        amount: u32,
        limit: u64,
    }

    fn migrate(old: &mut OldState) -> Result<(), BoxError> {
        let (amount, limit): (u32, u32) = (old.take("amount")?, old.take("limit")?);
        old.put("limit", &(100 * u64::from(limit)))?;
        Ok(old.put("amount", &amount.min(limit))?)
    }

    assert!(slept::<Third>().unwrap_err().contains("use `take_or(\"limit\", …)`"));
}

#[test]
fn a_migration_cannot_put_a_value_that_would_not_read_back() {
    #[message]
    enum Status {
        #[serde(skip)]
        _Draft,
        Open,
        Paid,
    }

    #[persistent(version = 2, removed(sum), migrate(1 = plain))]
    struct Plain(Status);

    #[persistent(version = 2, removed(sum), migrate(1 = described))]
    struct Described(#[self_describing] Status);

    fn plain(old: &mut OldState) -> Result<(), BoxError> {
        Ok(old.put("0", &Status::Open)?)
    }

    fn described(old: &mut OldState) -> Result<(), BoxError> {
        Ok(old.put("0", &SelfDescribing(Status::Open))?)
    }

    let (first, mut state) = (save(&First { sum: 12 }).unwrap(), Described(Status::Paid));
    let error = restore(&mut Plain(Status::Paid), first.clone()).unwrap_err().to_string();
    assert!(error.contains("`Status::Open` would be read as another variant"), "{error}");
    restore(&mut state, first).unwrap();
    assert!(matches!(state.0, Status::Open));
}

macro_rules! account {
    ($module:ident $($args:tt)*) => {
        mod $module {
            use casty::prelude::*;

            #[persistent]
            pub(super) struct Account(u64);

            #[actor($($args)*)]
            impl Account {
                fn new(_: EntityId) -> Self {
                    Self(0)
                }

                #[message]
                fn deposit(&mut self, amount: u64) -> u64 {
                    self.0 += amount;
                    self.0
                }

                #[message(name = "bank.Close")]
                fn close(&mut self) {}
            }
        }
    };
}

account!(model);
account!(billing);
account!(mended name = "versions.Mended", messages = "types::versions::model");

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_error_for_a_moved_actor_has_the_attribute_that_keeps_its_names() {
    let folder = TempDir::new().unwrap();
    let node = alone(&folder).await;
    node.entities::<model::Account>("account").start().await.unwrap();
    let error = node.entities::<billing::Account>("account").start().await.unwrap_err().to_string();
    let attribute = r#"#[actor(name = "types::versions::model::Account", messages = "types::versions::model")]"#;
    assert!(error.contains(attribute), "{error}");
    let error = node.entities::<billing::Account>("account").shards(7).start().await.unwrap_err().to_string();
    assert!(!error.contains("#[actor"), "more than the name differs: {error}");
}

#[test]
fn one_option_keeps_the_tags_of_all_method_messages() {
    let tags =
        |messages: &[casty::actor::registration::MessageOf]| messages.iter().map(|it| it.tag).collect::<Vec<_>>();
    assert_eq!(tags(mended::Account::MESSAGES), tags(model::Account::MESSAGES));
    assert_eq!(billing::Deposit::NAME, "types::versions::billing::Deposit");
    assert_eq!(mended::Close::NAME, "bank.Close");
}
