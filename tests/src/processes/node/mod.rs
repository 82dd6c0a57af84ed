//! The node program: a casty node that reads orders of the harness from its standard input, one per line.
//!
//! The program writes to its standard output when the node is ready, and the answer to each order. It ends when its standard
//! input is closed, so it does not outlive the harness.

mod broken;
mod life;
mod load;
mod options;
mod orders;
mod payments;
mod probe;
mod protocol;
mod words;

pub use life::run;
pub use options::{Options, Shared};
pub(super) use payments::ARCHIVE;
pub use payments::PaymentOrder;
pub use protocol::{Answer, Numbered, Order, Said, Status};

use std::ffi::OsString;
use std::process::ExitCode;
use std::sync::Arc;

use casty::base::BoxError;
use casty::cluster::Node;
use clap::Parser;
use futures_util::future::BoxFuture;

/// The extension of the file beside a history, in which each line is a violation as a JSON string.
pub(super) const VIOLATIONS: &str = "violations";

/// Starts the entity types that a program has in addition to those of the harness.
pub type Declare = fn(Arc<Node>) -> BoxFuture<'static, Result<(), BoxError>>;

/// Runs the node program with the arguments of a command line, the program's name first.
pub fn main(arguments: impl IntoIterator<Item = OsString>, declare: Declare) -> ExitCode {
    let options = Options::parse_from(arguments);
    let runtime = match tokio::runtime::Builder::new_multi_thread().worker_threads(THREADS).enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return failed(&error),
    };
    match runtime.block_on(run(&options, declare)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => failed(error.as_ref()),
    }
}

/// The number of worker threads. It is small because many nodes share few cores.
const THREADS: usize = 2;

fn failed(error: &(dyn std::error::Error + 'static)) -> ExitCode {
    tracing::error!(error, "the node program failed");
    ExitCode::FAILURE
}
