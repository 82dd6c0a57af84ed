//! Starts a PostgreSQL server for a test, if PostgreSQL is installed.

use std::env;
use std::fs;
use std::net::Ipv4Addr;
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::OnceLock;

use casty_launcher::free_ports;
use tempfile::{NamedTempFile, TempDir};

use crate::skips::lacks;

/// The folder into which Debian's packages install PostgreSQL, by version.
const DEBIAN: &str = "/usr/lib/postgresql";

/// The user `nobody`. The server refuses to run as root.
const NOBODY: u32 = 65_534;

/// A server in a temporary folder, which clients reach through a socket in that folder. It stops when this value is dropped.
#[derive(Debug)]
pub struct Postgres {
    programs: PathBuf,
    folder: TempDir,
    /// The port for clients with TLS.
    port: Option<u16>,
}

/// A file with its content, or a folder, relative to the folder of a server.
struct Entry {
    path: PathBuf,
    content: Option<Vec<u8>>,
}

impl Postgres {
    /// Starts a server with an empty database. If PostgreSQL is not installed, [reports that](lacks) and returns `None`.
    pub fn start() -> Option<Self> {
        let server = Self::set_up()?;
        server.go_on();
        Some(server)
    }

    /// Starts a server that also listens at a port of 127.0.0.1, for clients with TLS only, with this certificate.
    pub fn start_with_tls(certificate: &str, key: &str) -> Option<Self> {
        let mut server = Self::set_up()?;
        let data = PathBuf::from(server.data());
        server.write(&data.join("server.crt"), certificate);
        server.write(&data.join("server.key"), key);
        server.write(&data.join("postgresql.auto.conf"), "ssl = on\n");
        server.write(&data.join("pg_hba.conf"), "local all all trust\nhostssl all all 127.0.0.1/32 trust\n");
        let [port] = free_ports(Ipv4Addr::LOCALHOST).expect("some port is free");
        server.port = Some(port);
        server.go_on();
        Some(server)
    }

    /// Creates a server that does not run yet.
    fn set_up() -> Option<Self> {
        let Some(programs) = programs() else {
            lacks("PostgreSQL", ".ci/postgres");
            return None;
        };
        let server = Self::empty(programs);

        // `initdb` takes more CPU time than most tests, so it runs once in each process.
        static INITIAL_FILES: OnceLock<Vec<Entry>> = OnceLock::new();
        for entry in INITIAL_FILES.get_or_init(|| Self::empty(server.programs.clone()).initialize()) {
            let path = server.folder().join(&entry.path);
            match &entry.content {
                Some(content) => server.write(&path, content),
                None => {
                    fs::create_dir(&path).expect("a folder is created");
                    give_to_server(&path, 0o700);
                }
            }
        }
        Some(server)
    }

    /// Creates a folder without data.
    fn empty(programs: PathBuf) -> Self {
        let folder = TempDir::new().expect("a folder");
        give_to_server(folder.path(), 0o700);
        Self { programs, folder, port: None }
    }

    /// Runs `initdb`, and returns what it has created. Each folder comes before its entries.
    fn initialize(self) -> Vec<Entry> {
        self.run(
            "initdb",
            &["-U", "casty", "-A", "trust", "-E", "UTF8", "--locale=C", "--no-sync", "-D", &self.data()],
        );

        let mut entries = Vec::new();
        let mut unread = vec![PathBuf::from("data")];
        while let Some(path) = unread.pop() {
            let source = self.folder().join(&path);
            if source.is_dir() {
                for child in fs::read_dir(source).expect("a folder is read") {
                    unread.push(path.join(child.expect("a folder is read").file_name()));
                }
                entries.push(Entry { path, content: None });
            } else {
                entries.push(Entry { path, content: Some(fs::read(source).expect("a file is read")) });
            }
        }
        entries
    }

    /// Returns the connection settings for clients that use the socket.
    pub fn settings(&self) -> String {
        settings(self.folder.path())
    }

    /// Returns the connection settings for clients that use the port.
    pub fn settings_of_port(&self) -> String {
        format!("host=127.0.0.1 port={} user=casty dbname=postgres", self.port())
    }

    /// Returns the folder that contains the socket.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Returns the port for clients with TLS.
    pub fn port(&self) -> u16 {
        self.port.unwrap_or_default()
    }

    /// Writes a file into the [folder](Self::folder), which the server and `psql` can read.
    pub fn file(&self, name: &str, text: &str) {
        self.write(&self.folder().join(name), text);
    }

