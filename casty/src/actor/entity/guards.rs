//! Checks the guard of a request directly before its handler, and closes it in the handler's record.

use std::time::Duration;

use bytes::Bytes;

use super::effects::HandlerError;
use super::ledger::{Consumed, Firing, Trigger};
use super::life::CellTask;
use super::{Cause, Reply, Undelivered};
use crate::actor::env::CLOCK_TOLERANCE;
use crate::actor::flow::FlowOf;
use crate::actor::stored::{
    Action, Caller, Chain, FollowUp, Guard, KeyGuard, Number, Operation, PostGuard, Put, ReminderGuard, Replacement,
    RunRow, Space, StoredMessage, StoredPost, StoredReminder, StoredReply, millis, pack_with, unpack_with,
};
use crate::actor::{Payload, Refusal};
use crate::base::{BoxError, Lineage, RequestId, label};
use crate::codec::{DecodeError, Format, tag_of_version};

/// The longest key of a request, in bytes.
const KEY_BYTES_MAX: usize = 256;

/// The largest reply to a request with a key, in bytes.
const KEYED_REPLY_BYTES_MAX: usize = 64 << 10;

/// The longest time for which a key is kept.
const KEEP_MAX: Duration = Duration::from_secs(30 * 86_400);

/// The repetition of a key is recognised if its message is at most this many versions from that of the first request.
const VERSIONS_APART_MAX: u32 = 64;

/// A request whose guard is not checked yet.
pub(super) struct Guarded {
    pub(super) request: RequestId,
    pub(super) lineage: Lineage,
    pub(super) guard: Box<Guard>,
}

/// The guard of the request whose handler runs.
pub(super) enum OpenGuard {
    Key(KeyGuard),
    /// That of a reminder or a post. The ledger has the operation that closes it.
    OfRunner,
    /// That of a post with the call of a flow. The message has this tag.
    Call {
        caller: Caller,
        tag: u32,
    },
}

/// The result of checking a guard.
pub(super) enum Verdict {
    /// The guard does not hold, and this is the reply.
    Closed(Reply),
    /// The handler of this message runs. A runner's request has the operation that closes its guard.
    Run { tag: u32, body: Bytes, closing: Option<Operation>, trigger: Trigger, caller: Option<Caller> },
    /// The request needs no handler, and runs no hook.
    Act { closing: Option<Operation>, act: Act },
    /// The entity is stored again for an index. That needs no handler either.
    Rewrite,
    /// An operator replaces its state.
    Replace(Replacement),
}

/// The effect of a request without a handler.
pub(super) enum Act {
    Post(StoredPost),
    Delete,
    /// Stores the value of a flow's step.
    TakeAnswer(StoredMessage),
    Nothing,
}

impl CellTask {
    /// Answers a request whose guard does not hold. Otherwise its message becomes the next one.
    pub(super) async fn check_guard(&mut self, Guarded { request, lineage, guard }: Guarded) -> Result<(), BoxError> {
        if !matches!(*guard, Guard::Put(_))
            && let Some(unreadable) = self.unreadable.take()
        {
            self.current = Some(request);
            return Err(unreadable.why);
        }
        let (cause, mut verdict) = (Cause::Request(request), self.judge(&guard));
        // `on_start` may store state. It has waited, so that a late duplicate does not bring a deleted entity back.
        if !self.has_begun
            && let Ok(Verdict::Run { trigger, .. }) = &verdict
            && (self.has_state || !matches!(trigger, Trigger::Flow(firing) if firing.is_deleted()))
        {
            // The post cannot be handled before `on_start` is, so the posts of that hook continue its chain.
            if let Trigger::Post(consumed) = trigger {
                self.ledger().run_for(Trigger::Post(*consumed));
            }
            (self.current, self.callers) = (Some(request), lineage.to_callers());
            self.begin().await?;
            self.ledger().discard();
            (self.current, verdict) = (None, self.judge(&guard));
        }
        let reply = match verdict {
            Ok(Verdict::Run { tag, body, closing, trigger, caller }) => {
                match self.instance.push(request, lineage, tag, &body) {
                    Ok(()) => {
                        self.ledger().run_for(trigger);
                        if let Some(closing) = closing {
                            self.ledger().close_with(closing);
                        }
                        self.guard = Some(Box::new(match (*guard, caller) {
                            (Guard::Key(key), _) => OpenGuard::Key(key),
                            (_, Some(caller)) => OpenGuard::Call { caller, tag },
                            (_, None) => OpenGuard::OfRunner,
                        }));
                        // The next poll has a large stack, if the message needs one.
                        if self.core.deep.get() {
                            tokio::task::yield_now().await;
                        }
                        return Ok(());
                    }
                    Err(Undelivered::Malformed(error)) => {
                        Reply::Refused(Refusal::to_decode(Payload::Message, &error).to_string())
                    }
                    Err(Undelivered::Panicked(panic)) => {
                        Reply::Refused(format!("cannot decode the message: its `Deserialize` panicked: {panic}"))
                    }
                    Err(_) => Reply::Full,
                }
            }
            Ok(Verdict::Act { closing, act }) => {
                self.taken += 1;
                return self.act(cause, closing, act).await;
            }
            Ok(Verdict::Rewrite) => {
                self.taken += 1;
                return self.rewrite(cause);
            }
            Ok(Verdict::Replace(replacement)) => {
                self.taken += 1;
                return self.replace(cause, replacement).await;
            }
            Ok(Verdict::Closed(reply)) => reply,
            Err(why) => Reply::Refused(why),
        };
        self.taken += 1;
        self.guard = Some(Box::new(OpenGuard::OfRunner));
        self.report(cause, None, reply, Vec::new());
        Ok(())
    }

