//! The entities that wait for a request, and its place in a trace.

use std::sync::Arc;

use tracing::Span;

use super::{Caller, Callers};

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

/// The callers and the trace of a request. Most requests have neither, and then it is a null pointer.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lineage(Option<Arc<Parts>>);

#[derive(Debug)]
struct Parts {
    callers: Callers,
    context: Option<TraceContext>,
    span: Option<Span>,
}

impl Lineage {
    /// `span` is that of the request in this process, and `context` is that of the caller's span.
    #[inline]
    pub(crate) fn new(callers: Callers, context: Option<TraceContext>, span: Option<Span>) -> Self {
        Self(
            (callers.is_some() || context.is_some() || span.is_some())
                .then(|| Arc::new(Parts { callers, context, span })),
        )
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
    pub(crate) fn context(&self) -> Option<&TraceContext> {
        self.0.as_ref()?.context.as_ref()
    }

    #[inline]
    pub(crate) fn span(&self) -> Option<&Span> {
        self.0.as_ref()?.span.as_ref()
    }
}

impl From<Callers> for Lineage {
    #[inline]
    fn from(callers: Callers) -> Self {
        Self::new(callers, None, None)
    }
}
