//! A page of the entities that an index has under a value.

use std::fmt::Write;

use casty::data::{Entry, LookUp, SortKey};
use casty::durable::ScanError;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, stream};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};

use super::route::{Answer, Ask, Message, Route};
use crate::body::{invalid, parse_query};
use crate::problem::Problem;

/// The items of a page, if the request has no `limit`.
const PAGE_ITEMS: usize = 20;

/// The highest `limit`.
const PAGE_ITEMS_MAX: usize = 1_000;

/// A page ends with the item that takes its replies beyond this size.
const FOUND_BYTES_MAX: usize = 4 << 20;

/// How many entities are asked at a time.
const ASKED_AT_ONCE: usize = 16;

/// Parses the value in a path and the cursor, and looks up the ids of a page and one more.
pub(super) type Search = dyn Fn(&str, &Paging) -> Result<Found, Problem> + Send + Sync;

/// Each id has the cursor that continues after it.
type Found = BoxFuture<'static, Result<Vec<(String, String)>, ScanError>>;

/// The parameters that choose a page.
#[derive(Deserialize, JsonSchema)]
pub(super) struct Paging {
    /// The most items in the page. Default: 20.
    #[schemars(range(min = 1, max = PAGE_ITEMS_MAX))]
    limit: Option<usize>,
    /// Whether the highest value comes first.
    #[serde(default)]
    reverse: bool,
    /// The `next` of the previous page.
    after: Option<String>,
}

#[derive(Serialize)]
struct Page {
    items: Vec<Item>,
    next: Option<String>,
}

#[derive(Serialize)]
struct Item {
    id: String,
    reply: Box<RawValue>,
}

impl Paging {
    fn limit(&self) -> usize {
        self.limit.unwrap_or(PAGE_ITEMS)
    }

    pub(super) fn look_up<A: 'static, T>(&self, mut look_up: LookUp<A, T>) -> Result<Found, Problem>
    where
        T: SortKey + Serialize + DeserializeOwned + Send + 'static,
    {
        if self.reverse {
            look_up = look_up.rev();
        }
        if let Some(cursor) = &self.after {
            let entry = from_hex(cursor).and_then(|json| serde_json::from_slice(&json).ok());
            look_up = look_up
                .after(&entry.ok_or_else(|| invalid("`after`", "it is no cursor", "send the `next` of a page"))?);
        }
        // A sort key is plain data, so it has a JSON form.
        let found = |entry: Entry<T>| (entry.id.to_string(), to_hex(&serde_json::to_vec(&entry).unwrap_or_default()));
        Ok(look_up.limit(self.limit() + 1).all().map(move |all| Ok(all?.into_iter().map(found).collect())).boxed())
    }
}

/// Parses the value in a path like a parameter of a query.
pub(super) fn value_in_path<T: DeserializeOwned>(text: &str) -> Result<T, Problem> {
    #[derive(Deserialize)]
    struct Query<T> {
        value: T,
    }
    let query = parse_query::<Query<T>>(&format!("value={}", utf8_percent_encode(text, NON_ALPHANUMERIC)));
    query
        .map(|query| query.value)
        .map_err(|_| invalid("the path", "it has no value of the index", "see `openapi.json`"))
}

/// Returns the page that a request asks for. It fails as a whole if one entity does.
pub(super) async fn page(
    route: &Route,
    search: &Search,
    ask: &Ask,
    value: &str,
    query: &str,
    message: Message<'_>,
) -> Result<Answer, Problem> {
    let paging: Paging = parse_query(query)?;
    if !(1..=PAGE_ITEMS_MAX).contains(&paging.limit()) {
        return Err(invalid("`limit`", format_args!("it is not from 1 to {PAGE_ITEMS_MAX}"), "correct it"));
    }
    // A wrong message is refused also if nothing is found. An ask that is never polled is not sent.
    drop(ask(value, None, message)?);
    let found = match search(value, &paging)?.await {
        Ok(found) => found,
        Err(failure) => return Ok(Answer::NotScanned(failure)),
    };
    let asks = found.iter().take(paging.limit()).map(|(id, _)| ask(id, None, message));
    let mut answers = stream::iter(asks.collect::<Result<Vec<_>, _>>()?).buffered(ASKED_AT_ONCE).boxed();
    let mut items = Vec::new();
    let mut bytes = 0;
    while bytes < FOUND_BYTES_MAX
        && let Some(answer) = answers.next().await
    {
        let reply = route.reply(answer)?;
        bytes += reply.get().len();
        items.push(Item { id: found[items.len()].0.clone(), reply });
    }
    let next = (items.len() < found.len()).then(|| found[items.len() - 1].1.clone());
    Ok(Answer::Reply(to_raw_value(&Page { items, next })))
}

fn to_hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut hex, byte| {
        _ = write!(hex, "{byte:02x}");
        hex
    })
}

fn from_hex(hex: &str) -> Option<Vec<u8>> {
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok()).collect()
}
