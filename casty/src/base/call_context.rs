//! The name of a caller and the place in its trace, which follow the work that the caller has caused.

use std::fmt;
use std::sync::{Arc, Once};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tracing::{Instrument, Span};

use super::TraceContext;

/// The longest name of a caller, in bytes.
const CALLER_NAME_BYTES_MAX: usize = 256;

/// Stored work starts a new trace, with a link, when its trace is this old. Tracing systems close a trace after minutes.
const LINK_AFTER: Duration = Duration::from_secs(300);

/// Precedes a stored name, so that an erasure finds it without decoding its row.
pub(crate) const CALLER_MARK: &str = "\0by";

tokio::task_local! {
    static CURRENT: CallContext;
}

/// Runs `future` on behalf of a caller, whose name the entities that it calls get from
/// [`Ctx::caller`](crate::Ctx::caller).
///
/// `casty_http::Api` does this with the name from its `Auth`. Use it in your own routes and in tests:
/// `with_caller("ann", async { account.deposit(5).await }).await`. Tasks that the future spawns don't inherit the name.
/// An empty name counts as none, and so does one of more than 256 bytes, which logs a warning.
pub fn with_caller<F: Future>(name: &str, future: F) -> impl Future<Output = F::Output> + use<F> {
    CURRENT.scope(CallContext::current().called_by(name), future)
}

/// Most work has neither a caller nor a trace, and then this is a null pointer.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct CallContext(Option<Arc<Parts>>);

#[derive(PartialEq, Eq)]
struct Parts {
    caller: Option<Arc<str>>,
    trace: Option<TraceContext>,
    /// When the trace first reached a handler, in [milliseconds](super::millis).
    since: u64,
}

/// The stored form: the mark and the name, and the two headers with their time. Level 4.
type Stored<T> = (Option<(T, T)>, Option<(T, T, u64)>);

impl CallContext {
    pub(crate) const NONE: Self = Self(None);

    fn new(caller: Option<Arc<str>>, trace: Option<TraceContext>, since: u64) -> Self {
        if caller.is_none() && trace.is_none() {
            return Self::NONE;
        }
        Self(Some(Arc::new(Parts { caller, trace, since })))
    }

    /// Returns the context of the future that is being polled.
    #[inline]
    pub(crate) fn current() -> Self {
        CURRENT.try_with(Self::clone).unwrap_or_default()
    }

    /// Returns the same trace with another caller.
    pub(crate) fn called_by(&self, name: &str) -> Self {
        static WARNING: Once = Once::new();
        let caller = match name.len() {
            0 => None,
            1..=CALLER_NAME_BYTES_MAX => Some(name.into()),
            // A shortened name could pass for that of another caller.
            bytes => {
                WARNING.call_once(|| {
                    tracing::warn!(
                        target: "casty::base::call_context",
                        bytes,
                        allowed = CALLER_NAME_BYTES_MAX,
                        "a caller's name is too long, so handlers see no caller; use a shorter name, such as a user id"
                    );
                });
                None
            }
        };
        Self::new(caller, self.trace().cloned(), self.since())
    }

    /// Returns the same caller at another place of a trace.
    pub(crate) fn traced(&self, trace: Option<TraceContext>, since: u64) -> Self {
        Self::new(self.caller().cloned(), trace, since)
    }

    /// Returns the same caller without a trace.
    #[inline]
    pub(crate) fn untraced(self) -> Self {
        if self.trace().is_some() { self.traced(None, 0) } else { self }
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    #[inline]
    pub(crate) fn caller(&self) -> Option<&Arc<str>> {
        self.0.as_ref()?.caller.as_ref()
    }

    #[inline]
    pub(crate) fn trace(&self) -> Option<&TraceContext> {
        self.0.as_ref()?.trace.as_ref()
    }

    pub(crate) fn since(&self) -> u64 {
        self.0.as_ref().map_or(0, |parts| parts.since)
    }

    /// Returns whether further work should link to the trace instead of continuing it.
    pub(crate) fn has_old_trace(&self, now: u64) -> bool {
        self.trace().is_some() && Duration::from_millis(now.abs_diff(self.since())) >= LINK_AFTER
    }

    /// Returns the most bytes that it adds to a row.
    pub(crate) fn bytes(&self) -> usize {
        /// The marks, the lengths and the time.
        const FRAMING_BYTES: usize = 32;
        if self.is_empty() {
            return 0;
        }
        let trace = self.trace().map_or(0, |trace| trace.traceparent().len() + trace.tracestate().len());
        FRAMING_BYTES + trace + self.caller().map_or(0, |name| name.len())
    }

    /// Runs a future with this as the current context, and in `span`.
    pub(crate) fn around<'a, T: 'a>(self, span: Span, future: BoxFuture<'a, T>) -> BoxFuture<'a, T> {
        if self.is_empty() && span.is_disabled() {
            return future;
        }
        CURRENT.scope(self, future.instrument(span)).boxed()
    }
}

impl Serialize for CallContext {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let stored: Stored<&str> = (
            self.caller().map(|name| (CALLER_MARK, &**name)),
            self.trace().map(|trace| (trace.traceparent(), trace.tracestate(), self.since())),
        );
        stored.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for CallContext {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (caller, trace) = Stored::<&str>::deserialize(deserializer)?;
        let (traceparent, tracestate, since) = trace.unwrap_or_default();
        Ok(Self::new(caller.map(|(_, name)| name.into()), TraceContext::new(traceparent, tracestate), since))
    }
}

/// Leaves out the name, which can be personal data.
impl fmt::Debug for CallContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CallContext").field("trace", &self.trace()).finish_non_exhaustive()
    }
}
