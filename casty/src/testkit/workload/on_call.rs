//! An operator who pauses and resumes background work, and tries canaries. None of that may break a promise.

use std::num::NonZeroUsize;
use std::time::Duration;

use tokio::time::sleep;

use crate::node::ops::report::MonitorError;
use crate::testkit::sim::Client;

/// How often the operator of a node considers an order.
const PERIOD: Duration = Duration::from_millis(250);

/// Gives random orders until the faults end.
pub(in crate::testkit) async fn operate(mut client: Client) {
    let monitor = client.node().monitor();
    while client.goes_on() {
        sleep(PERIOD).await;
        let order = client.random(0..48);
        // Each order may fail among the faults.
        match order {
            0..=2 => pause_briefly(&mut client).await,
            3 => {
                client.note("the operator makes this node the canary");
                let groups = NonZeroUsize::MIN.saturating_add(client.random(0..3) as usize);
                let _ = monitor.start_canary(client.node().id().as_str(), groups).await;
            }
            4 => _ = monitor.accept_canary().await,
            5 => _ = monitor.stop_canary().await,
            _ => {}
        }
    }
    let _ = resume_all(client).await;
}

async fn pause_briefly(client: &mut Client) {
    let monitor = client.node().monitor();
    let types = monitor.cluster().await.types.clone();
    let mut work: Vec<_> = types.into_iter().map(|it| (it.name, None)).collect();
    if let Ok(list) = monitor.flows().await {
        work.extend(list.flows.into_iter().map(|it| (it.entity_type, Some(it.flow))));
    }
    if work.is_empty() {
        return;
    }
    let (entity_type, flow) = &work[client.random(0..work.len() as u64) as usize];
    client.note(format!("the operator pauses {entity_type} {flow:?}"));
    let _ = monitor.pause(entity_type, flow.as_deref()).await;
    sleep(Duration::from_millis(client.random(0..1_000))).await;
    let _ = monitor.resume(entity_type, flow.as_deref()).await;
}

/// Ends the pauses whose operators have crashed, or have got no answer.
pub(in crate::testkit) async fn resume_all(client: Client) -> Result<(), MonitorError> {
    let monitor = client.node().monitor();
    for pause in &monitor.cluster().await.pauses {
        monitor.resume(&pause.entity_type, pause.flow.as_deref()).await?;
    }
    Ok(())
}
