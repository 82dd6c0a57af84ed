//! Grows a cluster under load on a paused clock, shrinks it again, and checks the shares of its nodes.

use std::process::ExitCode;

fn main() -> ExitCode {
    casty_tests::growth::main()
}
