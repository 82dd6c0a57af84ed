use self::Event::*;
use super::*;
use crate::base::Level;
use crate::codec::fields::{ChangeBytes, Fields, StateBytes};
use crate::ledger::testing::{Input, Stage};
use crate::ledger::{Data, Fate, Unsealed};
use crate::state::{IndexOf, Layout, SortKey};

static INDEXED: Declared =
    Declared { maps: &[], indexes: &[IndexOf { name: "tags", describe: <u8 as SortKey>::__describe }] };

/// An event in the life of an entity with one index. The numbers say how many values it has there.
#[derive(Clone, Debug)]
enum Event {
    /// A record with some fields.
    Change(u8),
    /// A record with the whole state.
    Store(u8),
    Rewrite(u8),
    Delete,
    /// All records are committed, and a program with these indexes loads the entity.
    Load(&'static Declared),
}

#[track_caller]
fn play(script: &[(Event, &str)]) {
    let mut stage = Stage::new();
    for (position, (event, expected)) in [(Load(&INDEXED), "")].iter().chain(script).enumerate() {
        let result = take(&mut stage, event).unwrap_or_else(|why| format!("{why:?}"));
        assert_eq!(result, *expected, "event {position}: {event:?}");
    }
}

fn take(stage: &mut Stage, event: &Event) -> Result<String, Unsealed> {
    let count = match *event {
        Load(declared) => {
            stage.play(&[(Input::Commit, ""), (Input::Fail, "")]);
            stage.data = Some(Data::new(&mut stage.ledger, declared, &Layout::NONE, Vec::new(), Vec::new()));
            return Ok(String::new());
        }
        Delete => {
            stage.data.as_mut().unwrap().delete(&stage.ledger)?;
            return Ok(stage.record(Fate::Deleted, true));
        }
        Change(count) | Store(count) | Rewrite(count) => count,
    };
    let data = stage.data.as_mut().unwrap();
    let values = IndexValues(vec![(0..count).map(|value| vec![value]).collect()]);
    let mut prepared = data.prepare(values, &mut |_| {}, 1, Level::NEWEST)?;
    data.admit(&mut prepared, true, &stage.ledger)?;
    let whole = ChangeBytes::Whole(StateBytes { version: 1, fields: Fields::from([("a", &b"x"[..])]) });
    match event {
        Rewrite(_) => data.accept_rewrite(prepared),
        Store(_) => data.accept(prepared, Some(&whole.encode().unwrap())),
        _ => data.accept(prepared, Some(&crate::codec::edits::whole_values(&Fields::from([("a", &b"y"[..])])))),
    }
    Ok(stage.record(Fate::Stays, true))
}

#[test]
fn the_values_are_written_when_they_change_or_with_a_whole_state() {
    play(&[
        (Change(1), "put Indexed"),
        (Change(1), ""),
        (Change(2), "put Indexed"),
        (Load(&INDEXED), ""),
        (Change(2), ""),
        (Store(2), "put Indexed"),
        (Rewrite(2), "put Indexed"),
    ]);
}

#[test]
fn a_delete_and_a_program_without_indexes_remove_the_values() {
    play(&[
        (Store(1), "put Indexed"),
        (Delete, "remove Indexed"),
        (Delete, ""),
        (Store(1), "put Indexed"),
        (Load(&Declared::NONE), ""),
        (Change(0), "remove Indexed"),
        (Change(0), ""),
    ]);
}

#[test]
fn too_many_values_are_refused() {
    play(&[(Change(64), "put Indexed"), (Change(65), "Refused(TooManyIndexedValues { max: 64 })"), (Change(64), "")]);
}

#[test]
#[should_panic(expected = "an index would miss the entity")]
fn the_check_finds_a_row_without_an_index_of_the_program() {
    Indexes::new(vec![1, 2]).check(&Some(pack(&Indexed::from([(1, Vec::new())]))), &[]);
}
