//! Strangers that complete the handshake, and then send frames that no node sends.

use std::time::Duration;

use casty::cluster::Kind;
use casty::testkit::decoders;
use casty::testkit::stranger::Stranger;
use futures_util::future::{join_all, try_join_all};
use tokio::time::{MissedTickBehavior, interval};

use crate::siege::{CLUSTER, Siege, noise, resident_bytes};

/// The kinds of frames whose bodies are read by these decoders.
const KINDS: &[(&str, Kind)] = &[
    ("gossip", Kind::GOSSIP),
    ("consensus", Kind::RAFT),
    ("to_region", Kind::ENTITY),
    ("to_router", Kind::REPLY),
    ("announcement", Kind::ROUTE),
    ("control", Kind::NODE),
];

/// The connection itself reads these frames, and ends if it cannot: compressed ones, pieces, marks and echoes.
const OF_CONNECTION: [Kind; 4] = [Kind::COMPRESSED, Kind(11), Kind(12), Kind(13)];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn frames_of_every_kind_with_bodies_of_every_kind_do_no_harm() {
    let mut siege = Siege::begin().await;
    let mut stranger = Stranger::link(&siege.address(), CLUSTER, "stranger").await.unwrap();
    siege
        .during(async {
            for kind in (0..=u8::MAX).map(Kind).filter(|kind| !OF_CONNECTION.contains(kind)) {
                for length in [0, 1, 7, 8, 9, 100, 5_000] {
                    stranger.frame(kind, &noise(u64::from(kind.0), length)).await.expect("the connection is open");
                }
            }
            for (name, kind) in KINDS {
                let decoder = decoders::ALL.iter().find(|decoder| decoder.name == *name).unwrap();
                for sample in (decoder.samples)() {
                    for at in 0..sample.len() {
                        let mut damaged = sample.clone();
                        damaged[at] ^= noise(at as u64, 1)[0];
                        stranger.frame(*kind, &damaged).await.expect("the connection is open");
                    }
                }
            }
        })
        .await;
    siege.join_node().await;
    siege.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_of_the_meta_group_decides_nothing_for_a_stranger() {
    let mut siege = Siege::begin().await;
    let mut stranger = Stranger::link(&siege.address_of_leader().await, CLUSTER, "stranger").await.unwrap();
    let controls = decoders::ALL.iter().find(|decoder| decoder.name == "control").unwrap();
    // One of these proposals would remove all nodes.
    for sample in (controls.samples)() {
        stranger.frame(Kind::NODE, &sample).await.expect("the connection is open");
    }
    siege.join_node().await;
    siege.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn memory_for_a_large_frame_is_allocated_only_as_its_bytes_arrive() {
    const ANNOUNCED: u32 = 60 << 20;
    const STRANGERS: usize = 16;
    let mut siege = Siege::begin().await;
    let address = siege.address();
    let before = resident_bytes();
    let link = async |number| Stranger::link(&address, CLUSTER, &format!("stranger-{number}")).await;
    let links = try_join_all((0..STRANGERS).map(link)).await.unwrap();
    let mut links = siege
        .during(join_all(links.into_iter().map(async |mut link| {
            link.write(&ANNOUNCED.to_le_bytes()).await.unwrap();
            // This takes longer than a connection may be silent.
            let mut ticks = interval(Duration::from_millis(50));
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            for _ in 0..40 {
                ticks.tick().await;
                link.write(&[7]).await.expect("a slow connection is not closed");
            }
            link
        })))
        .await;
    if let Some((before, after)) = before.zip(resident_bytes()) {
        let grown = after.saturating_sub(before);
        assert!(
            grown < ANNOUNCED as usize,
            "memory grew by {grown} bytes for {STRANGERS} frames of which 40 bytes arrived"
        );
    }
    // The node closes connections that become silent in the middle of a frame, and frees their memory.
    siege.during(join_all(links.iter_mut().map(Stranger::closed))).await;
    siege.join_node().await;
    siege.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_that_sends_invalid_frames_is_disconnected() {
    let mut siege = Siege::begin().await;
    let address = siege.address();
    // The last one is a compressed frame, although compression was not negotiated.
    let endings: [&[u8]; 5] =
        [&[0xff; 4], &[0xff; 4_000], &[0; 4], &[1, 0, 0, 5, 1], &[7, 0, 0, 0, 8, 17, 1, 0, 0, 0, 7]];
    siege
        .during(join_all(endings.into_iter().enumerate().map(async |(number, ending)| {
            let mut link = Stranger::link(&address, CLUSTER, &format!("stranger-{number}")).await.unwrap();
            link.frame(Kind::PING, &[]).await.unwrap();
            let _ = link.write(ending).await;
            link.closed().await;
        })))
        .await;
    siege.join_node().await;
    siege.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_that_sends_noise_in_the_frames_of_the_connection_is_disconnected() {
    let mut siege = Siege::begin().await;
    let address = siege.address();
    let frames = OF_CONNECTION.into_iter().flat_map(|kind| [0, 1, 7, 9, 100, 5_000].map(|length| (kind, length)));
    siege
        .during(join_all(frames.map(async |(kind, length)| {
            let mut link = Stranger::link(&address, CLUSTER, &format!("stranger-{}-{length}", kind.0)).await.unwrap();
            let _ = link.frame(kind, &noise(u64::from(kind.0), length)).await;
            link.closed().await;
        })))
        .await;
    siege.join_node().await;
    siege.end().await;
}
