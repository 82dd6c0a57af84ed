//! A client that `run` builds with each release: `casty-test-client SEED`. It deposits until its input ends, prints a line for every 100
//! writes, and panics if one fails or counts twice.

use std::time::Duration;

use casty::{Client, ClientConfig, Tls};
use casty_tests::load::Load;

#[tokio::main]
async fn main() {
    let config = ClientConfig::new(std::env::args().skip(1)).tls(Tls::insecure()).ask_timeout(Duration::from_secs(20));
    let client = Client::connect(config).await.unwrap();
    let load = Load::start(&client.sharded("account").await.unwrap(), 16);
    let input = tokio::task::spawn_blocking(|| std::io::stdin().lines().count());
    let mut reported = 0;
    while !input.is_finished() {
        tokio::time::sleep(Duration::from_millis(10)).await;
        if load.written() >= reported + 100 {
            reported = load.written();
            println!("{reported}");
        }
    }
    load.finish().await;
}
