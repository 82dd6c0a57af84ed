//! One string for the names of an actor and its messages, and one `derive(…)` for all its messages.

#![deny(warnings)]

use casty::actor::WireMessage;
use casty::prelude::*;

/// Has none of the traits that the actor derives.
#[message]
pub struct Secret(u8);

#[persistent]
struct Player {
    rating: u32,
}

#[actor("player", derive(Clone, Debug), undo_on_err, derive(PartialEq))]
impl Player {
    #[message]
    fn rate(&mut self, rating: u32) -> Result<(), ()> {
        self.rating = rating;
        Ok(())
    }

    #[message(name = "game.Rating")]
    fn rating(&self) -> u32 {
        self.rating
    }

    #[message(derive())]
    fn log_in(&self, secret: Secret) -> u8 {
        secret.0
    }

    #[message(derive(Default))]
    fn log_out(&self, secret: Option<Secret>) -> bool {
        secret.is_some()
    }

    #[handler]
    fn reveal(&self, secret: Secret) -> u8 {
        secret.0
    }
}

macro_rules! lobby {
    ($name:literal, $derived:path) => {
        struct Lobby;

        #[actor(derive($derived), $name)]
        impl Lobby {
            #[cfg_attr(test, message)]
            fn enter(&self) {}
        }
    };
}

lobby!("lobby", Default);

#[test]
fn one_string_names_the_actor_and_its_messages() {
    assert_eq!([Player::NAME, Rate::NAME, Rating::NAME], ["player", "player::Rate", "game.Rating"]);
    assert_eq!([Lobby::NAME, Enter::NAME], ["lobby", "lobby::Enter"]);
    assert!(Secret::NAME.ends_with("short_forms::Secret"));
}

#[test]
fn a_message_has_the_traits_of_its_actor_unless_it_lists_its_own() {
    let rate = Rate { rating: 7 };
    assert_eq!(rate.clone(), rate);
    assert_eq!(format!("{Rating:?}"), "Rating");

    let _: (LogOut, Enter) = Default::default();
}
