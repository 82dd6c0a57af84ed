//! Tests that a drain finishes what it has accepted, and that a shutdown reports what it has lost.

use std::panic::resume_unwind;

use casty::prelude::*;

use crate::support::{Worker, diary, soon};

struct FailsInOnStop;

#[actor]
impl FailsInOnStop {
    fn on_stop(&mut self) {
        resume_unwind(Box::new("cannot flush"));
    }
}

struct FailsInDrop;

#[actor]
impl FailsInDrop {}

impl Drop for FailsInDrop {
    fn drop(&mut self) {
        resume_unwind(Box::new("cannot flush"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_counts_the_panics_of_on_stop_destructors_and_last_messages() {
    let system = ActorSystem::new("test");
    let (notes, _read) = diary();
    let _in_on_stop = system.spawn(FailsInOnStop).await.unwrap();
    let in_drop = system.spawn(FailsInDrop).await.unwrap();
    let mut worker = Worker::new("w", &notes);
    worker.directive = Directive::Resume;
    let worker = system.spawn(worker).await.unwrap();
    // This failure is over before the shutdown starts.
    assert_eq!(worker.fail().await, Err(AskError::Failed));
    let (open, gate) = tokio::sync::oneshot::channel();
    worker.wait(gate).send().await.unwrap();
    worker.fail().send().await.unwrap();

    let release = async {
        soon(ActorRef::end(&in_drop)).await;
        open.send(()).unwrap();
    };
    let (report, ()) = tokio::join!(system.shutdown(), release);
    assert_eq!((report.failed, report.dead_letters, report.is_clean()), (3, 0, false));
}
