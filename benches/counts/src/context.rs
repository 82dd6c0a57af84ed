//! The caller's name, the log or the trace with which the calls of this process are made.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::OnceLock;

use casty::cluster::{Propagator, TraceContext, with_caller};
use casty::prelude::*;
use opentelemetry::propagation::TextMapPropagator;
use opentelemetry::trace::TracerProvider;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::SdkTracerProvider;
use tracing::{Instrument, Span};
use tracing_opentelemetry::OpenTelemetrySpanExt;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::prelude::*;

static INSTALLED: OnceLock<Context> = OnceLock::new();

#[derive(Clone, Copy)]
pub enum Context {
    Caller,
    /// The subscriber of `casty_http::run`. No handler logs anything.
    Log,
    /// OpenTelemetry samples each span, and exports none.
    Trace,
}

impl Context {
    pub fn install(self) {
        match INSTALLED.get_or_init(|| self) {
            Self::Caller => {}
            Self::Log => {
                tracing_subscriber::fmt().with_env_filter("info").with_ansi(false).with_writer(std::io::sink).init()
            }
            Self::Trace => {
                let tracer = SdkTracerProvider::builder().build().tracer("counts");
                let layer = tracing_opentelemetry::layer().with_tracer(tracer);
                tracing_subscriber::registry().with(LevelFilter::INFO).with(layer).init();
            }
        }
    }
}

pub fn configure(config: NodeConfig) -> NodeConfig {
    if let Some(Context::Trace) = INSTALLED.get() { config.propagator(OpenTelemetry) } else { config }
}

/// Runs the calls of one caller.
pub fn around<F: Future + Send + 'static>(calls: F) -> Pin<Box<dyn Future<Output = F::Output> + Send>> {
    match INSTALLED.get() {
        Some(Context::Caller) => Box::pin(with_caller("user-1234", calls)),
        Some(Context::Trace) => Box::pin(calls.instrument(tracing::info_span!("caller"))),
        Some(Context::Log) | None => Box::pin(calls),
    }
}

struct OpenTelemetry;

impl Propagator for OpenTelemetry {
    fn context_of(&self, span: &Span) -> Option<TraceContext> {
        let mut headers = HashMap::new();
        TraceContextPropagator::new().inject_context(&span.context(), &mut headers);
        TraceContext::new(headers.get("traceparent")?, "")
    }

    fn set_parent(&self, span: &Span, parent: &TraceContext) {
        let headers = HashMap::from([("traceparent".to_owned(), parent.traceparent().to_owned())]);
        _ = span.set_parent(TraceContextPropagator::new().extract(&headers));
    }
}
