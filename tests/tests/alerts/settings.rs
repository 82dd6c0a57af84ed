//! Nodes with a wrong setting, program or certificate.

use std::fs;
use std::time::{Duration, SystemTime};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};

use crate::alert::Alert;
use crate::process::Process;
use crate::program::VARIANT;
use crate::scrape::Targets;

/// Starts a node, and restarts it with a variable that raises a gauge from 0 to 1.
async fn restart_with(node: &mut Process, variable: (&'static str, &str), gauge: &str, alert: Alert) {
    node.start().await;
    let good = node.showing(gauge, &[0]).await;
    node.set(variable.0, variable.1).start().await;
    alert.fires_between(&good, &node.showing(gauge, &[1]).await);
}

#[tokio::test]
async fn a_node_holds_its_reminders() {
    let alert = Alert::named("CastyRemindersHeld");
    restart_with(&mut Process::new(1), ("CASTY_HOLD_REMINDERS", "true"), "casty_reminders_held", alert).await;
}

#[tokio::test]
async fn a_seed_belongs_to_another_cluster_of_the_same_name() {
    let mut other = Process::new(2);
    other.start().await;
    let alert = Alert::named("CastyOtherCluster");
    restart_with(&mut Process::new(1), ("CASTY_SEEDS", &other.bind), "casty_other_cluster_met", alert).await;
}

#[tokio::test]
async fn a_release_lacks_a_state_machine() {
    let alert = Alert::named("CastyMachineNotStarted");
    restart_with(Process::new(1).set(VARIANT, "machine"), (VARIANT, "plain"), "casty_machines_not_started", alert)
        .await;
}

#[tokio::test]
async fn a_release_lacks_an_entity_type() {
    let alert = Alert::named("CastyTypeWithoutNode");
    let gauge = "casty_entity_types_without_node";
    restart_with(Process::new(1).set(VARIANT, "tills"), (VARIANT, "without-tills"), gauge, alert).await;
}

#[tokio::test]
async fn the_certificates_of_the_links_and_of_https_expire_soon() {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let ca = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
    let key = KeyPair::generate().unwrap();
    let issue = |node: &Process, file: &str, days: u64| {
        let mut params = CertificateParams::new([node.host.to_string()]).unwrap();
        params.not_after = (SystemTime::now() + Duration::from_secs(days * 86_400)).into();
        // Half a file would raise the gauge too.
        fs::write(node.path("next.pem"), params.signed_by(&key, &ca).unwrap().pem()).unwrap();
        fs::rename(node.path("next.pem"), node.path(file)).unwrap();
    };
    let mut node = Process::new(1);
    fs::write(node.path("ca.pem"), ca.pem()).unwrap();
    fs::write(node.path("key.pem"), key.serialize_pem()).unwrap();
    issue(&node, "links.pem", 90);
    issue(&node, "https.pem", 90);
    node.unset("CASTY_TLS_INSECURE").set("CASTY_TLS_CA_FILE", "ca.pem");
    node.set("CASTY_TLS_CERT_FILE", "links.pem").set("CASTY_TLS_KEY_FILE", "key.pem");
    node.set("CASTY_HTTP_CERT_FILE", "https.pem").set("CASTY_HTTP_KEY_FILE", "key.pem").use_https(&ca.pem());
    node.start().await;
    for (file, gauge, alert) in [
        ("links.pem", "casty_certificate_needs_renewal", Alert::named("CastyCertificateNeedsRenewal")),
        ("https.pem", "casty_https_certificate_needs_renewal", Alert::named("CastyHttpsCertificateNeedsRenewal")),
    ] {
        let good = node.showing(gauge, &[0]).await;
        issue(&node, file, 3);
        alert.fires_between(&good, &node.showing(gauge, &[1]).await);
    }
}
