use std::ops::Bound::{Excluded, Included};

use casty::data::Map;
use casty::prelude::*;
use casty::testkit::TestCluster;

#[persistent(index(score))]
struct Competitor {
    score: u32,
}

#[actor("competitor")]
impl Competitor {
    fn new(_id: EntityId) -> Self {
        Self { score: 0 }
    }

    #[message]
    fn sign_up(&mut self, ctx: &mut Ctx<Self>) {
        Self::report(Some(self.score), ctx);
    }

    #[message]
    fn add_points(&mut self, points: u32, ctx: &mut Ctx<Self>) {
        // A late result must not bring a deleted account back.
        if !ctx.exists() {
            return ctx.delete();
        }
        self.score = self.score.saturating_add(points);
        Self::report(Some(self.score), ctx);
    }

    #[message]
    fn delete_account(&mut self, ctx: &mut Ctx<Self>) {
        Self::report(None, ctx);
        ctx.delete();
    }

    fn report(score: Option<u32>, ctx: &mut Ctx<Self>) {
        let competitor = ctx.id().to_string();
        ctx.post(&ctx.entity::<Board>(Board::NAME, "global"), SetScore { competitor, score });
    }
}

const SHIFTS: [u8; 4] = [0, 8, 16, 24];

#[persistent(maps(scores, counts))]
#[derive(Default)]
struct Board {
    scores: Map<String, u32>,
    /// The number of competitors for each `(shift, score >> shift)`.
    counts: Map<(u8, u32), i64>,
}

#[actor("board")]
impl Board {
    fn new(_id: EntityId) -> Self {
        Self::default()
    }

    #[message]
    fn set_score(&mut self, competitor: String, score: Option<u32>) {
        if let Some(old) = self.scores.remove(&competitor) {
            self.count(old, -1);
        }
        if let Some(new) = score {
            self.scores.insert(competitor, new);
            self.count(new, 1);
        }
    }

    fn count(&mut self, score: u32, change: i64) {
        for shift in SHIFTS {
            let bucket = (shift, score >> shift);
            match self.counts.get(bucket).unwrap_or(0) + change {
                0 => self.counts.remove(bucket),
                count => self.counts.insert(bucket, count),
            };
        }
    }

    /// Equal scores share a rank.
    #[message]
    fn rank(&self, competitor: String) -> Option<i64> {
        let score = self.scores.get(&competitor)?;
        let mut rank = 1;
        for shift in SHIFTS {
            let mine = score >> shift;
            let better = self.counts.range((Excluded((shift, mine)), Included((shift, mine | 0xff))));
            rank += better.map(|(_, count)| count).sum::<i64>();
        }
        Some(rank)
    }
}

#[tokio::test]
async fn a_rank_is_one_more_than_the_number_of_better_scores() -> Result<(), BoxError> {
    let cluster = TestCluster::start().await;
    let competitors = cluster.entities::<Competitor>(Competitor::NAME).await;
    let board = cluster.entities::<Board>(Board::NAME).await.entity("global");

    // These are on both sides of the buckets' edges, and some are equal.
    let scores = [0, 0, 1, 254, 255, 255, 256, 511, 65_535, 65_536, 65_793, (1 << 24) - 1, 1 << 24, u32::MAX];
    for (id, score) in scores.into_iter().enumerate() {
        let competitor = competitors.entity(id.to_string());
        competitor.sign_up().await?;
        competitor.add_points(score / 2).await?;
        competitor.add_points(score - score / 2).await?;
    }
    cluster.restart().await;
    cluster.settle().await;

    for (id, score) in scores.into_iter().enumerate() {
        let better = scores.iter().filter(|other| **other > score).count();
        assert_eq!(board.rank(id.to_string()).await?, Some(1 + i64::try_from(better)?), "the score {score}");
    }
    let top = competitors.index(Competitor::BY_SCORE).rev().limit(2).all().await?;
    assert_eq!(top.iter().map(|entry| entry.value).collect::<Vec<_>>(), [u32::MAX, 1 << 24]);
    Ok(())
}

#[tokio::test]
async fn a_result_counts_once_and_never_after_a_delete() -> Result<(), BoxError> {
    let cluster = TestCluster::start().await;
    let competitors = cluster.entities::<Competitor>(Competitor::NAME).await;
    let board = cluster.entities::<Board>(Board::NAME).await.entity("global");
    for (id, points) in [("ann", 0), ("bob", 15), ("eve", 20)] {
        competitors.entity(id).sign_up().await?;
        competitors.entity(id).add_points(points).await?;
    }

    // The first game's result arrives late, and the second one's twice.
    for (game, points) in [("game-2", 10), ("game-1", 3), ("game-2", 10)] {
        competitors.keyed("ann", game).add_points(points).await?;
    }
    cluster.settle().await;
    assert_eq!(board.rank("ann".into()).await?, Some(3));

    competitors.entity("eve").add_points(1).await?;
    competitors.entity("eve").delete_account().await?;
    competitors.keyed("eve", "game-3").add_points(50).await?;
    cluster.settle().await;
    assert!(!competitors.exists("eve").await?);
    assert_eq!(board.rank("eve".into()).await?, None);
    assert_eq!(board.rank("ann".into()).await?, Some(2));

    // The new account's post follows the one of the delete.
    competitors.entity("bob").delete_account().await?;
    competitors.entity("bob").sign_up().await?;
    cluster.settle().await;
    assert_eq!([board.rank("ann".into()).await?, board.rank("bob".into()).await?], [Some(1), Some(2)]);
    Ok(())
}
