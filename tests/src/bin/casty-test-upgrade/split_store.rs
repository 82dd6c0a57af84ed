//! A store whose groups split. `tests/upgrade/run` also builds this module with the last release that kept their rows mixed.

use std::path::Path;
use std::time::Duration;

use casty::data::Map;
use casty::prelude::*;
use casty_tests::cluster::{DEADLINE, eventually};
use futures_util::{StreamExt, TryStreamExt, stream};

/// The level of that release.
pub(crate) const MIXED_ROWS_LEVEL: u16 = 4;

/// The diaries take 64 MB, so a separation lasts longer than the start of a node.
const DIARIES: u64 = 1_000;
const COVER_BYTES: usize = 64_000;

const SPLIT_BYTES: u64 = 6 << 20;
const GROUPS_MIN: usize = 8;

/// Gets one page in each round.
#[persistent(maps(pages), index(last_round))]
pub(crate) struct Diary {
    cover: String,
    last_round: u64,
    pages: Map<u64, u64>,
}

#[actor(name = "tests.Diary", messages = "tests.diary")]
impl Diary {
    fn new(_: EntityId) -> Self {
        Self { cover: String::new(), last_round: 0, pages: Map::new() }
    }

    #[message]
    fn bind(&mut self, cover: String) {
        self.cover = cover;
    }

    #[message]
    fn write(&mut self, round: u64) {
        self.last_round = round;
        self.pages.push(round);
    }

    #[message]
    fn read(&self) -> (String, Vec<u64>) {
        (self.cover.clone(), self.pages.iter().map(|(_, round)| round).collect())
    }
}

/// Starts the only node of the store.
pub(crate) async fn open(folder: &Path, level_max: u16) -> Result<Node, BoxError> {
    let config = NodeConfig::new("127.0.0.1:0").tls(Tls::insecure()).node_id("only").data_dir(folder);
    let config = config.groups(1).split_above(SPLIT_BYTES).ask_timeout(DEADLINE);
    Ok(Node::start(config.level_max(level_max).level_after(Duration::ZERO)).await?)
}

/// Writes a round, of which the first is 1. Panics unless the store then has each round exactly once.
pub(crate) async fn write_round(node: &Node, round: u64) -> Result<(), BoxError> {
    node.ready().await?;
    let diaries = &node.entities::<Diary>("diary").start().await?;
    let write = async |number: u64| {
        let diary = diaries.entity(number.to_string());
        if round == 1 {
            diary.bind(cover(number)).await?;
        }
        diary.write(round).await?;

        let (found, pages) = diary.read().await?;
        assert!(found == cover(number), "diary {number} has another cover");
        assert_eq!(pages, Vec::from_iter(1..=round), "diary {number}");
        Ok::<_, BoxError>(())
    };
    stream::iter(0..DIARIES).map(write).buffer_unordered(16).try_collect::<()>().await?;

    eventually(DEADLINE, "the groups split", || node.placements().len() > GROUPS_MIN).await;
    node.compact_logs().await?;
    for earlier in 1..round {
        assert_eq!(diaries.index(Diary::BY_LAST_ROUND).at(earlier).count().await?, 0);
    }
    assert_eq!(diaries.index(Diary::BY_LAST_ROUND).at(round).count().await?, DIARIES as usize);
    Ok(())
}

/// Returns letters that compression does not shrink much.
fn cover(number: u64) -> String {
    let mut state = number;
    let next = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        char::from(b'0' + (state >> 58) as u8)
    };
    std::iter::repeat_with(next).take(COVER_BYTES).collect()
}
