//! The flows in the guide and in `docs/http.md`. Where a block of code has no handler that shows its state, only the common checks apply.

mod overview {
    use crate::trial::check;

    include!(concat!(env!("OUT_DIR"), "/overview.rs"));

    #[tokio::test]
    async fn a_product_is_sold_and_paid_or_stays_in_stock() {
        for payment_id in ["approved", "declined"] {
            check(Order::NAME, "checkout", async |trial| {
                // The run marks its order as paid after the charge.
                trial.allow_run_without_entity();
                let cluster = trial.cluster().await;
                let lamp = cluster.entities::<Product>(Product::NAME).await.entity("lamp");
                let orders = cluster.entities::<Order>(Order::NAME).await;
                lamp.restock(1).await?;

                trial.upset_during(&cluster, orders.entity("7").checkout(lamp.clone(), payment_id.into())).await?;
                let (stock, sales) = lamp.count().await?;
                assert_eq!(stock + sales, 1);
                assert!(trial.has_deleted() || orders.index(Order::BY_IS_PAID).at(true).count().await? as u64 == sales);
                assert!(trial.is_upset() || (sales == 1) == (payment_id == "approved"));
                Ok(())
            })
            .await;
        }
    }
}

mod saga {
    use crate::trial::check;

    include!(concat!(env!("OUT_DIR"), "/saga.rs"));

    #[tokio::test]
    async fn a_transfer_neither_creates_nor_loses_money() {
        for receiver in ["bob", "closed"] {
            check(Account::NAME, "transfer", async |trial| {
                let cluster = trial.cluster().await;
                let accounts = cluster.entities::<Account>(Account::NAME).await;
                let [from, to] = ["ann", receiver].map(|id| accounts.entity(id));

                trial.upset_during(&cluster, from.transfer(to.clone(), 30)).await?;
                // A deleted account starts with 100 cents again.
                let balances = [from.balance().await?, to.balance().await?];
                assert!(trial.has_deleted() || [[100, 100], [70, 130]].contains(&balances), "{balances:?}");
                Ok(())
            })
            .await;
        }
    }
}

mod signal {
    use crate::trial::check;

    include!(concat!(env!("OUT_DIR"), "/signal.rs"));

    #[tokio::test]
    async fn an_unpaid_invoice_gets_its_warnings() {
        check("invoice", "collect", async |trial| {
            let cluster = trial.cluster().await;
            let invoice = cluster.entities::<Invoice>("invoice").await.entity("7");

            trial.upset_during(&cluster, invoice.collect()).await
        })
        .await;
    }
}

mod retry {
    use crate::trial::check;

    include!(concat!(env!("OUT_DIR"), "/retry.rs"));

    #[tokio::test]
    async fn a_hold_is_placed_or_voided() {
        check(Order::NAME, "reserve", async |trial| {
            let cluster = trial.cluster().provide(Cards).await;
            let order = cluster.entities::<Order>(Order::NAME).await.entity("7");
            trial.upset_during(&cluster, order.reserve(500)).await
        })
        .await;
    }
}

mod business_key {
    use crate::trial::check;

    include!(concat!(env!("OUT_DIR"), "/business_key.rs"));

    #[tokio::test]
    async fn a_payment_is_made_or_voided() {
        check("order", "pay", async |trial| {
            let cluster = trial.cluster().await;
            let order = cluster.entities::<Order>("order").await.entity("7");
            trial.upset_during(&cluster, order.pay("p1".into(), 500)).await
        })
        .await;
    }
}

mod cancelling {
    use std::cell::RefCell;
    use std::collections::BTreeSet;

    use casty::durable::RunState;
    use casty::monitor::RunQuery;

    use crate::trial::{Trial, Upset, check, check_with};

    include!(concat!(env!("OUT_DIR"), "/cancelling.rs"));

    #[tokio::test]
    async fn a_scheduled_payment_neither_creates_nor_loses_money() {
        check(Account::NAME, "pay_tomorrow", async |trial| {
            let cluster = trial.cluster().await;
            let accounts = cluster.entities::<Account>(Account::NAME).await;
            let [ann, bob] = ["ann", "bob"].map(|id| accounts.entity(id));

            trial.upset_during(&cluster, ann.pay_tomorrow(bob.clone(), 30)).await?;
            // A deleted account starts with 100 cents again.
            let balances = [ann.balance().await?, bob.balance().await?];
            assert!(trial.has_deleted() || [[100, 100], [70, 130]].contains(&balances), "{balances:?}");
            Ok(())
        })
        .await;
    }

