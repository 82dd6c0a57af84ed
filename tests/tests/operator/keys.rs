//! The keys of nodes and clients.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

use casty::archive::Archive;
use casty::cluster::{Acknowledge, Client, ClientConfig, Compression, DnsDiscovery, Durability, Node, NodeConfig, Tls};
use casty::config::{Settings, SettingsError};
use casty::monitor::{FindingKind, Status};
use casty::storage::Fsync;
use casty_tests::health::{finding, has, health_with};

use super::{Folder, errors, load, without_folder};

const SECRET: &str = "hunter2hunter2hunter2";

const EVERY_KEY: &str = r#"
bind = "0.0.0.0:8001"
advertise = "node-1:8001"
cluster_name = "shop"
node_id = "node-1"
seeds = ["node-2:8001", "[::1]:8001"]
expected_size = 5
groups = 20
archive = "/backups"
archive_keep = "2h"
archive_every = "5s"
data_dir = "data"
observer = true
zone = "a"
avoid_leading = true
build = "1.4.2"
roles = ["web", "batch"]
secret_file = "FOLDER/secret"
client_secret_file = "FOLDER/client-secret"
second_secret_file = "FOLDER/secret"
second_client_secret_file = "FOLDER/client-secret"
durability = "high_performance"
replicas = 5
acknowledge = "quorum"
fsync = "100ms"
remove_after = "1m"
election_timeout = "2s"
link_timeout = "3s"
ask_timeout = "4s"
connect_timeout = "6s"
window = 64
live_entities_max = 1_000
entity_memory_budget = "256MiB"
memory_budget = "64MiB"
compression = "4KiB"
self_repair = false
hold_reminders = true
retired_types = ["coupon"]
join_only = true
drain_timeout = "40s"
audit_keep = "2h"
level_max = 7
level_after = "2h"
metadata.version = 1.10
discovery.dns = "casty:8002"

[tls]
ca_file = "FOLDER/ca.pem"
cert_file = "FOLDER/localhost.pem"
key_file = "FOLDER/localhost.key"
server_name = "localhost"
insecure = false
"#;

/// The setters without a key of the same name: the key that they have, or why they have none.
const OTHER_SETTERS: &[(&str, Result<&str, &str>)] = &[
    ("role", Ok("roles")),
    ("secret", Ok("secret_file")),
    ("client_secret", Ok("client_secret_file")),
    ("second_secret", Ok("second_secret_file")),
    ("second_client_secret", Ok("second_client_secret_file")),
    ("incarnation", Err("it must differ for each start")),
    ("rng_seed", Err("only tests repeat random numbers")),
    ("time_of_day", Err("only tests run at another time")),
    ("steady_after", Err("only tests cannot wait for a steady time")),
    ("level_newest", Err("only tests pretend to be another release")),
    ("split_above", Err("only tests split small tables")),
    ("program", Err("only tests exchange the actors of a program")),
    ("entity_store", Err("takes a value of the program")),
    ("net", Err("takes a value of the program")),
    ("propagator", Err("takes a value of the program")),
    ("provide", Err("takes a value of the program")),
    ("stores", Err("takes a value of the program")),
];

fn with_every_key() -> (Folder, Settings) {
    let folder = Folder::new();
    folder.create_certificates();
    folder.write("secret", SECRET);
    folder.write("client-secret", "the secret of the clients");
    let settings = folder.load(EVERY_KEY, &[]);
    (folder, settings)
}

fn node(settings: &Settings) -> Result<NodeConfig, SettingsError> {
    settings.node(NodeConfig::new("127.0.0.1:0").tls(Tls::insecure()))
}

