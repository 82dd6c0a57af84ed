use std::time::{Duration, SystemTime};

use casty::data::Map;
use casty::durable::When;
use casty::prelude::*;
use casty::testkit::TestCluster;

const DAY: Duration = Duration::from_secs(86_400);

#[persistent(maps(readings))]
struct Sensor {
    readings: Map<u64, (SystemTime, i32)>,
}

#[actor("sensor")]
impl Sensor {
    fn new(_id: EntityId) -> Self {
        Self { readings: Map::new() }
    }

    #[message]
    fn record(&mut self, degrees: i32, ctx: &mut Ctx<Self>) {
        if self.readings.is_empty() {
            ctx.remind("prune", When::after(31 * DAY), Prune);
        }
        self.readings.push((ctx.now(), degrees));
    }

    #[message]
    fn prune(&mut self, ctx: &mut Ctx<Self>) {
        let oldest: Vec<_> = self.readings.iter().take(1_000).collect();
        for (key, (at, _)) in oldest {
            if at + 30 * DAY <= ctx.now() {
                self.readings.remove(key);
            }
        }
        if let Some((_, (at, _))) = self.readings.first() {
            ctx.remind("prune", When::at(at + 31 * DAY), Prune);
        }
    }

    #[message]
    fn count(&self) -> usize {
        self.readings.len()
    }
}

#[tokio::test]
async fn old_readings_go_and_recent_ones_stay() -> Result<(), BoxError> {
    let cluster = TestCluster::start().await;
    let sensor = cluster.entities::<Sensor>(Sensor::NAME).await.entity("roof");
    for degrees in 0..1_001 {
        sensor.record(degrees).await?;
    }
    cluster.advance(20 * DAY).await;
    sensor.record(21).await?;
    cluster.advance(12 * DAY).await;
    assert_eq!(sensor.count().await?, 1);
    Ok(())
}
