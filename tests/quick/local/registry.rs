//! Tests looking up actors by their type.

use casty::prelude::*;
use casty::{LookupError, SpawnError};

use crate::support::{Worker, diary, soon};

/// An actor with a type parameter. Each `Store<T>` is a separate actor type.
struct Store<T>(Vec<T>);

#[actor]
impl<T: Send + 'static> Store<T> {
    #[message]
    fn count(&self) -> usize {
        self.0.len()
    }
}

#[tokio::test]
async fn a_unique_actor_is_found_by_its_type_until_it_stops_and_a_second_is_refused() {
    let system = ActorSystem::new("test");
    let (notes, _read) = diary();
    assert!(matches!(system.unique::<Worker>(), Err(LookupError::NotUnique { .. })));
    let worker = system.spawn(Worker::new("one", &notes)).named("one").unique().await.unwrap();
    assert_eq!(system.unique::<Worker>().unwrap().id(), worker.id());
    let refused = system.spawn(Worker::new("two", &notes)).named("two").unique().await.unwrap_err();
    assert!(matches!(&refused, SpawnError::TypeTaken { actor } if actor.ends_with("Worker")), "{refused:?}");
    // The refused actor leaves nothing behind, including its name.
    assert!(system.lookup::<Worker>("two").is_err());
    let refused = system.spawn(Worker::new("two", &notes)).named("one").await.unwrap_err();
    assert_eq!(refused, SpawnError::NameTaken { name: "one".to_owned() });
    // An actor that is not spawned as unique is still allowed.
    let _two = system.spawn(Worker::new("two", &notes)).named("two").await.unwrap();
    assert_eq!(system.unique::<Worker>().unwrap().id(), worker.id());

    worker.stop();
    soon(worker.stopped()).await;
    assert!(matches!(system.unique::<Worker>(), Err(LookupError::NotUnique { .. })));
    let again = system.spawn(Worker::new("one", &notes)).named("one").unique().await.unwrap();
    assert_eq!(system.unique::<Worker>().unwrap().id(), again.id());
}

#[tokio::test]
async fn a_spawn_refused_for_its_name_does_not_claim_the_type() {
    let system = ActorSystem::new("test");
    let (notes, _read) = diary();
    let _named = system.spawn(Worker::new("one", &notes)).named("one").await.unwrap();
    assert!(system.spawn(Worker::new("two", &notes)).named("one").unique().await.is_err());
    let _unique = system.spawn(Worker::new("two", &notes)).named("two").unique().await.unwrap();
}

#[tokio::test]
async fn actors_of_different_type_parameters_are_different_types() {
    let system = ActorSystem::new("test");
    let numbers = system.spawn(Store(vec![1_u64])).unique().await.unwrap();
    let words = system.spawn(Store(vec!["one", "two"])).unique().await.unwrap();
    assert_eq!(system.unique::<Store<u64>>().unwrap().id(), numbers.id());
    assert_eq!(system.unique::<Store<&'static str>>().unwrap().count().await, Ok(2));
    drop(words);
}

/// Two actor types with the same name, as two tests of one module may have them. The macro gives both the same wire name.
#[tokio::test]
async fn actor_types_with_the_same_wire_name_work_on_their_own_node() {
    async fn first(system: &ActorSystem) -> Result<u64, AskError> {
        struct Twin;
        #[actor]
        impl Twin {
            #[message]
            fn number(&self) -> u64 {
                1
            }
        }
        system.spawn(Twin).await.unwrap().number().await
    }
    async fn second(system: &ActorSystem) -> Result<u64, AskError> {
        struct Twin;
        #[actor]
        impl Twin {
            #[message]
            fn number(&self) -> u64 {
                2
            }
        }
        system.spawn(Twin).await.unwrap().number().await
    }
    let system = ActorSystem::new("test");
    assert_eq!((first(&system).await, second(&system).await), (Ok(1), Ok(2)));
}
