//! The shop as systemd sees it: its messages, its watchdog, the priorities in its journal, and SIGHUP.

use std::io::{self, Write};
use std::os::fd::OwnedFd;
use std::path::Path;

use casty_launcher::{Lines, Signal};
use tokio::net::UnixDatagram;

use crate::client::{call, eventually};
use crate::process::{Process, output_of, shop};

/// The variable that sends the messages of a process to [`listen`].
pub(crate) const NOTIFY: (&str, &str) = ("NOTIFY_SOCKET", "systemd");

/// Collects the assignments that the processes in this folder send to systemd.
pub(crate) fn listen(folder: &Path) -> Lines {
    let socket = UnixDatagram::bind(folder.join(NOTIFY.1)).unwrap();
    let (reader, mut writer) = io::pipe().unwrap();
    tokio::spawn(async move {
        let mut message = [0; 4096];
        while let Ok(length) = socket.recv(&mut message).await {
            writer.write_all(&message[..length]).unwrap();
        }
    });
    Lines::of(reader)
}

fn count(systemd: &Lines, assignment: &str) -> usize {
    systemd.all().iter().filter(|line| *line == assignment).count()
}

#[tokio::test]
async fn a_node_without_its_peers_says_what_it_waits_for_and_sends_heartbeats() {
    let folder = tempfile::tempdir().unwrap();
    let systemd = listen(folder.path());
    let _node = Process::start(folder.path(), 0, &[], &[NOTIFY, ("WATCHDOG_USEC", "400000")]).await;
    systemd.after("STATUS=Waiting for enough nodes").await;
    let before = count(&systemd, "WATCHDOG=1");
    eventually(async || (count(&systemd, "WATCHDOG=1") >= before + 3).then_some(())).await;
    assert_eq!(count(&systemd, "READY=1"), 0);
}

#[tokio::test]
async fn a_service_answers_after_sighup() {
    let folder = tempfile::tempdir().unwrap();
    let systemd = listen(folder.path());
    let alone = [NOTIFY, ("CASTY_EXPECTED_SIZE", "1"), ("CASTY_SEEDS", "")];
    let mut node = Process::start(folder.path(), 0, &[], &alone).await;
    let api = node.ready().await;
    node.signal(Signal::HUP);
    node.log.after("the node ignores SIGHUP").await;
    call(api, "GET /show/hamlet/seats", &[], "").await.ok();

    // If SIGHUP had counted as a first signal, the exit code would be 1.
    node.signal(Signal::TERM);
    assert_eq!(node.exit_code().await, Some(0));
    systemd.after("STATUS=Shutting down").await;
    assert_eq!(count(&systemd, "WATCHDOG=1"), 0, "this unit has no watchdog");
}

#[tokio::test]
async fn systemd_gets_all_mistakes_of_the_settings_on_one_line() {
    let folder = tempfile::tempdir().unwrap();
    let systemd = listen(folder.path());
    let settings = [NOTIFY, ("CASTY_REMOVE_AFTER", "600"), ("CASTY_HTTP_BACKUP_KEEP", "all")];
    let mut command = shop();
    command.arg("node").envs(settings).current_dir(&folder);
    output_of(command).await;
    let status = systemd.after("STATUS=Failed: ").await;
    assert!(status.contains("CASTY_REMOVE_AFTER") && status.contains("CASTY_HTTP_BACKUP_KEEP"), "{status}");
}

/// Returns the output of a node that starts, warns and fails. `JOURNAL_STREAM` names its stderr, or else another stream.
async fn output_of_a_failed_start(stderr_is_journal: bool) -> Vec<String> {
    let folder = tempfile::tempdir().unwrap();
    let (journal, stderr) = std::os::unix::net::UnixStream::pair().unwrap();
    let stream = rustix::fs::fstat(&stderr).unwrap();
    let inode = if stderr_is_journal { stream.st_ino } else { stream.st_ino + 1 };
    let mut command = shop();
    command.arg("node").current_dir(&folder).stderr(OwnedFd::from(stderr));
    command.env("JOURNAL_STREAM", format!("{}:{inode}", stream.st_dev));
    // Nobody listens at the socket, which causes the warning. The missing file fails the setup.
    command.envs([NOTIFY, ("CASTY_SHOP_TOKENS_FILE", "missing")]);
    command.envs([("CASTY_BIND", "127.0.0.1:0"), ("CASTY_TLS_INSECURE", "true")]);
    let _node = casty_launcher::Process::start(&mut command).unwrap();
    let output = Lines::of(journal);
    output.after("error: ").await;
    output.all()
}

#[tokio::test]
async fn lines_have_priorities_only_in_the_journal() {
    let journal = output_of_a_failed_start(true).await;
    for (level, prefix) in [(" INFO ", "<6>"), (" WARN ", "<4>"), ("error: ", "<3>")] {
        let line = journal.iter().find(|line| line.contains(level)).expect(level);
        assert!(line.starts_with(prefix), "{line}");
    }
    let redirected = output_of_a_failed_start(false).await;
    assert!(!redirected.iter().any(|line| line.starts_with('<')), "{redirected:?}");
}
