//! Tests the limits and the batches of an outbox.

use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use futures_util::FutureExt;

use super::*;

fn outbox(bounds: Bounds) -> Outbox {
    Outbox::new(Lane::Bulk, bounds)
}

fn push(outbox: &Outbox, bytes: usize) -> Result<(), SendFailure> {
    outbox.push(Kind::RAFT, |out| out.resize(out.len() + bytes, 7))
}

fn next(outbox: &Outbox) -> Option<usize> {
    let mut batch = Vec::new();
    outbox.take(&mut batch);
    Some(batch.len()).filter(|bytes| *bytes > 0)
}

#[test]
fn frames_are_taken_whole_and_in_batches() {
    let outbox = outbox(Lane::Bulk.bounds());
    for _ in 0..10 {
        push(&outbox, 100 << 10).unwrap();
    }
    let frame = (100 << 10) + 5;
    assert_eq!([(); 5].map(|()| next(&outbox)), [Some(3 * frame), Some(3 * frame), Some(3 * frame), Some(frame), None]);
}

#[test]
fn a_ping_leaves_while_the_encoding_of_a_large_frame_is_held() {
    let (outbox, (left, has_left)) = (Outbox::new(Lane::Control, Lane::Control.bounds()), mpsc::channel());
    thread::scope(|threads| {
        let held = |out: &mut Vec<u8>| {
            threads.spawn(|| {
                outbox.push(Kind::PING, |_| {}).unwrap();
                left.send(next(&outbox)).unwrap();
            });
            assert_eq!(has_left.recv_timeout(Duration::from_secs(20)), Ok(Some(HEAD_BYTES)));
            out.resize(out.len() + (8 << 20), 7);
        };
        outbox.push(Kind::RAFT, held).unwrap();
    });
    assert_eq!(next(&outbox), Some((8 << 20) + HEAD_BYTES));
}

#[test]
fn a_full_lane_refuses_frames_until_it_is_drained() {
    let outbox = outbox(Bounds { frame: 1_000, all: 200 });
    push(&outbox, 100).unwrap();
    let full = push(&outbox, 100).unwrap_err();
    assert_eq!(full, SendFailure::Full { lane: Lane::Bulk, queued: 105, max: 200 });
    push(&outbox, 90).unwrap();
    assert_eq!(next(&outbox), Some(200));
    push(&outbox, 100).unwrap();
}

#[test]
fn an_empty_lane_accepts_the_largest_frame_and_never_a_larger_one() {
    let outbox = outbox(Bounds { frame: 1_000, all: 200 });
    push(&outbox, 1_000).unwrap();
    assert!(matches!(push(&outbox, 1), Err(SendFailure::Full { .. })));
    assert_eq!(next(&outbox), Some(1_005));
    assert_eq!(push(&outbox, 1_001).unwrap_err(), SendFailure::TooLarge { bytes: 1_001, max: 1_000 });
    assert_eq!(next(&outbox), None);
}

#[test]
fn there_is_room_again_when_the_lane_is_half_empty() {
    let outbox = outbox(Bounds { frame: 1_000, all: 200 });
    assert!(outbox.room().now_or_never().is_some());
    push(&outbox, 195).unwrap();
    let mut room = Box::pin(outbox.room());
    assert!(room.as_mut().now_or_never().is_none());
    assert_eq!(next(&outbox), Some(200));
    assert!(room.now_or_never().is_some());
    push(&outbox, 195).unwrap();
    let mut room = Box::pin(outbox.room());
    assert!(room.as_mut().now_or_never().is_none());
    outbox.seal();
    assert!(room.now_or_never().is_some());
}

#[test]
fn there_is_room_for_a_refused_large_frame_once_it_fits() {
    let outbox = outbox(Bounds { frame: 1_000, all: 200 });
    push(&outbox, 20).unwrap();
    assert!(matches!(push(&outbox, 190), Err(SendFailure::Full { .. })));
    let mut room = Box::pin(outbox.room());
    assert!(room.as_mut().now_or_never().is_none(), "the frame would be refused again");
    assert_eq!(next(&outbox), Some(25));
    assert!(room.now_or_never().is_some());
    push(&outbox, 190).unwrap();
    assert_eq!(next(&outbox), Some(195));
    push(&outbox, 20).unwrap();
    assert!(outbox.room().now_or_never().is_some(), "an empty lane forgets the refused frames");
}

#[test]
fn large_frames_leave_room_for_small_ones() {
    let outbox = outbox(Lane::Bulk.bounds());
    while push(&outbox, 8 << 20).is_ok() {}
    assert!(outbox.bytes() > BULK_BYTES_MAX / 2);
    (0..BULK_BYTES_MAX >> 23).for_each(|_| push(&outbox, (1 << 20) - 5).unwrap());
}

#[test]
fn a_sealed_outbox_returns_its_frames_and_refuses_new_ones() {
    let outbox = outbox(Lane::Bulk.bounds());
    push(&outbox, 1).unwrap();
    outbox.seal();
    assert_eq!(push(&outbox, 1), Err(SendFailure::NotConnected));
    let mut batch = Vec::new();
    assert!(outbox.take(&mut batch));
    assert!(outbox.wait_for_frames().now_or_never().is_some() && !outbox.take(&mut batch));
}
