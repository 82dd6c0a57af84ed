use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use casty::data::Map;
use casty::mirror::{Batch, Change, Sink, SinkError, SinkFuture};
use casty::monitor::JsonLines;
use casty::prelude::*;
use casty::testkit::TestCluster;

#[persistent(maps(sales))]
struct Till {
    sales: Map<u64, u32>,
}

#[actor("till")]
impl Till {
    fn new(_id: EntityId) -> Self {
        Self { sales: Map::new() }
    }

    #[message]
    fn sell(&mut self, cents: u32) {
        self.sales.push(cents);
    }
}

/// Stands for the client of a warehouse.
#[derive(Clone, Default)]
struct Warehouse(Arc<Mutex<BTreeMap<String, String>>>);

impl Warehouse {
    async fn upsert(&self, facts: Vec<(String, String)>) -> std::io::Result<()> {
        self.0.lock().unwrap().extend(facts);
        Ok(())
    }

    fn facts(&self) -> Vec<String> {
        self.0.lock().unwrap().iter().map(|(id, value)| format!("{id} = {value}")).collect()
    }
}

impl Sink for Warehouse {
    fn write<'a>(&'a self, batch: &'a Batch) -> SinkFuture<'a, ()> {
        let mut facts = Vec::new();
        for row in batch.rows() {
            if let Change::Entry { key, value, .. } = &row.change {
                facts.push((format!("{}/{key}", row.id), value.clone()));
            }
        }
        Box::pin(async move { self.upsert(facts).await.map_err(SinkError::unavailable) })
    }
}

#[tokio::test]
async fn earlier_and_later_sales_arrive() -> Result<(), BoxError> {
    let cluster = TestCluster::start().await;
    let node = cluster.node();
    let tills = cluster.entities::<Till>(Till::NAME).await;
    let warehouse = Warehouse::default();

    tills.entity("north").sell(250).await?;
    let mirror = node.mirror("sales", warehouse.clone()).add(JsonLines::of::<Till>(Till::NAME)).start().await?;
    tills.entity("north").sell(400).await?;
    mirror.caught_up().await?;
    assert_eq!(warehouse.facts(), ["north/0 = 250", "north/1 = 400"]);
    Ok(())
}
