//! The spans of handlers, and of the requests and the stored work that are part of a distributed trace.
//!
//! ```text
//! ask                  the caller's process: until the request has ended
//! └ serve              the leader: from the arrival until the result is safe
//!   ├ handler
//!   │ ├ post, call     the handler of stored work, on any node
//!   │ └ resume         a later firing of the run that the handler has started
//!   │   └ attempt
//!   └ commit           the wait for the commit, the save or the read index
//! ```

use std::fmt;
use std::sync::{Arc, LazyLock};

use parking_lot::RwLock;
use tracing::field::Empty;
use tracing::{Level, Span, info_span};

use super::protocol::Request;
use crate::actor::AskFailure;
use crate::actor::registration::Registry;
use crate::base::{CallContext, Callers, EntityId, Lineage, StableMap, TraceContext, Work, label};
use crate::codec::tag;
use crate::ledger::{KEYED, KeyGuard};

/// Connects the spans of [`tracing`] with a distributed tracing system, such as OpenTelemetry.
///
/// With a propagator in [`NodeConfig`](crate::cluster::NodeConfig::propagator) and
/// [`ClientConfig`](crate::cluster::ClientConfig::propagator), a trace follows requests, posts and flows across nodes. casty starts no trace:
/// a request has spans only if it is made inside a span with a context. The example `traces` of `casty-http` has an implementation for
/// OpenTelemetry.
///
/// Spans begin and end in the tasks that serve all requests of a group. So the propagator and the subscriber must be quick, and must not
/// call entities. Export spans in batches.
pub trait Propagator: Send + Sync + 'static {
    /// Returns the context of a span, also if its trace is not sampled. `None` if the span belongs to no trace.
    fn context_of(&self, span: &Span) -> Option<TraceContext>;

    /// Makes a span of another process the parent of a span that was just created.
    fn set_parent(&self, span: &Span, parent: &TraceContext);

    /// Links a span that was just created to a span of an earlier trace. Posts and flows use this instead of
    /// [`set_parent`](Self::set_parent) once their trace is five minutes old. By default, they stay in that trace.
    fn add_link(&self, span: &Span, earlier: &TraceContext) {
        self.set_parent(span, earlier);
    }

    /// Returns whether spans have the id of their entity. Default: `false`, because ids can be personal data.
    fn records_ids(&self) -> bool {
        false
    }
}

/// Creates the spans of one node or client.
#[derive(Clone)]
pub(crate) struct Tracer(Arc<Shared<dyn Propagator>>);

struct Shared<P: ?Sized> {
    /// The names of the entity types, by their tags.
    types: RwLock<StableMap<u32, Arc<str>>>,
    propagator: P,
}

/// The parts of a request that its spans name.
pub(super) struct Subject<'a> {
    pub(super) entity_type: u32,
    pub(super) entity: &'a EntityId,
    pub(super) tag: u32,
    pub(super) body: &'a [u8],
}

/// Creates a span with the fields that OpenTelemetry's bridge understands.
macro_rules! request_span {
    ($name:literal, $kind:literal, $parent:expr, $entity_type:expr, $message:expr, $id:expr) => {
        info_span!(
            target: "casty::request",
            parent: $parent,
            $name,
            otel.name = %format_args!("{} {}/{}", $name, label(&$entity_type), $message),
            otel.kind = $kind,
            otel.status_description = Empty,
            entity_type = %label(&$entity_type),
            message_type = $message,
            entity = $id.map(|id| tracing::field::display(label(id))),
        )
    };
}

/// Creates the span of some [`Work`]. Its parent can only come from the propagator, so it keeps no other span open.
macro_rules! work_span {
    ($target:literal, $level:expr, $entity_type:expr, $id:expr, $work:expr, $($fields:tt)*) => {
        tracing::span!(
            target: $target,
            parent: None,
            $level,
            "handler",
            entity_type = %label(&$entity_type),
            entity = $id.map(|id| tracing::field::display(label(id))),
            message_type = %$work.message,
            run = $work.run.as_ref().map(|run| tracing::field::display(label(run))),
            step = $work.step.as_ref().map(|step| tracing::field::display(label(step))),
            $($fields)*
        )
    };
}

/// Returns the span that says where a handler's log lines come from, on a node without a propagator.
pub(super) fn log_span(entity_type: &str, work: &Work) -> Span {
    work_span!("casty::handler", Level::INFO, entity_type, None::<&EntityId>, work,)
}

impl Tracer {
    pub(crate) fn new(propagator: impl Propagator) -> Self {
        Self(Arc::new(Shared { types: RwLock::default(), propagator }))
    }

