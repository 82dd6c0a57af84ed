//! Tests that exporters for different versions of the `metrics` facade show the same metrics.

use casty::prelude::*;

use crate::support::{Worker, diary, soon};

const BUCKETS: [f64; 2] = [1.0, 10.0];

#[tokio::test]
async fn exporters_for_both_versions_of_the_facade_show_the_same_metrics() {
    let latest = exporter::PrometheusBuilder::new().set_buckets(&BUCKETS).unwrap().build_recorder();
    let previous = exporter_024::PrometheusBuilder::new().set_buckets(&BUCKETS).unwrap().build_recorder();
    let _latest = metrics::set_default_local_recorder(&latest);
    let _previous = metrics_024::set_default_local_recorder(&previous);

    let system = ActorSystem::builder("test").time_asks(true).build();
    let worker = system.spawn(Worker::new("worker", &diary().0)).await.unwrap();
    soon(worker.work(1)).await.unwrap();
    worker.stop();
    soon(worker.stopped()).await;
    assert!(worker.work(2).send().await.is_err());

    let [latest, previous] = [latest.handle().render(), previous.handle().render()].map(|page| casty_lines(&page));
    assert_eq!(latest, previous);
    for prefix in [
        "casty_actors{",
        "casty_messages_handled_total{",
        "casty_mailbox_depth_count{",
        "casty_dead_letters_total{",
        "casty_ask_seconds_count{",
    ] {
        assert!(latest.iter().any(|line| line.starts_with(prefix)), "no {prefix} in {latest:#?}");
    }
}

/// Returns the lines of a page that belong to casty's metrics, with values and descriptions.
fn casty_lines(page: &str) -> Vec<String> {
    let mut lines: Vec<_> = page.lines().filter(|line| line.contains("casty_")).map(str::to_owned).collect();
    lines.sort();
    lines
}
