//! Maps meet `new`, `after_restore`, full states, and handlers that move them.

use std::mem::take;
use std::time::Duration;

use casty::data::Map;
use casty::prelude::*;
use casty::testkit::{Program, TestCluster};

/// Adds this many lines of 1,000 bytes.
#[message(name = "data.Write")]
struct Write(usize);

/// Replies with the lengths of the `Vec` and of the map, and with the number of entries that the map really has.
#[message(name = "data.Measure")]
struct Measure;

#[message(name = "data.MoveLines")]
struct MoveLines(usize);

#[message(name = "data.Archive")]
struct Archive;

#[message(name = "data.GetArchived")]
struct GetArchived;

#[message(name = "data.Touch")]
struct Touch(Result<(), ()>);

macro_rules! book {
    ($program:ident, $(#[$state:meta])* $($value:ty, $begins:literal)?) => {
        mod $program {
            use super::*;

            $(#[$state])*
            #[derive(Default)]
            pub(super) struct Book {
                pub(super) lines: Vec<String>,
                pub(super) writes: u64,
                $(pub(super) sizes: Map<u64, $value>, archive: Map<u64, $value>,)?
            }

            #[actor(name = "data.Book", undo_on_err)]
            impl Book {
                fn new(_: EntityId) -> Self {
                    Self { $(sizes: {
                        let mut sizes = Map::<u64, $value>::new();
                        sizes.extend((0..$begins).map(|key| (key, 1)));
                        sizes
                    },)? ..Self::default() }
                }

                #[handler]
                fn write(&mut self, Write(count): Write) {
                    self.writes += 1;
                    self.lines.extend(vec!["x".repeat(1_000); count]);
                }

                $(
                    #[handler]
                    fn touch(&mut self, Touch(result): Touch) -> Result<(), ()> {
                        self.writes += u64::from(result.is_err());
                        result
                    }

                    #[handler]
                    fn measure(&self, _: Measure) -> (usize, usize, usize) {
                        (self.lines.len(), self.sizes.len(), self.sizes.iter().count())
                    }

                    #[handler]
                    fn move_lines(&mut self, MoveLines(count): MoveLines) {
                        for line in self.lines.drain(..count) {
                            self.sizes.push(line.len() as $value);
                        }
                    }

                    #[handler]
                    fn archive(&mut self, _: Archive) {
                        self.archive = take(&mut self.sizes);
                    }

                    #[handler]
                    fn get_archived(&self, _: GetArchived) -> Vec<i128> {
                        self.archive.iter().map(|(_, size)| size.into()).collect()
                    }
                )?
            }

            pub(super) fn program() -> Program {
                Program::of::<Book>()
            }
        }
    };
}

book!(plain, #[persistent]);
book!(
    mapped,
    #[persistent(version = 2, maps(sizes, archive), index(writes))]
    u64,
    0
);
book!(
    filled,
    #[persistent(maps(sizes, archive))]
    u64,
    1
);
book!(
    draining,
    #[persistent(maps(sizes, archive), after_restore = drain)]
    u64,
    0
);
book!(
    negated,
    #[persistent(version = 3, maps(sizes(2 = negate), archive(2 = negate)))]
    i64,
    0
);

fn negate(size: u64) -> i64 {
    -size.cast_signed()
}

fn drain(book: &mut draining::Book) {
    for line in take(&mut book.lines) {
        book.sizes.push(line.len() as u64);
    }
}

async fn start(program: Program) -> (TestCluster, Entities<mapped::Book>) {
    let cluster = TestCluster::start().program(program).await;
    let books = cluster.entities("book").await;
    (cluster, books)
}

#[tokio::test]
async fn an_undone_handler_does_not_create_an_entity_whose_new_fills_a_map() {
    let (_cluster, books) = start(filled::program()).await;
    assert!(books.ask("a", Touch(Err(()))).await.is_err());
    books.entity("a").send(Touch(Ok(()))).await.unwrap();
    assert_eq!(books.ask("a", Measure).await, Ok((0, 1, 1)));
    assert_eq!(books.exists("a").await, Ok(false));
}

#[tokio::test]
async fn what_after_restore_moves_into_a_map_is_stored_once() {
    let (cluster, books) = start(draining::program()).await;
    books.ask("a", Write(2)).await.unwrap();
    for _ in 0..3 {
        cluster.restart().await;
        books.ask("a", Write(0)).await.unwrap();
    }
    assert_eq!(books.ask("a", Measure).await, Ok((0, 2, 2)));
}

#[tokio::test]
async fn a_full_state_gets_into_a_new_index_and_moves_into_a_map() {
    let (cluster, books) = start(plain::program()).await;
    for count in [1_000, 100, 10, 1] {
        while books.ask("a", Write(count)).await.is_ok() {}
    }
    cluster.deploy(mapped::program()).await.unwrap();
    cluster.advance(Duration::from_secs(5)).await;
    assert_eq!(books.index(mapped::Book::BY_WRITES).count().await, Ok(1));
    books.ask("a", MoveLines(1_000)).await.unwrap();
    assert_eq!(books.ask("a", Measure).await.unwrap().2, 1_000);
}

#[tokio::test]
async fn a_map_moves_to_another_field_unless_it_needs_the_conversions_of_its_own() {
    let (cluster, books) = start(mapped::program()).await;
    for id in ["early", "late"] {
        books.ask(id, Write(1)).await.unwrap();
        books.ask(id, MoveLines(1)).await.unwrap();
    }
    books.ask("early", Archive).await.unwrap();
    cluster.deploy(negated::program()).await.unwrap();
    assert_eq!(books.ask("early", GetArchived).await.unwrap(), [-1_000]);
    let error = books.ask("late", Archive).await.unwrap_err().to_string();
    assert!(error.contains("cannot move the map `sizes`"), "{error}");
    assert_eq!(books.ask("late", Measure).await, Ok((0, 1, 1)));
}
