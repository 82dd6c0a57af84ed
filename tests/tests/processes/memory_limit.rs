//! A node with default settings reads more entities than fit into its process, whose limit the kernel enforces.

use std::env;
use std::ops::Range;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::Output;
use std::time::Duration;

use casty::cluster::{Client, ClientConfig, Tls};
use casty::monitor::{FindingKind, Status};
use casty::prelude::*;
use casty_tests::cluster::{DEADLINE, NEWEST_LEVEL, config, eventually, ready};
use casty_tests::health::finding_about;
use futures_util::{StreamExt, stream};
use metrics_util::debugging::{DebugValue, DebuggingRecorder, Snapshotter};
use rustix::process::{Resource, Rlimit, setrlimit};
use tokio::process::Command;
use tokio::runtime::Builder;
use tokio::sync::Mutex;

use super::alone;

const LIMIT: u64 = 384 << 20;
const DOCUMENTS: usize = 1_200;
const TEXT_BYTES: usize = 50_000;

/// A document takes four times as much memory as casty can see.
const RENDERED_BYTES: usize = 6 * TEXT_BYTES;

/// A session takes a hundred times as much memory as casty can see.
const BUFFER_BYTES: usize = 200_000;
const SESSIONS: usize = 2_500;

const REPLY_BYTES: usize = 1 << 20;
const REPORTS: usize = 250;

/// Locked while the reports are printed.
static PRINTING: Mutex<()> = Mutex::const_new(());

const STEP: &str = "CASTY_TEST_STEP";
const DIRECTORY: &str = "CASTY_TEST_DIRECTORY";

#[persistent(text)]
struct Document {
    text: String,
    rendered: Vec<u8>,
}

#[actor(name = "memory_limit.Document")]
impl Document {
    fn new(_: EntityId) -> Self {
        Self { text: String::new(), rendered: vec![1; RENDERED_BYTES] }
    }

    #[message]
    fn write(&mut self, bytes: usize) {
        self.text = "x".repeat(bytes);
    }

    #[message]
    fn size(&self) -> usize {
        self.text.len() + self.rendered.len()
    }
}

#[persistent(visits)]
struct Session {
    visits: u64,
    buffer: Vec<u8>,
}

#[actor(name = "memory_limit.Session")]
impl Session {
    fn new(_: EntityId) -> Self {
        Self { visits: 0, buffer: vec![1; BUFFER_BYTES] }
    }

    #[message]
    fn visit(&mut self) -> usize {
        self.visits += 1;
        self.buffer.len()
    }
}

#[persistent(printed)]
struct Report {
    printed: u64,
}

#[actor(name = "memory_limit.Report")]
impl Report {
    fn new(_: EntityId) -> Self {
        Self { printed: 0 }
    }

    #[message]
    fn print(&mut self) -> String {
        self.printed += 1;
        "x".repeat(REPLY_BYTES)
    }

    #[message]
    async fn wait(&self) {
        drop(PRINTING.lock().await);
    }
}

async fn run_step(step: &str, directory: &Path) -> Output {
    let mut program = Command::new(env::current_exe().unwrap());
    program.args(["--exact", "memory_limit::a_step_in_a_limited_process", "--nocapture"]);
    program.env(STEP, step).env(DIRECTORY, directory).kill_on_drop(true).output().await.unwrap()
}

#[tokio::test]
async fn a_node_reads_more_entities_than_fit_into_its_memory() {
    let _alone = alone().await;
    let directory = tempfile::tempdir().unwrap();
    for step in ["write", "read"] {
        let output = run_step(step, directory.path()).await;
        assert!(String::from_utf8_lossy(&output.stdout).contains("1 passed"), "{step}: {output:?}");
    }

    let output = run_step("read without a budget", directory.path()).await;
    let has_run_out = String::from_utf8_lossy(&output.stderr).contains("memory allocation of");
    assert!(has_run_out && output.status.signal().is_some(), "the limit is not enforced: {output:?}");
}

#[tokio::test]
async fn a_node_stays_within_a_lowered_limit_with_unstored_buffers_and_a_backup() {
    let _alone = alone().await;
    let directory = tempfile::tempdir().unwrap();
    for step in ["write", "lower the limit"] {
        let output = run_step(step, directory.path()).await;
        assert!(String::from_utf8_lossy(&output.stdout).contains("1 passed"), "{step}: {output:?}");
    }
}

#[tokio::test]
async fn the_status_names_kept_entities_with_unstored_buffers_before_the_memory_runs_out() {
    let _alone = alone().await;
    let directory = tempfile::tempdir().unwrap();
    let output = run_step("keep sessions", directory.path()).await;
    assert!(String::from_utf8_lossy(&output.stdout).contains("1 passed"), "{output:?}");
}

#[tokio::test]
async fn a_node_stays_within_its_limit_although_it_records_large_replies_to_writes() {
    let _alone = alone().await;
    let directory = tempfile::tempdir().unwrap();
    let output = run_step("print reports", directory.path()).await;
    assert!(String::from_utf8_lossy(&output.stdout).contains("1 passed"), "{output:?}");
}

fn set_limit(bytes: u64) {
    setrlimit(Resource::Data, Rlimit { current: Some(bytes), maximum: Some(bytes) }).unwrap();
}

