//! Tests that actors can have `#[message]` methods of any name, also two actors in one module.

use std::marker::PhantomData;

use casty::prelude::*;

struct Shelf {
    titles: Vec<String>,
}

struct Chest {
    shelf: ActorRef<Shelf>,
}

#[actor(local)]
impl Shelf {
    #[message]
    fn get(&self, at: usize) -> Option<String> {
        self.titles.get(at).cloned()
    }

    // The messages of these methods have names that the rest of the program uses for other items.
    #[message]
    fn some(&self) -> Option<usize> {
        Some(self.titles.len())
    }

    #[message]
    fn string(&mut self, text: String) -> Vec<String> {
        self.titles.push(text);
        self.titles.clone()
    }

    #[message]
    fn node(&self) -> usize {
        self.titles.len()
    }

    // References have such methods only if the program imports a trait that is not in a prelude.
    #[message]
    fn borrow(&mut self) -> Option<String> {
        self.titles.pop()
    }
}

#[actor(local)]
impl Chest {
    #[message]
    async fn get(&self) -> Option<String> {
        self.shelf.get(0).await.ok().flatten()
    }

    #[message]
    async fn put(&self, text: String) -> usize {
        self.shelf.ask(shelf_msg::String { text }).await.map_or(0, |titles| titles.len())
    }
}

#[tokio::test]
async fn two_actors_can_have_methods_of_one_name() {
    let system = ActorSystem::new("test");
    let shelf = system.spawn(Shelf { titles: Vec::new() }).await.unwrap();
    let chest = system.spawn(Chest { shelf: shelf.clone() }).await.unwrap();
    assert_eq!(chest.put("Emma".to_owned()).await, Ok(1));
    assert_eq!(chest.get().await, Ok(Some("Emma".to_owned())));
    assert_eq!(shelf.ask(shelf_msg::Get { at: 0 }).await, chest.ask(chest_msg::Get).await);
    // A name that only one actor has, and one of the prelude of casty, are also in the scope of the actors.
    assert_eq!((shelf.ask(Borrow).await, shelf.ask(Node).await), (Ok(Some("Emma".to_owned())), Ok(0)));
    assert_eq!(shelf.ask(shelf_msg::Some).await, Ok(Some(0)));
}

#[tokio::test]
async fn messages_of_an_actor_in_a_function_can_have_types_of_the_function() {
    #[derive(Clone, Debug, PartialEq)]
    struct Coin(u8);
    struct Purse(Vec<Coin>);
    #[actor(local)]
    impl Purse {
        #[message]
        fn put(&mut self, coins: Vec<Coin>, count: usize) -> usize {
            self.0.extend(coins.into_iter().take(count));
            self.0.len()
        }
    }
    let system = ActorSystem::new("test");
    let purse = system.spawn(Purse(Vec::new())).await.unwrap();
    assert_eq!(purse.ask(Put { coins: vec![Coin(1), Coin(2)], count: 1 }).await, Ok(1));
}

struct Draft;

struct Sent;

/// The state of a letter is a part of its type, so each state has methods of its own.
struct Letter<S>(PhantomData<fn() -> S>);

#[actor(local)]
impl Letter<Draft> {
    #[message]
    fn words(&self) -> usize {
        120
    }
}

mod sent {
    use super::*;

    #[actor(local)]
    impl Letter<Sent> {
        #[message]
        fn days(&self) -> usize {
            3
        }
    }
}

#[tokio::test]
async fn a_nested_module_can_have_an_actor_of_the_same_name() {
    let system = ActorSystem::new("post");
    let (draft, sent) = (Letter::<Draft>(PhantomData), Letter::<Sent>(PhantomData));
    assert_eq!(system.spawn(draft).await.unwrap().ask(letter_msg::Words).await, Ok(120));
    assert_eq!(system.spawn(sent).await.unwrap().ask(sent::letter_msg::Days).await, Ok(3));
}
