//! The recipe "Long-running HTTP requests".

use crate::trial::check;

include!(concat!(env!("OUT_DIR"), "/result.rs"));

#[tokio::test]
async fn a_shipment_ends_without_an_operator() {
    check("parcel", "ship", async |trial| {
        let cluster = trial.cluster().await;
        let parcels = cluster.entities::<Parcel>("parcel").await;

        trial.upset_during(&cluster, parcels.entity("p1").ship(800)).await?;
        assert_eq!(parcels.exists("p1").await?, !trial.has_deleted());
        Ok(())
    })
    .await;
}
