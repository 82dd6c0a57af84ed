//! Casty. The caller has a reference to an actor on another node, which works like a reference to a local actor. One competitor
//! uses plaintext, and the other uses mutual TLS. Asks have a deadline in both.

use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use casty::prelude::*;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};

use super::Competitor;
use crate::meter::Sample;
use crate::remote::asks::{Echo, asks};
use crate::remote::processes::Responder;

const HOST: &str = "127.0.0.1";

#[message]
struct Say(Bytes);

struct EchoActor;

#[actor]
impl EchoActor {
    #[handler]
    fn say(&mut self, Say(payload): Say) -> Bytes {
        payload
    }
}

pub(super) struct Plain;

impl Competitor for Plain {
    const NAME: &'static str = "casty";

    async fn answer(ready: impl FnOnce(String) + Send) {
        answer(Tls::insecure(), ready).await;
    }

    async fn time(responder: Responder, callers: u64, number: u64) -> Sample {
        let echo = RemoteEcho::connect(Tls::insecure(), &responder.endpoint).await;
        asks(echo, &responder, callers, number).await
    }
}

pub(super) struct MutualTls;

impl Competitor for MutualTls {
    const NAME: &'static str = "casty-tls";

    async fn answer(ready: impl FnOnce(String) + Send) {
        let folder = certificates();
        answer(tls(&folder), |endpoint| ready(format!("{endpoint} {}", folder.display()))).await;
    }

    async fn time(responder: Responder, callers: u64, number: u64) -> Sample {
        let (endpoint, folder) = responder.endpoint.rsplit_once(' ').expect("the folder is the last part");
        let echo = RemoteEcho::connect(tls(Path::new(folder)), endpoint).await;
        fs::remove_dir_all(folder).expect("both have read their certificates");
        asks(echo, &responder, callers, number).await
    }
}

#[derive(Clone)]
struct RemoteEcho {
    actor: ActorRef<EchoActor>,
    _node: Node,
}

impl RemoteEcho {
    async fn connect(tls: Tls, endpoint: &str) -> Self {
        let (seed, address) = endpoint.split_once(' ').expect("an address and a reference");
        let node = node("requester", seed, tls).await;
        node.ready().await.expect("two nodes form a cluster");
        let byte = |at| u8::from_str_radix(&address[at..at + 2], 16).expect("each byte has two digits");
        let address: Vec<u8> = (0..address.len()).step_by(2).map(byte).collect();
        let actor = node.import(&address).expect("the other node has exported it");
        Self { actor, _node: node }
    }
}

impl Echo for RemoteEcho {
    async fn ask(&self, payload: Vec<u8>) -> Vec<u8> {
        self.actor.ask(Say(payload.into())).await.expect("the other node runs").into()
    }
}

async fn answer(tls: Tls, ready: impl FnOnce(String)) {
    let node = node("responder", "127.0.0.1:1", tls).await;
    let actor = node.spawn(EchoActor).await.expect("the node is not shut down");
    let address: Vec<u8> = node.export(&actor).expect("a reference can be encoded");
    let address: String = address.iter().map(|byte| format!("{byte:02x}")).collect();
    ready(format!("{} {address}", node.address()));
    std::future::pending().await
}

async fn node(name: &str, seed: &str, tls: Tls) -> Node {
    let config = NodeConfig::new(format!("{HOST}:0")).node_id(name).expected_size(2).tls(tls).seeds([seed]);
    Node::start(config).await.expect("loopback has ports")
}

/// Creates a folder with a CA and one certificate, which both nodes use.
fn certificates() -> PathBuf {
    let folder = std::env::temp_dir().join(format!("casty-peers-{}", std::process::id()));
    fs::create_dir(&folder).expect("the folder for temporary files can be written to");
    let key = || KeyPair::generate().expect("the system has randomness");
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let ca = CertifiedIssuer::self_signed(params, key()).expect("a CA signs itself");
    let (params, key) = (CertificateParams::new([HOST.to_owned()]).expect("an address is a name"), key());
    let cert = params.signed_by(&key, &ca).expect("the CA may sign");
    for (name, pem) in [("ca.pem", ca.pem()), ("node.pem", cert.pem()), ("node.key", key.serialize_pem())] {
        fs::write(folder.join(name), pem).expect("the folder is new");
    }
    folder
}

fn tls(folder: &Path) -> Tls {
    Tls::from_pem(folder.join("ca.pem"), folder.join("node.pem"), folder.join("node.key"))
}