/// The tests above run this in processes of their own.
#[test]
fn a_step_in_a_limited_process() {
    let (Ok(step), Ok(directory)) = (env::var(STEP), env::var(DIRECTORY)) else { return };
    set_limit(if step == "lower the limit" { LIMIT / 2 * 3 } else { LIMIT });
    setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) }).unwrap();

    // This limit counts the whole stack of each thread, and tokio starts more threads on a busy machine.
    let runtime = Builder::new_multi_thread().worker_threads(2).max_blocking_threads(24).enable_all().build().unwrap();
    match step.as_str() {
        "lower the limit" => runtime.block_on(fill_a_lowered_limit(&directory)),
        "keep sessions" => runtime.block_on(keep_sessions(&directory)),
        "print reports" => runtime.block_on(print_reports(&directory)),
        _ => runtime.block_on(call_all_documents(&step, &directory)),
    }
}

async fn start_with_defaults(directory: &str) -> Node {
    let node = Node::start(config(1, 1).data_dir(directory).ask_timeout(DEADLINE)).await.unwrap();
    ready(&node).await;
    node
}

async fn visit(sessions: &Entities<Session>, numbers: Range<usize>) {
    let all = stream::iter(numbers).map(|number| sessions.entity(number.to_string()));
    all.for_each_concurrent(None, async |session| assert_eq!(session.visit().await, Ok(BUFFER_BYTES))).await;
}

async fn fill_a_lowered_limit(directory: &str) {
    let recorder = DebuggingRecorder::new();
    let metrics = recorder.snapshotter();
    recorder.install().unwrap();
    let node = start_with_defaults(directory).await;
    let sessions = node.entities::<Session>("session").start().await.unwrap();

    set_limit(LIMIT);
    eventually(DEADLINE, "the budget follows the limit", || entity_budget(&metrics) == Some(LIMIT - LIMIT / 5)).await;

    visit(&sessions, 0..SESSIONS).await;
    let backups = tempfile::tempdir().unwrap();
    node.backup_cluster(backups.path().join("cluster")).await.unwrap();
    node.backup(backups.path().join("node")).await.unwrap();
    node.shutdown().await;
}

fn entity_budget(metrics: &Snapshotter) -> Option<u64> {
    let mut all = metrics.snapshot().into_vec().into_iter();
    match all.find(|(key, ..)| key.key().name() == "casty_entities_memory_budget_bytes")? {
        (.., DebugValue::Gauge(bytes)) => Some(bytes.into_inner() as u64),
        _ => None,
    }
}

async fn keep_sessions(directory: &str) {
    let node = start_with_defaults(directory).await;
    let sessions = node.entities::<Session>("session").passivate_after(Duration::MAX).start().await.unwrap();

    let mut kept = 0;
    while data_bytes() < LIMIT / 8 * 7 {
        visit(&sessions, kept..kept + 20).await;
        kept += 20;
    }
    finding_about(&node, Status::Degraded, FindingKind::EntitiesOverBudget, &["192 MiB", "`session`"]).await;
    node.shutdown().await;
}

async fn print_reports(directory: &str) {
    let node = start_with_defaults(directory).await;
    eventually(DEADLINE, "the level has risen", || node.level() == NEWEST_LEVEL).await;
    let own = node.entities::<Report>("report").shards(1).start().await.unwrap();
    let settings = ClientConfig::new([node.address()]).tls(Tls::insecure());
    let client = Client::connect(settings).await.unwrap();
    let remote = client.entities::<Report>("report").await.unwrap();

    for reports in [remote, own] {
        // A slow call in the same shard keeps the session open, and its floor below all the writes.
        let printing = PRINTING.lock().await;
        let slow = async { reports.entity("slow").wait().timeout(3 * DEADLINE).await.unwrap() };
        let burst = async {
            let all = stream::iter(0..REPORTS).map(|number| reports.entity(number.to_string()));
            let print = async |report: EntityRef<Report>| report.print().timeout(3 * DEADLINE).await.unwrap().len();
            all.for_each_concurrent(None, async |report| assert_eq!(print(report).await, REPLY_BYTES)).await;
            drop(printing);
        };
        tokio::join!(biased; slow, burst);
    }
    client.shutdown().await;
    node.shutdown().await;
}

/// Returns the memory that counts against the limit.
fn data_bytes() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let value = status.lines().find_map(|line| line.strip_prefix("VmData:")).unwrap();
    value.split_whitespace().next().unwrap().parse::<u64>().unwrap() << 10
}

async fn call_all_documents(step: &str, directory: &str) {
    let mut config = config(1, 1).data_dir(directory).memory_budget(16 << 20).ask_timeout(DEADLINE);
    if step == "read without a budget" {
        config = config.entity_memory_budget(u64::MAX);
    }
    let node = Node::start(config).await.unwrap();
    ready(&node).await;
    let documents = node.entities::<Document>("document").start().await.unwrap();

    let all = stream::iter(0..DOCUMENTS).map(|number| documents.entity(number.to_string()));
    if step == "write" {
        all.for_each_concurrent(8, async |document| document.write(TEXT_BYTES).await.unwrap()).await;
    } else {
        let read = async |document: EntityRef<Document>| {
            assert_eq!(document.size().await, Ok(TEXT_BYTES + RENDERED_BYTES));
        };
        all.for_each_concurrent(None, read).await;
    }
    node.shutdown().await;
}
