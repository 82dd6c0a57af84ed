//! A node whose starting thread is slower than the tasks that it spawns, as on a busy machine.

use std::cell::Cell;
use std::thread;
use std::time::Duration;

use casty_tests::cluster::{config, node, ready};
use tokio::runtime::Builder;

/// How long the starting thread is held at each spawn. The earlier tasks can open a link in this time.
const HELD: Duration = Duration::from_millis(200);

thread_local! {
    static IS_SLOW: Cell<bool> = const { Cell::new(false) };
}

fn hold_if_slow() {
    if IS_SLOW.get() {
        thread::park_timeout(HELD);
    }
}

/// The members describe their cluster only once, when the link opens.
#[test]
fn a_node_joins_although_its_starting_thread_is_preempted() {
    let runtime = Builder::new_multi_thread().worker_threads(2).enable_all().on_task_spawn(|_| hold_if_slow()).build();
    runtime.unwrap().block_on(async {
        let founder = node(config(1, 1)).await;
        ready(&founder).await;
        // A second source of addresses needs another task, so the thread is held while the first one dials.
        let late = config(2, 1).observer().seeds([founder.address()]).discovery(Vec::<String>::new());
        IS_SLOW.set(true);
        let late = node(late).await;
        IS_SLOW.set(false);
        ready(&late).await;
    });
}
