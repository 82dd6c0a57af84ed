//! The recipe "Unique values" with `with` in the place of `bind`. The trials have to notice that.

use crate::trial::{Trial, Upset, check, check_with};

include!(concat!(env!("OUT_DIR"), "/mistaken_names.rs"));

async fn rename(trial: &Trial) -> Result<(), BoxError> {
    let cluster = trial.cluster().await;
    let names = cluster.entities::<Nickname>(Nickname::NAME).await;
    let ann = cluster.entities::<Player>(Player::NAME).await.entity("ann");
    ann.take_name("old".into(), true).await?;

    trial.upset_only(&cluster, ann.take_name("new".into(), false)).await?;
    let name = ann.get_name().await?.unwrap();
    assert!(names.exists(name).await?, "a player has a name that is free");
    Ok(())
}

#[tokio::test]
#[should_panic(expected = "a player has a name that is free")]
async fn a_cancel_splits_the_rename() {
    check_with(Upset::Cancel, Player::NAME, "take_name", &rename).await;
}

#[tokio::test]
#[should_panic(expected = "a cancel would keep the change")]
async fn the_warning_fails_a_check() {
    check(Player::NAME, "take_name", async |trial| {
        let cluster = trial.cluster().await;
        cluster.entities::<Nickname>(Nickname::NAME).await;
        let ann = cluster.entities::<Player>(Player::NAME).await.entity("ann");
        ann.take_name("old".into(), true).await?;

        trial.upset_during(&cluster, ann.take_name("new".into(), false)).await
    })
    .await;
}
