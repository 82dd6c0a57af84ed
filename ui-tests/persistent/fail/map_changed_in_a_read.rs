use casty::data::Map;
use casty::prelude::*;

#[persistent(maps(lines))]
struct Account {
    lines: Map<u64, i64>,
}

#[actor]
impl Account {
    #[message]
    fn look(&self) -> u64 {
        self.lines.push(0)
    }
}

fn main() {}
