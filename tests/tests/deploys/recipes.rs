//! The recipes of `casty::guide::deploys`. Each runs across its programs, and has the verdict that the guide gives.

use std::time::Duration;

use casty::contract::Reversibility::{self, OneWay, Reversible, TwoDeploys};
use casty::durable::When;
use casty::monitor::{FindingKind, Status};
use casty::prelude::*;
use casty::state::OldState;
use casty::testkit::{Program, TestCluster};
use casty_tests::health::{all_is_well, finding_about};

const HOUR: Duration = Duration::from_secs(3_600);

/// Checks the only verdict on a deploy, which breaks nothing.
#[track_caller]
fn verdict(from: &Program, to: &Program, expected: Reversibility, text: &str) {
    let changes = from.contract().changes_to(&to.contract());
    assert!(changes.iter().all(|change| !change.breaks), "{changes:?}");
    let verdicts = from.contract().verdicts_to(&to.contract());
    assert!(
        matches!(&verdicts[..], [only] if only.reversibility == expected && only.reason.contains(text)),
        "{verdicts:?}"
    );
}

/// Makes the change of a version to a card.
#[message(name = "recipe.Change")]
struct Change;

/// Replies with the fields of a card.
#[message(name = "recipe.Show")]
struct Show;

/// Defines a version of the card: its state, the change that it makes, and more handlers.
macro_rules! card {
    ($card:ident, $(#[$state:meta])* { $($field:ident: $type:ty),* }, |$this:ident, $ctx:ident| $change:expr $(, $($handlers:tt)*)?) => {
        #[derive(Default)]
        $(#[$state])*
        struct $card {
            $($field: $type,)*
        }

        #[actor(name = "recipe.Card")]
        impl $card {
            fn new(_: EntityId) -> Self {
                Self::default()
            }

            #[handler]
            fn change(&mut self, _: Change, $ctx: &mut Ctx<Self>) {
                let $this = self;
                let _ = (&$this, &$ctx);
                $change
            }

            #[handler]
            fn show(&self, _: Show) -> String {
                [$(format!("{:?}", self.$field)),*].join(" ")
            }

            $($($handlers)*)?
        }
    };
}

card!(First, #[persistent] { cents: u64 }, |card, ctx| card.cents += 1);

struct Test {
    cluster: TestCluster,
    card: EntityRef<First>,
}

impl Test {
    /// Starts a program, and lets it change the card.
    async fn start(program: &Program) -> Self {
        let cluster = TestCluster::start().program(program.clone()).await;
        let card = cluster.entities::<First>("card").await.entity("ann");
        card.ask(Change).await.unwrap();
        Self { cluster, card }
    }

    /// Deploys a program, lets it change the card, and returns the fields.
    async fn change_with(&self, program: &Program) -> Result<String, AskError> {
        self.cluster.deploy(program.clone()).await.unwrap();
        self.card.ask(Change).await?;
        self.card.ask(Show).await
    }
}

card!(Noted, #[persistent(version = 2, default(note), back_to = 1)] { cents: u64, note: String }, |card, ctx| card.note.push('n'));
card!(Forgetful, #[persistent(version = 2, default(note))] { cents: u64, note: String }, |card, ctx| card.note.push('n'));
card!(Frozen, #[persistent(version = 2, default(is_frozen))] { cents: u64, is_frozen: bool }, |card, ctx| card.is_frozen = true);

#[tokio::test]
async fn a_new_field() {
    let (old, new) = (Program::of::<First>(), Program::of::<Noted>());
    verdict(&old, &new, Reversible, "version 2 adds `note`");
    verdict(&new, &old, Reversible, "version 1 returns");
    verdict(&Program::of::<Forgetful>(), &new, Reversible, "now allows a return to version 1");
    let test = Test::start(&old).await;
    assert_eq!(test.change_with(&new).await.unwrap(), "1 \"n\"");
    assert_eq!(test.change_with(&old).await.unwrap(), "2");
    assert_eq!(test.change_with(&new).await.unwrap(), "2 \"nn\"");
}

#[tokio::test]
async fn a_new_field_that_must_not_be_ignored() {
    let (old, new) = (Program::of::<First>(), Program::of::<Frozen>());
    verdict(&old, &new, OneWay, "only adds `is_frozen`. Write `back_to = 1`");
    let test = Test::start(&old).await;
    test.change_with(&new).await.unwrap();
    assert!(test.change_with(&old).await.is_err());
}

#[message]
enum Event {
    Paid,
}

#[message]
#[serde(rename = "Event")]
enum MoreEvents {
    Paid,
    Refunded,
}

card!(Logged, #[persistent(events = Event, snapshot_every = 1)] { cents: u64 }, |card, ctx| ctx.emit(card, Event::Paid));
card!(
    Counted,
    #[persistent(version = 2, default(payments), back_to = 1, events = Event, snapshot_every = 1)] { cents: u64, payments: u64 },
    |card, ctx| ctx.emit(card, Event::Paid)
);
card!(
    KnowsRefunds,
    #[persistent(version = 2, events = MoreEvents, upcast(1 = std::convert::identity))] { cents: u64 },
    |card, ctx| ctx.emit(card, MoreEvents::Paid)
);
card!(
    Refunds,
    #[persistent(version = 2, events = MoreEvents, upcast(1 = std::convert::identity))] { cents: u64 },
    |card, ctx| ctx.emit(card, MoreEvents::Refunded)
);

impl EventSourced for Logged {
    fn apply(&mut self, Event::Paid: Event) {
        self.cents += 1;
    }
}

impl EventSourced for Counted {
    fn apply(&mut self, Event::Paid: Event) {
        self.cents += 1;
        self.payments += 1;
    }
}

impl MoreEvents {
    fn applied_to(self, cents: u64) -> u64 {
        match self {
            Self::Paid => cents + 1,
            Self::Refunded => cents - 1,
        }
    }
}

impl EventSourced for KnowsRefunds {
    fn apply(&mut self, event: MoreEvents) {
        self.cents = event.applied_to(self.cents);
    }
}

impl EventSourced for Refunds {
    fn apply(&mut self, event: MoreEvents) {
        self.cents = event.applied_to(self.cents);
    }
}

#[tokio::test]
async fn a_new_field_beside_events() {
    let (old, new) = (Program::of::<Logged>(), Program::of::<Counted>());
    verdict(&old, &new, Reversible, "version 2 adds `payments`");
    let test = Test::start(&old).await;
    assert_eq!(test.change_with(&new).await.unwrap(), "2 1");
    assert_eq!(test.change_with(&old).await.unwrap(), "3");
    assert_eq!(test.change_with(&old).await.unwrap(), "4");
    finding_about(test.cluster.node(), Status::Ok, FindingKind::EventsGrowing, &["1 entity", "`card`"]).await;
    assert_eq!(test.change_with(&new).await.unwrap(), "5 4", "the events of the older program count");
    all_is_well(test.cluster.node()).await;
}

/// Checks a change that is one-way and changes no behaviour, and the reversible deploy that uses it. Returns the fields at the end.
async fn in_two_steps([first, knows, uses]: [Program; 3], edit: &str) -> String {
    verdict(&first, &knows, OneWay, edit);
    assert_eq!(knows.contract().verdicts_to(&uses.contract()), []);
    let test = Test::start(&first).await;
    test.change_with(&knows).await.unwrap();
    assert!(test.change_with(&first).await.is_err());
    test.change_with(&uses).await.unwrap();
    test.change_with(&knows).await.unwrap()
}

#[tokio::test]
async fn a_new_event() {
    let programs = [Program::of::<Logged>(), Program::of::<KnowsRefunds>(), Program::of::<Refunds>()];
    assert_eq!(in_two_steps(programs, "converts the events of version 1").await, "2");
}

#[message]
#[derive(Debug, Default)]
enum OldTier {
    #[default]
    Basic,
}

#[message]
#[derive(Debug, Default)]
enum Tier {
    #[default]
    Basic,
    Gold,
}

fn tier(old: &mut OldState) -> Result<(), BoxError> {
    let OldTier::Basic = old.take("tier")?;
    Ok(old.put("tier", &Tier::Basic)?)
}

card!(Basic, #[persistent] { cents: u64, tier: OldTier }, |card, ctx| card.cents += 1);
card!(KnowsGold, #[persistent(version = 2, migrate(1 = tier))] { cents: u64, tier: Tier }, |card, ctx| card.cents += 1);
card!(Gold, #[persistent(version = 2, migrate(1 = tier))] { cents: u64, tier: Tier }, |card, ctx| card.tier = Tier::Gold);

#[tokio::test]
async fn a_change_inside_a_type() {
    let programs = [Program::of::<Basic>(), Program::of::<KnowsGold>(), Program::of::<Gold>()];
    assert_eq!(in_two_steps(programs, "migrates version 1").await, "3 Gold");
}

card!(Renamed, #[persistent(version = 2, renamed(balance = cents))] { balance: u64 }, |card, ctx| card.balance += 1);
card!(Removed, #[persistent(version = 2, removed(tier))] { cents: u64 }, |card, ctx| card.cents += 1);

#[tokio::test]
async fn a_renamed_or_removed_field() {
    let renames = (Program::of::<First>(), Program::of::<Renamed>(), "renames `cents`");
    let removes = (Program::of::<Basic>(), Program::of::<Removed>(), "removes `tier`");
    for (old, new, edit) in [renames, removes] {
        verdict(&old, &new, OneWay, edit);
        let test = Test::start(&old).await;
        assert_eq!(test.change_with(&new).await.unwrap(), "2");
        assert!(test.change_with(&old).await.is_err());
    }
}

#[message(name = "recipe.Credit")]
struct Credit {
    cents: u64,
}

#[message(name = "recipe.Credit")]
struct OldCredit {
    cents: u64,
}

#[message(name = "recipe.Credit", version = 2)]
struct NewCredit {
    euros: u64,
}

card!(
    Credits, #[persistent] { cents: u64 }, |card, ctx| ctx.remind("credit", When::after(HOUR), Credit { cents: 5 }),
    #[handler]
    fn credit(&mut self, credit: Credit) {
        self.cents += credit.cents;
    }
);

#[tokio::test]
async fn a_new_handler() {
    let (old, new) = (Program::of::<First>(), Program::of::<Credits>());
    verdict(&old, &new, Reversible, "it now handles `recipe.Credit`");
    let test = Test::start(&new).await;
    assert_eq!(test.change_with(&old).await.unwrap(), "1");
    let stuck = test.cluster.try_advance(2 * HOUR).await.unwrap_err();
    assert!(stuck.to_string().contains("has no handler for `recipe.Credit` of version 1"), "{stuck}");
    test.cluster.deploy(new).await.unwrap();
    test.cluster.advance(Duration::from_secs(1)).await;
    assert_eq!(test.card.ask(Show).await.unwrap(), "6");
}

#[tokio::test]
async fn a_new_entity_type() {
    let (old, new) = (Program::default().without::<First>(), Program::of::<First>());
    verdict(&old, &new, Reversible, "it is new");
    let cluster = TestCluster::start().program(old.clone()).await;
    cluster.entities::<First>("card").await;
    cluster.deploy(new.clone()).await.unwrap();
    let card = cluster.entities::<First>("card").await.entity("ann");
    card.ask(Change).await.unwrap();
    let test = Test { cluster, card };
    assert!(test.change_with(&old).await.is_err());
    finding_about(test.cluster.node(), Status::Degraded, FindingKind::TypeWithoutNode, &["`card`"]).await;
    assert_eq!(test.change_with(&new).await.unwrap(), "2");
    all_is_well(test.cluster.node()).await;
}

/// Defines a card that handles both versions of the credit, and plans this one.
macro_rules! card_with_both {
    ($card:ident, $credit:expr) => {
        card!(
            $card, #[persistent] { cents: u64 }, |card, ctx| ctx.remind("next", When::after(HOUR), $credit),
            #[handler]
            fn old_credit(&mut self, credit: OldCredit) {
                self.cents += credit.cents;
            }

            #[handler]
            fn credit(&mut self, credit: NewCredit) {
                self.cents += 100 * credit.euros;
            }
        );
    };
}

card_with_both!(HandlesBoth, OldCredit { cents: 20 });
card_with_both!(SendsNew, NewCredit { euros: 1 });

#[tokio::test]
async fn a_new_version_of_a_message() {
    let [first, handles, sends] = [Program::of::<Credits>(), Program::of::<HandlesBoth>(), Program::of::<SendsNew>()];
    verdict(&first, &handles, TwoDeploys, "`recipe.Credit` has version 2");
    assert_eq!(handles.contract().verdicts_to(&sends.contract()), []);
    let test = Test::start(&first).await;
    // Each program handles what its successor and its predecessor have stored, although the Rust type has another name.
    for (plans, fires, cents) in [(&handles, &first, "25"), (&first, &handles, "30"), (&sends, &handles, "130")] {
        test.change_with(plans).await.unwrap();
        test.cluster.deploy(fires.clone()).await.unwrap();
        test.cluster.advance(HOUR).await;
        assert_eq!(test.card.ask(Show).await.unwrap(), cents);
    }
}

struct Stateless;

#[actor(name = "recipe.Card")]
impl Stateless {
    fn new(_: EntityId) -> Self {
        Self
    }

    #[handler]
    fn change(&mut self, _: Change) {}

    #[handler]
    fn show(&self, _: Show) -> String {
        String::new()
    }
}

#[tokio::test]
async fn a_singleton_that_gains_state_needs_another_name() {
    let (old, new) = (Program::of::<Stateless>(), Program::of::<First>());
    verdict(&old, &new, Reversible, "start that under another name");
    let cluster = TestCluster::start().program(old).await;
    cluster.singleton::<Stateless>("card").await;
    let error = cluster.deploy(new).await.unwrap_err();
    assert!(error.to_string().contains("start it under another name"), "{error}");
}
