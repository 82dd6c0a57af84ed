//! The identity that a node reports to others.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::labels::{Labels, LabelsError, bounded_list};
use crate::base::{CollectTree, NodeId, NodeKey};

/// The greatest length of the name of a node or a cluster, and of an address, in bytes.
pub const NAME_BYTES_MAX: usize = 255;

/// The metadata key of a node's zone.
pub(crate) const ZONE_KEY: &str = "casty.zone";

/// The metadata key of a node that leads only if no other one can.
pub(crate) const AVOID_LEADING_KEY: &str = "casty.avoid_leading";

/// One incarnation of a node, with its address and its role in the cluster.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(try_from = "WireMember", into = "WireMember")]
#[non_exhaustive]
pub struct Member {
    /// The hash of `id` and `incarnation`. It is not sent: the receiver computes it, so it always matches.
    pub key: NodeKey,
    /// The name of the node. It stays the same when the node restarts.
    pub id: NodeId,
    /// The number of the incarnation. The highest incarnation of a node replaces the others.
    pub incarnation: u64,
    /// A version of the member's data within one incarnation. It grows when the node comes back after it was declared
    /// down, and with every start of a node that keeps its incarnation in a data folder.
    pub bump: u64,
    /// The address that other nodes connect to, as `host:port`.
    pub addr: String,
    /// Whether the node holds replicas and votes.
    pub role: Role,
    /// The roles and the metadata that the program gives the node.
    pub(crate) labels: Arc<Labels>,
}

/// Whether a node holds replicas and votes.
///
/// Every node has exactly one `Role`. It differs from the roles that a program gives its nodes, which are names without
/// a meaning to casty. To look for one of those, use [`Member::has_role`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Role {
    /// The node holds replicas and votes.
    #[default]
    Replica,
    /// The node takes part in the cluster without replicas and without a vote.
    Observer,
}

impl Member {
    /// Creates a member for the incarnation `incarnation` of the node `id`, with `bump` 0.
    pub fn new(id: NodeId, incarnation: u64, addr: impl Into<String>, role: Role) -> Self {
        Self {
            key: NodeKey::new(&id, incarnation),
            id,
            incarnation,
            bump: 0,
            addr: addr.into(),
            role,
            labels: Arc::default(),
        }
    }

    /// Sets the roles and the metadata.
    pub(crate) fn with_labels(self, labels: Labels) -> Self {
        Self { labels: Arc::new(labels), ..self }
    }

    /// Returns whether the node has this role, set with [`NodeConfig::role`](crate::cluster::NodeConfig::role).
    pub fn has_role(&self, role: &str) -> bool {
        self.labels.roles.contains(role)
    }

    /// Returns the roles that the program gives the node, in order. They are independent of [`role`](Self::role), which
    /// says whether the node holds replicas.
    pub fn roles(&self) -> impl Iterator<Item = &str> {
        self.labels.roles.iter().map(String::as_str)
    }

    /// Returns the metadata value with this key, set with
    /// [`NodeConfig::metadata`](crate::cluster::NodeConfig::metadata).
    pub fn metadata(&self, key: &str) -> Option<&str> {
        self.labels.metadata.get(key).map(String::as_str)
    }

    /// Returns the zone of the node, set with [`NodeConfig::zone`](crate::cluster::NodeConfig::zone).
    pub fn zone(&self) -> Option<&str> {
        self.metadata(ZONE_KEY)
    }

    /// Returns whether the node leads only if no other one can.
    pub(crate) fn avoids_leading(&self) -> bool {
        self.metadata(AVOID_LEADING_KEY).is_some()
    }

    /// Returns all metadata of the node, ordered by key.
    pub fn all_metadata(&self) -> impl Iterator<Item = (&str, &str)> {
        self.labels.metadata.iter().map(|(key, value)| (key.as_str(), value.as_str()))
    }
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {} (incarnation {})", self.id, self.addr, self.incarnation)
    }
}

impl fmt::Debug for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}#{}.{}@{}", self.id, self.incarnation, self.bump, self.addr)
    }
}

/// The wire format of a member. Users' state can contain members, so the fingerprint of its type contains the serde name.
#[derive(Serialize, Deserialize)]
#[serde(rename = "Spelled")]
struct WireMember {
    id: NodeId,
    incarnation: u64,
    bump: u64,
    addr: String,
    role: Role,
    #[serde(deserialize_with = "bounded_list")]
    roles: Vec<String>,
    #[serde(deserialize_with = "bounded_list")]
    metadata: Vec<(String, String)>,
}

