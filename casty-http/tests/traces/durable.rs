//! Traces of posts and flows.

use casty::durable::{Retry, Run, RunId, When};
use casty::testkit::TestCluster;
use tracing::Instrument;

use super::*;

#[persistent]
#[derive(Default)]
struct Trip {
    is_called_off: bool,
}

#[actor(name = "traces.Trip", messages = "trips")]
impl Trip {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message]
    fn hold(&mut self, ctx: &mut Ctx<Self>) {
        ctx.post(&ctx.entity::<Self>("trip", "log"), Notify);
    }

    #[message]
    fn notify(&mut self) {}

    #[message]
    fn release(&mut self) {}

    #[message]
    fn call_off(&mut self) {
        self.is_called_off = true;
    }

    #[flow]
    async fn book(flow: &mut Run<'_, Self>) -> Result<(), ()> {
        let hotel = flow.entity::<Self>("trip", "hotel");
        flow.call(&hotel, Hold).undo(Release).await;
        _ = flow
            .attempt("charge", Retry::forever(), |attempt| provider(attempt.failures))
            .undo_with(|_| provider(1))
            .await;
        _ = flow.child(&hotel, Insure).undo_nothing().await;
        flow.until("called off", When::after(Duration::MAX), |trip| trip.is_called_off).await;
        Err(())
    }

    /// No handler of this entity runs after the deadline.
    #[flow(deadline = "30m")]
    async fn lapse(flow: &mut Run<'_, Self>) {
        let holds: Vec<_> = ["a", "b", "c"].map(|id| (flow.entity::<Self>("trip", id), Hold)).into();
        flow.calls("holds", 1, holds).undo(Release).await;
        flow.sleep("wait", When::after(Duration::MAX)).await;
    }

    #[flow]
    async fn insure(flow: &mut Run<'_, Self>) {
        _ = flow.attempt("insure", Retry::forever(), |_| provider(1)).await;
    }
}

async fn provider(failures: u32) -> Result<(), &'static str> {
    if failures == 0 { Err("busy") } else { Ok(()) }
}

const BEFORE_THE_WAIT: [&str; 5] =
    ["call trip/Hold", "post trip/Notify", "attempt trip/charge", "child trip/Insure", "attempt trip/insure"];
const AFTER_THE_WAIT: [&str; 2] = ["undo trip/charge", "undo trip/Release"];

async fn book(trips: &Entities<Trip>, trace: u128, is_sampled: bool) -> RunId<Book> {
    let span = tracing::info_span!("request");
    let parent = format!("00-{trace:032x}-{:016x}-{:02x}", 1, u8::from(is_sampled));
    OpenTelemetry.set_parent(&span, &TraceContext::new(&parent, "").unwrap());
    async { trips.entity(trace.to_string()).book().await }.instrument(span).await.unwrap()
}

fn short(name: &str) -> String {
    name.trim().replace(concat!(module_path!(), "::"), "")
}

/// Waits until spans with these names descend from the caller's span.
async fn expect(trace: u128, names: &[&str]) {
    let mut lines = Vec::new();
    while !names.iter().all(|name| lines.iter().any(|line: &String| short(line) == *name)) {
        let longer = timeout(PATIENCE, tree(trace, lines.len() + 1)).await;
        assert!(longer.is_ok(), "{names:?} are not among {lines:#?}");
        lines = longer.unwrap().unwrap();
    }
}

fn spans_of<M>(run: RunId<M>) -> Vec<SpanData> {
    let has_run = |span: &&SpanData| span.attributes.iter().any(|it| it.value.as_str() == run.to_string());
    SPANS.borrow().iter().filter(has_run).cloned().collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_trace_continues_through_posts_children_attempts_a_failover_and_undos() {
    let (mut nodes, _) = cluster(|_, config| config.ask_timeout(PATIENCE)).await;
    let mut trips = Vec::new();
    for node in &nodes {
        trips.push(node.entities::<Trip>("trip").start().await.unwrap());
    }
    let run = book(&trips[0], 400, true).await;
    expect(400, &BEFORE_THE_WAIT).await;

    // Dropping a node is a crash.
    let leads = |node: &Node| node.leaders().contains(&(trips[0].group_of("400"), Some(node.id())));
    let leader = nodes.iter().position(leads).unwrap_or(0);
    drop((nodes.remove(leader), trips.remove(leader)));
    timeout(PATIENCE, async { while trips[0].entity("400").call_off().await.is_err() {} }).await.unwrap();
    expect(400, &AFTER_THE_WAIT).await;

    let mut failed: Vec<_> =
        spans_of(run).into_iter().filter(|span| span.status != Status::Unset).map(|span| span.name).collect();
    failed.dedup();
    assert_eq!(failed, ["attempt trip/charge"]);
}

#[tokio::test]
async fn the_steps_after_a_long_wait_share_one_linked_trace() {
    SUBSCRIBER.call_once(install_subscriber);
    let cluster = TestCluster::start().configure(|config| config.propagator(OpenTelemetry)).await;
    let trips = cluster.entities::<Trip>("trip").await;
    let sampled = book(&trips, 500, true).await;
    let unsampled = book(&trips, 502, false).await;
    let untraced = trips.entity("untraced").book().await.unwrap();
    expect(500, &BEFORE_THE_WAIT).await;

    cluster.advance(Duration::from_secs(3_600)).await;
    for id in ["500", "502", "untraced"] {
        trips.entity(id).call_off().await.unwrap();
    }
    cluster.settle().await;
    assert!(spans_of(unsampled).is_empty() && spans_of(untraced).is_empty());

    let mut later = spans_of(sampled);
    later.retain(|span| span.span_context.trace_id() != 500.into());
    assert!(AFTER_THE_WAIT.iter().all(|name| later.iter().any(|span| short(&span.name) == *name)), "{later:#?}");
    assert!(later.iter().all(|span| span.span_context.trace_id() == later[0].span_context.trace_id()));
    let links: Vec<_> =
        later.iter().flat_map(|span| span.links.iter()).map(|link| link.span_context.trace_id()).collect();
    assert_eq!(links, [500.into()]);
}

#[tokio::test]
async fn the_undos_after_a_deadline_share_one_trace() {
    SUBSCRIBER.call_once(install_subscriber);
    let cluster = TestCluster::start().configure(|config| config.propagator(OpenTelemetry)).await;
    let trips = cluster.entities::<Trip>("trip").await;
    let run = async { trips.entity("late").lapse().await }.instrument(tracing::info_span!("request")).await.unwrap();
    cluster.advance(Duration::from_secs(3_600)).await;

    let undos = spans_of(run).into_iter().filter(|span| span.name.starts_with("undo"));
    let traces: Vec<_> = undos.map(|span| span.span_context.trace_id()).collect();
    assert_eq!(traces, [traces[0]; 3]);
}
