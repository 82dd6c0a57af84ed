//! The sections of a program.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use casty::config::{Settings, SettingsError, Size};
use serde::Deserialize;

use super::{Folder, errors, load};

#[derive(Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
struct App {
    listen: SocketAddr,
    hold_for: Duration,
    cache: Size,
    db: Db,
    db_retries: Option<u8>,
    replica: Option<Db>,
    #[serde(default)]
    limits: BTreeMap<u16, f64>,
    #[serde(default)]
    modes: Vec<Mode>,
}

#[derive(Debug, PartialEq, Deserialize)]
struct Db {
    user: String,
    password: String,
}

#[derive(Debug, PartialEq, Deserialize)]
enum Mode {
    ReadOnly,
    Slow { by: Duration },
}

#[test]
fn a_section_takes_values_from_the_file_and_the_environment() {
    let file = r#"
        [app]
        listen = "127.0.0.1:80"
        hold_for = "1m"
        modes = ["read-only", { Slow = { by = "2s" } }]
        limits = { 80 = 1.5, 443 = 2 }
        db.user = "shop"
    "#;
    let variables = [
        ("CASTY_APP_HOLD_FOR", "1m 30s"),
        ("CASTY_APP_CACHE", "2 MiB"),
        ("CASTY_APP_DB_PASSWORD", "007\r"),
        ("CASTY_APP_DB_RETRIES", "3"),
        ("CASTY_APP_LIMITS_443", "2.5"),
        // Kubernetes sets these for services with the names `casty-app-listen` and `casty-app-replica`.
        ("CASTY_APP_LISTEN_PORT", "tcp://10.0.0.1:80"),
        ("CASTY_APP_REPLICA_SERVICE_HOST", "10.0.0.1"),
    ];
    let expected = App {
        listen: ([127, 0, 0, 1], 80).into(),
        hold_for: Duration::from_secs(90),
        cache: Size(2 << 20),
        db: Db { user: "shop".into(), password: "007".into() },
        db_retries: Some(3),
        replica: None,
        limits: [(80, 1.5), (443, 2.5)].into(),
        modes: vec![Mode::ReadOnly, Mode::Slow { by: Duration::from_secs(2) }],
    };
    assert_eq!(load(file, &variables).section::<App>("app").unwrap(), expected);
}

#[test]
fn an_absent_section_is_empty() {
    let settings = load("", &[]);
    assert_eq!(settings.section::<Option<Db>>("db").unwrap(), None);
    assert_eq!(settings.section::<BTreeMap<String, u8>>("db").unwrap(), BTreeMap::new());
    let expected = [
        "missing key `db.user`; add it to the file, or set `CASTY_DB_USER`",
        "missing key `db.password`; add it to the file, or set `CASTY_DB_PASSWORD`",
    ];
    assert_eq!(errors(settings.section::<Db>("db")), expected);
}

#[test]
fn all_mistakes_of_several_sections_appear_at_once() {
    let file = "[app]\nlisten = '127.0.0.1:80'\nholdFor = '1m'\ncache = 'big'\ndb_retries = 300\n[app.db]\nuser = []\n[b]\nx = 1";
    let settings =
        load(file, &[("CASTY_APP_MODES", "read_only,fast"), ("CASTY_B_USER", "a"), ("CASTY_B_PASSWORD", "b")]);
    let expected = [
        "casty.toml:1: missing key `app.hold_for`; add it to the file, or set `CASTY_APP_HOLD_FOR`",
        "casty.toml:3: unknown key `app.holdFor`; did you mean `hold_for`?",
        "casty.toml:4: `app.cache`: cannot read the value: expected a size, such as `4KiB` or `1.5MB`",
        "casty.toml:5: `app.db_retries`: cannot read the value: expected a whole number from 0 to 255",
        "casty.toml:6: missing key `app.db.password`; add it to the file, or set `CASTY_APP_DB_PASSWORD`",
        "casty.toml:7: `app.db.user`: cannot read the value: expected one value, not a list or a section",
        "casty.toml:9: unknown key `b.x`; expected `user` or `password`",
        "CASTY_APP_MODES: cannot read the value: expected `ReadOnly` or `Slow`",
    ];
    assert_eq!(errors(SettingsError::join(settings.section::<App>("app"), settings.section::<Db>("b"))), expected);
}

