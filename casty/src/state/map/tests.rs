//! Compares a map with a `BTreeMap`, while records take its changes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::base::BoxError;
use crate::base::RangeScan;

/// The rows of one map. Like a table on a disk, it keeps removed rows.
#[derive(Default)]
struct Table {
    rows: Mutex<Changes>,
    visited: AtomicUsize,
}

impl StoredEntries for Table {
    fn get(&self, _: u64, key: &[u8]) -> Result<Option<Bytes>, BoxError> {
        self.visited.fetch_add(1, Ordering::Relaxed);
        Ok(self.rows.lock().get(key).cloned().flatten())
    }

    fn scan(&self, _: u64, scan: &mut RangeScan) -> Result<(), BoxError> {
        let rows = self.rows.lock();
        let span = scan.next_layer();
        let rows = rows.range::<[u8], _>(span.bounds()).inspect(|_| _ = self.visited.fetch_add(1, Ordering::Relaxed));
        scan.offer_all(rows.map(|(key, entry)| (&**key, entry.as_deref())));
        Ok(())
    }
}

fn record<K, V>(map: &mut Map<K, V>, table: &Arc<Table>) {
    let changes = map.raw.seal(1, &(table.clone() as Arc<dyn StoredEntries>), 1);
    table.rows.lock().extend(changes);
}

#[test]
fn a_map_behaves_like_a_btree_map() {
    let mut rng = StdRng::seed_from_u64(1);
    let mut table = Arc::<Table>::default();
    let mut map = Map::<i16, u32>::new();
    let mut model = BTreeMap::new();
    for step in 0..30_000 {
        let [key, other] = [(); 2].map(|()| rng.random_range(-150..300));
        // The map grows and shrinks in turn.
        let inserts = if step / 3_000 % 2 == 0 { 60 } else { 15 };
        match rng.random_range(0..100) {
            draw if draw < inserts => assert_eq!(map.insert(key, step), model.insert(key, step)),
            ..70 => assert_eq!(map.remove(key), model.remove(&key)),
            70..80 => assert_eq!(map.pop_first(), model.pop_first()),
            80..90 => assert_eq!(map.update(key, |it| *it += 1), model.get_mut(&key).map(|it| *it += 1)),
            90 if step % 50 == 0 => {
                map.clear();
                model.clear();
                table = Arc::default();
            }
            _ => record(&mut map, &table),
        }
        assert_eq!((map.len(), map.get(other)), (model.len(), model.get(&other).copied()));
        assert_eq!(map.last(), model.last_key_value().map(|(key, value)| (*key, *value)));
        let mut range = map.range(key..=other);
        let mut expected = model.iter().filter(|(at, _)| (key..=other).contains(at)).map(|(key, it)| (*key, *it));
        for _ in 0..rng.random_range(0..60) {
            if rng.random() {
                assert_eq!(range.next(), expected.next());
            } else {
                assert_eq!(range.next_back(), expected.next_back());
            }
        }
    }
    while map.pop_first().is_some() {}
    assert_eq!(map.bytes(), 0);
}

#[test]
fn a_queue_reads_as_many_rows_after_ten_thousand_entries_as_after_ten() {
    let table = Arc::<Table>::default();
    let mut queue = Map::<u64, ()>::new();
    let mut visited = Vec::new();
    queue.extend((0..5).map(|key| (key, ())));
    for number in 0..10_000 {
        let before = table.visited.load(Ordering::Relaxed);
        assert_eq!((queue.push(()), queue.pop_first()), (number + 5, Some((number, ()))));
        record(&mut queue, &table);
        visited.push(table.visited.load(Ordering::Relaxed) - before);
    }
    assert!(visited[9_999] == visited[9] && visited[9] <= 4, "{} and {}", visited[9], visited[9_999]);
}

#[test]
fn push_uses_no_key_again_until_the_map_is_cleared() {
    let mut map = Map::<u64, char>::new();
    map.insert(7, 'a');
    map.remove(7);
    assert_eq!(map.push('b'), 8);
    map.clear();
    assert_eq!(map.push('c'), 0);
}

#[test]
fn a_prefix_is_the_first_part_of_a_tuple_or_the_beginning_of_a_text() {
    let mut pairs = Map::<(String, u8), ()>::new();
    let mut texts = Map::<String, ()>::new();
    for name in ["al", "ali", "alice", "am"] {
        pairs.extend([1, 255].map(|number| ((name.to_owned(), number), ())));
        texts.insert(name, ());
    }
    assert!(pairs.prefix("ali").map(|((_, number), ())| number).eq([1, 255]));
    assert!(texts.prefix("ali").rev().map(|(name, ())| name).eq(["alice", "ali"]));
    assert_eq!(texts.prefix("").count(), 4);
}
