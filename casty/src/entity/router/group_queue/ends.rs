//! Ends requests: counts them, frees their places, and admits those that wait.

use std::task::Waker;

use tokio::time::Instant;

use super::GroupQueue;
use crate::actor::AskFailure;
use crate::base::{SessionId, SmallBytes};
use crate::entity::router::calls::FailureKind;
use crate::entity::router::request::{Finished, NewRequest};
use crate::entity::router::sender::FrameSender;
use crate::entity::router::session::{Pending, Session};

impl GroupQueue {
    /// Ends one request, and frees its place in the window.
    pub(super) fn end(
        &mut self,
        id: SessionId,
        sequence: u64,
        end: Result<SmallBytes, AskFailure>,
        now: Instant,
        finished: &mut Vec<Finished>,
    ) {
        let Some(pending) = self.sessions.get_mut(&id).and_then(|session| session.take(sequence)) else { return };
        self.window.leave(id.entity_type, &pending.entity);
        self.window.ended(now.duration_since(pending.admitted_at), end.is_ok());
        let failure = end.as_ref().err().map(FailureKind::of);
        self.calls.record(pending.call, &pending.entity, now, failure);
        let has_timed_out = failure == Some(FailureKind::Timeout) && self.leader.is_some();
        if has_timed_out || pending.is_withdrawn {
            self.backlogs.note_late(id.entity_type, &pending.entity, pending.timeout, now);
        }
        let Pending { entity, reply, lineage, .. } = pending;
        finished.push(Finished { entity_type: id.entity_type, entity, reply, lineage, end });
    }

    /// Admits waiting requests to free places in the window. Those that would be too late fail.
    pub(in crate::entity::router) fn admit_waiting(
        &mut self,
        now: Instant,
        sender: &FrameSender,
        finished: &mut Vec<Finished>,
    ) {
        let mut refused = Vec::new();
        while let Some((request, waker)) = self.window.admit(now, &mut refused) {
            self.start(request, now, sender);
            waker.wake();
        }
        finished.extend(refused.into_iter().map(|refused| self.full(refused, now)));
    }

    /// Ends the asks whose deadline has passed. A late send stays, unless its session would have to refuse other requests.
    pub(super) fn end_overdue(&mut self, now: Instant, finished: &mut Vec<Finished>) {
        let overdue = |session: &Session| {
            let is_long = session.span() >= self.span_max;
            session.find(|pending| pending.deadline <= now && (pending.open.is_none() || is_long))
        };
        let late: Vec<_> = self.sessions.iter().map(|(id, session)| (*id, overdue(session))).collect();
        if late.iter().any(|(_, sequences)| !sequences.is_empty()) {
            self.window.timed_out(now);
        }
        for (id, sequences) in late {
            for sequence in sequences {
                let session = self.sessions.get(&id);
                let awaits_reply = session.is_some_and(|session| session.awaits_reply(sequence));
                let sent_for = session.and_then(|session| session.sent_for(sequence));
                let end = sent_for.map_or_else(|| self.never_sent(), |after| AskFailure::Timeout { after });
                self.end(id, sequence, Err(end), now, finished);
                // The request may still wait in the region, and does not have to run any more. A message without a reply does.
                if awaits_reply && let Some(leader) = self.leader {
                    self.arrivals.add(leader.leader.node, id, sequence);
                }
            }
        }
        finished.extend(self.window.overdue(now).into_iter().map(|overdue| self.full(overdue, now)));
    }

    /// Returns the failure of a request that was certainly not applied, because it never left.
    fn never_sent(&self) -> AskFailure {
        let reason = format!("it was not sent in time, because the leader of group {} was not reachable", self.group);
        AskFailure::Unavailable { reason }
    }

    /// Fails all requests. A request that never left was certainly not applied; a request that left may have been.
    pub(in crate::entity::router) fn fail_all(&mut self, reason: &str, finished: &mut Vec<Finished>) {
        let now = Instant::now();
        for (id, session) in &mut self.sessions {
            session.open = None;
            for sequence in session.find(|_| true) {
                let Some(Pending { entity, reply, lineage, sent_to, call, .. }) = session.take(sequence) else {
                    continue;
                };
                self.window.leave(id.entity_type, &entity);
                let reason = reason.to_owned();
                let end = match sent_to {
                    Some(_) => AskFailure::Unknown { reason },
                    None => AskFailure::Unavailable { reason },
                };
                self.calls.record(call, &entity, now, Some(FailureKind::of(&end)));
                finished.push(Finished { entity_type: id.entity_type, entity, reply, lineage, end: Err(end) });
            }
        }
        for (request, waker) in self.window.drain() {
            self.calls.refuse(&request, now, FailureKind::Unavailable);
            let end = Err(AskFailure::Unavailable { reason: reason.to_owned() });
            finished.push(Finished {
                entity_type: request.entity_type,
                entity: request.entity,
                reply: request.reply,
                lineage: request.lineage,
                end,
            });
            waker.wake();
        }
    }

    /// Returns the result of a request that has waited for the window in vain.
    fn full(&mut self, (request, waker): (NewRequest, Waker), now: Instant) -> Finished {
        self.calls.refuse(&request, now, FailureKind::Overloaded);
        // The result wakes a caller that waits for one.
        if request.reply.is_none() {
            waker.wake();
        }
        Finished {
            entity_type: request.entity_type,
            entity: request.entity,
            reply: request.reply,
            lineage: request.lineage,
            end: Err(AskFailure::MailboxFull),
        }
    }
}
