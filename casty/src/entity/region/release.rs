//! Performs the sends of handlers once the changes of these handlers are committed.

use std::cell::Cell;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, poll_immediate};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use super::open::HeldSends;
use crate::actor::{ActorSystem, DeadReason, Env};
use crate::base::{StableMap, spawn_boxed};
use crate::cell::CellHandle;
use crate::entity::open_sends::RELEASED;

/// The most handlers of one region whose sends may wait for room at their targets. Further sends go to dead letters.
const RELEASED_MAX: usize = 65_536;

/// How long a send may wait for room at a target that is no entity. After that it goes to dead letters.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);

/// Performs released sends. Those of one entity leave one after the other, in order. If the target of one has no room, only this entity
/// waits.
pub(super) struct Releaser {
    queue: mpsc::UnboundedSender<Released>,
    room: Arc<Semaphore>,
    env: Arc<Env>,
}

/// The released sends of a handler, and the cell that may wait until they have left.
struct Released {
    held_sends: HeldSends,
    cell: Option<Arc<dyn CellHandle>>,
    _permit: OwnedSemaphorePermit,
}

/// The sends that wait for room at their targets.
#[derive(Default)]
struct Waiting {
    /// The later sends of each entity that waits.
    later: StableMap<u64, VecDeque<Released>>,
    /// Each returns the entity that continues.
    leaving: FuturesUnordered<BoxFuture<'static, u64>>,
}

impl Releaser {
    /// Starts the task that performs the sends. It ends when the releaser is dropped and all sends have left.
    pub(super) fn start(system: &ActorSystem) -> Self {
        let (queue, mut released) = mpsc::unbounded_channel();
        let env = system.env().clone();
        let task_env = env.clone();
        spawn_boxed(async move {
            let mut waiting = Waiting::default();
            loop {
                tokio::select! {
                    Some(released) = released.recv() => waiting.release(released, &task_env).await,
                    Some(entity) = waiting.leaving.next() => waiting.continue_with(entity, &task_env).await,
                    else => return,
                }
            }
        });
        Self { queue, room: Arc::new(Semaphore::new(RELEASED_MAX)), env }
    }

    /// Releases the sends of one handler. Its cell, if there still is one, is notified when they have left.
    pub(super) fn release(&self, held_sends: HeldSends, cell: Option<Arc<dyn CellHandle>>) {
        let Ok(permit) = self.room.clone().try_acquire_owned() else {
            held_sends.sends.iter().for_each(|_| record_lost_send(&self.env, DeadReason::NoRoom));
            return cell.into_iter().for_each(|cell| cell.progress().release(held_sends.number));
        };
        // This fails only if the runtime is shutting down.
        let _ = self.queue.send(Released { held_sends, cell, _permit: permit });
    }
}

impl Waiting {
    /// Performs the sends of a handler, unless earlier ones of its entity wait.
    async fn release(&mut self, released: Released, env: &Arc<Env>) {
        let entity = released.held_sends.entity;
        if let Some(later) = self.later.get_mut(&entity) {
            return later.push_back(released);
        }
        let mut leaving = perform(released, env.clone()).boxed();
        if poll_immediate(&mut leaving).await.is_none() {
            self.later.insert(entity, VecDeque::new());
            self.leaving.push(leaving);
        }
    }

    /// Performs the later sends of an entity that no longer waits.
    async fn continue_with(&mut self, entity: u64, env: &Arc<Env>) {
        for released in self.later.remove(&entity).into_iter().flatten() {
            self.release(released, env).await;
        }
    }
}

/// Performs the sends of a handler. Returns its entity.
async fn perform(released: Released, env: Arc<Env>) -> u64 {
    let Released { held_sends: HeldSends { entity, number, sends, open: _open }, cell, _permit } = released;
    for send in sends {
        let sending = async {
            let mut sent = send();
            match tokio::time::timeout(RELEASE_TIMEOUT, &mut sent).await {
                Ok(()) => {}
                Err(_) if RELEASED.with(Cell::get) => sent.await,
                Err(_) => record_lost_send(&env, DeadReason::Unavailable),
            }
        };
        RELEASED.scope(Cell::new(false), sending).await;
    }
    cell.into_iter().for_each(|cell| cell.progress().release(number));
    entity
}

fn record_lost_send(env: &Env, reason: DeadReason) {
    env.dead_letters().record(reason, "a message that an entity sent", || "the target of an entity's send".to_owned());
}

#[cfg(test)]
mod tests {
    use tokio::sync::Notify;
    use tokio::time::timeout;

    use super::*;
    use crate::entity::open_sends::OpenSends;

    #[tokio::test(start_paused = true)]
    async fn only_a_send_that_waits_for_an_entity_outlasts_the_timeout() {
        let system = ActorSystem::new("test");
        let (releaser, open_sends) = (Releaser::start(&system), Arc::<OpenSends>::default());
        for (entity, waits_in_window) in [(1, true), (2, false)] {
            let send = move || {
                RELEASED.with(|waits| waits.set(waits_in_window));
                std::future::pending().boxed()
            };
            releaser
                .release(HeldSends { entity, number: 1, sends: vec![Box::new(send)], open: open_sends.open() }, None);
        }
        open_sends.all_ended(tokio::time::Instant::now() + 10 * RELEASE_TIMEOUT).await;
        assert_eq!((open_sends.count(), system.dead_letters().total()), (1, 1));
    }

    #[tokio::test(start_paused = true)]
    async fn a_send_that_waits_for_room_delays_only_later_sends_of_its_entity() {
        let releaser = Releaser::start(&ActorSystem::new("test"));
        let (sent, mut sends) = mpsc::unbounded_channel();
        let room = Arc::new(Notify::new());
        let release = |entity, number, waits: bool| {
            let (sent, room) = (sent.clone(), room.clone());
            let send = move || {
                let leaves = async move {
                    if waits {
                        room.notified().await;
                    }
                    sent.send((entity, number)).unwrap();
                };
                leaves.boxed()
            };
            let open = Arc::<OpenSends>::default().open();
            releaser.release(HeldSends { entity, number, sends: vec![Box::new(send)], open }, None);
        };
        release(1, 1, true);
        release(1, 2, false);
        release(1, 3, false);
        release(2, 1, false);
        let mut next = async || timeout(RELEASE_TIMEOUT / 2, sends.recv()).await.ok().flatten();
        assert_eq!(next().await, Some((2, 1)));
        assert_eq!(next().await, None, "the later sends of the first entity keep their order");
        room.notify_one();
        assert_eq!([next().await, next().await, next().await], [1, 2, 3].map(|number| Some((1, number))));
    }
}