    /// Handles a request that has no handler.
    async fn act(&mut self, cause: Cause, closing: Option<Operation>, act: Act) -> Result<(), BoxError> {
        let now = self.core.env.now();
        let is_deleted = matches!(act, Act::Delete);
        self.guard = Some(Box::new(OpenGuard::OfRunner));
        if let Some(closing) = closing {
            self.ledger().close_with(closing);
        }
        self.ledger().attempt(|ledger| match act {
            Act::Post(post) => ledger.post(post, now),
            Act::TakeAnswer(answer) => ledger.take_answer(&answer, now),
            Act::Delete | Act::Nothing => Ok(()),
        });
        match self.seal(&[], is_deleted).and_then(|_| is_deleted.then(|| self.deletion()).transpose()) {
            Ok(change) => {
                let write = self.next_write(change);
                self.report(cause, Some(write), Reply::Value(Vec::new()), Vec::new());
                if is_deleted { self.forget().await } else { Ok(()) }
            }
            Err(HandlerError::OutboxFull) => {
                self.ledger().discard();
                self.report(cause, None, Reply::Full, Vec::new());
                Ok(())
            }
            Err(error) => {
                self.refuse(cause, error.to_string());
                Ok(())
            }
        }
    }

    /// Stores the state and the indexed values, without running a hook.
    fn rewrite(&mut self, cause: Cause) -> Result<(), BoxError> {
        self.guard = Some(Box::new(OpenGuard::OfRunner));
        if !self.has_state {
            // Release 0.1.2 could delete an entity and leave its indexed values.
            let mut write = self.next_write(None);
            write.operations.push(Operation::set(Space::Indexed, Vec::new(), None));
            if let Some(data) = &mut self.data {
                data.removed_indexed_values();
            }
            self.report(cause, Some(write), Reply::Value(Vec::new()), Vec::new());
            return Ok(());
        }
        match self.rewritten() {
            Ok(change) => {
                let write = self.next_write(change);
                self.report(cause, Some(write), Reply::Value(Vec::new()), Vec::new());
            }
            Err(error) => {
                self.refuse(cause, error.to_string());
                if !self.restore_fields()? {
                    return Err(error.into());
                }
            }
        }
        Ok(())
    }

    fn judge(&mut self, guard: &Guard) -> Result<Verdict, String> {
        let committed = self.core.progress.committed();
        self.ledger().committed(committed);
        match guard {
            Guard::Key(guard) => self.judge_key(guard),
            Guard::Reminder(guard) => self.judge_reminder(guard),
            Guard::Post(guard, follow_up) => self.judge_post(guard, *follow_up),
            Guard::Rewrite => Ok(Verdict::Rewrite),
            Guard::Put(Put::Delete) => Ok(Verdict::Act { closing: None, act: Act::Delete }),
            Guard::Put(Put::Change(replacement)) => Ok(Verdict::Replace(replacement.clone())),
        }
    }

