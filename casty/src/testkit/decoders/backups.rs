//! The decoder of the messages of a backup of the cluster.

use bytes::Bytes;

use super::whole::{check_body, encoded};
use crate::base::GroupId;
use crate::codec::decode;
use crate::node::ops::restore::backup::news::{BackupFailure, BackupNews};
use crate::node::ops::restore::backup::protocol::{Answer, BackupMessage, End, Lack, Part, Step};
use crate::storage::{LogEntry, LogPosition, Payload};

/// Decodes a step of a backup of the cluster, or its answer.
pub fn backup(bytes: &[u8]) -> bool {
    check_body(bytes, |bytes| decode::<BackupMessage>(bytes).ok(), encoded)
}

/// Returns a message of each kind.
pub(super) fn messages() -> Vec<Vec<u8>> {
    let (groups, bytes) = (vec![GroupId::META, GroupId(300)], Bytes::from_static);
    let hold = Step::Hold { groups: groups.clone(), timeouts: 2 };
    let position = LogPosition { term: 4, index: 300 };
    let steps = [
        Step::Survey,
        hold,
        Step::Continue,
        Step::Read(GroupId(3)),
        Step::Close { groups: groups.clone(), limit_micros: 300 },
        Step::Freeze(groups.clone()),
        Step::Entries { group: GroupId(3), after: None, through: position },
    ];
    let payloads = [Payload::Blank, Payload::Command(bytes(b"command")), Payload::Membership(bytes(b"voters"))];
    let end = Part::End { term: 4, index: 300, meta: bytes(b"meta"), hash: 5 };
    let parts = [Part::Head(bytes(b"head")), Part::Rows(bytes(b"\x01k\x01v")), end].map(Answer::Part);
    let answers = [
        Answer::Leads(groups),
        Answer::Held,
        Answer::Continued { held_micros: 300 },
        Answer::Failed("why".to_owned()),
        Answer::Ends { ends: vec![End { group: GroupId(3), position, bucket: Some(64) }], held_micros: 300 },
        Answer::Entries(payloads.map(|payload| LogEntry { at: position, payload }).into(), 5),
        Answer::Lacks(Lack::Differs),
    ];
    let asks = steps.into_iter().map(|step| BackupMessage::Ask { attempt: 7, id: 9, step });
    let answers = answers.into_iter().chain(parts).map(|answer| BackupMessage::Answer { attempt: 7, id: 9, answer });
    let failure = BackupFailure { time_ms: 300, node: "a".into(), cause: "why".to_owned() };
    let news = BackupMessage::News(BackupNews { last: None, failure: Some(failure) });
    asks.chain(answers).chain([BackupMessage::End { attempt: 7 }, news]).map(|message| encoded(&message)).collect()
}
