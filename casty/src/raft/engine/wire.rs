//! The messages between hosts.

use bytes::Bytes;
use openraft::raft::{
    AppendError, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use serde::{Deserialize, Serialize};

use super::forgotten::LogEnd;
use super::layout::{self, HasLayout};
use super::types::{AppendRequest, AppendResult, EngineVote, LogId, SnapshotMeta, TypeConfig};
use crate::base::{GroupId, line, stable_hash_parts};
use crate::codec;

/// The most heartbeats in one frame.
pub(in crate::raft) const BUNDLED_MAX: usize = 256;

/// A frame between two replicas of a group.
#[derive(Serialize, Deserialize)]
pub(crate) struct Envelope {
    pub(super) group: GroupId,
    pub(super) frame: Frame,
}

/// The content of a frame. Appends are sent in sessions, which are streams from a leader to one follower. The appends
/// of a session are numbered from 0, and each reply carries the number of its append, so that a lost frame is noticed.
#[derive(Serialize, Deserialize)]
pub(super) enum Frame {
    /// Leader to follower.
    Append {
        session: u64,
        number: u64,
        #[serde(with = "layout")]
        request: AppendRequest,
    },
    /// Leader to follower: a single append that is not part of a sequence.
    Heartbeat {
        session: u64,
        #[serde(with = "layout")]
        request: AppendRequest,
    },
    /// Leader to follower: the session has ended.
    End { session: u64 },
    /// Follower to leader.
    Appended {
        session: u64,
        number: u64,
        #[serde(with = "layout")]
        result: AppendResult,
    },
    /// Follower to leader: the session does not exist, or no longer exists.
    Gone { session: u64 },
    /// A request in either direction, which gets one response.
    Ask { id: u64, request: Request },
    /// The response to a request.
    Answer { id: u64, response: Response },
    /// Leader to follower: the heartbeats of several groups. This and the next frame belong to level 5, and the group of their
    /// envelope has no meaning.
    Heartbeats(Vec<Heartbeat>),
    /// Follower to leader: the answers to such heartbeats. Refusals have frames of their own.
    HeartbeatAnswers(Vec<HeartbeatAnswer>),
}

/// The heartbeat of one group.
#[derive(Serialize, Deserialize)]
pub(super) struct Heartbeat {
    pub(super) group: GroupId,
    pub(super) session: u64,
    #[serde(with = "layout")]
    pub(super) request: AppendRequest,
}

#[derive(Serialize, Deserialize)]
pub(super) struct HeartbeatAnswer {
    pub(super) session: u64,
    #[serde(with = "layout")]
    pub(super) result: AppendResult,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Request {
    Vote(#[serde(with = "layout")] VoteRequest<TypeConfig>),
    PreVote(#[serde(with = "layout")] VoteRequest<TypeConfig>),
    Transfer(#[serde(with = "layout")] TransferLeaderRequest<TypeConfig>),
    Chunk(Chunk),
    /// How far does the log of this node go? Commit 2d26a58 does not know this request.
    LogEnd,
    /// The follower needs a snapshot, although the leader may have all entries. This and the next requests are new in 0.1.1.
    Snapshot,
    /// Answer when the machine has applied this entry.
    Apply {
        index: u64,
    },
    /// Answer when the machine has applied this entry and saved its state, if it can split.
    PrepareSplit {
        index: u64,
    },
    /// Is the latest vote of this node for the sender, in this term? This request is new in 0.1.2.
    Follows {
        term: u64,
    },
}

#[derive(Serialize, Deserialize)]
pub(super) enum Response {
    Vote(#[serde(with = "layout")] VoteResponse<TypeConfig>),
    Transfer(#[serde(with = "layout")] TransferLeaderResponse<TypeConfig>),
    /// The chunk was received, and more chunks are expected.
    Taken,
    /// The last chunk was received, and the snapshot is installed or was not needed.
    Installed(#[serde(with = "layout")] SnapshotResponse<TypeConfig>),
    /// The request cannot be served: the group is not open, or cannot receive this snapshot.
    Refused,
    /// The chunk was damaged on the way.
    Damaged,
    /// The earlier chunks are missing: the leader must send the snapshot again from the start.
    MustRestart,
    LogEnd(LogEnd),
    Done,
}

/// A part of a snapshot.
#[derive(Serialize, Deserialize)]
pub(super) struct Chunk {
    /// Distinguishes this transfer from later ones.
    pub(super) transfer: u64,
    #[serde(with = "layout")]
    pub(super) vote: EngineVote,
    #[serde(with = "layout")]
    pub(super) meta: SnapshotMeta,
    /// Chunks are numbered from 0.
    pub(super) number: u64,
    /// A hash over all other fields.
    checksum: u64,
    pub(super) part: Part,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Part {
    /// The next bytes of the head.
    Head(Bytes),
    /// Some rows, as a [`RowBatch`](crate::storage::RowBatch).
    Rows(Bytes),
    /// The end of the snapshot, with its totals.
    End { head_bytes: u64, rows: u64 },
}

impl Part {
    /// Returns the size of its data.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Head(bytes) | Self::Rows(bytes) => bytes.len(),
            Self::End { .. } => 0,
        }
    }
}

impl Chunk {
    pub(super) fn new(transfer: u64, vote: EngineVote, meta: SnapshotMeta, number: u64, part: Part) -> Self {
        let mut chunk = Self { transfer, vote, meta, number, checksum: 0, part };
        chunk.checksum = chunk.hash();
        chunk
    }

    /// Returns whether the chunk is undamaged.
    pub(super) fn is_intact(&self) -> bool {
        self.checksum == self.hash()
    }

    fn hash(&self) -> u64 {
        // A chunk that cannot be encoded is not sent, so its hash does not matter.
        let header = codec::own::encode(&(self.transfer, self.vote.to_layout(), self.meta.to_layout(), self.number))
            .unwrap_or_default();
        match &self.part {
            Part::Head(bytes) => stable_hash_parts(&[b"head", &header, bytes]),
            Part::Rows(bytes) => stable_hash_parts(&[b"rows", &header, bytes]),
            Part::End { head_bytes, rows } => {
                stable_hash_parts(&[b"end", &header, &head_bytes.to_le_bytes(), &rows.to_le_bytes()])
            }
        }
    }
}

impl Envelope {
    /// Appends the encoded frame to `out`. If the frame cannot be encoded, `out` is unchanged, and the session notices
    /// that the frame is missing.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let before = out.len();
        if let Err(why) = codec::own::encode_into(self, out) {
            out.truncate(before);
            tracing::error!(
                target: "casty::raft::engine::wire",
                group = %self.group,
                why = %line(&why),
                "cannot encode a consensus frame"
            );
        }
    }

    /// Decodes a frame and checks the conditions that the library assumes.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        let envelope: Self = codec::decode(bytes).map_err(|why| why.to_string())?;
        if let Frame::Append { request, .. } | Frame::Heartbeat { request, .. } = &envelope.frame
            && !consecutive(request)
        {
            return Err("the entries of an append are not consecutive".into());
        }
        if let Frame::Heartbeats(heartbeats) = &envelope.frame
            && (heartbeats.len() > BUNDLED_MAX || heartbeats.iter().any(|it| !it.request.entries.is_empty()))
        {
            return Err(format!("a frame has more than {BUNDLED_MAX} heartbeats, or one with entries"));
        }
        if envelope.frame.highest_index() > Some(INDEX_MAX) {
            return Err(format!("a log index is larger than {INDEX_MAX}"));
        }
        Ok(envelope)
    }
}

/// The largest valid log index. No real log reaches it. The library adds to each index that it receives, and the result
/// must not overflow.
const INDEX_MAX: u64 = u64::MAX / 2;

impl Frame {
    /// Returns the highest log index in the frame.
    fn highest_index(&self) -> Option<u64> {
        match self {
            Self::Append { request, .. } | Self::Heartbeat { request, .. } => highest_in_append(request),
            Self::Heartbeats(heartbeats) => heartbeats.iter().filter_map(|it| highest_in_append(&it.request)).max(),
            Self::Appended { result, .. } => index_in_result(result),
            Self::HeartbeatAnswers(answers) => answers.iter().filter_map(|it| index_in_result(&it.result)).max(),
            Self::Ask { request, .. } => request.highest_index(),
            Self::Answer { response: Response::Vote(vote), .. } => index(&vote.last_log_id),
            Self::Answer { response: Response::LogEnd(end), .. } => end.last.map(|(_, index)| index),
            Self::End { .. } | Self::Gone { .. } | Self::Answer { .. } => None,
        }
    }
}

impl Request {
    fn highest_index(&self) -> Option<u64> {
        match self {
            Self::Vote(vote) | Self::PreVote(vote) => index(&vote.last_log_id),
            Self::Transfer(transfer) => transfer.last_log_id().map(|id| id.index),
            Self::Chunk(Chunk { meta, .. }) => index(&meta.last_log_id).max(index(meta.last_membership.log_id())),
            Self::LogEnd | Self::Snapshot | Self::Apply { .. } | Self::PrepareSplit { .. } | Self::Follows { .. } => {
                None
            }
        }
    }
}

fn index(id: &Option<LogId>) -> Option<u64> {
    id.map(|id| id.index)
}

fn highest_in_append(request: &AppendRequest) -> Option<u64> {
    // The last entry is enough, because the entries are consecutive.
    let last = request.entries.last().map(|entry| entry.log_id.index);
    index(&request.prev_log_id).max(last).max(index(&request.leader_commit))
}

fn index_in_result(result: &AppendResult) -> Option<u64> {
    match result {
        Ok(matching) => index(matching),
        Err(AppendError::Conflict { log_id, .. }) => Some(log_id.index),
        Err(_) => None,
    }
}

/// Returns whether the entries are consecutive and follow the previous entry.
fn consecutive(request: &AppendRequest) -> bool {
    let mut next = request.prev_log_id.map_or(Some(0), |previous| previous.index.checked_add(1));
    request.entries.iter().all(|entry| {
        let fits = next == Some(entry.log_id.index);
        next = next.and_then(|index| index.checked_add(1));
        fits
    })
}

#[cfg(test)]
mod tests {
    use openraft::entry::RaftEntry;

    use super::*;
    use crate::raft::engine::types::log_id;
    use crate::storage::LogPosition;

    fn append(previous: Option<u64>, entries: &[u64]) -> Envelope {
        let at = |index| log_id(LogPosition { term: 1, index });
        let request = AppendRequest {
            vote: EngineVote::new_committed(1, 1),
            prev_log_id: previous.map(at),
            entries: entries.iter().map(|index| RaftEntry::new_blank(at(*index))).collect(),
            leader_commit: None,
        };
        Envelope { group: GroupId(1), frame: Frame::Append { session: 1, number: 0, request } }
    }

    fn is_accepted(envelope: &Envelope) -> bool {
        let mut bytes = Vec::new();
        envelope.encode(&mut bytes);
        Envelope::decode(&bytes).is_ok()
    }

    #[test]
    fn entries_that_are_not_consecutive_are_refused() {
        assert!(is_accepted(&append(None, &[0, 1, 2])) && is_accepted(&append(Some(6), &[7, 8])));
        assert!(!is_accepted(&append(None, &[1])) && !is_accepted(&append(Some(6), &[7, 9])));
    }

    #[test]
    fn a_bundle_of_heartbeats_is_checked_like_its_parts_and_has_a_limit() {
        let bundle = |count: usize, previous: u64, entries: &[u64]| {
            let heartbeat = |_| {
                let Frame::Append { request, .. } = append(Some(previous), entries).frame else { unreachable!() };
                Heartbeat { group: GroupId(1), session: 1, request }
            };
            Envelope { group: GroupId::META, frame: Frame::Heartbeats((0..count).map(heartbeat).collect()) }
        };
        assert!(is_accepted(&bundle(BUNDLED_MAX, INDEX_MAX, &[])));
        assert!(!is_accepted(&bundle(BUNDLED_MAX + 1, 6, &[])));
        assert!(!is_accepted(&bundle(2, INDEX_MAX + 1, &[])));
        assert!(!is_accepted(&bundle(2, 6, &[7])));

        let result = Ok(Some(log_id(LogPosition { term: 1, index: u64::MAX })));
        let frame = Frame::HeartbeatAnswers(vec![HeartbeatAnswer { session: 1, result }]);
        assert!(!is_accepted(&Envelope { group: GroupId::META, frame }));
    }

    #[test]
    fn a_chunk_with_any_changed_bit_is_damaged() {
        let at = |index| Some(log_id(LogPosition { term: 1, index }));
        let meta = SnapshotMeta { last_log_id: at(9), ..SnapshotMeta::default() };
        for part in [
            Part::Head(Bytes::from_static(b"head")),
            Part::Rows(Bytes::from_static(b"\x01k\x01v")),
            Part::End { head_bytes: 4, rows: 1 },
        ] {
            let bytes = codec::encode(&Chunk::new(7, EngineVote::new_committed(3, 2), meta.clone(), 1, part)).unwrap();
            assert!(codec::decode::<Chunk>(&bytes).unwrap().is_intact());
            for bit in 0..bytes.len() * 8 {
                let mut changed = bytes.clone();
                changed[bit / 8] ^= 1 << (bit % 8);
                let intact = codec::decode::<Chunk>(&changed).is_ok_and(|chunk| chunk.is_intact());
                assert!(!intact, "bit {bit} of {bytes:?}");
            }
        }
    }

    #[test]
    fn an_index_that_could_overflow_is_refused() {
        assert!(is_accepted(&append(Some(INDEX_MAX), &[])));
        for previous in [INDEX_MAX, u64::MAX - 1, u64::MAX] {
            assert!(!is_accepted(&append(Some(previous), &[previous.saturating_add(1)])), "after {previous}");
        }
        let vote = VoteRequest::new(EngineVote::new(1, 1), Some(log_id(LogPosition { term: 1, index: u64::MAX })));
        let request = Request::Vote(vote);
        assert!(!is_accepted(&Envelope { group: GroupId(1), frame: Frame::Ask { id: 1, request } }));
    }
}
