//! The processor time of an import into one node with a disk.

use std::fs;

use casty::data::Map;
use casty::monitor::JsonLines;
use casty::prelude::*;

use crate::store::{config, folder};

const ENTITIES: usize = 50_000;

/// The lines that `casty import` sends at a time.
const PART_LINES: usize = 2_000;

#[persistent(index(email), maps(statement))]
struct Customer {
    email: String,
    cents: u64,
    orders: u64,
    statement: Map<u64, String>,
}

#[actor(name = "counts.Customer")]
impl Customer {
    fn new(_: EntityId) -> Self {
        Self { email: String::new(), cents: 0, orders: 0, statement: Map::new() }
    }

    #[message]
    fn cents(&self) -> u64 {
        self.cents
    }
}

fn line(number: usize) -> String {
    let fields = format!(r#""fields":{{"email":"c{number:08}@example.org","cents":70,"orders":1}}"#);
    format!(r#"{{"type":"customer","id":"c{number:08}","version":1,{fields},"maps":{{"statement":{{}}}}}}"#)
}

/// Returns the processor time of this process.
fn used_micros() -> Result<usize, BoxError> {
    let status = fs::read_to_string("/proc/self/stat")?;
    let ticks: Result<usize, _> = status.split(' ').skip(13).take(2).map(str::parse::<usize>).sum();
    Ok(ticks? * 10_000)
}

/// Prints the time of each pass, for one entity.
#[tokio::main]
pub async fn report() -> Result<(), BoxError> {
    let node = Node::start(config(0).live_entities_max(20_000)).await?;
    let customers = node.entities::<Customer>("customer").start().await?;
    let monitor = node.monitor();
    let types = [JsonLines::of::<Customer>("customer")];
    let lines: Vec<_> = (0..ENTITIES).map(line).collect();
    for (pass, writes) in [("check of new entities", false), ("import", true), ("check of stored entities", false)] {
        let before = used_micros()?;
        for part in lines.chunks(PART_LINES) {
            let text = part.join("\n").into();
            let report = if writes { monitor.import(&types, text, 1) } else { monitor.check_import(&types, text, 1) };
            if let Some(error) = report.await?.error {
                return Err(error.into());
            }
        }
        println!("{pass}: {} µs", (used_micros()? - before) / ENTITIES);
    }
    if customers.entity("c00000007").cents().await? != 70 {
        return Err("the import has missed an entity".into());
    }
    node.shutdown().await;
    Ok(fs::remove_dir_all(folder())?)
}
