//! A node with default settings reads more entities than fit into its process, whose limit the kernel enforces.

use std::env;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::Output;

use casty::prelude::*;
use casty_tests::cluster::{DEADLINE, config, ready};
use futures_util::{StreamExt, stream};
use rustix::process::{Resource, Rlimit, setrlimit};
use tokio::process::Command;
use tokio::runtime::Builder;

use super::alone;

const LIMIT: u64 = 384 << 20;
const DOCUMENTS: usize = 1_200;
const TEXT_BYTES: usize = 50_000;

/// A document takes four times as much memory as casty can see.
const RENDERED_BYTES: usize = 6 * TEXT_BYTES;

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

/// The test above runs this in processes of their own.
#[test]
fn a_step_in_a_limited_process() {
    let (Ok(step), Ok(directory)) = (env::var(STEP), env::var(DIRECTORY)) else { return };
    setrlimit(Resource::Data, Rlimit { current: Some(LIMIT), maximum: Some(LIMIT) }).unwrap();
    setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) }).unwrap();

    // This limit counts the whole stack of each thread, and tokio starts more threads on a busy machine.
    let runtime = Builder::new_multi_thread().worker_threads(2).max_blocking_threads(24).enable_all().build().unwrap();
    runtime.block_on(call_all_documents(&step, &directory));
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
