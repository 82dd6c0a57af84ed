//! The example `09_flow`.

use crate::trial::check;

include!(concat!(env!("OUT_DIR"), "/travel.rs"));

#[tokio::test]
async fn a_trip_takes_both_places_or_none() {
    for rooms in [1, 0] {
        check("trip", "book", async |trial| {
            let cluster = trial.cluster().await;
            let offers = cluster.entities::<Offer>("offer").await;
            let trip = cluster.entities::<Trip>("trip").await.entity("ann");
            let [flight, hotel] = ["flight", "hotel"].map(|id| offers.entity(id));
            flight.add(1).await?;
            hotel.add(rooms).await?;

            trial.upset_during(&cluster, trip.book(flight.clone(), hotel.clone())).await?;
            assert_eq!(1 - flight.places().await?, rooms - hotel.places().await?);
            Ok(())
        })
        .await;
    }
}
