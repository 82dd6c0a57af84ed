//! Connection strings as hosted databases hand them out, hosts that hang, and the sessions that stay behind.

use std::env;
use std::net::TcpListener;
use std::process::Command;

use bytes::Bytes;
use casty::storage::{EntityKey, EntityStore, EntityStoreError, PostgresStore};
use casty_tests::cluster::DEADLINE;
use casty_tests::log::Log;
use casty_tests::postgres::Postgres;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair, SigningKey};
use tokio::time::timeout;
use tokio_postgres::NoTls;
use x509_cert::der::asn1::BitString;
use x509_cert::der::{Decode, Encode};
use x509_cert::{Certificate, Version};

use crate::support::postgres;
use crate::tls;

const PASSWORD: &str = "s3cret";

/// `shop` needs TLS, `plain` must not have it, and `holder` needs a certificate.
const RULES: &str = "local all all trust
    hostssl all shop 127.0.0.1/32 scram-sha-256
    hostnossl all plain 127.0.0.1/32 scram-sha-256
    hostssl all holder 127.0.0.1/32 cert
    hostssl all trusted 127.0.0.1/32 trust";

fn admit_users(server: &Postgres) {
    let users = ["shop", "plain", "holder", "trusted"]
        .map(|user| format!("CREATE USER {user} SUPERUSER PASSWORD '{PASSWORD}';"));
    server.psql(&users.concat()).unwrap();
    server.file("data/pg_hba.conf", RULES);
    server.stop("fast");
    server.go_on();
}

/// Asserts for each string that `psql` and casty both connect, or both fail. The error of casty must have the given text.
async fn compare_with_psql(server: &Postgres, cases: &[(&str, Option<&str>)]) {
    for (settings, cause) in cases {
        let settings = complete(server, settings);
        assert_eq!(server.admits_psql(&settings), cause.is_none(), "psql with {settings}");

        assert_connects_unless(&settings, *cause).await;
    }
}

/// Adds the server and a login to some settings.
fn complete(server: &Postgres, settings: &str) -> String {
    let common = format!("port={} dbname=postgres user=shop password={PASSWORD}", server.port());
    let settings = match settings.strip_prefix('?') {
        Some(query) => format!("postgresql://shop:{PASSWORD}@127.0.0.1:{}/postgres?{query}", server.port()),
        None if settings.contains("host") => format!("{common} {settings}"),
        None => format!("{common} host=127.0.0.1 {settings}"),
    };
    settings.replace("FOLDER", server.folder().to_str().unwrap())
}

async fn assert_connects_unless(settings: &str, cause: Option<&str>) {
    let error = PostgresStore::connect(settings).await.err().map(|error| format!("{error} {error:?}"));
    match (&error, cause) {
        (None, None) => {}
        (Some(error), Some(cause)) if error.contains(cause) && !error.contains(PASSWORD) => {}
        _ => panic!("{settings}: {error:?}"),
    }
}

