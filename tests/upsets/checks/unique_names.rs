//! The recipe "Unique values" of the guide.

use futures_util::TryStreamExt;

use crate::trial::{TICK, check};

include!(concat!(env!("OUT_DIR"), "/unique_names.rs"));

struct Game {
    cluster: casty::testkit::TestCluster,
    names: Entities<Nickname>,
    players: Entities<Player>,
}

impl Game {
    async fn on(cluster: casty::testkit::TestCluster) -> Self {
        Self { names: cluster.entities(Nickname::NAME).await, players: cluster.entities(Player::NAME).await, cluster }
    }

    async fn start() -> Self {
        Self::on(casty::testkit::TestCluster::start().sync_time(TICK).await).await
    }

    async fn take(&self, player: &str, name: &str, is_sign_up: bool) -> Result<Result<(), Refused>, BoxError> {
        let run = self.players.entity(player).take_name(name.to_owned(), is_sign_up).await?;
        Ok(self.players.outcome(player, run).await??)
    }

    /// Checks that each player has a name, and that exactly these names are taken, each by its player. Returns them.
    async fn audit(&self) -> Result<Vec<String>, BoxError> {
        self.cluster.settle().await;
        let mut used = Vec::new();
        for id in self.players.ids("").try_collect::<Vec<_>>().await? {
            let name = self.players.entity(id.clone()).get_name().await?.ok_or("a player has no name")?;
            assert_eq!(self.names.entity(&*name).get_owner().await?, Some(id));
            used.push(name);
        }

        assert_eq!(
            self.names.ids("").try_collect::<Vec<_>>().await?.len(),
            used.len(),
            "a name is taken, and nobody uses it"
        );
        used.sort();
        Ok(used)
    }
}

#[tokio::test]
async fn a_sign_up_and_a_rename_happen_whole_or_not_at_all() {
    for (is_sign_up, name) in [(true, "new"), (true, "bob"), (false, "new"), (false, "bob"), (false, "old")] {
        check(Player::NAME, "take_name", async |trial| {
            let game = Game::on(trial.cluster().await).await;
            game.take("bob", "bob", true).await??;
            if !is_sign_up {
                game.take("ann", "old", true).await??;
            }

            let ann = game.players.entity("ann");
            trial.upset_during(&game.cluster, ann.take_name(name.into(), is_sign_up)).await?;
            if trial.has_deleted() {
                // An operator's delete runs no handler, so it does not release the name that the player has at that moment.
                assert!(!game.players.exists("ann").await?);
                assert!(game.names.ids("").try_collect::<Vec<_>>().await?.len() <= 2);
                assert_eq!(game.names.entity("bob").get_owner().await?, Some("bob".into()));
            } else {
                game.audit().await?;
            }
            Ok(())
        })
        .await;
    }
}

#[tokio::test]
async fn a_delete_at_any_moment_of_a_sign_up_or_a_rename_frees_all_names() -> Result<(), BoxError> {
    for is_sign_up in [true, false] {
        let mut refusals = 0;
        for ticks in 0..10 {
            let game = Game::start().await;
            let ann = game.players.entity("ann");
            if !is_sign_up {
                game.take("ann", "old", true).await??;
            }
            ann.take_name("new".into(), is_sign_up).await?;
            tokio::time::sleep(ticks * TICK).await;

            if ann.delete_account().await == Err(AskError::Handler(Refused::Busy)) {
                refusals += 1;
                assert_eq!(game.audit().await?, ["new"]);
                ann.delete_account().await?;
            }
            assert_eq!(game.audit().await?, [""; 0]);
        }
        assert!((1..10).contains(&refusals), "{refusals}");
    }
    Ok(())
}

#[tokio::test]
async fn of_many_visitors_one_gets_the_name_and_the_others_leave_no_entity() -> Result<(), BoxError> {
    let game = Game::start().await;
    let ids: Vec<_> = (0..10).map(|id| id.to_string()).collect();
    let results = futures_util::future::try_join_all(ids.iter().map(|id| game.take(id, "star", true))).await?;

    assert_eq!(results.iter().filter(|result| **result == Err(Refused::Taken)).count(), 9);
    assert_eq!(game.audit().await?, ["star"]);
    Ok(())
}

#[tokio::test]
async fn a_refused_sign_up_does_not_cancel_the_next_one() -> Result<(), BoxError> {
    let game = Game::start().await;
    game.take("bob", "star", true).await??;
    let results = tokio::try_join!(
        game.take("ann", "star", true),
        game.take("ann", "moon", true),
        game.take("ann", "sun", true)
    )?;

    assert_eq!(results, (Err(Refused::Taken), Ok(()), Err(Refused::HasAccount)));
    assert_eq!(game.audit().await?, ["moon", "star"]);
    Ok(())
}

#[tokio::test]
async fn a_post_or_a_rename_after_the_delete_does_not_bring_the_player_back() -> Result<(), BoxError> {
    #[persistent]
    struct Referee {
        games: u32,
    }

    #[actor("referee")]
    impl Referee {
        fn new(_: EntityId) -> Self {
            Self { games: 0 }
        }

        #[message]
        fn end_game(&mut self, ctx: &mut Ctx<Self>) {
            self.games += 1;
            ctx.post(&ctx.entity::<Player>(Player::NAME, "ann"), AddPoints { points: 3 });
        }
    }

    let game = Game::start().await;
    let referee = game.cluster.entities::<Referee>(Referee::NAME).await.entity("final");
    game.take("ann", "star", true).await??;
    game.players.entity("ann").delete_account().await?;

    referee.end_game().await?;
    assert_eq!(game.audit().await?, [""; 0]);
    assert_eq!(game.take("ann", "moon", false).await?, Err(Refused::NoAccount));
    assert_eq!(game.audit().await?, [""; 0]);
    Ok(())
}

#[tokio::test]
async fn a_player_can_sign_up_with_the_same_name_right_after_the_delete() -> Result<(), BoxError> {
    let game = Game::start().await;
    game.take("ann", "star", true).await??;
    let ann = game.players.entity("ann");
    let (deleted, signed_up) = tokio::join!(ann.delete_account().into_future(), game.take("ann", "star", true));

    deleted?;
    assert_eq!(signed_up?, Ok(()));
    assert_eq!(game.audit().await?, ["star"]);
    Ok(())
}
