//! The table of types in the guide. Each type is stored and sent as it is, and with `self_describing`.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::net::IpAddr;

use casty::SelfDescribing;
use casty::prelude::*;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tempfile::TempDir;

use super::{alone, refusal};

fn parse<T: std::str::FromStr<Err: Debug>>(text: &str) -> T {
    text.parse().unwrap()
}

/// Has an address, which has another form in readable formats.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Host {
    address: IpAddr,
    id: uuid::Uuid,
}

fn host() -> Host {
    Host { address: parse("2001:db8::1"), id: uuid::Uuid::from_u128(7) }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Tag {
    Remote(Host),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type", content = "value")]
enum Content {
    Cents(u64),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Untagged {
    Number(u64),
    Remote(Host),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Flatten {
    port: u16,
    #[serde(flatten)]
    host: Host,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Plain {
    #[serde(skip)]
    cache: u8,
    #[serde(alias = "customer")]
    holder: String,
    #[serde(default)]
    limit: u64,
    #[serde(with = "chrono::serde::ts_seconds")]
    since: chrono::DateTime<chrono::Utc>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct SkipIf {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    floor: Option<u8>,
    city: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Skip {
    #[serde(skip)]
    _Draft,
    Open,
    Paid,
}

/// Defines an enum with one variant for each row, and the rows: the value, and whether it works as it is.
macro_rules! table {
    ($($name:ident: $type:ty = $value:expr, $works:literal;)*) => {
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
        enum Row {
            $($name($type),)*
        }

        fn rows() -> Vec<(&'static str, Row, bool)> {
            vec![$((stringify!($name), Row::$name($value), $works),)*]
        }

        #[test]
        fn the_json_form_of_each_type_stays() {
            $(has_the_same_json::<$type>($value);)*
        }
    };
}

table! {
    Json: serde_json::Value = json!({"a": [1, -2, 0.5, null, {"b": true}], "c": "d"}), false;
    Null: Option<serde_json::Value> = Some(json!(null)), false;
    Chrono: (chrono::NaiveDate, chrono::DateTime<chrono::Utc>, chrono::TimeDelta) =
        (parse("2026-01-31"), parse("2026-01-31T08:00:00.5Z"), chrono::TimeDelta::seconds(-3)), true;
    Jiff: (jiff::civil::Date, jiff::Timestamp, jiff::SignedDuration) =
        (parse("2026-01-31"), parse("2026-01-31T08:00:00Z"), parse("PT2H")), true;
    Time: (time::Date, time::OffsetDateTime) = (time::Date::MAX, time::OffsetDateTime::UNIX_EPOCH), true;
    Uuid: uuid::Uuid = uuid::Uuid::from_u128(u128::MAX - 1), true;
    Decimal: rust_decimal::Decimal = parse("-19.990"), false;
    Url: url::Url = parse("https://example.org/a?b=c"), true;
    IndexMap: indexmap::IndexMap<String, u8> = [("b".to_owned(), 1), ("a".to_owned(), 2)].into(), true;
    Bytes: bytes::Bytes = bytes::Bytes::from_static(b"\x00\xff"), true;
    Address: BTreeMap<IpAddr, u8> = [(parse("192.0.2.7"), 1)].into(), true;
    Large: (i128, u128) = (i128::MIN, u128::MAX), true;
    Tag: Tag = Tag::Remote(host()), false;
    Content: Content = Content::Cents(5), false;
    Untagged: Untagged = Untagged::Remote(host()), false;
    Flatten: Flatten = Flatten { port: 80, host: host() }, false;
    Plain: Plain = Plain { cache: 0, holder: "a".to_owned(), limit: 5, since: parse("2026-01-31T08:00:00Z") }, true;
    SkipIf: SkipIf = SkipIf { floor: None, city: "Porto".to_owned() }, false;
    Skip: Skip = Skip::Open, false;
}

fn has_the_same_json<T: Serialize + DeserializeOwned>(value: T) {
    let json = serde_json::to_string(&value).unwrap();
    assert_eq!(serde_json::to_string(&SelfDescribing(value)).unwrap(), json);
    serde_json::from_str::<SelfDescribing<T>>(&json).unwrap();
}

fn row(index: usize) -> Row {
    rows().swap_remove(index).1
}

/// Defines entities that store and send rows, with these attributes on fields and arguments on messages.
macro_rules! entities {
    ($module:ident, [$($field:meta)?], [$($message:tt)*]) => {
        mod $module {
            use super::*;

            #[persistent]
            pub(super) struct Shelf {
                $(#[$field])?
                row: Option<Row>,
                writes: u8,
            }

            #[actor]
            impl Shelf {
                fn new(_: EntityId) -> Self {
                    Self { row: None, writes: 0 }
                }

                #[message]
                fn store(&mut self, index: usize) {
                    (self.row, self.writes) = (Some(row(index)), self.writes + 1);
                }

                #[message]
                fn receive(&mut self, index: usize, $(#[$field])? sent: Row) -> bool {
                    self.writes += 1;
                    sent == row(index)
                }

                #[message($($message)*)]
                fn reply(&mut self, index: usize) -> Row {
                    self.writes += 1;
                    row(index)
                }

                #[message]
                fn holds(&self, index: usize) -> (bool, u8) {
                    (self.row == Some(row(index)), self.writes)
                }
            }

            #[message($($message)*)]
            pub(super) struct Entered(Row);

            #[persistent(events = Entered)]
            pub(super) struct Book {
                rows: Vec<String>,
            }

            impl EventSourced for Book {
                fn apply(&mut self, Entered(row): Entered) {
                    self.rows.push(format!("{row:?}"));
                }
            }

            #[actor]
            impl Book {
                fn new(_: EntityId) -> Self {
                    Self { rows: Vec::new() }
                }

                #[message]
                fn enter(&mut self, index: usize, ctx: &mut Ctx<Self>) {
                    ctx.emit(self, Entered(row(index)));
                }

                #[message]
                fn rows(&self) -> Vec<String> {
                    self.rows.clone()
                }
            }

            /// Checks each row as state, event, message and reply, through a restart. `works` receives whether it works as it is.
            pub(super) async fn check(works: fn(bool) -> bool) {
                let folder = TempDir::new().unwrap();
                for is_restarted in [false, true] {
                    let node = alone(&folder).await;
                    let shelves = node.entities::<Shelf>("shelf").start().await.unwrap();
                    let books = node.entities::<Book>("book").start().await.unwrap();
                    for (index, (name, row, as_it_is)) in rows().into_iter().enumerate() {
                        let (shelf, book, works) = (shelves.entity(name), books.entity(name), works(as_it_is));
                        if !is_restarted {
                            let results = [
                                shelf.store(index).await.map(|()| true),
                                shelf.receive(index, row.clone()).await,
                                shelf.reply(index).await.map(|reply| reply == row),
                                // The first write stores a snapshot, and the second one its event.
                                book.enter(index).await.map(|()| true),
                                book.enter(index).await.map(|()| true),
                            ];
                            for result in results {
                                match works {
                                    true => assert_eq!(result, Ok(true), "{name}"),
                                    false => assert!(refusal(result).contains("self_describing"), "{name}"),
                                }
                            }
                        }
                        assert_eq!(shelf.holds(index).await, Ok((works, 3 * u8::from(works))), "{name}");
                        assert_eq!(book.rows().await, Ok(vec![format!("{row:?}"); 2 * usize::from(works)]), "{name}");
                    }
                    node.shutdown().await;
                }
            }
        }
    };
}

entities!(plain, [], []);
entities!(described, [self_describing], [self_describing]);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_type_works_as_it_is_or_is_refused_before_anything_is_stored() {
    plain::check(|as_it_is| as_it_is).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_type_works_if_it_describes_itself() {
    described::check(|_| true).await;
}

#[test]
fn a_message_that_describes_itself_keeps_its_json_form() {
    #[message(self_describing)]
    #[derive(Debug, PartialEq)]
    #[serde(tag = "type", rename_all = "snake_case")]
    enum Command {
        Note {
            #[serde(default, skip_serializing_if = "Option::is_none")]
            author: Option<String>,
            #[self_describing]
            data: serde_json::Value,
        },
    }

    let (command, json) = (Command::Note { author: None, data: json!([1]) }, r#"{"type":"note","data":[1]}"#);
    assert_eq!(serde_json::to_string(&command).unwrap(), json);
    assert_eq!(serde_json::from_str::<Command>(json).unwrap(), command);
}
