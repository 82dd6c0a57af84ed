//! The second version of the program on which `.ci/runbooks` runs the runbooks. It adds a field, so its deploy is reversible.

mod program;

use casty::prelude::*;

#[persistent(version = 2, default(note), back_to = 1)]
#[derive(Default)]
struct Account {
    cents: u64,
    is_closed: bool,
    note: String,
}

fn main() -> Result<std::process::ExitCode, BoxError> {
    program::main()
}
