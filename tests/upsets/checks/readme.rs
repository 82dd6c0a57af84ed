//! The README's transfer.

use crate::trial::check;

include!(concat!(env!("OUT_DIR"), "/readme.rs"));

#[tokio::test]
async fn a_transfer_neither_creates_nor_loses_money() {
    check("wallet", "transfer", async |trial| {
        let cluster = trial.cluster().await;
        let wallets = cluster.entities::<Wallet>("wallet").await;
        let [ann, bob] = ["ann", "bob"].map(|id| wallets.entity(id));
        ann.deposit(100).await?;

        trial.upset_during(&cluster, ann.transfer(bob.clone(), 30)).await?;
        let balances = [ann.balance().await?, bob.balance().await?];
        if trial.has_deleted() {
            // The delete takes what is in the wallet at that moment, and not the money that is on its way.
            assert!([[0, 0], [30, 0], [0, 30]].contains(&balances), "{balances:?}");
        } else {
            assert!([[100, 0], [70, 30]].contains(&balances), "{balances:?}");
        }
        Ok(())
    })
    .await;
}