#[test]
fn types_that_hide_their_keys_are_read() {
    #[derive(Debug, PartialEq, Deserialize)]
    struct Flat {
        port: u16,
        #[serde(flatten)]
        rest: BTreeMap<String, serde_json::Value>,
    }
    let settings = load("[app]\nlist = [1, 'a']\ntext = '1'", &[("CASTY_APP_PORT", "80"), ("CASTY_APP_IS_ON", "true")]);
    let flat: Flat = settings.section("app").unwrap();
    assert_eq!(
        (flat.port, serde_json::to_string(&flat.rest).unwrap().as_str()),
        (80, r#"{"is_on":true,"list":[1,"a"],"text":"1"}"#)
    );
}

#[test]
fn an_error_of_the_program_does_not_show_the_value() {
    #[derive(Debug, Deserialize)]
    #[serde(try_from = "String")]
    struct Url;

    impl TryFrom<String> for Url {
        type Error = String;

        fn try_from(text: String) -> Result<Self, String> {
            Err(format!("{text:?} has no host"))
        }
    }
    let settings = load("", &[("CASTY_APP_URL", "pg://me:hunter2@\u{1b}")]);
    let refused = errors(settings.section::<BTreeMap<String, Url>>("app"));
    assert_eq!(refused, [r#"CASTY_APP_URL: cannot read the value: "…://…:…@\…{…}" has no host"#]);
}

#[test]
fn a_key_of_the_node_in_a_section_that_nothing_reads_is_refused() {
    let text = "zone = 'a'\n[storage]\ndata_dir = 'data'\nzone = 'b'\n[app.queue]\nwindow = 3\n";
    let settings =
        Settings::load_from(Some(&Folder::new().write("casty.toml", text)), [("CASTY_TLS_INSECURE", "true")]).unwrap();
    settings.node(casty::cluster::NodeConfig::new("127.0.0.1:0")).unwrap();
    settings.section::<serde_json::Value>("app").unwrap();
    let refused = errors(settings.check_unread());
    assert!(
        matches!(&refused[..], [one] if one.starts_with("casty.toml:3: ") && one.contains("`data_dir`")),
        "{refused:?}"
    );
}

#[test]
fn a_folder_that_only_a_shell_would_read_rightly_is_refused_unless_it_has_data() {
    let http = |path: &str| Settings::load_from(None, [("CASTY_HTTP_BACKUP_DIR", path)]).unwrap();
    for (path, cause) in [
        ("\"/data\"", "quotes"),
        ("'data'", "quotes"),
        ("~/data", "`~`"),
        ("data ", "space"),
        ("data # old", "comment"),
    ] {
        let node = Settings::load_from(None, [("CASTY_DATA_DIR", path)])
            .unwrap()
            .node(casty::cluster::NodeConfig::new("127.0.0.1:0"));
        for refused in [errors(node), errors(http(path).http())] {
            assert!(refused.len() == 1 && refused[0].contains(cause), "{path}: {refused:?}");
        }
    }
    let folder = Folder::new();
    let used = folder.0.path().join("data ");
    std::fs::create_dir_all(used.join("monday")).unwrap();
    let settings = http(used.to_str().unwrap());
    assert_eq!(settings.http().unwrap().backup_dir, Some(used));
    assert!(settings.warnings()[0].contains("it has data"));
}

#[test]
fn the_section_http_is_checked_with_its_files() {
    let folder = Folder::new();
    let tokens = folder.write("tokens", "\nann view 'abcdefghijklmnopqrstuvwxyz'");
    for (name, value, cause) in [
        ("CASTY_HTTP_ADMIN", "9001", "a host and a port"),
        ("CASTY_HTTP_TOKENS_FILE", tokens.to_str().unwrap(), "tokens:2: the token is in quotes"),
        ("CASTY_HTTP_KEY_FILE", "key.pem", "set both"),
    ] {
        let refused = errors(Settings::load_from(None, [(name, value)]).unwrap().http());
        assert!(refused.len() == 1 && refused[0].contains(cause), "{refused:?}");
    }
    Settings::load_from(None, [("CASTY_HTTP_API", ":::8080")]).unwrap().http().unwrap();
}

#[test]
fn a_key_that_is_named_like_a_setting_gets_a_warning_in_a_section_that_takes_any_key() {
    let file = "zone = 'a'\n[metadata]\nrole = 'web'\ndata_dir = 'data'\nexpectedSize = '3'\nca_file = 'ca.pem'\n\
                [labels]\nzone = 'b'\nnode_id = 'n'\nca_file = 'own.pem'";
    let settings = load(file, &[("CASTY_SECRET", "0123456789abcdef0123456789abcdef")]);
    settings.node(casty::cluster::NodeConfig::new("127.0.0.1:0")).unwrap();
    settings.section::<BTreeMap<String, String>>("labels").unwrap();
    let warnings = settings.warnings();
    let expected = [
        ":4: `data_dir` is a key of `metadata` here, and does not set `data_dir`; if it is meant for the node, move it above the first section",
        ":5: `expectedSize` is a key of `metadata` here, and does not set `expected_size`; if it is meant for the node, move it above the first section",
        ":6: `ca_file` is a key of `metadata` here, and does not set `tls.ca_file`; if it is meant for the node, move it into the section `tls`",
        ":9: `node_id` is a key of `labels` here, and does not set `node_id`; if it is meant for the node, move it above the first section",
    ];
    assert_eq!(warnings.len(), expected.len(), "{warnings:#?}");
    assert!(warnings.iter().zip(expected).all(|(warning, end)| warning.ends_with(end)), "{warnings:#?}");
}

#[test]
fn a_setting_in_a_list_of_tables_or_in_another_spelling_is_noticed_if_nothing_reads_it() {
    let settings =
        load("[[workers]]\ndata_dir = 'data'\n[storage]\ndata-dir = 'data'\ntls.insecure = true\nsize = 1", &[]);
    settings.check_unread().unwrap();
    let warnings = settings.warnings();
    let expected =
        ["`workers[0]`, so its `data_dir`", "`storage`, so its `data-dir`", "`storage.tls`, so its `insecure`"];
    assert_eq!(warnings.len(), expected.len(), "{warnings:#?}");
    assert!(warnings.iter().zip(expected).all(|(warning, part)| warning.contains(part)), "{warnings:#?}");
}
