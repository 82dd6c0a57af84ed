//! Tests a PostgreSQL server that requires TLS.

use bytes::Bytes;
use casty::storage::{EntityKey, EntityStore, EntityStoreError, PostgresStore, StoredEntity};
use casty_tests::cluster::DEADLINE;
use casty_tests::postgres::Postgres;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::{ClientConfig, RootCertStore};
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tokio_postgres::Config;
use tokio_postgres_rustls::MakeRustlsConnect;

pub(crate) type Authority = CertifiedIssuer<'static, KeyPair>;

pub(crate) fn authority() -> Authority {
    let mut params = CertificateParams::default();
    // OpenSSL would take a certificate with the name of its CA for a self-signed one.
    params.distinguished_name.push(DnType::CommonName, "the CA");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

/// Starts a server whose certificate is signed by this CA.
pub(crate) async fn server(authority: &Authority) -> Option<Postgres> {
    let key = KeyPair::generate().unwrap();
    let certificate = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap().signed_by(&key, authority).unwrap();
    spawn_blocking(move || Postgres::start_with_tls(&certificate.pem(), &key.serialize_pem())).await.unwrap()
}

/// Connects with this CA as the only trusted one.
async fn connect(server: &Postgres, trusted: &Authority) -> Result<PostgresStore, EntityStoreError> {
    let (settings, tls) = client(server, trusted);
    PostgresStore::connect_with(settings, tls).await
}

/// Returns the settings of a client that trusts only this CA.
pub(crate) fn client(server: &Postgres, trusted: &Authority) -> (Config, MakeRustlsConnect) {
    let mut roots = RootCertStore::empty();
    roots.add(trusted.der().clone()).unwrap();
    #[allow(deprecated, reason = "users write this, and it panics if there are two providers")]
    let tls = ClientConfig::builder().with_root_certificates(roots).with_no_client_auth();
    let settings: Config = format!("{} sslmode=require", server.settings_of_port()).parse().unwrap();
    (settings, MakeRustlsConnect::new(tls))
}

#[tokio::test]
async fn a_server_that_requires_tls_stores_entities_and_refuses_plaintext() {
    let authority = authority();
    let Some(server) = server(&authority).await else { return };
    let plaintext =
        PostgresStore::connect(&format!("{} sslmode=disable", server.settings_of_port())).await.unwrap_err();
    assert!(plaintext.to_string().contains("no encryption"), "{plaintext}");
    let store = connect(&server, &authority).await.unwrap();
    let key = EntityKey { entity_type: "account".into(), id: "a".into() };
    let row = Bytes::from("a row");
    store.save(&key, 0, row.clone()).await.unwrap();
    assert_eq!(store.load(&key).await.unwrap(), Some(StoredEntity { revision: 1, row }));
    server.stop("immediate");
    server.go_on();
    let again = Bytes::from("another row");
    let saved = async { while store.save(&key, 1, again.clone()).await.is_err() {} };
    timeout(DEADLINE, saved).await.unwrap();
    assert_eq!(store.load(&key).await.unwrap(), Some(StoredEntity { revision: 2, row: again }), "the store reconnects");
}

#[tokio::test]
async fn a_server_certificate_from_another_ca_is_refused() {
    let Some(server) = server(&authority()).await else { return };
    let refused = connect(&server, &authority()).await.unwrap_err();
    assert!(matches!(refused, EntityStoreError::Unavailable(_)), "{refused:?}");
    assert!(refused.to_string().contains("certificate"), "{refused}");
}
