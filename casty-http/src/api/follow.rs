//! The routes that follow a map: where they start, and their entries as JSON.

use std::convert::Infallible;

use casty::AskError;
use casty::actor::WireReply;
use casty::data::{Cursor, Followed, Page};
use http::request::Parts;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::events::Event;
use super::finite::to_json;
use super::route::{Answer, Schemas};
use super::routes::Json;
use crate::body::{invalid, parse_query};
use crate::problem::Problem;

pub(super) const LAST_EVENT_ID: &str = "Last-Event-ID";

#[derive(Deserialize)]
struct Query {
    #[serde(default)]
    from: String,
}

/// Returns the cursor at which a request starts.
pub(super) fn cursor(head: &Parts) -> Result<Cursor, Problem> {
    let parse = |part, text: &str| {
        let remedy = "send the id of an earlier event unchanged, or a key such as 0";
        text.parse().map_err(|_| invalid(part, "it is not a cursor", remedy))
    };
    // A browser that reconnects repeats its first URL, so the header is newer than the query.
    if let Some(header) = head.headers.get(LAST_EVENT_ID).filter(|header| !header.is_empty()) {
        return parse("the header `Last-Event-ID`", header.to_str().unwrap_or_default());
    }
    let Query { from } = parse_query(head.uri.query().unwrap_or_default())?;
    if from.is_empty() { Ok(Cursor::START) } else { parse("the parameter `from`", &from) }
}

/// The return type of a handler that can be [followed](super::Routes::follow) over HTTP: a `Page<V>` or a
/// `Result<Page<V>, E>`, where `V` and `E` implement `Serialize` and [`JsonSchema`]. This trait is sealed.
#[diagnostic::on_unimplemented(
    message = "the entries of `{Self}` cannot be sent as JSON",
    note = "return a `casty::data::Page`, and put `#[message]` and `#[derive(schemars::JsonSchema)]` on each of your types in it"
)]
pub trait JsonPage<V, E>: WireReply + JsonEntries<V, E> {}

#[diagnostic::do_not_recommend]
impl<V, E, R: WireReply + JsonEntries<V, E>> JsonPage<V, E> for R {}

/// The private part of [`JsonPage`].
pub trait JsonEntries<V, E> {
    fn event(item: Result<Followed<V>, AskError<E>>) -> Event;

    fn schemas() -> Schemas;
}

impl<V: Serialize + JsonSchema> JsonEntries<V, Infallible> for Page<V> {
    fn event(item: Result<Followed<V>, AskError>) -> Event {
        item.map_or_else(|failure| Event::Answer(Answer::Failure(failure)), event_of)
    }

    fn schemas() -> Schemas {
        Schemas::of::<(), (u64, V)>()
    }
}

impl<V: Serialize + JsonSchema, E: Serialize + JsonSchema + Send + 'static> JsonEntries<V, E> for Result<Page<V>, E> {
    fn event(item: Result<Followed<V>, AskError<E>>) -> Event {
        item.map_or_else(|error| Event::Answer(<Result<(), E> as Json<(), E>>::answer(Err(error))), event_of)
    }

    fn schemas() -> Schemas {
        Schemas::of::<(), (u64, V)>().with_error::<E>()
    }
}

fn event_of<V: Serialize>(item: Followed<V>) -> Event {
    match item {
        Followed::Entry { key, value, cursor } => Event::Entry(cursor, Answer::Reply(to_json(&(key, value)))),
        Followed::Gap { cursor } => Event::Jump("gap", cursor),
        Followed::Reset { cursor } => Event::Jump("reset", cursor),
    }
}
