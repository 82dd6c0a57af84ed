//! Changes the maps of shelves, and looks shelves up in their indexes.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::TryStreamExt;
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::time::sleep;

use super::Witness;
use super::baskets::Baskets;
use super::objects::basket::{indexed, plain};
use super::objects::shelf::{Audit, SHELVES, SetMark, Shuffle, Undone, tags, v1, v2, v3};
use super::progress::finished;
use crate::actor::AskError;
use crate::base::BoxError;
use crate::entity::{Entities, EntityTypeError, Entry};
use crate::node::Node;
use crate::testkit::Program;

/// The number of shelves that change all the time.
const BUSY: u64 = 8;

/// The pauses between two steps of a client, in milliseconds.
const PAUSE_MS: Range<u64> = 0..300;

/// The number of changes that a client sends at once, so that handlers read what is not committed yet.
const BURST: usize = 3;

const WRITE_TIMEOUT: Duration = Duration::from_secs(3);

/// The shelves that got their mark once, and are never changed again. All clones share them.
#[derive(Clone, Default)]
pub(in crate::testkit) struct Shelves(Arc<Mutex<BTreeSet<Entry<i64>>>>);

type Type = Entities<v3::Shelf>;

impl Shelves {
    /// Returns the programs in the order in which they run. The last one also runs alone.
    pub(in crate::testkit) fn programs() -> [Program; 5] {
        let first = Program::of::<v1::Shelf>().and::<indexed::Badge>();
        let second = Program::of::<v2::Shelf>().and::<plain::Badge>();
        [first.clone(), second.clone(), first, second, Program::of::<v3::Shelf>().and::<indexed::Badge>()]
    }

    /// Starts the entity types on a node.
    pub(in crate::testkit) async fn start_types(node: Arc<Node>) -> Result<(), EntityTypeError> {
        start(&node).await?;
        Baskets::start(&node).await.map(drop)
    }

    /// Changes shelves and looks them up through the node of the client, until the faults and the last rollout have ended.
    pub(in crate::testkit) async fn run(self, mut client: impl Witness) {
        let Ok(shelves) = start(client.node()).await else { return };
        let Ok(baskets) = Baskets::start(client.node()).await else { return };
        let mut added = 0;
        while client.goes_on() {
            match client.random(0..8) {
                0 => {
                    added += 1;
                    self.add(&shelves, format!("still-{}-{added}", client.number()), &mut client).await;
                }
                1 => self.look_up(&shelves, &mut client).await,
                2 | 3 => baskets.change(&mut client).await,
                _ => shuffle(&shelves, &mut client).await,
            }
            sleep(Duration::from_millis(client.random(PAUSE_MS))).await;
        }
    }

    async fn add(&self, shelves: &Type, id: String, client: &mut impl Witness) {
        // A shelf with the mark 0 would be unchanged, and so not be stored.
        let value = 2 * client.random(0..40) as i64 - 39;
        if shelves.entity(id.as_str()).ask(SetMark(value)).timeout(WRITE_TIMEOUT).await.is_ok() {
            self.0.lock().insert(Entry { value, id: id.into() });
        }
    }

    /// Checks that a look-up has each shelf that was added before it, once and in order, or fails.
    async fn look_up(&self, shelves: &Type, client: &mut impl Witness) {
        let from = client.random(0..60) as i64 - 50;
        let mut expected = self.0.lock().clone();
        expected.retain(|entry| entry.value >= from);
        let index = if client.random(0..2) == 0 { v3::Shelf::BY_MARK } else { v3::Shelf::BY_TAG };
        let is_reversed = client.random(0..2) == 0;
        let look_up =
            || if is_reversed { shelves.index(index).range(from..).rev() } else { shelves.index(index).range(from..) };
        // Two pages, of which the first is short.
        let Ok(mut found) = look_up().limit(3).all().await else { return };
        if let Some(last) = found.get(2) {
            let Ok(rest) = look_up().after(last).all().await else { return };
            found.extend(rest);
        }
        if is_reversed {
            found.reverse();
        }
        let promise = "a look-up has each unchanged entity once and in order";
        if !found.is_sorted_by(|one, next| one < next) {
            client.violates(promise, format!("{index:?} has {found:?}"));
        }
        // A loss or a restore may have taken shelves whose marks were answered.
        if client.may_miss_writes() || client.is_restored() {
            return;
        }
        if let Some(missing) = expected.iter().find(|entry| found.binary_search(entry).is_err()) {
            client.violates(promise, format!("{index:?} lacks {missing:?}"));
        }
    }

    /// Checks after the faults that all maps equal their copies, and that the indexes have what the shelves report.
    pub(in crate::testkit) async fn check(client: impl Witness) -> Result<(), String> {
        let shelves = start(client.node()).await.map_err(|error| error.to_string())?;
        // A late write may still arrive, and an index may still be built.
        finished(&client, &shelves, || compare_indexes(&shelves)).await?;
        let baskets = Baskets::start(client.node()).await.map_err(|error| error.to_string())?;
        finished(&client, &shelves, || baskets.compare_index()).await
    }

    /// Checks that the replicas of the client's node lose the rows of all dropped maps.
    pub(in crate::testkit) async fn check_swept(client: impl Witness) -> Result<(), String> {
        let shelves = start(client.node()).await.map_err(|error| error.to_string())?;
        let look = || async { Ok(client.node().entries_of_maps()?.map(drop).ok_or("a dropped map is not swept")?) };
        finished(&client, &shelves, look).await
    }
}

async fn shuffle(shelves: &Type, client: &mut impl Witness) {
    let shelf = shelves.entity(format!("busy-{}", client.random(0..BUSY)));
    let asks =
        [(); BURST].map(|()| shelf.ask(Shuffle(client.random(0..u64::MAX))).timeout(WRITE_TIMEOUT).into_future());
    for reply in join_all(asks).await {
        if let Err(AskError::Handler(Undone::Differs(how))) = reply {
            client.violates("a map behaves like a `BTreeMap`", format!("{}: {how}", shelf.id()));
        }
    }
}

async fn compare_indexes(shelves: &Type) -> Result<(), BoxError> {
    let mut marks = BTreeSet::new();
    let mut all_tags = BTreeSet::new();
    for id in shelves.ids("").try_collect::<Vec<_>>().await? {
        let (mark, left) = shelves.ask(id.clone(), Audit).await.map_err(|error| format!("{id}: {error:?}"))?;
        all_tags.extend(tags(mark, left).map(|value| Entry { value, id: id.clone() }));
        marks.insert(Entry { value: mark, id });
    }
    for (index, expected) in [(v3::Shelf::BY_MARK, marks), (v3::Shelf::BY_TAG, all_tags)] {
        let found = shelves.index(index).all().await?;
        if !found.iter().eq(&expected) || shelves.index(index).count().await? != expected.len() {
            return Err(format!("{index:?} has {found:?} instead of {expected:?}").into());
        }
    }
    Ok(())
}

pub(super) async fn start(node: &Node) -> Result<Type, EntityTypeError> {
    node.entities(SHELVES).shards(8).start().await
}
