//! Tests of peers that know only the secret of clients.

use super::support::{Node, say_hello, settings, tcp, trust};
use crate::net::wire::{HandshakeError, Hello, Purpose, Versions};
use crate::net::{Member, Role, Secret, Settings};

const OF_NODES: &str = "what the nodes know";
const OF_CLIENTS: &str = "what clients may know";

async fn node() -> Node {
    let secrets = (Some(Secret::new(OF_NODES)), Some(Secret::new(OF_CLIENTS)));
    let (secret, client_secret) = secrets;
    let other_secrets = client_secret.into_iter().map(|secret| (secret, crate::net::wire::Access::Client)).collect();
    Node::start(tcp(), Settings { secret, other_secrets, ..settings("a", &[]) }).await
}

fn hello(id: &str, purpose: Purpose) -> Hello {
    let member = Member::new(id.into(), 9, "127.0.0.1:1", Role::Observer);
    Hello { cluster_name: "bank".into(), member, purpose }
}

#[tokio::test]
async fn the_secret_of_clients_admits_only_clients() {
    let node = node().await;
    let (of_nodes, of_clients) = (trust(Some(OF_NODES), Versions::CURRENT), trust(Some(OF_CLIENTS), Versions::CURRENT));
    let call = hello("client", Purpose::Client { nonce: 1 });
    assert!(say_hello(&node.addr(), &of_clients, &call).await.is_ok());
    let link = Purpose::Link { to: node.key(), nonce: 1 };
    for purpose in [Purpose::Ask, Purpose::Check, link, Purpose::Bulk { to: node.key(), nonce: 1 }] {
        let refused = say_hello(&node.addr(), &of_clients, &hello("b", purpose)).await.err();
        assert!(matches!(refused, Some(HandshakeError::OnlyClient)), "{purpose:?}: {refused:?}");
    }
    assert!(say_hello(&node.addr(), &of_nodes, &hello("b", Purpose::Ask)).await.is_ok());
    let wrong = say_hello(&node.addr(), &trust(Some("what nobody knows"), Versions::CURRENT), &call).await.err();
    assert!(matches!(wrong, Some(HandshakeError::Unproven)), "{wrong:?}");
}

#[tokio::test]
async fn a_client_cannot_take_the_name_of_a_node() {
    let (node, of_clients) = (node().await, trust(Some(OF_CLIENTS), Versions::CURRENT));
    let refused = say_hello(&node.addr(), &of_clients, &hello("a", Purpose::Client { nonce: 1 })).await.err();
    assert!(matches!(refused, Some(HandshakeError::OnlyClient)), "{refused:?}");
    // A node with this secret would have replaced the other one, which then accepts no more connections.
    assert!(say_hello(&node.addr(), &of_clients, &hello("client", Purpose::Client { nonce: 1 })).await.is_ok());
}