#[tokio::test]
async fn casty_and_psql_agree_about_a_server_with_a_ca() {
    let authority = tls::authority();
    let Some(server) = tls::server(&authority).await else { return };
    server.file("ca.pem", &authority.pem());
    server.file("other.pem", &tls::authority().pem());
    let key = KeyPair::generate().unwrap();
    let mut holder = CertificateParams::default();
    holder.distinguished_name.push(DnType::CommonName, "holder");
    server.file("holder.pem", &holder.signed_by(&key, &authority).unwrap().pem());
    server.file("holder.key", &key.serialize_pem());
    server.psql(&format!("ALTER SYSTEM SET ssl_ca_file = '{}/ca.pem'", server.folder().display())).unwrap();
    admit_users(&server);

    let cases = [
        ("", None),
        ("sslmode=allow", None),
        ("sslmode=require", None),
        ("sslmode=disable", Some("no encryption")),
        ("?sslmode=verify-full&sslrootcert=FOLDER/ca.pem", None),
        ("?sslmode=require&channel_binding=require", None),
        ("?ssl=true", None),
        ("sslmode=verify-full sslrootcert=FOLDER/other.pem", Some("`sslrootcert`")),
        ("sslmode=verify-ca sslrootcert=FOLDER/other.pem", Some("`sslrootcert`")),
        ("sslmode=require sslrootcert=FOLDER/other.pem", Some("`sslrootcert`")),
        ("sslmode=prefer sslrootcert=FOLDER/other.pem", Some("no encryption")),
        ("sslmode=require sslrootcert=FOLDER/missing.pem", None),
        ("sslmode=verify-ca sslrootcert=FOLDER/missing.pem", Some("`sslrootcert`")),
        ("host=db.example hostaddr=127.0.0.1 sslmode=verify-full sslrootcert=FOLDER/ca.pem", Some("db.example")),
        ("host=db.example hostaddr=127.0.0.1 sslmode=verify-ca sslrootcert=FOLDER/ca.pem", None),
        ("hostaddr=127.0.0.1", None),
        ("host=FOLDER sslmode=require", None),
        ("password=s3cret-too", Some("28P01")),
        ("user=plain", None),
        ("user=plain sslrootcert=FOLDER/other.pem", None),
        ("user=plain sslmode=require", Some("28000")),
        ("user=plain channel_binding=require", Some("channel binding")),
        ("user=trusted channel_binding=require", Some("channel binding")),
        ("user=holder sslmode=require sslcert=FOLDER/holder.pem sslkey=FOLDER/holder.key", None),
        ("user=holder sslmode=require", Some("client certificate")),
        ("pgbouncer=true", Some("`pgbouncer`")),
    ];
    compare_with_psql(&server, &cases).await;

    let cases = [
        (("PGSSLMODE", "require"), "user=plain", Some("28000")),
        (("PGSSLMODE", "require"), "user=plain sslmode=prefer", None),
        (("PGSSLMODE", "verify-full"), "sslrootcert=FOLDER/ca.pem", None),
        (("PGSSLMODE", "verify-full"), "user=plain sslrootcert=FOLDER/other.pem", Some("`sslrootcert`")),
        (("PGSSLMODE", "verify"), "", Some("`PGSSLMODE`")),
        (("PGSSLMODE", ""), "", None),
        (("PGREQUIRESSL", "1"), "user=plain", Some("28000")),
        (("PGCHANNELBINDING", "require"), "", None),
        (("PGCHANNELBINDING", "require"), "user=trusted", Some("channel binding")),
        (("PGCHANNELBINDING", "require"), "user=trusted channel_binding=prefer", None),
        (("PGGSSENCMODE", "disable"), "", None),
        (("PGGSSENCMODE", "require"), "", Some("`PGGSSENCMODE`")),
        (("PGSSLCRL", "revoked.pem"), "", Some("`PGSSLCRL`")),
    ];
    for ((name, value), settings, cause) in cases {
        let mut program = Command::new(env::current_exe().unwrap());
        program.args(["--exact", "connections::a_connection_ends_as_expected"]).env_clear().env(name, value);
        program.env("CASTY_TEST_SETTINGS", complete(&server, settings));
        let output = program.envs(cause.map(|cause| ("CASTY_TEST_CAUSE", cause))).output().unwrap();
        assert!(String::from_utf8_lossy(&output.stdout).contains("1 passed"), "{name}={value} {settings}: {output:?}");
    }

    // Only a new process can have other variables.
    let mut program = Command::new(env::current_exe().unwrap());
    program.args(["--exact", "connections::variables_give_the_password_and_the_cas_of_the_machine"]).env_clear();
    program.env("CASTY_TEST_PORT", server.port().to_string()).env("PGPASSWORD", PASSWORD);
    let output = program.env("SSL_CERT_FILE", server.folder().join("ca.pem")).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains("1 passed"), "{output:?}");
}

