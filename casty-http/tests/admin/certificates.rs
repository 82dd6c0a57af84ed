//! The expiry of the certificate of HTTPS.

use std::fs;
use std::time::{Duration, SystemTime};

use casty_http::Server;
use rcgen::{CertificateParams, KeyPair};
use serde_json::Value;

use crate::bank::{alone, config};

const DAY: Duration = Duration::from_secs(86_400);

#[tokio::test]
async fn a_certificate_that_expires_is_a_finding_until_it_is_renewed_or_its_server_ends() {
    let (node, _, desk) = alone(config(1)).await;
    let [cert_file, key_file] = ["cert.pem", "key.pem"].map(|name| desk.folder.path().join(name));
    let key = KeyPair::generate().unwrap();
    fs::write(&key_file, key.serialize_pem()).unwrap();
    let issue = |end: SystemTime| {
        let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
        params.not_before = (end - 90 * DAY).into();
        params.not_after = end.into();
        fs::write(&cert_file, params.self_signed(&key).unwrap().pem()).unwrap();
    };
    let says = |text| move |report: &Value| report["health"]["headline"].as_str().unwrap().starts_with(text);

    issue(SystemTime::now() + 13 * DAY);
    let server = Server::bind("127.0.0.1:0").await.unwrap().tls(&cert_file, &key_file).unwrap();
    let serving = tokio::spawn(server.report_to(node.monitor()).serve(desk.admin.clone(), std::future::pending()));
    desk.until("cluster", says("node-1 has a certificate of HTTPS that expires in 1")).await;
    issue(SystemTime::now() + 15 * DAY);
    desk.until("cluster", says("The only node is up")).await;
    issue(SystemTime::now() - DAY);
    desk.until("cluster", says("node-1 has a certificate of HTTPS that has expired")).await;
    serving.abort();
    desk.until("cluster", says("The only node is up")).await;
}
