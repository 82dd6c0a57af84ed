//! Loads the page of the console, whose files have to be in the packed crate.

use casty::prelude::*;
use casty_http::{Admin, Server};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

pub async fn load() -> Result<(), BoxError> {
    let node = Node::start(NodeConfig::new("127.0.0.1:0").tls(Tls::insecure())).await?;
    let server = Server::bind("127.0.0.1:0").await?;
    let mut browser = TcpStream::connect(server.local_addr()).await?;
    let serving = tokio::spawn(server.serve(Admin::new(&node), std::future::pending()));
    browser.write_all(b"GET / HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").await?;
    let mut page = String::new();
    browser.read_to_string(&mut page).await?;
    serving.abort();
    node.shutdown().await;
    if page.starts_with("HTTP/1.1 200") && page.contains("<title>") {
        Ok(())
    } else {
        Err(format!("no console: {page}").into())
    }
}
