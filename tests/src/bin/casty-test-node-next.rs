//! The next version of the node program. Its meter has an additional field, `unit`, and the field `count` is renamed to `units`.

use casty::prelude::*;
use casty_tests::meter::{Advance, Describe};

/// Counts units.
#[persistent(version = 2, renamed(units = count), default(unit))]
struct Meter {
    units: u64,
    unit: Unit,
}

/// The unit in which the meter counts.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
struct Unit(String);

impl Default for Unit {
    fn default() -> Self {
        Self("kWh".to_owned())
    }
}

#[actor(name = "tests.Meter")]
impl Meter {
    fn new(_: EntityId) -> Self {
        Self { units: 0, unit: Unit::default() }
    }

    #[handler]
    fn advance(&mut self, msg: Advance) -> u64 {
        self.units += msg.by;
        self.units
    }

    #[handler]
    fn describe(&self, _: Describe) -> String {
        format!("{} {}", self.units, self.unit.0)
    }
}

#[cfg(target_os = "linux")]
fn main() -> std::process::ExitCode {
    casty_tests::processes::node::main(std::env::args_os(), |node| {
        Box::pin(async move { Ok(node.entities::<Meter>("meter").start().await.map(drop)?) })
    })
}

#[cfg(not(target_os = "linux"))]
fn main() -> Result<(), &'static str> {
    Err("this program needs Linux")
}
