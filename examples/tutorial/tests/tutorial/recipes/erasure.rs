use std::time::Duration;

use casty::monitor::RemainsKind;
use casty::prelude::*;
use casty::testkit::TestCluster;

#[persistent]
struct Customer {
    email: String,
}

#[actor("customer")]
impl Customer {
    fn new(_id: EntityId) -> Self {
        Self { email: String::new() }
    }

    #[message]
    fn register(&mut self, email: String) {
        self.email = email;
    }
}

#[persistent(index(customer))]
struct Order {
    customer: String,
}

#[actor("order")]
impl Order {
    fn new(_id: EntityId) -> Self {
        Self { customer: String::new() }
    }

    #[message]
    fn place(&mut self, customer: String) {
        self.customer = customer;
    }
}

/// Deletes a customer and their orders, and returns the kinds of rows that still have their id.
async fn erase(node: &Node, orders: &Entities<Order>, customer: &str) -> Result<Vec<RemainsKind>, BoxError> {
    let monitor = node.monitor();
    for order in orders.index(Order::BY_CUSTOMER).at(customer).all().await? {
        monitor.erase(Order::NAME, order.id.as_str(), &[]).await?;
    }
    let remains = monitor.erase(Customer::NAME, customer, &[customer]).await?;
    Ok(remains.iter().map(|rows| rows.kind).collect())
}

#[tokio::test]
async fn nothing_is_left_after_the_keys_have_expired() -> Result<(), BoxError> {
    let cluster = TestCluster::start().await;
    let node = &cluster.node();
    let customers = cluster.entities::<Customer>(Customer::NAME).await;
    let orders = cluster.entities::<Order>(Order::NAME).await;
    orders.entity("order-1").place("k7qz2xw9".to_owned()).await?;
    orders.entity("order-2").place("m3vd8rt4".to_owned()).await?;

    customers.keyed("k7qz2xw9", "form-17").register("ann@example.org".to_owned()).await?;
    assert!(erase(node, &orders, "k7qz2xw9").await?.contains(&RemainsKind::Key));
    assert!(!customers.exists("k7qz2xw9").await? && !orders.exists("order-1").await?);

    cluster.advance(Duration::from_secs(2 * 86_400)).await;
    assert_eq!(erase(node, &orders, "k7qz2xw9").await?, []);
    assert!(orders.exists("order-2").await?);
    Ok(())
}
