//! The head of a group's snapshot: everything in the table except for the rows.
//!
//! Sections may follow the fixed part, each as its kind (`u8`), its length (`u32`) and its bytes. An empty section is left out, so a table
//! that uses none of them has the head that all releases read.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::handled::HandledPosts;
use super::indexes::CompleteIndexes;
use super::mirrors::Mirrors;
use super::{GroupState, SessionTable, dedup};
use crate::base::{BUCKETS, BoxError};
use crate::codec::own::{encode, encode_into};
use crate::codec::{decode, decode_prefix};
use crate::storage::StagedRows;

/// The kind of the section with the handled posts.
const HANDLED_POSTS: u8 = 1;

/// The kind of the section with the complete indexes. Level 2.
const COMPLETE_INDEXES: u8 = 2;

/// The kind of the section with the bucket after the last one of a table that has split.
const END: u8 = 3;

/// The kind of the section with the mirrors. Level 3.
const MIRRORS: u8 = 4;

/// The kind of the section with the term of the last loss. Level 5.
const LOSS_TERM: u8 = 5;

#[derive(Serialize, Deserialize)]
struct Head {
    applied: u64,
    sessions: dedup::Parts,
}

/// Encodes the head of a table whose last command has the index `applied`.
pub(super) fn encode_head(state: &GroupState, applied: u64) -> Result<Bytes, BoxError> {
    encode_head_with(state, applied, &state.mirrors)
}

/// Encodes such a head with other mirrors.
pub(super) fn encode_head_with(state: &GroupState, applied: u64, mirrors: &Mirrors) -> Result<Bytes, BoxError> {
    // The recorded replies may take megabytes, and a buffer that doubles would need three times as much.
    let mut head = Vec::with_capacity(state.sessions.bytes());
    encode_into(&Head { applied, sessions: state.sessions.to_parts() }, &mut head)?;
    let handled = (!state.handled.is_empty()).then(|| encode(&state.handled)).transpose()?;
    let complete = (!state.complete.is_empty()).then(|| encode(&state.complete)).transpose()?;
    let end = (state.end < BUCKETS).then(|| vec![state.end]);
    let mirrors = (!mirrors.is_unused()).then(|| encode(mirrors)).transpose()?;
    let loss_term = (state.loss_term > 0).then(|| encode(&state.loss_term)).transpose()?;

    let sections = [
        (HANDLED_POSTS, handled),
        (COMPLETE_INDEXES, complete),
        (END, end),
        (MIRRORS, mirrors),
        (LOSS_TERM, loss_term),
    ];
    for (kind, section) in sections {
        let Some(section) = section else { continue };
        head.reserve_exact(size_of::<u8>() + size_of::<u32>() + section.len());
        head.push(kind);
        head.extend(u32::try_from(section.len())?.to_le_bytes().into_iter().chain(section));
    }
    Ok(head.into())
}

/// Replaces the table. The head is decoded completely before anything is replaced.
pub(super) fn restore(state: &mut GroupState, bytes: &[u8], rows: Option<Box<dyn StagedRows>>) -> Result<(), BoxError> {
    let (head, used): (Head, usize) = decode_prefix(bytes)?;
    let (mut sections, mut handled, mut end) = (&bytes[used..], HandledPosts::default(), BUCKETS);
    let mut complete = CompleteIndexes::default();
    let mut mirrors = Mirrors::default();
    let mut loss_term = 0;
    while let Some((kind, rest)) = sections.split_first() {
        let section = rest
            .split_first_chunk()
            .and_then(|(length, rest)| rest.split_at_checked(u32::from_le_bytes(*length) as usize));
        match (*kind, section) {
            (HANDLED_POSTS, Some((section, rest))) => (handled, sections) = (decode(section)?, rest),
            (COMPLETE_INDEXES, Some((section, rest))) => (complete, sections) = (decode(section)?, rest),
            (END, Some((&[bucket @ 1..BUCKETS], rest))) => (end, sections) = (bucket, rest),
            (MIRRORS, Some((section, rest))) => {
                mirrors = decode(section)?;
                sections = rest;
            }
            (LOSS_TERM, Some((section, rest))) => {
                loss_term = decode(section)?;
                sections = rest;
            }
            _ => return Err(format!("cannot read section {kind} of a snapshot; is it from a later release?").into()),
        }
    }
    if let Some(rows) = rows {
        rows.adopt()?;
    }
    if end < BUCKETS {
        state.rows.split_off(end);
    }
    (state.applied, state.handled, state.end) = (head.applied, handled, end);
    state.complete = complete;
    state.unmarked.reset();
    state.mirrors = mirrors;
    state.loss_term = loss_term;
    state.sessions = SessionTable::from_parts(head.sessions);
    Ok(())
}
