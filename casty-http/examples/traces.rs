//! An OpenTelemetry trace follows a request from HTTP to one entity, and on to another one on another node.
//!
//! `cargo run -p casty-http --example traces` prints the trace. To send traces to a collector instead, pass the exporter of the crate
//! `opentelemetry-otlp` to `with_batch_exporter`.
#![allow(clippy::print_stdout, reason = "an example shows what it does")]

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::LazyLock;

use casty::cluster::{Propagator, TraceContext};
use casty::prelude::*;
use casty_http::{Api, Auth, Routes, Server};
use opentelemetry::SpanId;
use opentelemetry::propagation::TextMapPropagator;
use opentelemetry::trace::{TraceContextExt, TracerProvider};
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{SdkTracerProvider, SpanData, SpanExporter};
use tokio::sync::watch;
use tracing::Span;
use tracing_opentelemetry::OpenTelemetrySpanExt;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::prelude::*;

/// Connects casty with OpenTelemetry. Copy this and `extract` into your program.
struct OpenTelemetry;

impl Propagator for OpenTelemetry {
    fn context_of(&self, span: &Span) -> Option<TraceContext> {
        let mut headers = HashMap::new();
        TraceContextPropagator::new().inject_context(&span.context(), &mut headers);
        TraceContext::new(headers.get("traceparent")?, headers.get("tracestate").map_or("", String::as_str))
    }

    fn set_parent(&self, span: &Span, parent: &TraceContext) {
        // This fails if a filter has turned the span off.
        _ = span.set_parent(extract(parent));
    }

    fn add_link(&self, span: &Span, earlier: &TraceContext) {
        let link = extract(earlier).span().span_context().clone();
        // The rest of an unsampled trace stays unsampled.
        if link.is_sampled() { span.add_link(link) } else { self.set_parent(span, earlier) }
    }
}

fn extract(context: &TraceContext) -> opentelemetry::Context {
    let headers = [("traceparent", context.traceparent()), ("tracestate", context.tracestate())];
    let headers = HashMap::from(headers.map(|(name, value)| (name.to_owned(), value.to_owned())));
    TraceContextPropagator::new().extract(&headers)
}

#[persistent]
struct Account {
    cents: u64,
}

#[actor(name = "bank.Account", messages = "bank")]
impl Account {
    fn new(_id: EntityId) -> Self {
        Self { cents: 100 }
    }

    #[message]
    fn balance(&self) -> u64 {
        self.cents
    }

    /// Takes as much as another account has.
    #[message(derive(schemars::JsonSchema))]
    async fn equal(&mut self, other: String, ctx: &mut Ctx<Self>) -> u64 {
        self.cents = ctx.entity::<Self>("account", other).balance().await.unwrap_or(self.cents);
        self.cents
    }
}

/// The spans that have ended.
static SPANS: LazyLock<watch::Sender<Vec<SpanData>>> = LazyLock::new(watch::Sender::default);

#[derive(Debug)]
struct InMemory;

impl SpanExporter for InMemory {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        SPANS.send_modify(|spans| spans.extend(batch));
        Ok(())
    }
}

fn install_subscriber() {
    let tracer = SdkTracerProvider::builder().with_simple_exporter(InMemory).build().tracer("bank");
    tracing_subscriber::registry()
        .with(LevelFilter::INFO)
        .with(tracing_opentelemetry::layer().with_tracer(tracer))
        .init();
}

/// Starts three nodes. `configure` gets the number of each.
async fn start_nodes(
    configure: impl Fn(usize, NodeConfig) -> NodeConfig,
) -> Result<(Vec<Node>, Entities<Account>), BoxError> {
    let mut nodes: Vec<Node> = Vec::new();
    for number in 0..3 {
        let config = NodeConfig::new("127.0.0.1:0")
            .tls(Tls::insecure())
            .expected_size(3)
            .groups(3)
            .seeds(nodes.iter().map(Node::address));
        nodes.push(Node::start(configure(number, config.propagator(OpenTelemetry))).await?);
    }
    for node in &nodes {
        node.ready().await?;
    }
    let accounts = nodes[0].entities::<Account>("account").start().await?;
    Ok((nodes, accounts))
}

async fn serve(accounts: &Entities<Account>) -> Result<SocketAddr, BoxError> {
    let api = Api::new(Auth::none()).add(Routes::new(accounts).post::<Equal>("equal")).propagator(OpenTelemetry);
    let server = Server::bind("127.0.0.1:0").await?;
    let address = server.local_addr();
    tokio::spawn(server.serve(api, std::future::pending()));
    Ok(address)
}

/// Calls an account as a program would that is in the span 1 of a trace.
async fn call(address: SocketAddr, account: &str, trace: u128, is_sampled: bool) -> Result<(), BoxError> {
    let request = ureq::Agent::config_builder()
        .proxy(None)
        .build()
        .new_agent()
        .post(format!("http://{address}/account/{account}/equal"));
    let request = request.header("traceparent", format!("00-{trace:032x}-{:016x}-{:02x}", 1, u8::from(is_sampled)));
    tokio::task::spawn_blocking(|| request.content_type("application/json").send(r#"{"other": "bob"}"#)).await??;
    Ok(())
}

/// Waits until the span of the HTTP request and this many spans of its trace have ended. Returns a line for each.
async fn tree(trace: u128, spans: usize) -> Result<Vec<String>, BoxError> {
    fn below(parent: SpanId, all: &[&SpanData]) -> Vec<String> {
        let mut children: Vec<_> = all.iter().filter(|span| span.parent_span_id == parent).collect();
        children.sort_by_key(|span| span.start_time);
        let lines = |span: &&SpanData| {
            let nested = below(span.span_context.span_id(), all).into_iter().map(|line| format!("  {line}"));
            std::iter::once(span.name.to_string()).chain(nested)
        };
        children.into_iter().flat_map(lines).collect()
    }
    let lines = |all: &[SpanData]| {
        below(1.into(), &all.iter().filter(|span| span.span_context.trace_id() == trace.into()).collect::<Vec<_>>())
    };
    Ok(lines(&SPANS.subscribe().wait_for(|all| lines(all).len() >= spans).await?))
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    install_subscriber();
    let (_nodes, accounts) = start_nodes(|_, config| config).await?;
    call(serve(&accounts).await?, "ann", 7, true).await?;
    println!("{}", tree(7, 9).await?.join("\n"));
    Ok(())
}

#[cfg(test)]
#[path = "../tests/traces/mod.rs"]
mod tests;
