//! Tests values that are too large or too deeply nested for an entity. Each is refused with a typed error, and the
//! entity keeps its state.

use casty::actor::Payload;
use casty::prelude::*;
use casty_tests::cluster::{Cluster, Folders};
use serde::{Deserialize, Serialize};

/// Nested values, like in JSON.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Json {
    Null,
    List(Vec<Json>),
}

impl Json {
    fn nested(levels: usize) -> Self {
        (0..levels).fold(Self::Null, |inner, _| Self::List(vec![inner]))
    }
}

#[persistent]
struct Vault {
    document: Vec<Json>,
    text: String,
    writes: u64,
}

#[actor(name = "state.Vault")]
impl Vault {
    fn new(_: EntityId) -> Self {
        Self { document: Vec::new(), text: String::new(), writes: 0 }
    }

    #[message]
    fn write(&mut self, text: String) -> u64 {
        self.text = text;
        self.writes += 1;
        self.writes
    }

    #[message]
    fn store(&mut self, document: Json) -> u64 {
        self.document = vec![document];
        self.writes += 1;
        self.writes
    }

    /// Nests the stored document deeper by this many levels.
    #[message]
    fn wrap(&mut self, levels: usize) -> u64 {
        for _ in 0..levels {
            self.document = vec![Json::List(std::mem::take(&mut self.document))];
        }
        self.writes += 1;
        self.writes
    }

    /// Clones, compares and walks the document, and returns its depth.
    #[message]
    fn levels(&self) -> usize {
        let copy = self.document.clone();
        assert!(copy == self.document);
        let mut levels = 0;
        let mut inner = &copy;
        while let Some(Json::List(list)) = inner.first() {
            (levels, inner) = (levels + 1, list);
        }
        levels
    }

    #[message]
    fn text(&self, bytes: usize) -> String {
        "x".repeat(bytes)
    }
}

fn too_large<T>(what: Payload, answer: Result<T, AskError>) -> (u64, u64) {
    match answer {
        Err(AskError::TooLarge { what: found, bytes, max }) if found == what && bytes > max => (bytes, max),
        other => panic!("{what}: {:?}", other.map(drop)),
    }
}

#[tokio::test(start_paused = true)]
async fn a_too_deeply_nested_message_is_refused_and_no_node_crashes() {
    let cluster = Cluster::start(3).await;
    let vaults = cluster.entities::<Vault>("vault").await;
    for vaults in &vaults {
        let vault = vaults.entity("deep");
        // In a debug build, the sender refuses the first value. The second value reaches the entity's node, which
        // refuses it.
        for levels in [10_000, 4_000] {
            let answer = vault.store(Json::nested(levels)).await;
            assert_eq!(answer, Err(AskError::TooDeep { what: Payload::Message }), "{levels} levels");
        }
        assert_eq!(vault.store(Json::nested(500)).await.map(drop), Ok(()));
        assert_eq!(vault.levels().await, Ok(500));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_that_nests_state_too_deeply_is_rolled_back_and_the_state_loads_after_a_restart() {
    let folders = Folders::new(3);
    let mut cluster = Cluster::start_in(&folders).await;
    let vault = cluster.entities::<Vault>("vault").await[0].entity("deep");
    let mut levels = 0;
    let refused = loop {
        match vault.wrap(200).await {
            Ok(_) => levels += 200,
            Err(refused) => break refused,
        }
    };
    assert_eq!(refused, AskError::TooDeep { what: Payload::State });
    assert!(levels >= 600, "{levels} levels");
    assert_eq!(vault.levels().await, Ok(levels));
    cluster.stop().await;
    cluster.start_again(&folders, 0..3).await;
    let vault = cluster.entities::<Vault>("vault").await[1].entity("deep");
    assert_eq!(vault.levels().await, Ok(levels));
    assert_eq!(vault.write("more".to_owned()).await, Ok(levels as u64 / 200 + 1));
}

#[tokio::test(start_paused = true)]
async fn too_large_values_are_refused_with_their_size_and_the_limit() {
    const STATE_MAX: u64 = 3 << 20;
    const MESSAGE_MAX: u64 = 16 << 20;
    let cluster = Cluster::start(3).await;
    let vaults = &cluster.entities::<Vault>("vault").await[0];
    let vault = vaults.entity("large");
    assert_eq!(vault.write("small".to_owned()).await, Ok(1));
    let (bytes, max) = too_large(Payload::State, vault.write("x".repeat(4 << 20)).await);
    assert!(bytes > 4 << 20 && max == STATE_MAX, "{bytes} {max}");
    assert_eq!(vault.write("smaller".to_owned()).await, Ok(2), "the failed write was rolled back");
    assert_eq!(too_large(Payload::Message, vault.write("x".repeat(17 << 20)).await).1, MESSAGE_MAX);
    assert_eq!(too_large(Payload::Reply, vault.text(17 << 20).await).1, MESSAGE_MAX);
    let id = "i".repeat(4 << 20);
    assert_eq!(too_large(Payload::EntityId, vaults.entity(id).levels().await), (4 << 20, STATE_MAX));
    assert_eq!(vaults.entity("i".repeat(500 << 10)).write("long id".to_owned()).await, Ok(1));
}
