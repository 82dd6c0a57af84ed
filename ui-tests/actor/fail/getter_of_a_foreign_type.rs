#![deny(warnings)]

use casty::prelude::*;
use serde_json::*;

struct Cell;

#[actor(local)]
impl Cell {
    #[message]
    fn value(&self) -> Value {
        todo!()
    }
}

fn main() {}
