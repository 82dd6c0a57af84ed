//! `derive(…)` on the messages of methods.

use std::rc::Rc;

use casty::actor::WireMessage;
use casty::prelude::*;
use serde::Serialize as Imported;

#[persistent]
struct Account {
    name: String,
}

#[actor]
impl Account {
    /// Sets the name.
    #[message(derive(Clone, Debug), name = "bank.Rename", undo_on_err, derive(PartialEq))]
    fn rename(&mut self, name: String, #[self_describing] tags: Vec<u8>) -> Result<usize, ()> {
        self.name = name;
        Ok(tags.len())
    }

    #[message(derive(Default))]
    fn close(&self) -> Result<(), ()> {
        Ok(())
    }
}

struct Printer;

#[actor(local)]
impl Printer {
    #[message(derive(Imported))]
    fn count(&self, pages: u8) -> u8 {
        pages
    }

    #[message(derive(Clone))]
    fn print(&self, _page: fn() -> Rc<str>) {}
}

#[test]
fn the_message_of_a_method_has_the_derived_traits() {
    let rename = Rename { name: "a".to_owned(), tags: vec![1] };
    assert_eq!(rename.clone(), rename);
    assert_eq!(Rename::NAME, "bank.Rename");
    let _: (Close, Print) = (Default::default(), Print { _page: || "a".into() }.clone());
    fn is_derived(_: impl Imported) {}
    is_derived(Count { pages: 1 });
}

#[test]
fn only_a_handler_with_undo_on_err_says_that_it_is_undone() {
    let undoes = [<Account as Handles<Rename>>::UNDOES_ON_ERR, <Account as Handles<Close>>::UNDOES_ON_ERR];
    assert_eq!(undoes, [true, false]);
}
