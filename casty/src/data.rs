//! Large collections in an entity, and look-ups of entities by their fields. [The guide](crate::guide::data) shows how to use them.
//!
//! Lookups fail with `ScanError`, which is in [`durable`](crate::durable) together with the other ways to list entities.

pub use casty_macros::SortKey;

#[cfg(feature = "cluster")]
pub use crate::entity::{Entry, Follow, Followed, LookUp, ReplyLookUp};
pub use crate::state::index::Index;
pub use crate::state::map::{Cursor, Map, Page, ParseCursorError, Range};
pub use crate::state::sort_key::{AsKey, Prefixed, SortKey};