/// The test above runs this with a server.
#[tokio::test]
async fn variables_give_the_password_and_the_cas_of_the_machine() {
    let unusable = PostgresStore::connect("host=127.0.0.1 port=1 sslrootcert=system sslmode=require").await;
    assert!(unusable.unwrap_err().to_string().contains("verify-full"));
    let Ok(port) = env::var("CASTY_TEST_PORT") else { return };

    let connect = async |more| {
        PostgresStore::connect(&format!("hostaddr=127.0.0.1 port={port} user=shop dbname=postgres {more}")).await
    };
    connect("sslrootcert=system").await.unwrap();
    for (more, cause) in [
        ("sslrootcert=system host=db.example", "db.example"),
        ("password=other", "28P01"),
        ("sslmode=verify-full", "needs a CA"),
    ] {
        let error = connect(more).await.unwrap_err().to_string();
        assert!(error.contains(cause), "{more}: {error}");
    }
}

/// The test of a server with a CA runs this with its variables.
#[tokio::test]
async fn a_connection_ends_as_expected() {
    match env::var("CASTY_TEST_SETTINGS") {
        Ok(settings) => assert_connects_unless(&settings, env::var("CASTY_TEST_CAUSE").ok().as_deref()).await,
        Err(_) => assert_connects_unless("host=127.0.0.1 port=1 port=2", Some("`port` twice")).await,
    }
}

/// Returns the warnings about plaintext that a new store logs.
async fn fallbacks(settings: &str) -> Vec<String> {
    let log = Log::default();
    let _recording = log.record();
    PostgresStore::connect(settings).await.unwrap();
    log.lines_with("without TLS")
}

#[tokio::test]
async fn a_server_without_tls_causes_a_warning_unless_plaintext_was_chosen() {
    let Some(server) = tls::server(&tls::authority()).await else { return };
    server.psql("ALTER SYSTEM SET ssl = off").unwrap();
    admit_users(&server);

    let settings = complete(&server, "user=plain");
    let warnings = fallbacks(&settings).await;
    assert!(matches!(&warnings[..], [line] if line.contains("offers no TLS")), "{warnings:?}");

    for chosen in ["user=plain sslmode=disable", "user=plain sslmode=allow", "host=FOLDER"] {
        assert_eq!(fallbacks(&complete(&server, chosen)).await, [""; 0], "{chosen}");
    }
    assert_connects_unless(&format!("{settings} sslmode=require"), Some("offers no TLS")).await;
}

/// Returns a certificate without extensions, as `openssl x509 -req` wrote it before OpenSSL 3.2, and its key.
fn version_1(name: &str, authority: &tls::Authority) -> (String, String) {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    let mut certificate = Certificate::from_der(params.signed_by(&key, authority).unwrap().der()).unwrap();

    certificate.tbs_certificate.version = Version::V1;
    certificate.tbs_certificate.extensions = None;
    let signature = authority.key().sign(&certificate.tbs_certificate.to_der().unwrap()).unwrap();
    certificate.signature = BitString::from_bytes(&signature).unwrap();
    (pem::encode(&pem::Pem::new("CERTIFICATE", certificate.to_der().unwrap())), key.serialize_pem())
}

#[tokio::test]
async fn a_certificate_of_version_1_serves_a_client_and_is_explained_for_a_server() {
    let authority = tls::authority();
    let (certificate, key) = version_1("127.0.0.1", &authority);
    let Some(server) = Postgres::start_with_tls(&certificate, &key) else { return };
    let (certificate, key) = version_1("holder", &authority);
    server.file("holder.pem", &certificate);
    server.file("holder.key", &key);
    server.file("ca.pem", &authority.pem());
    server.psql(&format!("ALTER SYSTEM SET ssl_ca_file = '{}/ca.pem'", server.folder().display())).unwrap();
    admit_users(&server);

    let holder = "user=holder sslmode=require sslcert=FOLDER/holder.pem sslkey=FOLDER/holder.key";
    compare_with_psql(&server, &[(holder, None)]).await;

    let verifying = complete(&server, "sslmode=verify-full sslrootcert=FOLDER/ca.pem");
    assert!(server.admits_psql(&verifying));
    assert_connects_unless(&verifying, Some("-extfile")).await;

    let warnings = fallbacks(&complete(&server, "user=plain sslrootcert=FOLDER/ca.pem")).await;
    assert!(matches!(&warnings[..], [line] if line.contains("version 1")), "{warnings:?}");
    assert_eq!(fallbacks(&complete(&server, "")).await, [""; 0]);
}

