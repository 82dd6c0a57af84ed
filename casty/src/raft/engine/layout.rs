//! The encoding of the consensus library's types, in messages and on disk. Casty defines this layout itself, so that a
//! new release of the library does not change it: nodes still understand each other and can read their files.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use bytes::Bytes;
use openraft::entry::RaftEntry;
use openraft::errors::NodeNotFound;
use openraft::raft::{
    AppendError, SnapshotResponse, TransferLeaderError, TransferLeaderRequest, VoteRequest, VoteResponse,
};
use openraft::{EntryPayload, Membership};
use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::take_over::NOBODY;
use super::types::{
    AppendRequest, Command, EngineVote, Entry, LogId, SnapshotMeta, StoredMembership, TypeConfig, log_id, position,
};
use crate::base::CollectTree;
use crate::codec;
use crate::storage::LogPosition;

/// A type of the library that is encoded as its [`Layout`](Self::Layout).
pub(super) trait HasLayout: Sized {
    type Layout: Serialize + DeserializeOwned;

    fn to_layout(&self) -> Self::Layout;

    fn from_layout(layout: Self::Layout) -> Result<Self, LayoutError>;
}

/// The error of a decoded value that is not valid.
#[derive(Debug, thiserror::Error)]
pub(super) enum LayoutError {
    #[error("the vote names no node")]
    VoteWithoutNode,
    #[error(transparent)]
    Membership(#[from] NodeNotFound<u64>),
}

/// For `#[serde(with = "layout")]`.
pub(super) fn serialize<T: HasLayout, S: Serializer>(value: &T, serializer: S) -> Result<S::Ok, S::Error> {
    value.to_layout().serialize(serializer)
}

/// For `#[serde(with = "layout")]`.
pub(super) fn deserialize<'de, T: HasLayout, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
    T::from_layout(T::Layout::deserialize(deserializer)?).map_err(D::Error::custom)
}

pub(super) fn encode<T: HasLayout>(value: &T) -> io::Result<Bytes> {
    Ok(codec::own::encode(&value.to_layout()).map_err(io::Error::other)?.into())
}

pub(super) fn decode<T: HasLayout>(bytes: &[u8]) -> io::Result<T> {
    T::from_layout(codec::decode(bytes).map_err(io::Error::other)?).map_err(io::Error::other)
}

impl HasLayout for LogId {
    /// The term and the index.
    type Layout = (u64, u64);

    fn to_layout(&self) -> Self::Layout {
        let LogPosition { term, index } = position(self);
        (term, index)
    }

    fn from_layout((term, index): Self::Layout) -> Result<Self, LayoutError> {
        Ok(log_id(LogPosition { term, index }))
    }
}

impl HasLayout for EngineVote {
    /// The term, the node, and whether a quorum has granted the vote.
    type Layout = (u64, Option<u64>, bool);

    fn to_layout(&self) -> Self::Layout {
        (self.leader_id.term, Some(self.leader_id.voted_for), self.committed)
    }

    fn from_layout((term, node, committed): Self::Layout) -> Result<Self, LayoutError> {
        let mut vote = Self::new(term, node.ok_or(LayoutError::VoteWithoutNode)?);
        vote.committed = committed;
        Ok(vote)
    }
}

impl HasLayout for Membership<u64, ()> {
    /// The sets of voters, each of which must have a majority, and all nodes.
    type Layout = (Vec<BTreeSet<u64>>, BTreeMap<u64, ()>);

    fn to_layout(&self) -> Self::Layout {
        (self.get_joint_config().clone(), self.nodes().map(|(node, ())| (*node, ())).collect_tree())
    }

    fn from_layout((voters, nodes): Self::Layout) -> Result<Self, LayoutError> {
        Ok(Self::new(voters, nodes)?)
    }
}

impl HasLayout for StoredMembership {
    /// The position in the log, and the membership.
    type Layout = (Option<LogIdLayout>, <Membership<u64, ()> as HasLayout>::Layout);

    fn to_layout(&self) -> Self::Layout {
        (self.log_id().to_layout(), self.membership().to_layout())
    }

    fn from_layout((at, membership): Self::Layout) -> Result<Self, LayoutError> {
        Ok(Self::new(Option::from_layout(at)?, Membership::from_layout(membership)?))
    }
}

impl HasLayout for SnapshotMeta {
    /// The last entry, the last membership, and an empty string that was a name in earlier releases.
    type Layout = (Option<LogIdLayout>, <StoredMembership as HasLayout>::Layout, String);

