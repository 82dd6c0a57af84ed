//! Encoded consensus frames, one of each kind, as seeds for the tests of the decoder.

use std::collections::BTreeSet;

use bytes::Bytes;
use openraft::entry::RaftEntry;
use openraft::raft::{
    AppendError, SnapshotResponse, TransferLeaderError, TransferLeaderRequest, VoteRequest, VoteResponse,
};
use openraft::{EntryPayload, Membership};

use super::forgotten::LogEnd;
use super::types::{AppendRequest, Command, EngineVote, Entry, LogId, SnapshotMeta, StoredMembership, log_id};
use super::wire::{Chunk, Envelope, Frame, Heartbeat, HeartbeatAnswer, Part, Request, Response};
use crate::base::GroupId;
use crate::storage::LogPosition;

/// Returns one encoded frame of each kind.
pub(crate) fn samples() -> Vec<Vec<u8>> {
    let encode = |frame| {
        let mut out = Vec::new();
        Envelope { group: GroupId(3), frame }.encode(&mut out);
        out
    };
    frames().into_iter().map(encode).collect()
}

fn frames() -> Vec<Frame> {
    let (vote, last) = (EngineVote::new_committed(4, 7), Some(at(11)));
    let requests = [
        Request::Vote(VoteRequest::new(vote, last)),
        Request::PreVote(VoteRequest::new(vote, last)),
        Request::Transfer(TransferLeaderRequest::new(vote, 8, last)),
        Request::Chunk(chunk(vote, Part::Head(Bytes::from_static(b"head")))),
        Request::Chunk(chunk(vote, Part::Rows(Bytes::from_static(b"\x01k\x01v")))),
        Request::Chunk(chunk(vote, Part::End { head_bytes: 4, rows: 1 })),
        Request::Follows { term: 4 },
        Request::LogEnd,
        Request::Snapshot,
        Request::Apply { index: 11 },
        Request::PrepareSplit { index: 12 },
    ];
    let changed = TransferLeaderError::VoteChanged { expected: vote, actual: EngineVote::new(5, 8) };
    let responses = [
        Response::Vote(VoteResponse::new(vote, last, true)),
        Response::Transfer(Ok(())),
        Response::Transfer(Err(changed)),
        Response::Transfer(Err(TransferLeaderError::LogNotFlushed { expected: last, actual: None })),
        Response::Taken,
        Response::Installed(SnapshotResponse::new(vote)),
        Response::Refused,
        Response::Damaged,
        Response::MustRestart,
        Response::LogEnd(LogEnd { last: Some((4, 11)), leads: Some(4), doubts: false }),
        Response::LogEnd(LogEnd { last: None, leads: None, doubts: true }),
        Response::Done,
    ];
    let heartbeat = |group, session| Heartbeat {
        group: GroupId(group),
        session,
        request: AppendRequest { entries: Vec::new(), ..append(vote) },
    };
    let mut frames = vec![
        Frame::Append { session: 5, number: 0, request: append(vote) },
        Frame::Heartbeat { session: 5, request: AppendRequest { entries: Vec::new(), ..append(vote) } },
        Frame::End { session: 5 },
        Frame::Appended { session: 5, number: 2, result: Ok(last) },
        Frame::Appended { session: 5, number: 3, result: Err(AppendError::Conflict { log_id: at(9), hint: None }) },
        Frame::Appended { session: 5, number: 4, result: Err(AppendError::HigherVote(vote)) },
        Frame::Gone { session: 5 },
        Frame::Heartbeats(vec![heartbeat(1, 5), heartbeat(300, 6)]),
        Frame::HeartbeatAnswers(vec![
            HeartbeatAnswer { session: 5, result: Ok(last) },
            HeartbeatAnswer { session: 6, result: Err(AppendError::HigherVote(vote)) },
        ]),
    ];
    frames.extend(requests.into_iter().map(|request| Frame::Ask { id: 6, request }));
    frames.extend(responses.into_iter().map(|response| Frame::Answer { id: 6, response }));
    frames
}

fn at(index: u64) -> LogId {
    log_id(LogPosition { term: 4, index })
}

fn append(vote: EngineVote) -> AppendRequest {
    let entries = vec![
        Entry::new_blank(at(10)),
        Entry::new(at(11), EntryPayload::Normal(Command(Bytes::from_static(b"a command")))),
        Entry::new(at(12), EntryPayload::Membership(voters())),
    ];
    AppendRequest { vote, prev_log_id: Some(at(9)), entries, leader_commit: Some(at(8)) }
}

fn chunk(vote: EngineVote, part: Part) -> Chunk {
    let last_membership = StoredMembership::new(Some(at(1)), voters());
    Chunk::new(2, vote, SnapshotMeta { last_log_id: Some(at(8)), last_membership }, 0, part)
}

fn voters() -> Membership<u64, ()> {
    Membership::new_with_defaults(vec![BTreeSet::from([7, 8, 9])], [7, 8, 9])
}
