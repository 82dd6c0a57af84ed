//! Tests the command `casty certs`: the output, the files that it writes, and a cluster that uses them.

use std::path::PathBuf;
use std::process::{Command, Output};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use std::{env, fs, process};

use casty::admin::{RecoverGroupError, recover_group};
use casty::cluster::{Client, ClientConfig, GroupId, Node, NodeConfig, Tls};
use tokio::time::timeout;

const DEADLINE: Duration = Duration::from_secs(20);

/// The path of a folder, which `casty certs` creates. The folder is removed when this value is dropped.
struct Folder(PathBuf);

impl Folder {
    fn new() -> Self {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let name = format!("casty-certs-{}-{}", process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
        Self(env::temp_dir().join(name).join("certs"))
    }

    /// Runs `casty certs` with this folder.
    fn certs(&self, arguments: &[&str]) -> Output {
        let mut program = Command::new(env!("CARGO_BIN_EXE_casty-test-command"));
        program.args(["certs", "--out"]).arg(&self.0).args(arguments).output().unwrap()
    }

    /// Runs `casty certs`, checks that it succeeds, and returns its output.
    fn create(&self, arguments: &[&str]) -> String {
        let output = self.certs(arguments);
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// Runs `casty certs`, checks that it fails, and returns the error.
    fn create_fails(&self, arguments: &[&str]) -> String {
        let output = self.certs(arguments);
        assert_eq!((output.status.code(), &*output.stdout), (Some(1), &b""[..]), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    }

    fn file(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.file(name)).unwrap()
    }

    fn tls(&self, node: &str) -> Tls {
        let file = |extension: &str| self.file(&format!("{node}.{extension}"));
        Tls::from_pem(self.file("ca.pem"), file("pem"), file("key"))
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(self.0.parent().unwrap());
    }
}

async fn node(id: &str, seed: &str, tls: Tls) -> Node {
    let config = NodeConfig::new("127.0.0.1:0").node_id(id).expected_size(2);
    Node::start(config.seeds([seed]).tls(tls)).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_with_certificates_from_separate_runs_form_a_cluster() {
    let folder = Folder::new();
    let output = folder.create(&["--host", "a.example.org,127.0.0.1"]);
    assert!(
        output.contains("wrote") && output.contains("a.example.org.key") && output.contains("Tls::from_pem("),
        "{output}"
    );
    let ca = folder.read("ca.pem");
    folder.create(&["--host", "b.example.org, 127.0.0.1", "--host", "::1", "--days", "1"]);
    assert_eq!(folder.read("ca.pem"), ca, "the existing CA signs later certificates");
    assert!(folder.file("__1.pem").exists(), "colons are replaced in file names");
    let first = node("a", "127.0.0.1:1", folder.tls("a.example.org")).await;
    let second = node("b", &first.address(), folder.tls("b.example.org")).await;
    for node in [&first, &second] {
        timeout(DEADLINE, node.ready()).await.unwrap().unwrap();
        assert_eq!(node.members().len(), 2);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_can_call_with_its_certificate_and_cannot_manage_the_cluster() {
    let folder = Folder::new();
    let output = folder.create(&["--host", "127.0.0.1", "--client", "web"]);
    assert!(output.contains("The certificate of a client permits only calls. In the client web:"), "{output}");
    let config = NodeConfig::new("127.0.0.1:0").node_id("a").tls(folder.tls("127.0.0.1"));
    let node = Node::start(config).await.unwrap();
    timeout(DEADLINE, node.ready()).await.unwrap().unwrap();
    let client = Client::connect(ClientConfig::new([node.address()]).tls(folder.tls("web"))).await.unwrap();
    assert_eq!(recover_group(&client, GroupId(1)).await, Err(RecoverGroupError::OnlyClient));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn groups_can_be_recovered_with_a_cluster_name_and_a_server_name() {
    let (folder, name) = (Folder::new(), "node.example.org");
    folder.create(&["--host", name]);
    let config = NodeConfig::new("127.0.0.1:0").cluster_name("bank").tls(folder.tls(name).server_name(name));
    let node = Node::start(config).await.unwrap();
    timeout(DEADLINE, node.ready()).await.unwrap().unwrap();
    let mut recover = Command::new(env!("CARGO_BIN_EXE_casty-test-command"));
    recover.args(["recover", "--running", &node.address(), "--cluster", "bank", "--server-name", name, "meta"]);
    for (option, file) in [("--ca", "ca.pem"), ("--cert", "node.example.org.pem"), ("--key", "node.example.org.key")] {
        recover.arg(option).arg(folder.file(file));
    }
    let output = tokio::task::spawn_blocking(move || recover.output()).await.unwrap().unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains("needs no recovery"), "{output:?}");
}

#[test]
fn existing_files_are_overwritten_only_with_force() {
    let folder = Folder::new();
    folder.create(&["--host", "a.example.org", "--host", "b.example.org"]);
    let names = ["ca.pem", "ca.key", "a.example.org.pem", "a.example.org.key"];
    let before = names.map(|name| folder.read(name));
    let error = folder.create_fails(&["--host", "a.example.org"]);
    let path = folder.file("a.example.org.pem");
    assert!(error.contains(&format!("cannot write `{}`: the file exists; use --force", path.display())), "{error}");
    assert_eq!(names.map(|name| folder.read(name)), before);
    fs::remove_file(folder.file("ca.key")).unwrap();
    let error = folder.create_fails(&["--host", "c.example.org"]);
    assert!(error.contains("ca.pem`: the file exists"), "a CA without its key is not replaced: {error}");
    assert!(!folder.file("c.example.org.pem").exists());
    folder.create(&["--host", "a.example.org", "--force"]);
    let after = names.map(|name| folder.read(name));
    assert!(before.iter().zip(&after).all(|(before, after)| before != after));
    folder.tls("a.example.org").reload().unwrap();
    let error = folder.tls("b.example.org").reload().unwrap_err().to_string();
    assert!(error.contains("it was not signed by this CA"), "{error}");
}

#[test]
fn errors_name_a_folder_that_cannot_be_created_and_an_invalid_key() {
    let folder = Folder::new();
    fs::create_dir_all(folder.0.parent().unwrap()).unwrap();
    fs::write(&folder.0, "a file").unwrap();
    let error = folder.create_fails(&["--host", "a.example.org"]);
    assert!(error.contains(&format!("cannot write `{}`", folder.0.display())), "{error}");
    fs::remove_file(&folder.0).unwrap();
    fs::create_dir(&folder.0).unwrap();
    fs::write(folder.file("ca.key"), "this was a key").unwrap();
    let error = folder.create_fails(&["--host", "a.example.org"]);
    assert!(error.contains("cannot read the key of the CA") && !error.contains("this was"), "{error}");
}

#[test]
fn invalid_host_names_are_refused_before_any_file_is_written() {
    let folder = Folder::new();
    for host in ["", "two words", "a..example.org", "ä.example.org", "a.example.org,b/c", &"a".repeat(64)] {
        let error = folder.create_fails(&["--host", host]);
        assert!(error.contains("neither a DNS name nor an IP address"), "{host}: {error}");
    }
    assert!(!folder.0.exists());
    folder.create(&["--host", "*.example.org", "--host", &format!("{}.example.org", "a".repeat(60))]);
}

#[cfg(unix)]
#[test]
fn only_the_owner_can_read_keys() {
    use std::os::unix::fs::PermissionsExt;
    use std::path::Path;

    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    let folder = Folder::new();
    folder.create(&["--host", "a.example.org"]);
    for forced in [false, true] {
        if forced {
            let keys = ["ca.key", "a.example.org.key"].map(|name| folder.file(name));
            keys.iter().for_each(|key| fs::set_permissions(key, PermissionsExt::from_mode(0o666)).unwrap());
            folder.create(&["--host", "a.example.org", "--force"]);
        }
        assert_eq!(["ca.key", "a.example.org.key"].map(|name| mode(&folder.file(name))), [0o600; 2], "{forced}");
    }
}
