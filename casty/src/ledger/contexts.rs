//! Describes stored work for its spans, and passes its [context](CallContext) on to its handler and its attempts.
//!
//! A post stores the context of its handler, and a run that of the handler which has started it. The calls, children
//! and undos of a run get the run's context, because some of their records have no handler. Reminders store none: they
//! can wait for years, and would keep a caller's name for that long.

use std::time::SystemTime;

use futures_util::FutureExt;
use tracing::Span;

use super::flows::FlowFiring;
use super::{Caller, CompletingFuture, Guard, Ledger, Opening, RunKey, RunRow, StoredMessage, Trigger, millis};
use crate::base::{CallContext, Lineage, Work, may_log};
use crate::codec::tag_of_version;

/// The room that a record has for contexts, beside its own limit. It holds the largest ones for 1,024 posts, and
/// usual ones for all posts of a handler. With more room, a record that also changes maps could outgrow a log entry.
const CONTEXT_ROOM_MAX: usize = 1 << 20;

impl Ledger {
    /// Returns the bytes of the sealed record that do not count, because its caller must not decide whether it fits.
    #[inline]
    pub(crate) fn room_of_contexts(&self) -> usize {
        self.draft.as_ref().map_or(0, |draft| draft.own.context_bytes.min(CONTEXT_ROOM_MAX))
    }

    /// Returns the lineage for the handler of a post or a run, if it needs one.
    pub(crate) fn lineage_of(&self, guard: &Guard, opening: &Opening) -> Option<Lineage> {
        let context = match (&opening.trigger, guard) {
            (Trigger::Flow(firing), _) => firing.context(),
            (_, Guard::Post(guard, _)) => guard.message.context.clone(),
            _ => return None,
        };
        if context.is_empty() && !may_log() {
            return None;
        }

        let message = self.handlers.name_in_logs(opening.tag);
        let called_by = |kind, caller: &Caller| Work {
            run: caller.step.key().map(|key| key.to_string()),
            ..Work::new(kind, message)
        };
        let work = match &opening.trigger {
            Trigger::Flow(firing) => self.work_of(firing, "resume"),
            Trigger::Child(_, parent) => called_by("child", parent),
            Trigger::Post(_, Some(called)) => called_by(if called.is_undo { "undo" } else { "call" }, &called.caller),
            _ => Work::new("post", message),
        };
        Some(Lineage::of_stored(work, context))
    }

    /// Gives a call to another system its span, and the context of the running handler.
    pub(super) fn observed_call(
        &self,
        call: CompletingFuture,
        kind: &'static str,
        step: Option<&str>,
        now: SystemTime,
    ) -> CompletingFuture {
        let context = self.owner.context();
        if context.is_empty() && !may_log() {
            return call;
        }

        let work = match self.flow_firing() {
            Some(firing) => Work { step: step.map(str::to_owned), ..self.work_of(firing, kind) },
            None => Work::new(kind, self.owner.handler()),
        };
        let (span, context) = self.group.observe(self.id(), &work, &Lineage::new(None, context, None), &|| now);
        let call = call.inspect(|ended| {
            // The error is left out, because it can quote values.
            if ended.as_ref().map_or(true, StoredMessage::is_failure) {
                Span::current().record("otel.status_description", "the attempt has failed");
            }
        });
        context.around(span, call.boxed())
    }

    /// Starts the next trace of a run in a record without a handler. Each of its posts would otherwise start its own.
    pub(super) fn renew_trace(&self, run: &mut RunRow, now: SystemTime) {
        let context = run.context();
        if !context.has_old_trace(millis(now)) {
            return;
        }

        let (flow, version) = run.flow();
        let message = self.handlers.name_in_logs(tag_of_version(flow, version));
        let work = Work { run: run.course().map(|course| course.key.to_string()), ..Work::new("resume", message) };
        let (_, renewed) = self.group.observe(self.id(), &work, &Lineage::new(None, context, None), &|| now);
        run.join_trace(renewed);
    }

    fn work_of(&self, firing: &FlowFiring, kind: &'static str) -> Work {
        let message = firing.flow.map_or("", |flow| self.handlers.name_in_logs(flow.tag));
        // The run of a `#[message(flow)]` has the name of its reminder, which can be personal data.
        Work { run: RunKey::of_name(firing.name.as_bytes()).map(|key| key.to_string()), ..Work::new(kind, message) }
    }
}

impl StoredMessage {
    pub(crate) fn within(self, context: CallContext) -> Self {
        Self { context, ..self }
    }
}
