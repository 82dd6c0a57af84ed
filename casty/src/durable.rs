//! The types with which a program lists its entities. [The guide](crate::guide::entities#deleting-and-listing) shows how.

pub use crate::entity::{Ids, ScanError};