#[tokio::test]
async fn casty_and_psql_agree_about_a_self_signed_server_with_tls_1_2() {
    // `openssl req -x509` writes such a certificate.
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, "db.example");
    let certificate = params.self_signed(&key).unwrap().pem();
    let Some(server) = Postgres::start_with_tls(&certificate, &key.serialize_pem()) else { return };
    server.file("own.pem", &certificate);
    server.file("other.pem", &params.self_signed(&KeyPair::generate().unwrap()).unwrap().pem());
    server.psql("ALTER SYSTEM SET ssl_max_protocol_version = 'TLSv1.2'").unwrap();
    admit_users(&server);

    let cases = [
        ("sslmode=require channel_binding=require", None),
        ("sslmode=verify-ca sslrootcert=FOLDER/own.pem", None),
        ("sslmode=verify-ca sslrootcert=FOLDER/other.pem", Some("`sslrootcert`")),
        ("host=db.example hostaddr=127.0.0.1 sslmode=verify-full sslrootcert=FOLDER/own.pem", None),
        ("sslmode=verify-full sslrootcert=FOLDER/own.pem", Some("`host`")),
    ];
    compare_with_psql(&server, &cases).await;

    // The system accepts connections for a listener that nobody serves.
    let hanging = TcpListener::bind("127.0.0.1:0").unwrap();
    let ports = format!("port={},{}", hanging.local_addr().unwrap().port(), server.port());
    let settings = format!("host=127.0.0.1,127.0.0.1 {ports} user=trusted dbname=postgres connect_timeout=2");
    assert!(server.admits_psql(&settings));
    timeout(DEADLINE, PostgresStore::connect(&settings)).await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn saves_that_the_server_holds_up_leave_few_sessions() {
    let Some((server, store)) = postgres().await else { return };
    let save = async |id: u32| {
        let key = EntityKey { entity_type: "account".into(), id: id.to_string().into() };
        store.save(&key, 0, Bytes::from("row")).await
    };
    let waiting = |event| server.psql(&format!("SELECT count(*) FROM pg_stat_activity WHERE wait_event = '{event}'"));
    let (admin, link) = tokio_postgres::connect(&server.settings(), NoTls).await.unwrap();
    tokio::spawn(link);

    admin.batch_execute("BEGIN; LOCK casty_entities").await.unwrap();
    for id in 0..3 {
        save(id).await.unwrap_err();
    }
    assert!(matches!(waiting("relation").unwrap().trim(), "0" | "1"));
    admin.batch_execute("COMMIT").await.unwrap();

    let await_standby = |name| {
        server.psql(&format!("ALTER SYSTEM SET synchronous_standby_names = '{name}'; SELECT pg_reload_conf()")).unwrap()
    };
    await_standby("absent");
    let mut ids = 3..;
    let is_held = async { while save(ids.next().unwrap()).await.is_ok() {} };
    timeout(DEADLINE, is_held).await.unwrap();
    for id in ids.by_ref().take(3) {
        let refused = save(id).await;
        assert!(
            matches!(&refused, Err(EntityStoreError::Unavailable(why)) if why.to_string().contains("standby")),
            "{refused:?}"
        );
    }
    assert_eq!(waiting("SyncRep").unwrap().trim(), "1");

    await_standby("");
    timeout(DEADLINE, async { while save(ids.next().unwrap()).await.is_err() {} }).await.unwrap();
}
