//! Carries out the ledger's verdict on a request with a guard: a key, a reminder, a post or a repair.

use super::CellTask;
use crate::base::BoxError;
use crate::cell::instance::Guarded;
use crate::cell::recorder::caught;
use crate::cell::states::Phase;
use crate::cell::{Cause, Reply, Report, Write};
use crate::codec::own::encode;
use crate::ledger::{
    Act, Amended, Amendment, Asker, Fate, Guard, Refusal, Replaced, Replacement, Stamp, Unreplaced, Verdict,
};

impl CellTask {
    /// Carries out the verdict on a guard. If its request has a handler, that becomes the next one.
    pub(super) async fn handle_guard(&mut self, Guarded { request, lineage, guard }: Guarded) -> Result<(), BoxError> {
        let cause = Cause::Request(request);
        self.current = Some(request);
        if !matches!(*guard, Guard::Put(_)) {
            self.records.check_readable()?;
        }
        let mut verdict = self.judge(&guard);
        // `on_start` may fail, and the answer to a flow must be stored all the same.
        if self.phase == Phase::New
            && let Ok(Verdict::Run(opening)) = &mut verdict
            && let Some(act) = opening.take_fallback()
        {
            verdict = Ok(Verdict::Act(act));
        }
        // `on_start` may store state. It has waited, so that a late duplicate does not bring a deleted entity back.
        if self.phase == Phase::New
            && let Ok(Verdict::Run(opening)) = &verdict
            && (self.records.has_state() || !opening.continues_deleted_run())
        {
            self.ledger().start_before(opening);
            self.callers = lineage.to_callers();
            self.begin().await?;
            self.ledger().discard();
            // The hook may have changed the row of the guard.
            verdict = self.judge(&guard);
        }
        self.current = None;
        self.asker = if matches!(*guard, Guard::Key(_)) { Asker::Keyed } else { Asker::Runner };
        let lineage = match &verdict {
            Ok(Verdict::Run(opening)) => self.ledger().lineage_of(&guard, opening).unwrap_or(lineage),
            _ => lineage,
        };
        let reply = match verdict {
            Ok(Verdict::Run(mut opening)) => match self.queue_handler(request, lineage, opening.tag, &opening.body) {
                Ok(()) => {
                    self.asker = self.ledger().open(opening);
                    // The loop runs the handler next. That poll has a large stack, if the message needs one.
                    if self.shared.deep.get() {
                        tokio::task::yield_now().await;
                    }
                    return Ok(());
                }
                Err(why) => match opening.take_fallback() {
                    Some(act) => return self.act(cause, act).await,
                    None => Reply::Refused(why),
                },
            },
            Ok(Verdict::Act(act)) => return self.act(cause, act).await,
            Ok(Verdict::Rewrite) => return self.rewrite(cause),
            Ok(Verdict::Replace(replacement, amendment, stamp)) => {
                return self.replace(cause, replacement, amendment, stamp).await;
            }
            Ok(Verdict::Stamp) => Reply::Value(encode(&self.records.stamp()?)?),
            Ok(Verdict::Closed(closed)) => closed.into(),
            Err(why) => Reply::Refused(why),
        };
        self.answer_guard(cause, None, reply);
        Ok(())
    }

    fn judge(&mut self, guard: &Guard) -> Result<Verdict, Refusal> {
        self.note_commits();
        self.instance.ledger().judge(guard, &|| self.shared.env.now())
    }

    /// Answers a request with a guard for which no handler has run.
    fn answer_guard(&mut self, cause: Cause, write: Option<Write>, reply: Reply) {
        self.taken += 1;
        match write {
            Some(write) => self.report(cause, Some(write), reply, Vec::new()),
            None => self.refuse(cause, reply),
        }
    }

    async fn act(&mut self, cause: Cause, act: Act) -> Result<(), BoxError> {
        let now = self.shared.env.now();
        let fate = self.ledger().act(act, now);
        match self.recorder().write_act(fate) {
            Ok(write) => {
                self.answer_guard(cause, Some(write), Reply::Value(Vec::new()));
                if fate == Fate::Deleted {
                    self.forget().await?;
                }
            }
            Err(why) => self.answer_guard(cause, None, why.to_reply()),
        }
        Ok(())
    }

    /// Stores the state and the indexed values, without running a hook.
    fn rewrite(&mut self, cause: Cause) -> Result<(), BoxError> {
        match self.recorder().rewrite() {
            Ok(write) => self.answer_guard(cause, Some(write), Reply::Value(Vec::new())),
            Err(why) => {
                self.answer_guard(cause, None, why.to_reply());
                // The attempt has taken the changes out of the maps.
                if !self.recorder().restore_fields()? {
                    return Err(why.into());
                }
            }
        }
        Ok(())
    }

    /// Applies an operator's replacement in one record, and continues with a new actor.
    async fn replace(
        &mut self,
        cause: Cause,
        replacement: Replacement,
        amendment: Option<Box<Amendment>>,
        stamp: Option<Stamp>,
    ) -> Result<(), BoxError> {
        let is_conditional = amendment.is_some() || stamp.is_some();
        let reply = |replaced: Replaced| {
            let reply = if is_conditional { encode::<Amended>(&Some(replaced)) } else { encode(&replaced) };
            Reply::Value(reply.unwrap_or_default())
        };
        let replaced = caught(|| self.recorder().replaced_state(&replacement, amendment.as_deref(), stamp));
        let (state, changed) = match replaced {
            Ok(Some(replaced)) => replaced,
            Ok(None) => {
                self.answer_guard(cause, None, Reply::Value(encode::<Amended>(&None).unwrap_or_default()));
                return Ok(());
            }
            Err(why) => {
                self.answer_guard(cause, None, reply(Err(Unreplaced(why.to_string()))));
                return Ok(());
            }
        };
        match caught(|| self.recorder().replace(&state)) {
            Ok(write) => {
                self.answer_guard(cause, Some(write), reply(Ok(changed)));
                self.host.report(Report::Restarted);
                if self.phase == Phase::Running { self.begin().await } else { Ok(()) }
            }
            Err(why) => {
                self.answer_guard(cause, None, reply(Err(Unreplaced(why.to_string()))));
                self.restart().await
            }
        }
    }
}
