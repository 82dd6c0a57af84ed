//! Tests that the log shows the errors that no caller receives.

use std::time::Duration;

use casty::Deferred;
use casty::prelude::*;
use casty_tests::log::Log;
use tokio::time::advance;

type Outcome = Result<(), String>;

pub(crate) struct Recorder;

#[actor]
impl Recorder {
    #[message]
    pub(crate) fn write(&mut self, error: String) -> Result<(), String> {
        Err(error)
    }

    #[message]
    fn write_soon(&mut self, ctx: &mut Ctx<Self>) {
        ctx.after(Duration::ZERO, Write { error: "no space left".to_owned() });
    }

    #[message]
    fn write_later(&mut self, ctx: &mut Ctx<Self>) -> Deferred<Result<(), String>> {
        ctx.reply_later(async { Err("no space left".to_owned()) })
    }

    #[message]
    fn write_at_once(&mut self) -> Deferred<Outcome> {
        let (replier, deferred) = Deferred::channel();
        replier.reply(Err("no space left".to_owned()));
        deferred
    }
}

/// Returns the log's lines about the errors that a call causes.
async fn logged_by(call: impl AsyncFnOnce(&ActorRef<Recorder>)) -> Vec<String> {
    let log = Log::default();
    let _recording = log.record();
    let system = ActorSystem::new("test");
    let recorder = system.spawn(Recorder).named("tape").await.unwrap();
    call(&recorder).await;

    // On a paused clock, this wait ends after all other work.
    let _ = tokio::time::timeout(Duration::from_secs(1), recorder.stopped()).await;
    assert_eq!(system.dead_letters().total(), 0);
    log.lines_with("no caller receives")
}

#[tokio::test(start_paused = true)]
async fn the_errors_of_sends_timers_and_deferred_replies_are_logged() {
    let logs = [
        logged_by(async |it| it.write("no space left".to_owned()).send().await.unwrap()).await,
        logged_by(async |it| it.write("no space left".to_owned()).from(it).send().await.unwrap()).await,
        logged_by(async |it| it.write_soon().await.unwrap()).await,
        logged_by(async |it| it.write_later().send().await.unwrap()).await,
        logged_by(async |it| it.write_at_once().send().await.unwrap()).await,
    ];
    for lines in logs {
        assert!(matches!(&lines[..], [line] if line.contains("no space left") && line.contains("tape")), "{lines:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_error_that_a_caller_receives_is_not_logged() {
    assert!(logged_by(async |it| assert!(it.write("no space left".to_owned()).await.is_err())).await.is_empty());
    assert!(logged_by(async |it| assert!(it.write_later().await.is_err())).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn each_type_logs_one_error_in_a_minute_and_counts_the_others() {
    let lines = logged_by(async |recorder| {
        for (second, pause) in [(0, 30), (30, 29), (59, 1), (60, 0)] {
            recorder.write(format!("at {second}")).send().await.unwrap();
            recorder.write(String::new()).await.unwrap_err();
            advance(Duration::from_secs(pause)).await;
        }
    });

    let lines = lines.await;
    assert_eq!(lines.len(), 2, "{lines:?}");
    assert!(lines[1].contains("at 60") && lines[1].contains("not_logged=2"), "{lines:?}");
}