#[test]
fn each_key_has_the_effect_of_its_setter() {
    let (folder, settings) = with_every_key();
    let seconds = Duration::from_secs;
    let tls = Tls::from_pem(folder.path("ca.pem"), folder.path("localhost.pem"), folder.path("localhost.key"));
    let tls = tls.server_name("localhost");
    let durability = Durability::high_performance().replicas(5).acknowledge(Acknowledge::Quorum);
    let expected = NodeConfig::new("0.0.0.0:8001")
        .advertise("node-1:8001")
        .cluster_name("shop")
        .node_id("node-1")
        .seeds(["node-2:8001", "[::1]:8001"])
        .expected_size(5)
        .groups(20)
        .data_dir("data")
        .observer()
        .zone("a")
        .avoid_leading()
        .build("1.4.2")
        .role("web")
        .role("batch")
        .secret(SECRET)
        .client_secret("the secret of the clients")
        .second_secret(SECRET)
        .second_client_secret("the secret of the clients")
        .durability(durability.fsync(Fsync::Interval(Duration::from_millis(100))))
        .remove_after(seconds(60))
        .election_timeout(seconds(2))
        .link_timeout(seconds(3))
        .ask_timeout(seconds(4))
        .window(64)
        .live_entities_max(1_000)
        .entity_memory_budget(256 << 20)
        .memory_budget(64 << 20)
        .compression(Compression::lz4_above(4_096))
        .self_repair(false)
        .hold_reminders()
        .retired_types(["coupon"])
        .join_only()
        .drain_timeout(seconds(40))
        .audit_keep(seconds(7_200))
        .level_max(7)
        .level_after(seconds(7_200))
        .archive(Archive::new("/backups").keep(seconds(7_200)).every(seconds(5)))
        .metadata("version", "1.10")
        .discovery(DnsDiscovery::new("casty", 8002))
        .tls(tls.clone());
    assert_eq!(format!("{:#?}", node(&settings).unwrap()), format!("{expected:#?}"));

    let expected = ClientConfig::new(["node-2:8001", "[::1]:8001"])
        .cluster_name("shop")
        .secret("the secret of the clients")
        .discovery(DnsDiscovery::new("casty", 8002))
        .connect_timeout(seconds(6))
        .ask_timeout(seconds(4))
        .window(64)
        .tls(tls);
    let client = settings.client(ClientConfig::new(["other:1"])).unwrap();
    assert_eq!(format!("{client:#?}"), format!("{expected:#?}"));
    assert_eq!(settings.warnings(), [""; 0]);
}

#[test]
fn a_blank_that_counts_as_part_of_a_secret_is_named() {
    let warnings = |ending: &str| {
        let folder = Folder::new();
        let file = folder.write("secret", format!("the secret of the nodes{ending}"));
        let settings = Settings::load_from(None, [("CASTY_SECRET_FILE", file.to_str().unwrap())]).unwrap();
        node(&settings).unwrap();
        settings.warnings()
    };

    for ending in ["", "\n", "\r\n"] {
        assert_eq!(warnings(ending), [""; 0]);
    }
    for ending in ["\n\n", "\r\n\r\n", " \n", "\t"] {
        let warnings = warnings(ending);
        assert!(warnings.len() == 1 && warnings[0].contains("a space or an empty line"), "{ending:?}: {warnings:?}");
    }
}

#[test]
fn each_setter_has_a_documented_key_or_a_reason() {
    let (_folder, settings) = with_every_key();
    node(&settings).unwrap();
    let keys: Vec<_> = settings.values(&[]).into_iter().map(|setting| setting.key).collect();
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut found = BTreeSet::new();
    setters(&root.join("../casty/src"), &mut found);
    assert!(["level_max", "connect_timeout", "replicas"].iter().all(|name| found.contains(*name)), "{found:?}");
    found.retain(|setter| {
        let other = OTHER_SETTERS.iter().find(|(name, _)| name == setter);
        let key = other.map_or(Ok(setter.as_str()), |(_, key)| *key);
        key.is_ok_and(|key| !keys.iter().any(|known| known.split('.').any(|part| part == key)))
    });
    assert!(found.is_empty(), "give these setters a key, or a reason in `OTHER_SETTERS`: {found:?}");

    let page = fs::read_to_string(root.join("../docs/configuration.md")).unwrap();
    let is_missing = |key: &&String| !key.starts_with("metadata.") && !page.contains(&format!("`{key}`"));
    assert_eq!(keys.iter().filter(is_missing).collect::<Vec<_>>(), [""; 0], "docs/configuration.md lacks these keys");
}

