//! The tutorial's transfer.

use crate::trial::check;

include!(concat!(env!("OUT_DIR"), "/tutorial.rs"));

#[tokio::test]
async fn a_transfer_neither_creates_nor_loses_money() {
    for status in [|| Status::Open, || Status::Frozen] {
        check("transfer", "execute", async |trial| {
            let cluster = trial.cluster().await;
            let accounts = cluster.entities::<Account>("account").await;
            let transfer = cluster.entities::<Transfer>("transfer").await.entity("car");
            let [ann, bob] = ["ann", "bob"].map(|id| accounts.entity(id));
            ann.deposit(5_000).await?;
            bob.set_status(status()).await?;

            let work = async {
                let _ = transfer.execute("ann".into(), "bob".into(), 4_000).await;
                trial.wait_for_step(&cluster, "approval").await;
                transfer.approve().await
            };
            trial.upset_during(&cluster, work).await?;
            let balances = [ann.balance().await?, bob.balance().await?];
            assert!([[5_000, 0], [1_000, 4_000]].contains(&balances), "{balances:?}");
            Ok(())
        })
        .await;
    }
}