    fn to_layout(&self) -> Self::Layout {
        (self.last_log_id.to_layout(), self.last_membership.to_layout(), String::new())
    }

    fn from_layout((last, membership, _): Self::Layout) -> Result<Self, LayoutError> {
        let last_membership = StoredMembership::from_layout(membership)?;
        Ok(Self { last_log_id: Option::from_layout(last)?, last_membership })
    }
}

type LogIdLayout = <LogId as HasLayout>::Layout;
type VoteLayout = <EngineVote as HasLayout>::Layout;

/// The payload of an entry.
#[derive(Serialize, Deserialize)]
pub(super) enum PayloadLayout {
    Blank,
    Command(Bytes),
    Membership(<Membership<u64, ()> as HasLayout>::Layout),
}

impl HasLayout for Entry {
    type Layout = (LogIdLayout, PayloadLayout);

    fn to_layout(&self) -> Self::Layout {
        let payload = match &self.payload {
            EntryPayload::Blank => PayloadLayout::Blank,
            EntryPayload::Normal(Command(bytes)) => PayloadLayout::Command(bytes.clone()),
            EntryPayload::Membership(membership) => PayloadLayout::Membership(membership.to_layout()),
        };
        (self.log_id.to_layout(), payload)
    }

    fn from_layout((at, payload): Self::Layout) -> Result<Self, LayoutError> {
        let payload = match payload {
            PayloadLayout::Blank => EntryPayload::Blank,
            PayloadLayout::Command(bytes) => EntryPayload::Normal(Command(bytes)),
            PayloadLayout::Membership(membership) => EntryPayload::Membership(Membership::from_layout(membership)?),
        };
        Ok(Self::new(LogId::from_layout(at)?, payload))
    }
}

impl HasLayout for AppendRequest {
    /// The leader's vote, the entry before the new ones, the new entries, and the last committed entry.
    type Layout = (VoteLayout, Option<LogIdLayout>, Vec<<Entry as HasLayout>::Layout>, Option<LogIdLayout>);

    fn to_layout(&self) -> Self::Layout {
        let entries = self.entries.iter().map(Entry::to_layout).collect();
        (self.vote.to_layout(), self.prev_log_id.to_layout(), entries, self.leader_commit.to_layout())
    }

    fn from_layout((vote, previous, entries, committed): Self::Layout) -> Result<Self, LayoutError> {
        Ok(Self {
            vote: EngineVote::from_layout(vote)?,
            prev_log_id: Option::from_layout(previous)?,
            entries: entries.into_iter().map(Entry::from_layout).collect::<Result<_, _>>()?,
            leader_commit: Option::from_layout(committed)?,
        })
    }
}

/// Why a follower refused an append. A conflict has no hint, so the leader searches for the last common entry.
#[derive(Serialize, Deserialize)]
pub(super) enum AppendErrorLayout {
    Conflict(LogIdLayout),
    HigherVote(VoteLayout),
}

impl HasLayout for AppendError<TypeConfig> {
    type Layout = AppendErrorLayout;

    fn to_layout(&self) -> Self::Layout {
        match self {
            Self::Conflict { log_id, hint: _ } => AppendErrorLayout::Conflict(log_id.to_layout()),
            Self::HigherVote(vote) => AppendErrorLayout::HigherVote(vote.to_layout()),
        }
    }

    fn from_layout(layout: Self::Layout) -> Result<Self, LayoutError> {
        Ok(match layout {
            AppendErrorLayout::Conflict(at) => Self::Conflict { log_id: LogId::from_layout(at)?, hint: None },
            AppendErrorLayout::HigherVote(vote) => Self::HigherVote(EngineVote::from_layout(vote)?),
        })
    }
}

impl HasLayout for VoteRequest<TypeConfig> {
    /// The vote, the last entry, and whether the leader asked for the election.
    type Layout = (VoteLayout, Option<LogIdLayout>, bool);

    fn to_layout(&self) -> Self::Layout {
        (self.vote.to_layout(), self.last_log_id.to_layout(), self.leadership_transfer_from.is_some())
    }

