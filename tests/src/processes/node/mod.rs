//! The node program: a casty node that reads orders of the harness from its standard input, one per line.
//!
//! The program writes to its standard output when the node is ready, and the answer to each order. It ends when its standard
//! input is closed, so it does not outlive the harness.
//!
//! The same program is also the caller and the name server beside a cluster.

mod broken;
mod caller;
mod etcd;
mod life;
mod load;
mod logbook;
mod name_server;
mod options;
mod orders;
mod payments;
mod probe;
mod protocol;
mod roles;
mod words;

pub use caller::{CallerOrder, LARGE_BYTES};
pub use life::run;
pub use options::{Options, Shared};
pub(super) use payments::ARCHIVE;
pub use payments::PaymentOrder;
pub use protocol::{Answer, Numbered, Order, ReplicaProgress, Said, Status};

use std::ffi::OsString;
use std::process::ExitCode;

use casty::base::BoxError;
use casty::cluster::Node;
use clap::Parser;
use futures_util::future::BoxFuture;

use self::roles::SideRole;

/// The extension of the file beside a history, in which each line is a violation as a JSON string.
pub(super) const VIOLATIONS: &str = "violations";

/// Starts the entity types that a program has in addition to those of the harness.
pub type Declare = fn(Node) -> BoxFuture<'static, Result<(), BoxError>>;

/// Runs the node program with the arguments of a command line, the program's name first.
pub fn main(arguments: impl IntoIterator<Item = OsString>, declare: Declare) -> ExitCode {
    let arguments = Vec::from_iter(arguments);
    let runtime = match tokio::runtime::Builder::new_multi_thread().worker_threads(THREADS).enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return failed(&error),
    };

    let result = match SideRole::try_parse_from(&arguments) {
        Ok(role) => runtime.block_on(role.play()),
        Err(_) => runtime.block_on(run(&Options::parse_from(arguments), declare)),
    };
    match result {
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
