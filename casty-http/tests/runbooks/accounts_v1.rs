//! The first version of the program on which `.ci/runbooks` runs the runbooks.

mod program;

use casty::prelude::*;

#[persistent]
#[derive(Default)]
struct Account {
    cents: u64,
    is_closed: bool,
}

fn main() -> Result<std::process::ExitCode, BoxError> {
    program::main()
}
