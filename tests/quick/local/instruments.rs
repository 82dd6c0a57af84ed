//! Tests the metrics that an installed recorder receives.

use std::collections::BTreeMap;
use std::time::Duration;

use casty::prelude::*;
use metrics_util::debugging::{DebugValue, DebuggingRecorder, Snapshotter};
use tokio::sync::oneshot;

use crate::support::{Worker, diary, soon};

/// Installs a recorder for the current thread only, so that a test does not see the metrics of other tests.
fn recorder() -> (Snapshotter, metrics::LocalRecorderGuard<'static>) {
    let recorder = Box::leak(Box::new(DebuggingRecorder::new()));
    (recorder.snapshotter(), metrics::set_default_local_recorder(recorder))
}

/// Returns the metrics by name and distinguishing labels. The value of a histogram is the list of its recorded values.
fn values(snapshotter: &Snapshotter) -> BTreeMap<String, Vec<f64>> {
    let one = |(key, _, _, value): (metrics_util::CompositeKey, _, _, DebugValue)| {
        let key = key.key();
        let label = |name: &str| key.labels().find(|label| label.key() == name).map(|label| label.value().to_owned());
        assert_eq!(label("system").as_deref(), Some("test"), "{key}");
        let actor = label("actor").map(|actor| actor.rsplit("::").next().unwrap_or_default().to_owned());
        let more: Vec<_> = [actor, label("reason"), label("outcome")].into_iter().flatten().collect();
        let values = match value {
            DebugValue::Counter(count) => vec![count as f64],
            DebugValue::Gauge(value) => vec![value.0],
            DebugValue::Histogram(values) => values.into_iter().map(|value| value.0).collect(),
        };
        (format!("{} {}", key.name(), more.join(" ")), values)
    };
    snapshotter.snapshot().into_vec().into_iter().map(one).collect()
}

#[tokio::test(start_paused = true)]
async fn metrics_of_actors_are_labelled_by_system_and_type() {
    let (snapshotter, _guard) = recorder();
    let system = ActorSystem::builder("test").time_asks(true).build();
    let (notes, _read) = diary();
    let restarts = Restarts::at_most(1, Duration::from_secs(60));
    let worker = system.spawn_with(move || Worker::new("worker", &notes)).restarts(restarts).await.unwrap();
    for n in 0..3 {
        soon(worker.work(n)).await.unwrap();
    }
    assert_eq!(soon(worker.fail()).await, Err(AskError::Failed));
    let (open, gate) = oneshot::channel();
    worker.wait(gate).send().await.unwrap();
    for n in 0..4 {
        worker.work(n).send().await.unwrap();
    }
    assert!(worker.work(4).timeout(Duration::from_secs(1)).await.is_err());
    open.send(()).unwrap();
    soon(worker.work(5)).await.unwrap();
    tokio::task::yield_now().await;
    let running = values(&snapshotter);
    assert_eq!(running["casty_actors Worker"], [1.0]);
    // Three messages, then the one that failed, the blocking one, and six more.
    assert_eq!(running["casty_messages_handled_total Worker"], [11.0]);
    assert_eq!(running["casty_mailbox_depth Worker"], [1.0, 1.0, 1.0, 1.0, 6.0, 1.0]);
    assert_eq!(running["casty_actor_failures_total Worker"], [1.0]);
    assert_eq!(running["casty_actor_restarts_total Worker"], [1.0]);
    assert_eq!(running["casty_ask_seconds Worker replied"].len(), 4);
    assert_eq!(running["casty_ask_seconds Worker failed"].len(), 1);
    assert_eq!(running["casty_ask_seconds Worker timeout"].len(), 1);

    // A cancelled ask has an outcome too.
    let (open, gate) = oneshot::channel();
    worker.wait(gate).send().await.unwrap();
    assert!(tokio::time::timeout(Duration::from_secs(1), worker.work(6)).await.is_err());
    open.send(()).unwrap();
    worker.stop();
    assert!(worker.work(7).send().await.is_err());
    soon(worker.stopped()).await;
    // Each snapshot counts from the previous one.
    let ended = values(&snapshotter);
    assert_eq!(ended["casty_actors Worker"], [-1.0]);
    assert_eq!(ended["casty_dead_letters_total stopped"], [1.0]);
    assert_eq!(ended["casty_ask_seconds Worker dropped"].len(), 1);
    assert!(!ended["casty_mailbox_depth Worker"].contains(&0.0), "{ended:?}");
}

#[tokio::test(start_paused = true)]
async fn asks_are_timed_only_if_this_is_enabled() {
    let (snapshotter, _guard) = recorder();
    let system = ActorSystem::new("test");
    let worker = system.spawn(Worker::new("worker", &diary().0)).await.unwrap();
    soon(worker.work(1)).await.unwrap();
    assert!(!values(&snapshotter).keys().any(|name| name.starts_with("casty_ask_seconds")));
}

#[tokio::test(start_paused = true)]
async fn errors_without_a_caller_are_counted_but_not_as_failures() {
    let (snapshotter, _guard) = recorder();
    let system = ActorSystem::new("test");
    let actor = system.spawn(crate::dropped_errors::Recorder).await.unwrap();
    for _ in 0..3 {
        actor.write(String::new()).send().await.unwrap();
    }
    soon(actor.write(String::new())).await.unwrap_err();

    let values = values(&snapshotter);
    assert_eq!(values["casty_actor_dropped_errors_total Recorder"], [3.0]);
    assert_eq!(values["casty_actor_failures_total Recorder"], [0.0]);
}
