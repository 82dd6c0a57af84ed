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
    let finds = |kind: &'static str| {
        move |report: &Value| {
            report["health"]["status"] == "degraded" && report["health"]["findings"][0]["kind"] == kind
        }
    };
    let is_ok = |report: &Value| report["health"]["status"] == "ok";

    issue(SystemTime::now() + 13 * DAY);
    let server = Server::bind("127.0.0.1:0").await.unwrap().tls(&cert_file, &key_file).unwrap();
    let serving = tokio::spawn(server.report_to(node.monitor()).serve(desk.admin.clone(), std::future::pending()));
    let report = desk.until("cluster", finds("https_certificate_expiring")).await;
    assert!(report["health"]["headline"].as_str().unwrap().contains(" in 1"), "{report}");
    issue(SystemTime::now() + 15 * DAY);
    desk.until("cluster", is_ok).await;
    issue(SystemTime::now() - DAY);
    desk.until("cluster", finds("https_certificate_expired")).await;
    serving.abort();
    desk.until("cluster", is_ok).await;
}