impl From<Member> for WireMember {
    fn from(Member { key: _, id, incarnation, bump, addr, role, labels }: Member) -> Self {
        let Labels { roles, metadata } = Arc::unwrap_or_clone(labels);
        let (roles, metadata) = (roles.into_iter().collect(), metadata.into_iter().collect());
        Self { id, incarnation, bump, addr, role, roles, metadata }
    }
}

impl TryFrom<WireMember> for Member {
    type Error = InvalidMember;

    fn try_from(
        WireMember { id, incarnation, bump, addr, role, roles, metadata }: WireMember,
    ) -> Result<Self, InvalidMember> {
        for (what, name) in [("id", id.as_str()), ("address", addr.as_str())] {
            if name.is_empty() || name.len() > NAME_BYTES_MAX {
                return Err(InvalidMember::Name { what, bytes: name.len() });
            }
        }
        let labels = Labels { roles: roles.into_iter().collect_tree(), metadata: metadata.into_iter().collect_tree() };
        labels.check()?;
        Ok(Self { bump, ..Self::new(id, incarnation, addr, role).with_labels(labels) })
    }
}

#[derive(Debug, thiserror::Error)]
enum InvalidMember {
    #[error("the {what} of a member has {bytes} bytes; allowed are 1 to {NAME_BYTES_MAX}")]
    Name { what: &'static str, bytes: usize },
    #[error("the labels of a member are invalid: {0}")]
    Labels(#[from] LabelsError),
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{decode, encode};
    use crate::net::wire::HANDSHAKE_BYTES_MAX;
    use crate::net::wire::labels::{LABEL_BYTES_MAX, LABELS_MAX};

    fn labels(roles: impl IntoIterator<Item = String>, metadata: &[(&str, &str)]) -> Labels {
        let metadata = metadata.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        Labels { roles: roles.into_iter().collect(), metadata }
    }

    #[test]
    fn the_key_of_a_member_is_recomputed_after_decoding() {
        let member = Member::new("a".into(), 7, "127.0.0.1:1", Role::Observer);
        assert_eq!(decode::<Member>(&encode(&member).unwrap()).unwrap(), member);
        let member = member.with_labels(labels(["frontend".to_owned()], &[("zone", "eu-1")]));
        let decoded = decode::<Member>(&encode(&member).unwrap()).unwrap();
        assert_eq!(decoded, member);
        assert!(decoded.has_role("frontend") && !decoded.has_role("zone"));
        assert_eq!((decoded.metadata("zone"), decoded.metadata("frontend")), (Some("eu-1"), None));
    }

    #[test]
    fn a_member_with_too_many_labels_is_refused() {
        let member = || Member::new("a".into(), 1, "127.0.0.1:1", Role::Replica);
        let long = "v".repeat(LABEL_BYTES_MAX);
        let many = (0..=LABELS_MAX).map(|n| n.to_string());
        for labels in [labels([], &[("k", &long)]), labels(many, &[]), labels([String::new()], &[])] {
            assert!(decode::<Member>(&encode(&member().with_labels(labels)).unwrap()).is_err());
        }
    }

    #[test]
    fn a_handshake_message_has_room_for_two_of_the_largest_members() {
        let (name, role) = ("n".repeat(NAME_BYTES_MAX), |n: usize| format!("{n:015}"));
        let labels = labels((0..LABELS_MAX).map(role).chain(["x".repeat(64)]).skip(1), &[]);
        labels.check().unwrap();
        let member = Member::new(name.as_str().into(), u64::MAX, name.clone(), Role::Replica).with_labels(labels);
        let bytes = encode(&Member { bump: u64::MAX, ..member }).unwrap().len();
        assert!(2 * bytes + 256 < HANDSHAKE_BYTES_MAX, "{bytes} bytes, a proof, and the rest of the message");
    }

    #[test]
    fn a_member_with_a_long_name_is_refused() {
        let long = "x".repeat(NAME_BYTES_MAX + 1);
        let member = Member::new(long.as_str().into(), 1, "127.0.0.1:1", Role::Replica);
        assert!(decode::<Member>(&encode(&member).unwrap()).is_err());
    }
}
