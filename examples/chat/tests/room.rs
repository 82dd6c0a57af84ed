//! The rules of a room, on a paused clock. `tests/console/chat.test.js` in the repository tests the page on three nodes.

#![cfg(test)]

use std::time::Duration;

use casty::prelude::*;
use casty::testkit::TestCluster;
use chat::room::{ROOM, Room, RoomError};

const SECOND: Duration = Duration::from_secs(1);

async fn lobby() -> (TestCluster, EntityRef<Room>) {
    let cluster = TestCluster::start().await;
    let room = cluster.entities::<Room>(ROOM).await.entity("lobby");
    (cluster, room)
}

#[tokio::test]
async fn a_visitor_is_present_until_the_heartbeats_stop() {
    let (cluster, room) = lobby().await;
    for is_typing in [true, false] {
        room.heartbeat("Ann".into(), is_typing).await.unwrap();
        cluster.advance(5 * SECOND).await;
        assert_eq!(room.get_activity().await.unwrap().visitors, [("Ann".into(), is_typing)]);
    }

    cluster.advance(5 * SECOND).await;
    assert_eq!(room.get_activity().await.unwrap().visitors, []);
}

#[tokio::test]
async fn a_late_stop_or_draft_does_not_touch_the_next_answer() {
    let (cluster, room) = lobby().await;
    let first = room.ask_assistant("Ann".into(), "Why?".into()).await.unwrap();
    room.stop_answer(first).await.unwrap();
    cluster.settle().await;

    room.ask_assistant("Ann".into(), "How?".into()).await.unwrap();
    room.stop_answer(first).await.unwrap();
    room.set_draft(first, "late".into()).await.unwrap();
    assert_ne!(room.get_activity().await.unwrap().draft, "late");
    cluster.settle().await;

    let lines = room.since(0).await.unwrap().into_entries();
    assert!(lines[1].1.text.ends_with("[stopped]"), "{lines:?}");
    assert!(lines[3].1.text.ends_with("to the end."), "{lines:?}");
}

#[tokio::test]
async fn a_room_keeps_to_its_limits() {
    let (_cluster, room) = lobby().await;
    assert_eq!(room.say(" ".into(), "Hi".into()).await, Err(AskError::Handler(RoomError::BadName)));
    assert_eq!(room.say("Ann".into(), "a".repeat(2_001)).await, Err(AskError::Handler(RoomError::BadText)));

    for number in 0..100 {
        room.heartbeat(format!("Guest {number}"), false).await.unwrap();
    }
    assert_eq!(room.heartbeat("Ann".into(), false).await, Err(AskError::Handler(RoomError::Full)));
    assert_eq!(room.heartbeat("Guest 0".into(), true).await, Ok(()));

    for _ in 0..1_001 {
        room.say("Ann".into(), "Hi".into()).await.unwrap();
    }
    assert_eq!(room.since(0).await.unwrap().entries()[0].0, 1);
}
