//! Other spellings of attributes and types have the same meaning.

#![deny(warnings)]

use casty::prelude::*;
use casty::state::Persistent;

use self::model::*;

mod model {
    #[casty::message]
    #[derive(Debug, PartialEq)]
    pub enum Status {
        Open,
    }

    #[casty::message]
    pub struct Total(pub u8);

    #[casty::message]
    pub struct Line {
        pub price: u8,
    }
}

type Refusable<T> = Result<T, String>;
type Started = Result<(), BoxError>;

#[persistent]
#[derive(Default)]
struct Till {
    #[cfg(not(test))]
    absent: Unknown,
    #[cfg(test)]
    total: u8,
}

#[actor(undo_on_err)]
impl Till {
    #[cfg_attr(test, inline)]
    fn on_start(&mut self) -> Started {
        Ok(())
    }

    #[casty::message]
    fn take(&mut self, is_refused: bool) -> Refusable<()> {
        self.total += 1;
        if is_refused { Err("refused".to_owned()) } else { Ok(()) }
    }

    #[cfg_attr(test, message(undo_on_err))]
    #[cfg_attr(not(test), handler)]
    fn refuse(&mut self) -> Refusable<()> {
        self.take(true)
    }

    #[message]
    fn status(&self) -> Status {
        Status::Open
    }

    #[message]
    fn total(&self) -> Total {
        Total(self.total)
    }

    #[message]
    fn line(&self, number: u8) -> Option<Line> {
        Some(Line { price: number })
    }

    #[message]
    fn echo(&self, number: u8) -> Echo {
        Echo { number }
    }
}

/// Its actor has the name and the signature of one that it imports.
mod nested {
    use super::*;

    pub struct Till;

    /// The code for a reply that is no `Result` has no variable of this name.
    #[allow(dead_code, non_upper_case_globals)]
    const undo: () = ();

    #[actor(undo_on_err)]
    impl Till {
        #[message]
        fn status(&self) -> Status {
            Status::Open
        }
    }
}

#[tokio::test]
async fn an_alias_of_result_is_undone() -> Result<(), BoxError> {
    let system = ActorSystem::new("tills");
    let till = system.spawn(Till::default()).await?;
    assert!(till.take(false).await?.is_ok());
    assert!(till.take(true).await?.is_err());
    assert!(till.refuse().await?.is_err());
    assert_eq!(till.total().await?.0, 1);
    let undoes = [<Till as Handles<Take>>::UNDOES_ON_ERR, <Till as Handles<till_msg::Line>>::UNDOES_ON_ERR];
    assert_eq!(undoes, [true, false]);
    Ok(())
}

#[tokio::test]
async fn a_getter_may_be_named_like_its_type() -> Result<(), BoxError> {
    let system = ActorSystem::new("tills");
    let till = system.spawn(Till::default()).await?;
    assert_eq!(till.ask(Status).await?, Status::Open);
    assert_eq!(till.ask(till_msg::Line { number: 2 }).await?.unwrap().price, 2);
    assert_eq!(till.ask(Echo { number: 3 }).await?.number, 3);
    assert_eq!(system.spawn(nested::Till).await?.status().await?, Status::Open);
    Ok(())
}

#[test]
fn a_conditional_field_is_stored_where_it_exists() {
    assert_eq!(Till::LAYOUT.fields.iter().map(|field| field.name).collect::<Vec<_>>(), ["total"]);
}