    fn judge_key(&mut self, guard: &KeyGuard) -> Result<Verdict, String> {
        let KeyGuard { key, fingerprint, keep, tag, message, scope } = guard;
        Refusal::check_size(Payload::Key, key.len(), KEY_BYTES_MAX)?;
        if u128::from(*keep) > KEEP_MAX.as_millis() {
            return Err(format!(
                "cannot keep a key for more than {} days; choose a shorter time",
                KEEP_MAX.as_secs() / 86_400
            ));
        }
        let Some(row) = self.ledger().row(Space::Keys, key)? else {
            let id = self.ledger().id_of(&[b"key", key.as_bytes(), &fingerprint.to_le_bytes()]);
            return Ok(Verdict::Run {
                tag: *tag,
                body: message.clone(),
                closing: None,
                trigger: Trigger::Key(id),
                caller: None,
            });
        };
        let (kept, kept_scope) = unpack_with::<StoredReply, u64>(&row.content).map_err(|error| error.to_string())?;
        // The first request or its repetition may be from before level 3, and then has no scope.
        let has_other_scope = kept_scope.zip(*scope).is_some_and(|(first, present)| first != present);
        Ok(Verdict::Closed(
            if kept.fingerprint != *fingerprint || has_other_scope || !self.is_same_message(kept.tag, *tag) {
                Reply::Refused(Refusal::KeyReused.into())
            } else if self.reply_format(*tag).is_ok_and(|(_, format)| format.reads(&kept.schema)) {
                Reply::Value(kept.reply.into())
            } else {
                Reply::Unknown(format!(
                    "the request with the key `{}` was applied, and this program cannot read its reply, which is a `{}`",
                    label(key),
                    kept.schema
                ))
            },
        ))
    }

    /// Returns whether the tag of a key's first request is that of the present message, in any version. A caller may be upgraded or
    /// rolled back before it repeats the request.
    fn is_same_message(&self, first: u32, present: u32) -> bool {
        if first == present {
            return true;
        }
        let with_tag = |tag| self.instance.messages().iter().find(|message| message.tag == tag);
        let Some(present) = with_tag(present) else { return false };
        if let Some(first) = with_tag(first) {
            return first.name == present.name;
        }
        // The handler of the other version is gone, and the row has only its tag.
        let lowest = present.version.saturating_sub(VERSIONS_APART_MAX);
        let highest = present.version.saturating_add(VERSIONS_APART_MAX);
        (lowest..=highest).any(|version| tag_of_version(present.name, version) == first)
    }

    fn judge_reminder(&mut self, guard: &ReminderGuard) -> Result<Verdict, String> {
        let ReminderGuard { name, number, result, .. } = guard;
        let Some(row) = self.ledger().row(Space::Reminders, name)?.filter(|row| row.number == Some(*number)) else {
            return Ok(Verdict::Closed(Reply::Value(Vec::new())));
        };
        if let Some(run) = row.run()? {
            return self.judge_run(guard, run, row.failures);
        }
        let (reminder, open) = row.reminder()?;
        let now = self.core.env.now();
        if result.is_none() && millis(now + 2 * CLOCK_TOLERANCE) < reminder.planned {
            return Err(Refusal::NotDue.into());
        }
        let is_open = open.is_some();
        let setting = open.and_then(|open| open.next);
        let next = match &setting {
            Some(next) => Some(next.clone()),
            None => {
                let planned = reminder.when.next(reminder.planned, millis(now))?;
                planned.map(|planned| StoredReminder { planned, ..reminder.clone() })
            }
        };
        let closing = Operation::replace(name, next.as_ref());
        let message = match (result, &reminder.action) {
            (Some(message), _) | (None, Action::Handle(message)) => message.clone(),
            (None, Action::Delete) => return Ok(Verdict::Act { closing: Some(closing), act: Act::Delete }),
            (None, Action::Post(post)) => {
                return Ok(Verdict::Act { closing: Some(closing), act: Act::Post(post.clone()) });
            }
        };
        let is_result = result.is_some();
        // Another cluster can give a row the same number, and hardly at the same time.
        let parts: [&[u8]; 5] =
            [b"firing", name.as_bytes(), &bytes_of(*number), &reminder.planned.to_le_bytes(), &[is_result.into()]];
        let id = self.ledger().id_of(&parts);
        if !is_result && FlowOf::has(self.instance.flows(), message.tag()) {
            return self.begin_run(guard, RunRow::begin(id, &reminder, &message, setting), message);
        }
        let firing = Firing { id, name: name.clone(), number: *number, reminder, is_open, is_result };
        self.runs(&message, closing, Trigger::Firing(Box::new(firing)))
    }

