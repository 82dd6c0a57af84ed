//! Proposals: adding them to the log, and reporting their results.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Waker};

use bytes::Bytes;
use openraft::errors::{ClientWriteError, ForwardReason};
use parking_lot::Mutex;

use super::Engine;
use super::types::{Command, ProposalResponder, WriteResult};
use crate::raft::{COMMAND_BYTES_MAX, LeaderId, ProposalDone, ProposeError, Proposed, Refusal};

/// The callback of a proposal. Only the first result is reported.
#[derive(Clone)]
struct Callback(Arc<Mutex<Option<ProposalDone>>>);

impl Callback {
    fn complete(&self, result: Result<Proposed, ProposeError>) {
        let done = self.0.lock().take();
        if let Some(done) = done {
            done(result);
        }
    }
}

impl Engine {
    /// Proposes a command under one leadership of this node.
    pub(in crate::raft) fn propose(&self, leader: LeaderId, command: Bytes, done: ProposalDone) {
        let refuse = |why| Err(ProposeError::NotProposed { group: self.group, why });
        if self.is_closed() {
            return done(refuse(Refusal::Stopped));
        }
        if leader.node != self.me {
            return done(refuse(Refusal::NotLeader { leader: self.watch_leadership().view().leader }));
        }
        if command.len() > COMMAND_BYTES_MAX {
            return done(refuse(Refusal::TooLarge { bytes: command.len() }));
        }
        let callback = Callback(Arc::new(Mutex::new(Some(done))));
        let (engine, on_result) = (self.clone(), callback.clone());
        let responder =
            ProposalResponder::new(move |result| on_result.complete(engine.proposal_result(leader, result)));
        let write = self.core.raft.write(Command(command)).with_leader(leader.term).responder(responder);
        // This future only waits for a free place in the queue of the core.
        let mut queued = pin!(tokio::task::coop::unconstrained(write.into_future()));
        if queued.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
            // Report this before the proposal is dropped. The drop would otherwise be reported as a lost proposal that
            // may be in the log.
            callback.complete(refuse(Refusal::Busy));
        }
    }

    fn proposal_result(&self, leader: LeaderId, result: Option<WriteResult>) -> Result<Proposed, ProposeError> {
        let group = self.group;
        let why = match result {
            // An entry of another leader at this index is not this proposal.
            Some(Ok(written)) if **written.log_id.committed_leader_id() == leader.term => {
                return Ok(Proposed { index: written.log_id.index, output: written.data });
            }
            Some(Err(ClientWriteError::ForwardToLeader(forward))) => match forward.reason {
                ForwardReason::LeaseExpired => {
                    // A lease counts from when its heartbeat became due, even if that had to wait for an earlier reply.
                    // A fresh heartbeat leaves more of the lease for the retry.
                    self.core.request_heartbeats();
                    Refusal::NoQuorum
                }
                ForwardReason::LeadershipTransfer => Refusal::Transferring,
                _ => Refusal::NotLeader { leader: self.watch_leadership().view().leader },
            },
            // The entry was discarded, replaced, or dropped when the group stopped. Other nodes may have received it.
            _ => return Err(ProposeError::Lost { group }),
        };
        Err(ProposeError::NotProposed { group, why })
    }
}