/// Collects the public methods that change a `NodeConfig`, a `ClientConfig` or one of their parts.
fn setters(path: &Path, found: &mut BTreeSet<String>) {
    if path.is_dir() {
        return fs::read_dir(path).unwrap().for_each(|entry| setters(&entry.unwrap().path(), found));
    }
    let source = fs::read_to_string(path).unwrap_or_default();
    for name in ["NodeConfig", "ClientConfig", "Durability", "Tls"] {
        for block in source.split(&format!("\nimpl {name} {{")).skip(1) {
            for method in block.split("\n}").next().unwrap().split("pub fn ").skip(1) {
                let signature = method.split('{').next().unwrap();
                if signature.contains("self") && signature.contains("-> Self") {
                    found.insert(signature.split(['(', '<']).next().unwrap().to_owned());
                }
            }
        }
    }
}

#[test]
fn the_environment_overrides_the_file_and_the_file_overrides_the_code() {
    let file = "window = 32\nexpected_size = 3\nobserver = false\nroles = []\nzone = 'a'\n[metadata]\nbuild-id = 'x'";
    let variables = [
        ("CASTY_EXPECTED_SIZE", "5"),
        ("CASTY_SEEDS", "[::1]:1, [::2]:2,"),
        ("CASTY_METADATA_BUILD_ID", "y"),
        ("CASTY_METADATA_RACK", "7"),
        ("CASTY_ZONE", ""),
        ("CASTY_REPLICAS", "5"),
    ];
    let code = || NodeConfig::new("127.0.0.1:0").secret(SECRET).cluster_name("shop").metadata("own", "1");
    let ours = code().window(16).observer().role("web").durability(Durability::high_performance());
    let expected = code().window(32).expected_size(5).seeds(["[::1]:1", "[::2]:2"]).zone("a");
    let expected = expected.metadata("build-id", "y").metadata("rack", "7");
    let expected = expected.durability(Durability::high_performance().replicas(5));
    assert_eq!(format!("{:?}", load(file, &variables).node(ours).unwrap()), format!("{expected:?}"));
}

#[test]
fn a_folder_in_the_settings_changes_the_default_durability() {
    let settings = load("data_dir = 'data'\nnode_id = 1\nreplicas = 5", &[]);
    let expected = format!("{:?}", Durability::high_durability().replicas(5));
    assert!(format!("{:?}", node(&settings).unwrap()).contains(&expected));
}

#[test]
fn all_mistakes_appear_at_once_with_their_places() {
    let file = r#"expected_size = 100
window = "many"

seed = ["a:1"]
seeds = [
    "a:1",
    "http://b:2",
]
durability = "safe"
tls_ca_file = "ca.pem"
colour = "red"
election_timeout = "1ms"
[tls]
cert = "a.pem"
node_id = "a"
"#;
    let settings = load(file, &[("CASTY_REMOVE_AFTER", "600"), ("CASTY_OBSERVER", "maybe")]);
    let expected = [
        "casty.toml:1: `expected_size`: 100 nodes cannot found a cluster: set 1 to 64",
        "casty.toml:2: `window`: cannot read the value: expected a whole number that is not negative and fits in 64 bits",
        "casty.toml:4: unknown key `seed`; did you mean `seeds`?",
        "casty.toml:7: `seeds[1]`: cannot read the value: expected a host and a port, such as `node-1:8001` or `[::1]:8001`",
        "casty.toml:9: `durability`: cannot read the value: expected `development`, `high_performance`, `balanced` or `high_durability`",
        "casty.toml:10: unknown key `tls_ca_file`; did you mean `tls.ca_file`?",
        "casty.toml:11: unknown key `colour`; remove it, or move it into a section of the program, such as `[app]`",
        "casty.toml:12: `election_timeout`: 1ms is out of range: set 100ms to 60s",
        "casty.toml:14: unknown key `tls.cert`; did you mean `cert_file`?",
        "casty.toml:15: unknown key `tls.node_id`; if it is meant for the node, move it above the first section",
        "CASTY_OBSERVER: cannot read the value: expected `true` or `false`",
        "CASTY_REMOVE_AFTER: cannot read `600` as a duration; add a unit, such as `600s`",
    ];
    assert_eq!(errors(node(&settings)), expected);
}