    fn judge_post(
        &mut self,
        PostGuard { range, behind, message }: &PostGuard,
        follow_up: Option<FollowUp>,
    ) -> Result<Verdict, String> {
        if self.ledger().has_handled(range.source, range.number)? {
            return Ok(Verdict::Closed(Reply::Value(Vec::new())));
        }
        if let Some(behind) = behind
            && !self.ledger().has_handled(range.source, *behind)?
        {
            return Err("an earlier post is not handled".to_owned());
        }
        if message.is_answer() {
            return Ok(Verdict::Act {
                closing: Some(Operation::Handled(*range)),
                act: Act::TakeAnswer(message.clone()),
            });
        }
        let source = range.source;
        // Another cluster can give a post the same number, and hardly the same message too.
        let parts: [&[u8]; 5] =
            [b"post", &source.family.to_le_bytes(), &[source.bucket], &bytes_of(range.number), &message.body];
        let id = self.ledger().id_of(&parts);
        let first = || FollowUp { chain: Chain::begun_by(self.host.entity_type(), message), is_forced: false };
        let FollowUp { chain, is_forced } = follow_up.unwrap_or_else(first);
        self.runs(
            message,
            Operation::Handled(*range),
            Trigger::Post(Consumed { id, chain, is_forced, bytes: message.body.len() }),
        )
    }

    fn runs(&self, message: &StoredMessage, closing: Operation, trigger: Trigger) -> Result<Verdict, String> {
        let tag = message.tag_in(self.instance.name(), self.instance.messages())?;
        let (caller, body) = message.caller()?;
        Ok(Verdict::Run { tag, body, closing: Some(closing), trigger, caller })
    }

    /// Returns the name of a message, and the format of its reply.
    fn reply_format(&self, tag: u32) -> Result<(&'static str, &'static Format), String> {
        let message = self.instance.messages().iter().find(|message| message.tag == tag);
        let unknown = || DecodeError::UnknownTag { actor: self.instance.name(), tag }.to_string();
        message.map(|message| (message.name, Format::of(message.reply))).ok_or_else(unknown)
    }

    /// Returns the schema of the reply to a message, unless these bytes would not read back.
    pub(super) fn schema_of_stored_reply(&self, tag: u32, reply: &[u8]) -> Result<&'static str, String> {
        let (name, format) = self.reply_format(tag)?;
        format.verify_stored(name, reply).map_err(|error| Refusal::to_encode(Payload::Reply, &error).to_string())?;
        Ok(format.schema())
    }

    /// Completes the operations of the record that has this reply, and returns their size.
    #[inline]
    pub(super) fn seal(&mut self, reply: &[u8], is_deleted: bool) -> Result<usize, HandlerError> {
        if let Some(OpenGuard::Key(guard)) = self.guard.as_deref() {
            let closing = self.keep_reply(guard, reply).map_err(HandlerError::Refused)?;
            self.ledger().close_with(closing);
        }
        Ok(self.instance.ledger().seal(is_deleted, &self.core.env)?)
    }

    fn keep_reply(&self, guard: &KeyGuard, reply: &[u8]) -> Result<Operation, String> {
        Refusal::check_size(Payload::Reply, reply.len(), KEYED_REPLY_BYTES_MAX)?;
        let schema = self.schema_of_stored_reply(guard.tag, reply)?.to_owned();
        let reply = Bytes::copy_from_slice(reply);
        let kept = StoredReply { tag: guard.tag, fingerprint: guard.fingerprint, schema, reply };
        // The keys of one second expire together, in one log entry.
        let due = (millis(self.core.env.now()) + guard.keep + 1).next_multiple_of(1_000);
        Ok(Operation::put(Space::Keys, &guard.key, due, pack_with(&kept, guard.scope.as_ref())))
    }

    /// Returns whether a runner has sent the request whose handler runs. It wants no reply, but the cause of a failure.
    pub(super) fn is_of_runner(&self) -> bool {
        matches!(self.guard.as_deref(), Some(OpenGuard::OfRunner | OpenGuard::Call { .. }))
    }
}

fn bytes_of(Number { term, count }: Number) -> [u8; 16] {
    (u128::from(term) << 64 | u128::from(count)).to_le_bytes()
}
