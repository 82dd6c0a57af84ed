//! A name in the signature of a method means the user's type if there is one, and otherwise the message of that method.

#![deny(warnings)]

mod model;

use casty::prelude::*;

/// The types come in with `*`, as the messages do.
mod with_a_star {
    use super::model::*;
    use super::*;

    #[derive(Default)]
    pub struct Order {
        status: Status,
    }

    #[actor]
    impl Order {
        #[message]
        fn status(&self) -> Status {
            self.status
        }

        #[message]
        fn tint(&self, tint: Option<Tint>) -> u8 {
            tint.map_or(0, |tint| tint.0)
        }

        #[message]
        fn weight(&self) -> Weight {
            Weight(2)
        }
    }

    #[tokio::test]
    async fn a_type_of_another_file_keeps_its_name() -> Result<(), BoxError> {
        let system = ActorSystem::new("orders");
        let order = system.spawn(Order::default()).await?;
        assert_eq!(order.ask(Status).await?, Status::Open);
        assert_eq!(order.tint(Some(Tint(1))).await?, 1);
        assert_eq!(order.ask(order_msg::Weight).await?.0, 2);
        Ok(())
    }
}

mod by_name {
    use super::model::{Status, Strategy};
    use super::*;

    #[message]
    struct Failure(u8);

    struct Order;

    #[actor]
    impl Order {
        #[message]
        fn status(&self) -> Status {
            Status::Open
        }

        #[message]
        fn strategy(&self) -> Strategy {
            Strategy { rank: 1 }
        }

        #[message]
        fn failure(&self) -> Failure {
            Failure(2)
        }
    }

    #[tokio::test]
    async fn a_type_of_the_module_keeps_its_name_also_if_the_prelude_has_it() -> Result<(), BoxError> {
        let system = ActorSystem::new("orders");
        let order = system.spawn(Order).await?;
        // The message is still a unit struct, so its name is a pattern.
        let Status = order_msg::Status;
        assert_eq!(order.ask(Status).await?, Status::Open);
        assert_eq!((order.strategy().await?.rank, order.failure().await?.0), (1, 2));
        Ok(())
    }
}

/// Each method means its own message. The types of `model` with these names are out of reach.
mod own {
    use super::model::*;
    use super::*;

    pub struct Mirror(pub Status);

    fn echo(number: u8) -> Echo {
        Echo { number }
    }

    impl Ping {
        #[allow(non_upper_case_globals)]
        const Again: Self = Self;
    }

    #[actor]
    impl Mirror {
        #[message]
        fn echo(&self, number: u8) -> Echo {
            echo(number)
        }

        #[message]
        fn ping(&self) -> Ping {
            Ping::Again
        }

        #[message]
        fn batch(&self, more: Vec<Batch>) -> usize {
            more.len()
        }

        #[message]
        fn node(&self, next: Option<Box<Node>>) -> bool {
            next.is_some()
        }

        #[message]
        fn private(&self, _more: Vec<Private>) {}

        #[message]
        fn absent(&self, _more: Vec<Absent>) {}

        #[message]
        fn near(&self, _more: Vec<Near>) {}

        #[message]
        fn hidden(&self, _more: Vec<Hidden>) {}
    }
}

mod exported {
    pub use super::own::*;
}

#[tokio::test]
async fn a_method_returns_or_takes_its_own_message() -> Result<(), BoxError> {
    let system = ActorSystem::new("mirrors");
    let mirror = own::Mirror(model::Status::Open);
    assert_eq!(mirror.0, model::Status::Open);
    let mirror = system.spawn(mirror).await?;
    let echo: exported::Echo = mirror.echo(3).await?;
    assert_eq!(mirror.ask(echo).await?.number, 3);
    let _: exported::Ping = mirror.ping().await?;
    assert_eq!(mirror.batch(vec![exported::Batch { more: Vec::new() }]).await?, 1);
    assert!(mirror.node(Some(Box::new(own::Node { next: None }))).await?);
    Ok(())
}

mod in_a_function {
    use super::model::*;
    use super::*;

    #[tokio::test]
    async fn the_message_hides_a_type_of_the_module_unless_the_function_imports_it() -> Result<(), BoxError> {
        use super::model::Weight;

        struct Order;

        fn again() -> Status {
            Status
        }

        #[actor]
        impl Order {
            #[message]
            fn status(&self) -> Status {
                again()
            }

            #[message]
            fn weight(&self) -> Weight {
                Weight(Tint(2).0)
            }
        }

        let system = ActorSystem::new("orders");
        let order = system.spawn(Order).await?;
        let _: order_msg::Status = order.status().await?;
        assert_eq!(order.weight().await?.0, 2);
        Ok(())
    }
}
