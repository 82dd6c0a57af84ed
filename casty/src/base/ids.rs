//! Identifiers of entities, nodes and groups.

use std::borrow::Borrow;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::stable_hash_parts;

/// The name of an entity within its type, given by the user: `"user-1"`.
///
/// An integer converts to its decimal digits, so `7` and `"7"` name one entity. Ids sort as texts. With the feature `uuid`, a `Uuid`
/// converts to its lowercase form with hyphens. Pass a `&String` as `name.as_str()`.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schemars", schemars(inline, description = "The id of an entity."))]
pub struct EntityId(Arc<str>);

/// The name of a node, given by the user or derived from its address: `"node-1"`.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NodeId(Arc<str>);

macro_rules! name {
    ($type:ident) => {
        impl $type {
            /// Returns the name as text.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl From<&str> for $type {
            fn from(name: &str) -> Self {
                Self(name.into())
            }
        }

        impl From<String> for $type {
            fn from(name: String) -> Self {
                Self(name.into())
            }
        }

        impl From<$type> for String {
            fn from(id: $type) -> Self {
                id.as_str().to_owned()
            }
        }

        impl AsRef<str> for $type {
            fn as_ref(&self) -> &str {
                self.as_str()
            }
        }

        impl Borrow<str> for $type {
            fn borrow(&self) -> &str {
                self.as_str()
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.as_str())
            }
        }

        impl fmt::Debug for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:?}", self.as_str())
            }
        }
    };
}

name!(EntityId);
name!(NodeId);

// `&str` has to stay the only reference that converts. Otherwise the type of `entity(name.as_ref())` could not be inferred.
macro_rules! displayed_ids {
    ($($type:ty)*) => {$(
        impl From<$type> for EntityId {
            fn from(id: $type) -> Self {
                id.to_string().into()
            }
        }
    )*};
}

displayed_ids!(u8 u16 u32 u64 u128 usize i8 i16 i32 i64 i128 isize);
#[cfg(feature = "uuid")]
displayed_ids!(uuid::Uuid);

/// The key of one incarnation of a node: a hash of its [`NodeId`] and the number of the incarnation.
///
/// A node that lost its memory in a restart gets a new key, because Raft must not treat it as the voter that it was
/// before.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NodeKey(pub u64);

impl NodeKey {
    /// Returns the key of the node `id` in this incarnation.
    pub fn new(id: &NodeId, incarnation: u64) -> Self {
        Self(stable_hash_parts(&[id.as_str().as_bytes(), &incarnation.to_le_bytes()]))
    }
}

impl fmt::Display for NodeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl fmt::Debug for NodeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A consensus group of the cluster. Group 0 is the meta group; the others have entities or a state machine.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct GroupId(pub u16);

impl GroupId {
    /// The meta group, which holds the state that the whole cluster agrees on.
    pub const META: Self = Self(0);
}

impl fmt::Display for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Self::META { f.write_str("meta") } else { write!(f, "{}", self.0) }
    }
}

impl fmt::Debug for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "group {self}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_with_the_same_prefix_have_different_keys() {
        let (a, b) = (NodeId::from("node-0001-a"), NodeId::from("node-0001-b"));
        assert_ne!(NodeKey::new(&a, 1), NodeKey::new(&b, 1));
        assert_ne!(NodeKey::new(&a, 1), NodeKey::new(&a, 2));
    }
}
