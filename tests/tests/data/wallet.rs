//! A customer with hidden parts in a field, a list and a map, for the tests of repairs.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;

use casty::data::Map;
use casty::monitor::{ImportReport, JsonLines};
use casty::prelude::*;
use casty::testkit::TestCluster;
use tokio::time::sleep;

use crate::repairs::{check, export, import};

/// A double does not have this number.
pub(crate) const NUMBER: u64 = 1_234_567_890_123_456_789;

#[message]
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Profile {
    #[serde(serialize_with = "casty::state::hidden")]
    pub(crate) email: String,
    pub(crate) cents: i64,
    pub(crate) visits: u64,
    pub(crate) limits: BTreeMap<String, f64>,
}

#[message]
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Card {
    pub(crate) holder: String,
    #[serde(serialize_with = "casty::state::hidden")]
    pub(crate) pin: u16,
}

pub(crate) fn card(holder: &str, pin: u16) -> Card {
    Card { holder: holder.to_owned(), pin }
}

#[persistent(maps(lines, vault))]
#[derive(Default)]
pub(crate) struct Wallet {
    profile: Profile,
    number: u64,
    cards: Vec<Card>,
    tags: HashSet<String>,
    seats: HashMap<(u8, u8), u8>,
    lines: Map<u64, i64>,
    vault: Map<String, Card>,
}

#[actor(name = "data.Wallet", messages = "wallets")]
impl Wallet {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message]
    pub(crate) fn register(&mut self) {
        self.profile.email = "ann@example.org".to_owned();
        self.number = NUMBER;
        self.cards = vec![card("Ann", 1_111), card("Bob", 2_222)];
        self.tags = ('a'..='m').map(String::from).collect();
        self.seats = (0..12).map(|row| ((row, row), row)).collect();
        self.vault.insert("safe", card("Cyd", 3_333));
    }

    #[message]
    pub(crate) async fn pay_in(&mut self, cents: i64, millis: u64) {
        sleep(Duration::from_millis(millis)).await;
        self.profile.cents += cents;
        self.lines.push(cents);
    }

    #[message]
    pub(crate) async fn correct_line(&mut self, key: u64, cents: i64, millis: u64) {
        sleep(Duration::from_millis(millis)).await;
        self.lines.insert(key, cents);
    }

    #[message]
    pub(crate) fn drop_first_card(&mut self) {
        self.cards.remove(0);
    }

    #[message]
    pub(crate) fn get_profile(&self) -> Profile {
        self.profile.clone()
    }

    /// Replies with the cards of the list, and then those of the map.
    #[message]
    pub(crate) fn all_cards(&self) -> Vec<Card> {
        self.cards.iter().cloned().chain(self.vault.iter().map(|(_, card)| card)).collect()
    }

    #[message]
    pub(crate) fn all_lines(&self) -> Vec<(u64, i64)> {
        self.lines.iter().collect()
    }

    #[message(retry_on_err)]
    pub(crate) fn verify(&mut self) -> Result<(), Card> {
        Err(self.cards[0].clone())
    }

    #[message]
    pub(crate) fn verify_later(&mut self, ctx: &mut Ctx<Self>) {
        ctx.remind("verify", casty::durable::When::now(), Verify);
    }
}

/// A cluster with the registered wallet `ann`, into which 100 cents are paid.
pub(crate) struct Shop {
    pub(crate) cluster: TestCluster,
    pub(crate) ann: EntityRef<Wallet>,
    pub(crate) lines: JsonLines,
}

impl Shop {
    pub(crate) async fn start(level: u16) -> Self {
        let cluster = TestCluster::start().configure(|config| config.level_max(level)).await;
        let ann = cluster.entities::<Wallet>("wallet").await.entity("ann");
        ann.register().await.unwrap();
        ann.pay_in(100, 0).await.unwrap();
        Self { cluster, ann, lines: JsonLines::of::<Wallet>("wallet") }
    }

    pub(crate) async fn export(&self) -> String {
        export(&self.cluster, &self.lines).await
    }

    pub(crate) async fn import(&self, text: &str) -> ImportReport {
        import(&self.cluster, &self.lines, text).await
    }

    /// Returns the cause with which a dry run and an import both refuse lines.
    pub(crate) async fn refusal(&self, text: &str) -> String {
        let checked = check(&self.cluster, &self.lines, text, 1).await.error;
        let error = self.import(text).await.error.unwrap_or_else(|| panic!("imported {text}"));
        assert!(error.is_wrong && checked.as_ref() == Some(&error), "{error}, and {checked:?} in a dry run");
        error.cause
    }

    /// Returns the values in the diffs of a dry run, each as `id path old new`.
    pub(crate) async fn diff(&self, text: &str) -> Vec<String> {
        let report = check(&self.cluster, &self.lines, text, 1).await;
        assert_eq!(report.error, None);
        let mut values = Vec::new();
        for diff in report.diffs {
            for value in diff.values {
                let [old, new] = [value.old, value.new].map(|json| json.unwrap_or("-".to_owned()));
                values.push(format!("{} {} {old} {new}", diff.id, value.path));
            }
        }
        values
    }
}

/// Returns a line for `ann` with these further members.
pub(crate) fn line(members: &str) -> String {
    format!("{{\"type\":\"wallet\",\"id\":\"ann\",\"version\":1,{members}}}\n")
}
