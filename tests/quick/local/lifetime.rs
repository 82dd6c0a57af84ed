//! Tests what keeps an actor running, and what the log says if nothing does.

use std::time::Duration;

use casty::prelude::*;
use futures_util::stream;
use tokio::sync::oneshot;
use tokio::time::sleep;

use crate::support::soon;

/// Reads a stream, and hands out its only reference at the end of a slow start.
struct Member {
    room: Option<oneshot::Sender<ActorRef<Member>>>,
    lines: Vec<u32>,
}

#[actor(local)]
impl Member {
    async fn on_start(&mut self, ctx: &mut Ctx<Self>) -> Result<(), BoxError> {
        ctx.attach_stream(stream::iter(1..=2), |line| Hear { line });
        sleep(Duration::from_secs(1)).await;
        self.room.take().unwrap().send(ctx.myself()).unwrap();
        Ok(())
    }

    #[message]
    fn hear(&mut self, line: u32) {
        self.lines.push(line);
    }

    #[message]
    fn lines(&self) -> Vec<u32> {
        self.lines.clone()
    }
}

#[tokio::test(start_paused = true)]
async fn a_reference_from_on_start_keeps_the_actor_and_its_stream_running() {
    let system = ActorSystem::new("test");
    let (room, entered) = oneshot::channel();
    drop(system.spawn(Member { room: Some(room), lines: Vec::new() }).await.unwrap());

    let member = soon(entered).await.unwrap();
    assert_eq!(member.lines().await, Ok(vec![1, 2]));

    let weak = ActorRef::downgrade(&member);
    drop(member);
    assert!(weak.upgrade().is_none());
}
