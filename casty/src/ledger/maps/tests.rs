use self::Event::*;
use super::*;
use crate::ledger::testing::{Input, Stage};
use crate::ledger::{Data, Fate};
use crate::state::map::{Map, MapField};
use crate::state::{Declared, IndexValues, Layout, SortKey};

static DECLARED: Declared =
    Declared { maps: &[MapOf { name: "items", key: <u8 as SortKey>::__describe, converted: &[] }], indexes: &[] };

/// An event in the life of an entity with one map.
#[derive(Clone, Debug)]
enum Event {
    Insert(u8, usize),
    Remove(u8),
    /// The result lists the keys, each of which is also read alone.
    Keys,
    /// Puts a new map into the field, and keeps the old one aside.
    Replace,
    /// Puts that map back.
    PutBack,
    Record,
    Delete,
    CommitOne,
    /// A new cell takes over, after the entity was deleted.
    Reload,
}

#[track_caller]
fn play(script: &[(Event, &str)]) {
    let mut stage = Stage::new();
    let load = |stage: &mut Stage| {
        stage.data = Some(Data::new(&mut stage.ledger, &DECLARED, &Layout::NONE, Vec::new(), Vec::new()));
    };
    load(&mut stage);
    let mut map = Map::<u8, String>::new();
    let mut aside = Map::new();
    for (position, (event, expected)) in script.iter().enumerate() {
        let mut result = String::new();
        match *event {
            Insert(key, bytes) => drop(map.insert(key, "x".repeat(bytes))),
            Remove(key) => drop(map.remove(key)),
            Keys => {
                let keys: Vec<_> = map.iter().map(|(key, _)| key).collect();
                assert!((0..9).all(|key| map.get(key).is_some() == keys.contains(&key)));
                result = format!("{keys:?}");
            }
            Replace => aside = std::mem::take(&mut map),
            PutBack => map = std::mem::take(&mut aside),
            Record => result = record(&mut stage, &mut map).unwrap_or_else(|why| format!("{why:?}")),
            Delete => {
                stage.data.as_mut().unwrap().delete(&stage.ledger).unwrap();
                map = Map::new();
                result = stage.record(Fate::Deleted, true);
            }
            CommitOne => result = stage.take(Input::CommitOne),
            Reload => {
                stage.play(&[(Input::Commit, ""), (Input::Fail, "")]);
                load(&mut stage);
            }
        }
        assert_eq!(result, *expected, "event {position}: {event:?}");
    }
}

fn record(stage: &mut Stage, map: &mut Map<u8, String>) -> Result<String, Unsealed> {
    let data = stage.data.as_mut().unwrap();
    let mut prepared = data.prepare(IndexValues::default(), &mut |visit| visit(map.raw_mut()), 1, Level::NEWEST)?;
    data.admit(&mut prepared, true, &stage.ledger)?;
    data.accept(prepared, Some(b"change"));
    Ok(stage.record(Fate::Stays, true))
}

#[test]
fn a_map_reads_the_same_however_many_of_its_records_are_committed() {
    play(&[
        (Insert(1, 1), ""),
        (Insert(2, 1), ""),
        (Record, "set 1/1, set 1/2"),
        (Remove(1), ""),
        (Insert(3, 1), ""),
        (Record, "unset 1/1, set 1/3"),
        (Keys, "[2, 3]"),
        (CommitOne, ""),
        (Keys, "[2, 3]"),
        (Insert(1, 1), ""),
        (Record, "set 1/1"),
        (CommitOne, ""),
        (Keys, "[1, 2, 3]"),
        (CommitOne, ""),
        (Keys, "[1, 2, 3]"),
    ]);
}

#[test]
fn a_new_map_gets_an_id_that_no_dropped_one_has() {
    play(&[
        (Insert(1, 1), ""),
        (Record, "set 1/1"),
        (Replace, ""),
        (Insert(2, 1), ""),
        (Record, "set 2/2, drop map 1"),
        (Keys, "[2]"),
        (Delete, "drop map 2"),
        (Reload, ""),
        (Insert(3, 1), ""),
        (Record, "set 3/3"),
        (Keys, "[3]"),
    ]);
}

#[test]
fn a_dropped_map_cannot_come_back() {
    play(&[
        (Insert(1, 1), ""),
        (Record, "set 1/1"),
        (Replace, ""),
        (Record, "drop map 1"),
        (PutBack, ""),
        (Record, "ForeignMap"),
    ]);
}

#[test]
fn maps_cannot_grow_beyond_their_limit() {
    play(&[(Insert(1, 1_000), ""), (Record, "Refused(TooLarge { what: Maps, bytes: 1005, max: 1000 })")]);
}

#[test]
#[should_panic(expected = "the rows of a map are left behind")]
fn the_check_finds_a_map_that_is_neither_kept_nor_dropped() {
    Maps::new(&mut Stage::new().ledger, DECLARED.maps, vec![1], Vec::new()).check(&MapChanges::default());
}