    /// Returns whether `psql` can log in with this connection string alone.
    pub fn admits_psql(&self, settings: &str) -> bool {
        let mut psql = self.command("psql", &["--no-psqlrc", "--no-password", "--command=SELECT", settings]);
        psql.env_clear().env("HOME", self.folder()).output().expect("a program runs").status.success()
    }

    /// Gives a script to `psql` as its input. Returns the rows that it prints, or its messages if it fails.
    pub fn psql(&self, script: &str) -> Result<String, String> {
        let input = NamedTempFile::new().expect("a file");
        fs::write(&input, script).expect("a file is written");
        let settings = format!("{} port={} client_encoding=UTF8", self.settings(), self.port.unwrap_or(5_432));
        let mut psql = self.command("psql", &["--no-psqlrc", "--quiet", "--no-align", "--tuples-only", &settings]);
        let output = psql.stdin(input.into_file()).output().expect("a program runs");
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
    }

    /// Stops the server. The mode `fast` aborts open transactions, and `immediate` is like a crash.
    pub fn stop(&self, mode: &str) {
        self.run("pg_ctl", &["-D", &self.data(), "-m", mode, "-w", "stop"]);
    }

    /// Starts the stopped server, and waits until it answers.
    pub fn go_on(&self) {
        let folder = self.folder.path().display();
        let reached = match self.port {
            Some(port) => format!("-c listen_addresses=127.0.0.1 -c port={port}"),
            None => "-c listen_addresses=".to_owned(),
        };
        let options = format!("{reached} -c unix_socket_directories={folder} -c shared_buffers=16MB");
        let log = format!("{folder}/log");
        self.run("pg_ctl", &["-D", &self.data(), "-l", &log, "-o", &options, "-w", "start"]);
    }

    /// Restarts the server as a standby, or as the primary again.
    pub fn restart_as_standby(&self, standby: bool) {
        self.stop("fast");
        let signal = PathBuf::from(self.data()).join("standby.signal");
        if standby {
            self.write(&signal, "");
        } else {
            fs::remove_file(signal).expect("a file is removed");
        }
        self.go_on();
    }

    fn data(&self) -> String {
        self.folder.path().join("data").display().to_string()
    }

    /// Writes a file that only the server can read.
    fn write(&self, file: &Path, content: impl AsRef<[u8]>) {
        fs::write(file, content).expect("a file is written");
        give_to_server(file, 0o600);
    }

    fn run(&self, program: &str, arguments: &[&str]) {
        let Output { status, stdout, stderr } = self.command(program, arguments).output().expect("a program runs");
        let output = [stdout, stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).join("\n");
        let log = fs::read_to_string(self.folder.path().join("log")).unwrap_or_default();
        assert!(status.success(), "{program} {arguments:?}: {output}\n{log}");
    }

    fn command(&self, program: &str, arguments: &[&str]) -> Command {
        let mut command = Command::new(self.programs.join(program));
        command.args(arguments).current_dir(self.folder.path());
        if is_root() {
            command.uid(NOBODY).gid(NOBODY);
        }
        command
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        // The server may be stopped already.
        let _ = self.command("pg_ctl", &["-D", &self.data(), "-m", "immediate", "-w", "stop"]).output();
    }
}

/// Returns the connection settings for the server whose socket is in this folder.
pub fn settings(folder: &Path) -> String {
    format!("host={} user=casty dbname=postgres", folder.display())
}

/// Returns the folder with the server's programs.
fn programs() -> Option<PathBuf> {
    let has = |folder: &PathBuf| ["initdb", "pg_ctl", "postgres"].iter().all(|name| folder.join(name).exists());
    let path = env::var_os("PATH").unwrap_or_default();
    let versions = fs::read_dir(DEBIAN).into_iter().flatten().flatten().map(|version| version.path().join("bin"));
    let mut versions: Vec<_> = versions.collect();
    versions.sort();
    versions.into_iter().rev().chain(env::split_paths(&path)).find(has)
}

/// Makes the server's user the owner of a file or folder, with these permissions.
fn give_to_server(path: &Path, mode: u32) {
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).expect("the permissions are changed");
    if is_root() {
        chown(path, Some(NOBODY), Some(NOBODY)).expect("the owner is changed");
    }
}

/// Returns whether this process runs as root, so that the server needs another user.
fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}
