//! Walks through the limits of `docs/limits.md` that a request to an entity can meet. Each gives the error that the page names, on the
//! node of the entity and on the others.

use std::collections::BTreeMap;
use std::time::Duration;

use casty::data::Map;
use casty::durable::{Key, When};
use casty::prelude::*;
use casty_tests::cluster::Cluster;

const TYPE: &str = "greedy";

/// The limits whose errors other tests show, because they need more than one request.
const ELSEWHERE: &[&str] = &[
    // `remote::bytes` and `tests/types`
    "VALUE_BYTES_MAX",
    "DECODE_BYTES_MAX",
    "ENCODE_BYTES_MAX",
    // `state::limits`
    "SNAPSHOT_BYTES_MAX",
    // `disks::faulty` and `tests/stores`
    "RESERVE",
    "PATIENCE",
];

#[message]
struct Hear(String);

#[persistent(maps(files), index(tags: u8 = Self::tags))]
#[derive(Default)]
struct Greedy {
    text: String,
    tags: u8,
    files: Map<String, String>,
}

fn text(bytes: usize) -> String {
    "x".repeat(bytes)
}

#[actor(name = "limits.Greedy", messages = "limits")]
impl Greedy {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    fn tags(&self) -> Vec<u8> {
        (0..self.tags).collect()
    }

    #[handler]
    fn hear(&mut self, Hear(text): Hear) {
        drop(text);
    }

    #[message]
    fn tell(&self, bytes: usize) -> String {
        text(bytes)
    }

    #[message]
    fn tell_once(&mut self, bytes: usize) -> String {
        text(bytes)
    }

    #[message]
    fn exceed(&mut self, limit: String, ctx: &mut Ctx<Self>) {
        let later = When::after(Duration::from_secs(60));
        let other = ctx.entity::<Self>(TYPE, "other");
        match &*limit {
            "EFFECT_BYTES_MAX" => self.text = text(3 << 20),
            "SORT_KEY_BYTES_MAX" => drop(self.files.insert(text(513), String::new())),
            "MAP_VALUE_BYTES_MAX" => drop(self.files.insert(text(1), text(1 << 20))),
            "MAP_BYTES_MAX" => (1..4).for_each(|key| drop(self.files.insert(text(key), text(800_000)))),
            "INDEX_ENTRIES_MAX" => self.tags = 65,
            "REMINDERS_MAX" => (0..257).for_each(|name| ctx.remind(name.to_string(), later.clone(), Hear(text(0)))),
            "REMINDER_NAME_BYTES_MAX" => ctx.remind(text(129), later, Hear(text(0))),
            "REMINDER_BYTES_MAX" => ctx.remind("name", later, Hear(text(64 << 10))),
            "PERIOD_MIN" => ctx.remind("name", When::every(Duration::from_millis(999)), Hear(text(0))),
            "POST_BYTES_MAX" => ctx.post(&other, Hear(text(1 << 20))),
            "POSTS_MAX" => (0..6_145).for_each(|_| ctx.post(&other, Hear(text(0)))),
            other => panic!("no request exceeds `{other}`; add one, or name the test that does"),
        }
    }
}

/// Makes the request that exceeds a limit.
async fn exceed(limit: &str, all: &Entities<Greedy>) -> Result<(), AskError> {
    let ann = all.entity("ann");
    match limit {
        "MESSAGE_BYTES_MAX" => ann.ask(Hear(text(16 << 20))).await,
        "REPLY_BYTES_MAX" => ann.tell(16 << 20).await.map(drop),
        "ID_BYTES_MAX" => all.entity(text((3 << 20) + 1)).ask(Hear(text(0))).await,
        "OWNER_ID_BYTES_MAX" => all.keyed(text(1_025), "key").ask(Hear(text(0))).await,
        "KEY_BYTES_MAX" => all.keyed("ann", text(257)).ask(Hear(text(0))).await,
        "KEYED_REPLY_BYTES_MAX" => all.keyed("ann", "key").tell_once(64 << 10).await.map(drop),
        "KEEP_MAX" => all.keyed("ann", Key::new("key").keep(Duration::from_secs(31 * 86_400))).ask(Hear(text(0))).await,
        _ => ann.exceed(limit.to_owned()).await,
    }
}

/// Returns the limits at which the page promises a refusal, each with the variant of `AskError`.
fn refusals() -> BTreeMap<&'static str, &'static str> {
    let mut refusals = BTreeMap::new();
    let mut error = None;
    for row in include_str!("../../../../docs/limits.md").lines() {
        let Some((row, limit)) = row.strip_suffix(" --> |").and_then(|row| row.split_once("<!-- ")) else { continue };
        let effect = row.rsplit('|').next().unwrap().trim_start();
        if !effect.starts_with("The same") {
            error = effect.split("`AskError::").nth(1).and_then(|rest| rest.split('`').next());
        }
        // The other errors mean that the caller has waited in vain.
        if let Some(error @ ("TooLarge" | "TooDeep" | "Invalid" | "Unavailable")) = error {
            refusals.insert(limit.split(' ').next().unwrap(), error);
        }
    }
    refusals
}

#[tokio::test(start_paused = true)]
async fn each_limit_gives_the_error_of_its_row_and_only_a_state_makes_a_request_unavailable() {
    let mut refusals = refusals();
    assert!(ELSEWHERE.iter().all(|limit| refusals.remove(limit).is_some()));
    assert!(refusals.len() >= 18, "{refusals:?}");
    let cluster = Cluster::start_paused(3, |config| config).await;
    let mut nodes = Vec::new();
    for (_, node) in cluster.live() {
        nodes.push(node.entities::<Greedy>(TYPE).map_bytes_max(2 << 20).start().await.unwrap());
    }
    for (limit, expected) in refusals {
        for all in &nodes {
            let error = exceed(limit, all).await.unwrap_err();
            assert!(format!("{error:?}").starts_with(expected), "{limit}: {error:?}");
            // A request with fewer reminders or values in its entity would succeed.
            let depends_on_state = ["REMINDERS_MAX", "INDEX_ENTRIES_MAX"].contains(&limit);
            assert_eq!(error.http_status() == 503, depends_on_state, "{limit}: {error:?}");
        }
    }
    assert!(!nodes[0].exists("ann").await.unwrap(), "a refused request has stored something");
}
