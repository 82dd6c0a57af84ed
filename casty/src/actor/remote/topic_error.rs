//! Errors of topics of the cluster.

use crate::base::label;

/// Why a topic of the cluster cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ClusterTopicError {
    /// On this node the topic with this name has another message type.
    #[error(
        "cannot use the topic `{name}`: its messages are `{found}`, not `{expected}`; use another name, or publish that type",
        name = label(.name), found = label(.found)
    )]
    WrongType {
        /// The name of the topic.
        name: String,
        /// The requested type.
        expected: &'static str,
        /// The actual type of its messages.
        found: &'static str,
    },
    /// The name is too long.
    #[error("cannot use a topic: its name has {bytes} bytes, and {max} are allowed; use a shorter name")]
    Name {
        /// The length of the name, in bytes.
        bytes: usize,
        /// The longest allowed name, in bytes.
        max: usize,
    },
    /// This node has subscribers of too many topics.
    #[error(
        "cannot add a topic: this node already has subscribers of {max} topics of the cluster, which is the limit; use fewer topics, \
         and distinguish their messages by a field"
    )]
    TooMany {
        /// The limit.
        max: usize,
    },
    /// The actor that has asked for the topic does not run on a node.
    #[error(
        "cannot use a topic of the cluster: the actor does not run on a node; spawn it in `node.system()`, or use `ActorSystem::topic`"
    )]
    NoNode,
}