    pub(super) fn register_type(&self, name: &str) {
        if !self.0.types.read().contains_key(&tag(name)) {
            self.0.types.write().insert(tag(name), name.into());
        }
    }

    /// Returns the lineage of a request that is made now.
    #[cold]
    pub(super) fn ask(&self, callers: Callers, subject: &Subject<'_>) -> Lineage {
        let context = CallContext::current();
        let (current, propagator) = (Span::current(), &self.0.propagator);
        let Some((outer, (entity_type, message, id))) = propagator.context_of(&current).zip(self.describe(subject))
        else {
            return Lineage::new(callers, context.untraced(), None);
        };
        let span = request_span!("ask", "client", &current, entity_type, message, id);
        // A filter may have turned the span off.
        let trace = propagator.context_of(&span).unwrap_or(outer);
        Lineage::new(callers, context.traced(Some(trace), 0), Some(span))
    }

    /// Gives a request that has arrived with a context its span on this node.
    #[cold]
    pub(super) fn serve(&self, entity_type: u32, request: &mut Request) {
        let subject = Subject { entity_type, entity: &request.entity, tag: request.tag, body: &request.body };
        let context = request.lineage.context();
        let span = context.trace().zip(self.describe(&subject)).map(|(parent, (entity_type, message, id))| {
            let span = request_span!("serve", "server", None, entity_type, message, id);
            self.0.propagator.set_parent(&span, parent);
            span
        });
        request.lineage =
            Lineage::new(request.lineage.to_callers(), context.traced(None, 0), span).sent(request.lineage.is_send());
    }

    /// Returns the span of a handler or an attempt, and the context of the work that it causes.
    pub(super) fn observe(
        &self,
        (entity_type, id): (&str, &EntityId),
        work: &Work,
        lineage: &Lineage,
        now: u64,
    ) -> (Span, CallContext) {
        let propagator = &self.0.propagator;
        let context = lineage.context();
        if let Some(request) = lineage.span() {
            let span = info_span!(target: "casty::request", parent: request, "handler", message_type = %work.message, run = Empty);
            let context = context.traced(propagator.context_of(&span), now);
            return (span, context);
        }

        let id = propagator.records_ids().then_some(id);
        let Some(cause) = context.trace() else {
            // At the level of traces, each of these spans would be exported as a trace of its own.
            return (work_span!("casty::handler", Level::DEBUG, entity_type, id, work,), context.clone());
        };

        let name = work.step.as_deref().unwrap_or(work.message);
        let span = work_span!(
            "casty::request",
            Level::INFO,
            entity_type,
            id,
            work,
            otel.name = %format_args!("{} {}/{}", work.kind, label(&entity_type), label(&name)),
            otel.status_description = Empty,
        );
        let mut since = context.since();
        if context.has_old_trace(now) {
            propagator.add_link(&span, cause);
            since = now;
        } else {
            propagator.set_parent(&span, cause);
        }

        // A filter may have turned the span off.
        let own = propagator.context_of(&span);
        (span, if own.is_some() { context.traced(own, since) } else { context.clone() })
    }

    /// Returns the names of the type and the message, and the id if it is recorded. `None` for a request of casty itself.
    fn describe<'a>(&self, subject: &Subject<'a>) -> Option<(Arc<str>, &'static str, Option<&'a EntityId>)> {
        static MESSAGES: LazyLock<StableMap<u32, &str>> = LazyLock::new(|| {
            Registry::get_or_load()
                .all()
                .flat_map(|actor| actor.messages)
                .map(|message| (message.tag, message.name))
                .collect()
        });
        let tag = if subject.tag == KEYED { KeyGuard::tag_in(subject.body)? } else { subject.tag };
        let entity_type = self.0.types.read().get(&subject.entity_type).cloned();
        let id = self.0.propagator.records_ids().then_some(subject.entity);
        Some((entity_type.unwrap_or_else(|| "?".into()), MESSAGES.get(&tag)?, id))
    }
}

/// Marks the span of a request as failed. The reason is left out, because it can have the id of the entity.
#[cold]
pub(super) fn record_failure(span: &Span, failure: &AskFailure) {
    let kind = match failure {
        AskFailure::Timeout { .. } | AskFailure::Unknown { .. } | AskFailure::Stopped => "the outcome is unknown",
        AskFailure::Failed => "the handler has failed",
        _ => "the request was refused",
    };
    span.record("otel.status_description", kind);
}

impl fmt::Debug for Tracer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Tracer")
    }
}