#[test]
fn the_advice_for_a_retention_deletes_no_history() {
    for (value, advice) in [("30", "`30d`"), ("3M", "`90d`"), ("long", "`7d`")] {
        for variable in ["CASTY_ARCHIVE_KEEP", "CASTY_AUDIT_KEEP"] {
            let errors = errors(node(&load("", &[(variable, value)]))).concat();
            assert!(errors.contains(advice) && !errors.contains("`min`") && !errors.contains("s`"), "{errors}");
        }
    }
}

#[test]
fn settings_with_which_no_node_starts_are_refused_in_the_words_of_the_file() {
    let refused = errors(load("data_dir = 'data'", &[]).node(NodeConfig::new("0.0.0.0:8001")));
    let [data_dir, advertise, secret] = &refused[..] else { panic!("{refused:#?}") };
    assert!(data_dir.starts_with("casty.toml:1: ") && data_dir.contains("`CASTY_NODE_ID`"), "{data_dir}");
    assert!(advertise.contains("`CASTY_ADVERTISE`") && secret.contains("`secret_file`"), "{refused:#?}");

    for (file, expected) in [
        ("durability = 'high_durability'", "1: `durability`: cannot sync every commit without a disk"),
        ("replicas = 2", "1: `replicas`: 2 replicas are not possible"),
        ("data_dir = ''\nnode_id = 'a'", "1: `data_dir`: cannot use an empty path"),
        ("tls = true", "1: `tls`: cannot read the value: expected a section with `ca_file`"),
        ("tls.insecure = false", "neither a secret nor TLS"),
        ("tls.key_file = 'a'", "1: `tls.key_file`: cannot use TLS with a part of its files"),
        ("tls = { insecure = true, ca_file = 'a' }", "1: `tls.insecure`: cannot turn TLS off"),
        ("discovery = { dns = 'a:1', srv = 'b' }", "1: `discovery.srv`: cannot use both"),
        ("secret_file = 'FOLDER/none'", "1: `secret_file`: cannot read the file"),
    ] {
        let refused = errors(node(&load(file, &[])));
        assert!(refused.len() == 1 && refused[0].contains(expected), "{file}: {refused:#?}");
    }
}

#[test]
fn a_near_miss_of_a_variable_or_a_section_is_a_warning() {
    let mistyped = ["CASTY_SEED", "CASTY_TLS_CA", "CASTY_TSL_KEY_FILE", "casty_window"];
    let of_kubernetes = ["CASTY_PORT", "CASTY_PORT_8001_TCP_ADDR", "CASTY_SERVICE_HOST", "CASTY_SERVICE_PORT"];
    let of_others = ["CASTY_URL", "CASTY_TOKEN_FILE", "CASTY_CONTRACT", "CASTY_SIM_SEED", "CASTY_HTTP_ADMIN", "SEEDS"];
    let variables: Vec<_> =
        [&mistyped[..], &of_kubernetes, &of_others].concat().into_iter().map(|name| (name, "x")).collect();
    let settings = load("[tsl]\n[app]\n[[jobs]]\n[http]", &variables);
    node(&settings).unwrap();
    node(&settings).unwrap();
    let expected = [
        "casty.toml:1: casty does not read the section `tsl`; did you mean `tls`?",
        "CASTY_SEED: unknown variable; did you mean `CASTY_SEEDS`?",
        "CASTY_TLS_CA: unknown variable; did you mean `CASTY_TLS_CA_FILE`?",
        "CASTY_TSL_KEY_FILE: unknown variable; did you mean `CASTY_TLS_KEY_FILE`?",
        "casty_window: unknown variable; did you mean `CASTY_WINDOW`?",
    ];
    assert_eq!(without_folder(settings.warnings()), expected);
}