    #[tokio::test]
    async fn the_trials_let_the_deadline_cancel_each_step_before_the_point_of_no_return() {
        let steps = RefCell::new(BTreeSet::new());
        let scenario = async |trial: &Trial| -> Result<(), BoxError> {
            let cluster = trial.cluster().await;
            let accounts = cluster.entities::<Account>(Account::NAME).await;
            trial.upset_during(&cluster, accounts.entity("ann").pay_tomorrow(accounts.entity("bob"), 30)).await?;

            let run = cluster.node().monitor().runs(&RunQuery::default()).await?.runs.remove(0);
            if run.state == RunState::Cancelled {
                steps.borrow_mut().insert(run.step.unwrap_or_default());
            }
            Ok(())
        };

        check_with(Upset::Deadline, Account::NAME, "pay_tomorrow", &scenario).await;
        assert_eq!(Vec::from_iter(steps.take()), ["", "cancelling-account::Withdraw", "tomorrow"]);
    }
}

mod interrupting {
    use crate::trial::check;

    include!(concat!(env!("OUT_DIR"), "/interrupting.rs"));

    #[tokio::test]
    async fn an_answer_is_stopped() {
        check(Room::NAME, "answer", async |trial| {
            let cluster = trial.cluster().await;
            let room = cluster.entities::<Room>(Room::NAME).await.entity("7");

            let work = async {
                room.answer().await?;
                trial.wait_for_step(&cluster, "model").await;
                room.stop_answer().await
            };
            trial.upset_during(&cluster, work).await
        })
        .await;
    }
}

mod children {
    use crate::trial::check;

    include!(concat!(env!("OUT_DIR"), "/children.rs"));

    #[tokio::test]
    async fn a_refund_finishes() {
        check(Provider::NAME, "pay_back", async |trial| {
            let cluster = trial.cluster().await;
            let provider = cluster.entities::<Provider>(Provider::NAME).await.entity("cards");
            trial.upset_during(&cluster, provider.pay_back(1, 40)).await
        })
        .await;
    }

    #[tokio::test]
    async fn a_show_is_called_off() {
        check("show", "call_off", async |trial| {
            // The run counts its refunds in the show.
            trial.allow_run_without_entity();
            let cluster = trial.cluster().await;
            cluster.entities::<Provider>(Provider::NAME).await;
            let show = cluster.entities::<Show>("show").await.entity("hamlet");
            trial.upset_during(&cluster, show.call_off()).await
        })
        .await;
    }
}

mod added {
    use crate::trial::check;

    include!(concat!(env!("OUT_DIR"), "/added.rs"));

    #[tokio::test]
    async fn an_order_is_screened() {
        check("order", "checkout", async |trial| {
            let cluster = trial.cluster().await;
            let order = cluster.entities::<Order>("order").await.entity("7");
            trial.upset_during(&cluster, order.checkout()).await
        })
        .await;
    }
}

mod versions {
    use crate::trial::check;

    include!(concat!(env!("OUT_DIR"), "/versions.rs"));

    #[tokio::test]
    async fn both_versions_finish() {
        check(Order::NAME, "checkout_v1", async |trial| {
            let cluster = trial.cluster().await;
            let order = cluster.entities::<Order>(Order::NAME).await.entity("7");
            trial.upset_during(&cluster, order.checkout_v1()).await
        })
        .await;

        check(Order::NAME, "checkout", async |trial| {
            let cluster = trial.cluster().await;
            let order = cluster.entities::<Order>(Order::NAME).await.entity("7");
            trial.upset_during(&cluster, order.checkout()).await
        })
        .await;
    }
}

mod live {
    use crate::trial::check;

    include!(concat!(env!("OUT_DIR"), "/live.rs"));

    #[tokio::test]
    async fn a_question_gets_one_answer_and_frees_the_assistant() {
        check(Room::NAME, "answer", async |trial| {
            let cluster = trial.cluster().await;
            let room = cluster.entities::<Room>(Room::NAME).await.entity("lobby");

            let work = async {
                let question = room.ask_assistant("Why?".into()).await.unwrap();
                trial.wait_for_step(&cluster, "model").await;
                room.stop_answer(question).await
            };
            trial.upset_during(&cluster, work).await?;
            assert_eq!(room.get_draft().await?, None);
            assert_eq!(room.since(0).await?.entries().len(), if trial.has_deleted() { 0 } else { 2 });
            Ok(())
        })
        .await;
    }
}

mod http {
    use crate::trial::check;

    include!(concat!(env!("OUT_DIR"), "/http.rs"));

    #[tokio::test]
    async fn an_order_is_shipped() {
        check("order", "ship", async |trial| {
            let cluster = trial.cluster().await;
            let order = cluster.entities::<Order>("order").await.entity("7");

            trial.upset_during(&cluster, order.ship(5)).await
        })
        .await;
    }
}
