//! HTTP/2, with a client that knows the server. `server.rs` has the agreement in TLS.

use casty_http::{Auth, Call, Denied};
use http::{Request, Response};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use crate::bank;
use crate::client::in_time;

pub async fn client(io: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> SendRequest<String> {
    let (client, connection) = handshake(TokioExecutor::new(), TokioIo::new(io)).await.unwrap();
    tokio::spawn(connection);
    client
}

pub async fn send(client: &mut SendRequest<String>, method: &str, path: &str, body: &str) -> Response<Incoming> {
    let request = Request::builder().method(method).uri(format!("http://localhost{path}"));
    let request = request.header("content-type", "application/json").header("cookie", "a=1").header("cookie", "b=2");
    let response = in_time(client.send_request(request.body(body.to_owned()).unwrap())).await.unwrap();
    assert_eq!(response.status(), 200);
    response
}

async fn next(response: &mut Response<Incoming>) -> String {
    let frame = in_time(response.frame()).await.map(|frame| frame.unwrap().into_data().unwrap());
    String::from_utf8(frame.unwrap_or_default().into()).unwrap()
}

#[tokio::test]
async fn one_connection_holds_many_streams_beside_its_calls_until_the_server_stops() {
    // A function that was written for HTTP/1.1.
    let auth = Auth::custom(async |call: Call| {
        let is_usual = call.headers()["cookie"] == "a=1; b=2" && call.headers()["host"] == "localhost";
        if is_usual { Ok(String::new()) } else { Err(Denied::Unauthorized) }
    });
    let (_node, bank) = bank::open(auth).await;
    let mut client = client(TcpStream::connect(bank.address).await.unwrap()).await;
    let mut streams = Vec::new();
    for _ in 0..20 {
        let mut stream = send(&mut client, "GET", "/account/ann/balances", "").await;
        assert_eq!(next(&mut stream).await, "data: 0\n\n");
        streams.push(stream);
    }
    let large = format!(r#"{{"cents":5{}}}"#, " ".repeat(900_000));
    assert_eq!(next(&mut send(&mut client, "POST", "/account/ann/deposit", &large).await).await, "5");
    let mut head = send(&mut client, "HEAD", "/account/ann/balance", "").await;
    assert_eq!(head.headers()["content-length"], "1");
    assert_eq!(next(&mut head).await, "");
    for stream in &mut streams {
        assert_eq!(next(stream).await, "data: 5\n\n");
    }

    bank.stop.cancel();
    for stream in &mut streams {
        assert_eq!(next(stream).await, "");
    }
    in_time(bank.task).await.unwrap();
}