#[test]
fn no_secret_is_printed() {
    let folder = Folder::new();
    let file = format!("secret = '{SECRET}'\nclient_secret_file = '{SECRET}'\n[app]\npassword = '{SECRET}'");
    let tls = [("CASTY_TLS_CA_FILE", "a"), ("CASTY_TLS_CERT_FILE", "b"), ("CASTY_TLS_KEY_FILE", SECRET)];
    let in_file = folder.load(&file, &tls);
    let refused = errors(node(&in_file));
    assert!(refused[0].ends_with("cannot take a secret from this file; set `secret_file` or `CASTY_SECRET`"));
    let in_variables = folder.load("", &[("CASTY_SECRET", SECRET), ("CASTY_APP_KEY", SECRET), ("CASTY_SECRT", SECRET)]);
    let config = node(&in_variables).unwrap();
    let unquoted = Settings::load_from(Some(&folder.write("bad.toml", format!("secret = {SECRET}"))), [("", ""); 0]);
    let printed = format!("{refused:?} {in_file:?} {in_variables:?} {config:?} {:?}", unquoted.unwrap_err());
    assert!(!printed.contains("hunter2"), "{printed}");
}

#[tokio::test]
async fn a_node_and_a_client_start_from_one_file() {
    let folder = Folder::new();
    folder.create_certificates();
    folder.write("secret", format!("{SECRET}\r\n"));
    let file = "cluster_name = 'shop'\nsecret_file = 'FOLDER/secret'\n[tls]\nca_file = 'FOLDER/ca.pem'\n\
                cert_file = 'FOLDER/localhost.pem'\nkey_file = 'FOLDER/localhost.key'";
    let config = folder.load(file, &[("CASTY_BIND", "127.0.0.1:0")]).node(NodeConfig::new("0.0.0.0:1"));
    let node = Node::start(config.unwrap()).await.unwrap();
    node.ready().await.unwrap();

    // The variable overrides the file with the secret, and has no line break.
    folder.write("secret", "this is the wrong secret");
    let (path, address) = (folder.path("casty.toml"), node.address());
    let variables = [("CASTY_CONFIG", path.to_str().unwrap()), ("CASTY_SEEDS", &address), ("CASTY_SECRET", SECRET)];
    let config = Settings::load_from(None, variables).unwrap().client(ClientConfig::new([""; 0]));
    Client::connect(config.unwrap()).await.unwrap().shutdown().await;
    node.shutdown().await;
}

#[tokio::test]
async fn the_status_is_degraded_while_a_file_lacks_the_secret_or_the_key_that_the_node_uses() {
    let folder = Folder::new();
    let next_secret = "the secret after the rotation";
    let [key, next_key] = ["1", "2"].map(|digit| digit.repeat(64));
    folder.write("secret", SECRET);
    folder.write("second", next_secret);
    folder.write("keys", &key);
    fs::create_dir(folder.path("archive")).unwrap();
    let file = "secret_file = 'FOLDER/secret'\nsecond_secret_file = 'FOLDER/second'\n\
                archive = 'FOLDER/archive'\narchive_keys_file = 'FOLDER/keys'";
    let node = Node::start(folder.load(file, &[]).node(NodeConfig::new("127.0.0.1:0")).unwrap()).await.unwrap();
    node.ready().await.unwrap();

    for (name, setting, wrong, right) in [
        ("secret", "`secret_file`", "a secret that nobody knows", format!("{SECRET}\n")),
        ("keys", "`archive_keys_file`", &next_key, format!("{next_key}\n{key}")),
        ("secret", "`secret_file`", "", next_secret.to_owned()),
    ] {
        folder.write(name, wrong);
        let remedy = finding(&node, Status::Degraded, FindingKind::NodeCannotRestart).await.remedy;
        assert!(remedy.contains(setting) && !remedy.contains("nobody knows"), "{remedy}");
        folder.write(name, right);
        health_with(&node, |health| !has(health, FindingKind::NodeCannotRestart)).await;
    }
    node.shutdown().await;
}