    fn from_layout((vote, last, is_transfer): Self::Layout) -> Result<Self, LayoutError> {
        let mut request = Self::new(EngineVote::from_layout(vote)?, Option::from_layout(last)?);
        if is_transfer {
            // The candidate has followed the leader of the term before. The voter adds the node, see `name_former_leader`.
            let term = request.vote.leader_id.term.saturating_sub(1);
            request.leadership_transfer_from = Some(EngineVote::new_committed(term, NOBODY));
        }
        Ok(request)
    }
}

impl HasLayout for VoteResponse<TypeConfig> {
    /// The vote that the node has granted last, whether it granted the requested vote, and its last entry.
    type Layout = (VoteLayout, bool, Option<LogIdLayout>);

    fn to_layout(&self) -> Self::Layout {
        (self.vote.to_layout(), self.vote_granted, self.last_log_id.to_layout())
    }

    fn from_layout((vote, granted, last): Self::Layout) -> Result<Self, LayoutError> {
        Ok(Self::new(EngineVote::from_layout(vote)?, Option::from_layout(last)?, granted))
    }
}

impl HasLayout for TransferLeaderRequest<TypeConfig> {
    /// The vote of the current leader, the node that should lead, and the last entry that this node must have.
    type Layout = (VoteLayout, u64, Option<LogIdLayout>);

    fn to_layout(&self) -> Self::Layout {
        (self.from_leader().to_layout(), *self.to_node_id(), self.last_log_id().map(LogId::to_layout))
    }

    fn from_layout((from, to, last): Self::Layout) -> Result<Self, LayoutError> {
        Ok(Self::new(EngineVote::from_layout(from)?, to, Option::from_layout(last)?))
    }
}

/// Why a node refuses to take over the leadership.
#[derive(Serialize, Deserialize)]
pub(super) enum TransferErrorLayout {
    VoteChanged { expected: VoteLayout, actual: VoteLayout },
    LogNotFlushed { expected: Option<LogIdLayout>, actual: Option<LogIdLayout> },
}

impl HasLayout for TransferLeaderError<TypeConfig> {
    type Layout = TransferErrorLayout;

    fn to_layout(&self) -> Self::Layout {
        match self {
            Self::VoteChanged { expected, actual } => {
                TransferErrorLayout::VoteChanged { expected: expected.to_layout(), actual: actual.to_layout() }
            }
            Self::LogNotFlushed { expected, actual } => {
                TransferErrorLayout::LogNotFlushed { expected: expected.to_layout(), actual: actual.to_layout() }
            }
        }
    }

    fn from_layout(layout: Self::Layout) -> Result<Self, LayoutError> {
        Ok(match layout {
            TransferErrorLayout::VoteChanged { expected, actual } => {
                let (expected, actual) = (EngineVote::from_layout(expected)?, EngineVote::from_layout(actual)?);
                Self::VoteChanged { expected, actual }
            }
            TransferErrorLayout::LogNotFlushed { expected, actual } => {
                Self::LogNotFlushed { expected: Option::from_layout(expected)?, actual: Option::from_layout(actual)? }
            }
        })
    }
}

impl HasLayout for SnapshotResponse<TypeConfig> {
    /// The vote that the node has granted last.
    type Layout = VoteLayout;

    fn to_layout(&self) -> Self::Layout {
        self.vote.to_layout()
    }

    fn from_layout(vote: Self::Layout) -> Result<Self, LayoutError> {
        Ok(Self::new(EngineVote::from_layout(vote)?))
    }
}

impl HasLayout for () {
    type Layout = ();

    fn to_layout(&self) -> Self::Layout {}

    fn from_layout((): Self::Layout) -> Result<Self, LayoutError> {
        Ok(())
    }
}

impl<T: HasLayout> HasLayout for Option<T> {
    type Layout = Option<T::Layout>;

    fn to_layout(&self) -> Self::Layout {
        self.as_ref().map(T::to_layout)
    }

    fn from_layout(layout: Self::Layout) -> Result<Self, LayoutError> {
        layout.map(T::from_layout).transpose()
    }
}

impl<T: HasLayout, E: HasLayout> HasLayout for Result<T, E> {
    type Layout = Result<T::Layout, E::Layout>;

    fn to_layout(&self) -> Self::Layout {
        self.as_ref().map(T::to_layout).map_err(E::to_layout)
    }

    fn from_layout(layout: Self::Layout) -> Result<Self, LayoutError> {
        Ok(match layout {
            Ok(layout) => Ok(T::from_layout(layout)?),
            Err(layout) => Err(E::from_layout(layout)?),
        })
    }
}
