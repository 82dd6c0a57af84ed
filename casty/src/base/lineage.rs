//! The entities that wait for a request, its context, and its description in spans.

use std::sync::Arc;

use tracing::Span;
use tracing::level_filters::LevelFilter;

use super::{CallContext, Caller, Callers};

/// The longest `traceparent`, in bytes. Version 00 has 55, and later versions may append fields.
const TRACEPARENT_BYTES_MAX: usize = 128;

/// The longest `tracestate`, in bytes.
const TRACESTATE_BYTES_MAX: usize = 512;

/// The place of a span in a distributed trace, as the two headers of [W3C Trace Context](https://www.w3.org/TR/trace-context/).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceContext {
    traceparent: Box<str>,
    tracestate: Box<str>,
}

impl TraceContext {
    /// Returns `None` if `traceparent` is empty, has more than 128 bytes, or is not printable ASCII. A `tracestate` that has more than 512
    /// bytes, or is not printable ASCII, is left out.
    pub fn new(traceparent: &str, tracestate: &str) -> Option<Self> {
        let fits = |text: &str, max| text.len() <= max && text.bytes().all(|byte| matches!(byte, b' '..=b'~' | b'\t'));
        let tracestate = if fits(tracestate, TRACESTATE_BYTES_MAX) { tracestate } else { "" };
        (!traceparent.is_empty() && fits(traceparent, TRACEPARENT_BYTES_MAX))
            .then(|| Self { traceparent: traceparent.into(), tracestate: tracestate.into() })
    }

    /// Returns the ids of the trace and the span, and whether the trace is sampled.
    pub fn traceparent(&self) -> &str {
        &self.traceparent
    }

    /// Returns the data of tracing systems. It is usually empty.
    pub fn tracestate(&self) -> &str {
        &self.tracestate
    }
}

/// Describes a handler or an attempt in its span.
#[derive(Clone, Debug)]
pub(crate) struct Work {
    /// The first word in the name of a trace's span, such as "post" or "undo".
    pub(crate) kind: &'static str,
    pub(crate) message: &'static str,
    /// The run that does the work, or has called for it.
    pub(crate) run: Option<String>,
    /// The name of an attempt.
    pub(crate) step: Option<String>,
}

impl Work {
    pub(crate) fn new(kind: &'static str, message: &'static str) -> Self {
        Self { kind, message, run: None, step: None }
    }
}

/// Returns whether any subscriber may want the span of a handler.
#[inline]
pub(crate) fn may_log() -> bool {
    LevelFilter::current() >= LevelFilter::INFO
}

/// The callers and the context of a request. Most asks have neither, and then it is a null pointer.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lineage(Option<Arc<Parts>>);

#[derive(Clone, Debug)]
struct Parts {
    callers: Callers,
    context: CallContext,
    span: Option<Span>,
    stored: Option<Work>,
    /// Whether the request was sent, so that nobody reads its reply.
    is_send: bool,
}

impl Lineage {
    /// `span` is that of the request in this process, and `context` has the trace of the caller's span.
    #[inline]
    pub(crate) fn new(callers: Callers, context: CallContext, span: Option<Span>) -> Self {
        if callers.is_none() && context.is_empty() && span.is_none() {
            return Self(None);
        }
        Self(Some(Arc::new(Parts { callers, context, span, stored: None, is_send: false })))
    }

    /// Returns the lineage of a post or a run. It never leaves its cell.
    pub(crate) fn of_stored(work: Work, context: CallContext) -> Self {
        Self(Some(Arc::new(Parts { callers: None, context, span: None, stored: Some(work), is_send: false })))
    }

    /// Marks the request as a send or as an ask.
    #[inline]
    pub(crate) fn sent(self, is_send: bool) -> Self {
        if is_send == self.is_send() {
            return self;
        }
        let empty = Parts { callers: None, context: CallContext::NONE, span: None, stored: None, is_send };
        let parts = self.0.map_or(empty, Arc::unwrap_or_clone);
        Self(Some(Arc::new(Parts { is_send, ..parts })))
    }

    #[inline]
    pub(crate) fn is_send(&self) -> bool {
        self.0.as_ref().is_some_and(|parts| parts.is_send)
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    #[inline]
    pub(crate) fn callers(&self) -> &[Caller] {
        self.0.as_ref().and_then(|parts| parts.callers.as_deref()).unwrap_or_default()
    }

    #[inline]
    pub(crate) fn to_callers(&self) -> Callers {
        self.0.as_ref()?.callers.clone()
    }

    #[inline]
    pub(crate) fn context(&self) -> &CallContext {
        static NONE: CallContext = CallContext::NONE;
        self.0.as_ref().map_or(&NONE, |parts| &parts.context)
    }

    pub(crate) fn stored(&self) -> Option<&Work> {
        self.0.as_ref()?.stored.as_ref()
    }

    #[inline]
    pub(crate) fn span(&self) -> Option<&Span> {
        self.0.as_ref()?.span.as_ref()
    }
}

impl From<Callers> for Lineage {
    #[inline]
    fn from(callers: Callers) -> Self {
        Self::new(callers, CallContext::NONE, None)
    }
}
