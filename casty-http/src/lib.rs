//! HTTP for casty.
//!
//! - [`run`] is a whole `main` for a node: settings, probes, metrics, and an orderly end.
//! - [`Admin`] serves operators: the console, the health of the cluster, entities, stuck work and backups.
//! - [`Api`] lets programs in any language call entities with JSON. The [manual] has examples.
//!
//! Both services also work without `run`: on a [`Server`], or nested in an axum router.

mod admin;
mod api;
mod body;
mod console;
mod meters;
mod open_files;
mod problem;
mod run;
mod server;
mod tokens;
mod watched;

#[doc = include_str!("../manual.md")]
pub mod manual {}

/// Compiles the code in the other pages of the repository.
#[cfg(doctest)]
mod pages {
    #[doc = include_str!("../../docs/configuration.md")]
    struct Configuration;
    #[doc = include_str!("../../docs/metrics.md")]
    struct Metrics;
    #[doc = include_str!("../../docs/reference/older.md")]
    struct Older;
    #[doc = include_str!("../../docs/reference/stored-in.md")]
    struct StoredIn;
}

pub use admin::{Admin, Operator, Show, ShowError};
pub use api::*;
pub use body::Body;
pub use run::{App, run};
pub use server::{BindError, Server, Stopping};
pub use tokens::Role;
pub use watched::FileError;
