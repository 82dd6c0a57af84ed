//! Outcomes stay for their `keep`. If space runs short, the largest flow loses its oldest ones, and casty says so.

use casty::durable::OutcomeError;
use casty::monitor::{FindingKind, Status};
use casty_tests::cluster::{Cluster, DEADLINE};
use casty_tests::health::assert_is_about;

use super::*;

#[persistent]
#[derive(Default)]
struct Office {
    is_open: bool,
}

#[actor(name = "runs.Office", messages = "runs.office")]
impl Office {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[flow(keep = "10m")]
    async fn open(flow: &mut Run<'_, Self>) {
        flow.with("open", |office, _| office.is_open = true).await;
    }

    #[flow(keep = "1h")]
    async fn print(flow: &mut Run<'_, Self>) -> Result<String, ()> {
        Ok("x".repeat(flow.with("measure", |_, _| 1_000_000).await))
    }
}

/// Ends one small run, and then this many runs whose outcomes have a megabyte each.
async fn fill(offices: &Entities<Office>, megabytes: usize) -> (RunId<Open>, Vec<RunId<Print>>) {
    let small = offices.entity("a").open().await.unwrap();
    offices.outcome("a", small).await.unwrap().unwrap();

    let mut large = Vec::new();
    for _ in 0..megabytes {
        let run = offices.entity("a").print().await.unwrap();
        offices.outcome("a", run).await.unwrap().unwrap().unwrap();
        large.push(run);
    }
    (small, large)
}

/// Ends small runs until an outcome is dropped, and checks that its error and the health say so.
async fn expect_drop(offices: &Entities<Office>, run: RunId<Print>, node: &Node, status: Status, cause: &str) {
    let dropped = async {
        loop {
            offices.entity("c").open().await.unwrap();
            match offices.outcome("a", run).await {
                Ok(_) => sleep(SECOND / 5).await,
                Err(error) => return error,
            }
        }
    };
    let error = timeout(DEADLINE, dropped).await.unwrap();
    assert!(matches!(error, OutcomeError::Unknown { .. }) && error.to_string().contains("has dropped"), "{error}");

    let health = node.monitor().cluster().await.health.clone();
    let lost = health.findings.iter().find(|it| it.kind == FindingKind::OutcomesLost && it.status == status);
    assert_is_about(lost.expect("a finding"), FindingKind::OutcomesLost, &["`runs.office::Print` of `office`", cause]);
}

#[tokio::test]
async fn a_disk_keeps_all_outcomes_for_their_time() {
    let cluster = TestCluster::start().await;
    let offices = cluster.entities::<Office>("office").await;
    let (small, large) = fill(&offices, 70).await;

    cluster.advance(MINUTE).await;
    assert_eq!(offices.outcome("a", small).await, Ok(Ok(())));
    assert_eq!(offices.runs::<Print>().all().await.unwrap().len(), large.len());
}

#[tokio::test(start_paused = true)]
async fn without_a_disk_the_largest_flow_loses_its_oldest_outcomes() {
    let cluster = Cluster::start_paused(1, |config| config.groups(1)).await;
    let offices = cluster.entities::<Office>("office").await.remove(0);
    let (small, large) = fill(&offices, 70).await;

    expect_drop(&offices, large[0], cluster.node(0), Status::Ok, "a node has no disk").await;
    assert_eq!(offices.outcome("a", small).await, Ok(Ok(())));
    assert!(offices.outcome("a", large[15]).await.is_ok());
    assert!(!offices.outcome("b", small).await.unwrap_err().to_string().contains("has dropped"));
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn outcomes_give_way_when_the_disk_of_a_follower_runs_short() {
    use casty_tests::cluster::{Folders, steady};
    use casty_tests::processes::Disk;
    use casty_tests::skips::skipped;

    let folders = Folders::new(2);
    let mount = |number| Disk::mount(folders.path(number).to_owned(), 256 << 20);
    let disks = match (0..2).map(mount).collect::<Result<Vec<_>, _>>() {
        Ok(disks) => disks,
        Err(error) => return skipped("outcomes on a short disk", &error.to_string()),
    };
    let cluster = Cluster::start_in_with(&folders, |config| steady(config).groups(1)).await;
    let offices = cluster.entities::<Office>("office").await.remove(0);
    cluster.replicated(2).await;
    let follower = 1 - cluster.leader_of(casty::cluster::GroupId(1), 0).await;
    let (small, large) = fill(&offices, 10).await;

    std::fs::write(disks[follower].path().join("other"), vec![0; 128 << 20]).unwrap();
    expect_drop(&offices, large[0], cluster.node(follower), Status::Degraded, "a disk is short of space").await;
    assert_eq!(offices.outcome("a", small).await, Ok(Ok(())));
    assert!(offices.outcome("a", large[9]).await.is_ok());
}
