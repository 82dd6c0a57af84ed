//! The export of an earlier version is imported as if its stored state were loaded.

use casty::data::Map;
use casty::monitor::JsonLines;
use casty::prelude::*;
use casty::state::OldState;
use casty::testkit::{Program, TestCluster};

use crate::repairs::{check, export, import};

#[message(name = "data.Describe")]
struct Describe;

mod first {
    use super::*;

    #[persistent(maps(bookings, visits))]
    pub(super) struct Till {
        euros: (u64, std::net::IpAddr),
        holder: String,
        fax: u64,
        pin: u16,
        bookings: Map<u64, u32>,
        visits: Map<u64, u8>,
    }

    #[actor(name = "data.Till")]
    impl Till {
        fn new(_: EntityId) -> Self {
            let euros = (7, [10, 0, 0, 1].into());
            Self { euros, holder: "Ann".to_owned(), fax: 1, pin: 1_234, bookings: Map::new(), visits: Map::new() }
        }

        #[handler]
        fn describe(&mut self, _: Describe) -> String {
            self.bookings.push(3);
            self.visits.push(1);
            String::new()
        }
    }
}

mod third {
    use super::*;

    fn to_cents(old: &mut OldState) -> Result<(), BoxError> {
        let (euros, _): (u64, std::net::IpAddr) = old.take("euros")?;
        old.put("cents", &(100 * euros))?;
        Ok(())
    }

    fn in_cents(euros: u32) -> u64 {
        100 * u64::from(euros)
    }

    fn greeting() -> String {
        "hello".to_owned()
    }

    fn first_notes() -> Map<u8, String> {
        let mut notes = Map::new();
        notes.insert(1, "new".to_owned());
        notes
    }

    #[persistent(
        version = 3,
        migrate(1 = to_cents),
        renamed(owner = holder, lines = bookings),
        removed(fax, visits),
        default(note = greeting, notes = first_notes),
        maps(lines(1 = in_cents), notes)
    )]
    #[derive(Default)]
    pub(super) struct Till {
        cents: u64,
        owner: String,
        note: String,
        pin: u16,
        lines: Map<u64, u64>,
        notes: Map<u8, String>,
    }

    #[actor(name = "data.Till")]
    impl Till {
        fn new(_: EntityId) -> Self {
            Self::default()
        }

        #[handler]
        fn describe(&mut self, _: Describe) -> String {
            let Self { cents, owner, note, pin, lines, notes } = self;
            format!(
                "{cents} {owner} {note} {pin} {:?} {:?}",
                Vec::from_iter(lines.iter()),
                Vec::from_iter(notes.iter())
            )
        }
    }
}

#[tokio::test]
async fn an_earlier_export_passes_through_migrations_renames_defaults_and_conversions() {
    let cluster = TestCluster::start().program(Program::of::<first::Till>()).await;
    let tills = cluster.entities::<first::Till>("till").await;
    tills.ask("a", Describe).await.unwrap();
    let first = JsonLines::of::<first::Till>("till");
    let text = export(&cluster, &first).await;
    let without_pin = export(&cluster, &first.clone().only(|field| field != "pin")).await;
    let without_euros = export(&cluster, &first.only(|field| field != "euros")).await;
    cluster.deploy(Program::of::<third::Till>()).await.unwrap();
    let lines = JsonLines::of::<third::Till>("till");

    let checked = check(&cluster, &lines, &without_pin, 1).await;
    assert_eq!((checked.error, checked.diffs, checked.kept), (None, Vec::new(), ["pin".to_owned()].into()));
    let reversed: String = text.split_inclusive('\n').rev().collect();
    assert_eq!(import(&cluster, &lines, &reversed.replace(r#""id":"a""#, r#""id":"b""#)).await.error, None);
    for id in ["a", "b"] {
        assert_eq!(tills.ask(id, Describe).await.unwrap(), r#"700 Ann hello 1234 [(0, 300)] [(1, "new")]"#);
    }

    for (lines, wrong, cause) in [
        (lines.clone(), without_euros, "the line lacks its hidden values"),
        (lines.clone(), text.replace("10.0.0.1", "ten"), "cannot take `euros`"),
        (lines.clone(), text.replace(r#""value":3"#, r#""value":-3"#), "cannot be converted"),
        (lines.in_parts(), text, "add the `version` to each entry"),
    ] {
        let error = import(&cluster, &lines, &wrong).await.error.unwrap();
        assert!(error.cause.contains(cause), "{cause}: {error}");
    }
}

/// Version 1 has stored a card as a pair, and its export has not shown the PIN.
mod safe {
    use super::*;

    #[message]
    #[derive(Default)]
    struct Card {
        holder: String,
        #[serde(serialize_with = "casty::state::hidden")]
        pin: String,
    }

    fn to_card((holder, pin): (String, String)) -> Card {
        Card { holder, pin: pin.to_uppercase() }
    }

    fn migrate(old: &mut OldState) -> Result<(), BoxError> {
        let card = to_card(old.take("card")?);
        Ok(old.put("card", &card)?)
    }

    #[persistent(version = 2, migrate(1 = migrate), maps(spare(1 = to_card)))]
    #[derive(Default)]
    pub(super) struct Safe {
        card: Card,
        door: String,
        spare: Map<u8, Card>,
    }

    #[actor(name = "data.Safe")]
    impl Safe {
        fn new(_: EntityId) -> Self {
            Self::default()
        }

        #[handler]
        fn describe(&mut self, _: Describe) -> String {
            format!("{} {} {}", self.door, self.card.pin, self.spare.get(1).unwrap_or_default().pin)
        }
    }
}

#[tokio::test]
async fn no_migration_or_conversion_makes_a_hidden_part_from_the_placeholder() {
    let cluster = TestCluster::start().await;
    let safes = cluster.entities::<safe::Safe>("safe").await;
    let lines = JsonLines::of::<safe::Safe>("safe");
    let text = concat!(
        r#"{"type":"safe","id":"a","version":1,"fields":{"card":["Ann","one"],"door":"hidden"},"maps":{"spare":{}}}"#,
        "\n",
        r#"{"type":"safe","id":"a","map":"spare","key":1,"value":["Bob","two"]}"#,
    );
    assert_eq!(import(&cluster, &lines, text).await.error, None);
    for (pin, line) in [("one", 1), ("two", 2)] {
        let error = import(&cluster, &lines, &text.replace(pin, "hidden")).await.error.unwrap();
        assert!(error.line == line && error.cause.contains("may end up in a hidden part"), "{error}");
    }
    assert_eq!(safes.ask("a", Describe).await.unwrap(), "hidden ONE TWO");
}
