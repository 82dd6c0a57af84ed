//! Tests that an entity type is refused if its state or events differ from those of the cluster without a new version.

use std::sync::atomic::{AtomicBool, Ordering};

use casty::cluster::EntityTypeError;
use casty::codec::{EncodeError, Shape};
use casty::prelude::*;
use casty::state::{EventsOf, FieldOf, Layout, OldState, Persistent, Saver, StateError, StateMismatch};
use casty_tests::cluster::Cluster;

/// Whether `Shifting` acts as the program in which the field is a string.
static OTHER_PROGRAM: AtomicBool = AtomicBool::new(false);

/// An actor that acts as two programs. Their state has the same version, but a different field type.
struct Shifting {
    kept: u64,
}

fn shape() -> Shape {
    if OTHER_PROGRAM.load(Ordering::Relaxed) { Shape::of::<String>() } else { Shape::of::<u64>() }
}

impl Persistent for Shifting {
    const LAYOUT: &'static Layout =
        &Layout { fields: &[FieldOf { name: "kept", has_default: false, shape }], ..Layout::NONE };

    fn save(&self, saver: &mut Saver<'_>) -> Result<(), EncodeError> {
        saver.field("kept", &self.kept)
    }

    fn load(&mut self, state: &mut OldState) -> Result<(), StateError> {
        self.kept = state.take("kept")?;
        Ok(())
    }
}

#[actor(name = "state.Shifting")]
impl Shifting {
    fn new(_: EntityId) -> Self {
        Self { kept: 0 }
    }

    #[message]
    fn add(&mut self) -> u64 {
        self.kept += 1;
        self.kept
    }
}

#[tokio::test(start_paused = true)]
async fn a_changed_field_type_without_a_new_version_is_refused() {
    let cluster = Cluster::start(3).await;
    let shifting = cluster.node(0).entities::<Shifting>("shifting").start().await.unwrap();
    assert_eq!(shifting.entity("a").add().await.unwrap(), 1);
    OTHER_PROGRAM.store(true, Ordering::Relaxed);
    let error = cluster.node(1).entities::<Shifting>("shifting").start().await.err().unwrap();
    let EntityTypeError::State { name, actor, why } = &error else { panic!("{error}") };
    assert_eq!((name.as_str(), actor.as_str()), ("shifting", "state.Shifting"));
    assert_eq!(why, &StateMismatch::SameVersion { field: "kept".to_owned(), version: 1 });
    assert!(error.to_string().contains("`kept`"), "{error}");
    // The programs that were already running are not affected.
    assert_eq!(shifting.entity("a").add().await.unwrap(), 2);
    OTHER_PROGRAM.store(false, Ordering::Relaxed);
    let there = cluster.node(1).entities::<Shifting>("shifting").start().await.unwrap();
    assert_eq!(there.entity("a").add().await.unwrap(), 3);
}

/// An actor that acts as two programs. Their events have the same version, but different types.
struct Turning {
    kept: u64,
}

impl Persistent for Turning {
    const LAYOUT: &'static Layout = &Layout {
        fields: &[FieldOf { name: "kept", has_default: false, shape: Shape::of::<u64> }],
        events: Some(EventsOf { shape: event_shape, snapshot_every: 10, upcast: &[] }),
        ..Layout::NONE
    };

    fn save(&self, saver: &mut Saver<'_>) -> Result<(), EncodeError> {
        saver.field("kept", &self.kept)
    }

    fn load(&mut self, state: &mut OldState) -> Result<(), StateError> {
        self.kept = state.take("kept")?;
        Ok(())
    }
}

/// Whether `Turning` acts as the program in which an event is a string.
static OTHER_EVENTS: AtomicBool = AtomicBool::new(false);

fn event_shape() -> Shape {
    if OTHER_EVENTS.load(Ordering::Relaxed) { Shape::of::<String>() } else { Shape::of::<u64>() }
}

#[actor(name = "state.Turning")]
impl Turning {
    fn new(_: EntityId) -> Self {
        Self { kept: 7 }
    }

    #[message]
    fn turns(&self) -> u64 {
        self.kept
    }
}

#[tokio::test(start_paused = true)]
async fn a_changed_event_type_without_a_new_version_is_refused() {
    let cluster = Cluster::start(3).await;
    let turning = cluster.node(0).entities::<Turning>("turning").start().await.unwrap();
    assert_eq!(turning.entity("a").turns().await.unwrap(), 7);
    OTHER_EVENTS.store(true, Ordering::Relaxed);
    let error = cluster.node(0).entities::<Turning>("turning").start().await.err().unwrap();
    let EntityTypeError::State { actor, why, .. } = &error else { panic!("{error}") };
    assert_eq!((actor.as_str(), why), ("state.Turning", &StateMismatch::SameVersionEvents { version: 1 }));
}
