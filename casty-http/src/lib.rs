//! HTTP for casty.
//!
//! [`Api`] lets programs in any language call entities with JSON, and [`Server`] serves it. The [manual] has examples.

mod api;
mod body;
#[allow(dead_code)]
mod problem;
mod server;
#[allow(dead_code)]
mod tokens;
mod watched;

#[doc = include_str!("../manual.md")]
pub mod manual {}

pub use api::*;
pub use body::Body;
pub use server::{BindError, Server};
pub use tokens::Role;
pub use watched::FileError;
