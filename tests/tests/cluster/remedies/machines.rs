//! State machines that programs no longer start.

use casty::GroupId;
use casty::admin::{Recover, RecoverGroupError, inspect};
use casty::monitor::{Finding, FindingKind, MonitorError, Status};
use casty_tests::bank::*;
use casty_tests::cluster::{Cluster, DEADLINE, Folders, config, eventually, node, ready};
use casty_tests::fixtures::unpack;
use casty_tests::health::{all_is_well, finding_about, health_with};

use super::{add, patient};
use crate::machines::store::{Names, names, put};

#[tokio::test(start_paused = true)]
async fn the_first_node_with_a_new_machine_asks_for_the_next_one() {
    let cluster = Cluster::start_paused(3, |config| config).await;
    cluster.node(0).monitor().set_ready(false);
    let others = async {
        let asks = |finding: &Finding| {
            finding.kind == FindingKind::NodeStarting
                && finding.remedy.contains("state machine `names`; deploy the next node")
        };
        health_with(cluster.node(1), |health| health.findings.iter().any(asks)).await;
        assert!(cluster.node(1).monitor().can_stop("node-2").await.unwrap().allowed);
        names(&cluster, &[1, 2]).await
    };
    tokio::join!(names(&cluster, &[0]), others);
    cluster.node(0).monitor().set_ready(true);
    all_is_well(cluster.node(1)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_machine_is_retired_node_by_node_and_then_removed() {
    let folders = Folders::new(3);
    let mut cluster = Cluster::start_in(&folders).await;
    assert_eq!(put(&names(&cluster, &[0, 1, 2]).await[0], "ann").await, Ok(1));
    all_is_well(cluster.node(0)).await;

    let steps = [
        (Status::Degraded, FindingKind::MachineNotStarted, "node-1"),
        (Status::Unavailable, FindingKind::MachineNotStarted, "node-1 and node-2"),
        (Status::Degraded, FindingKind::MachineUnused, "`names`"),
    ];
    for (number, (status, kind, subject)) in steps.into_iter().enumerate() {
        let refused = cluster.node(0).monitor().remove_machine("names").await;
        assert!(matches!(&refused, Err(MonitorError::Refused(why)) if why.contains("may still use it")), "{refused:?}");
        cluster.take(number).shutdown().await;
        cluster.start_again(&folders, [number]).await;
        let found = finding_about(cluster.node(0), status, kind, &[subject, "`names`"]).await;
        assert!(found.remedy.contains("`casty remove-machine names`"), "{found:?}");
    }
    cluster.node(0).monitor().remove_machine("names").await.unwrap();
    assert!(!format!("{:?}", cluster.node(0).monitor().cluster().await.health).contains("names"));
    for (_, node) in cluster.live() {
        all_is_well(node).await;
    }
    assert!(matches!(cluster.node(0).monitor().remove_machine("names").await, Err(MonitorError::NotFound(_))));

    assert_eq!(put(&names(&cluster, &[0, 1, 2]).await[0], "bob").await, Ok(1), "the machine is a new one");
    cluster.stop().await;
    let groups: Vec<_> = inspect(folders.path(1)).unwrap().groups.iter().map(|it| it.group.0).collect();
    assert_eq!(groups, [0, 1, 2, 3, 5], "the state of group 4 is deleted");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_machine_that_no_program_starts_prevents_no_backup_and_keeps_its_state() {
    let folders = Folders::new(1);
    let others = Folders::new(2);
    let mut cluster = Cluster::start_in(&folders).await;
    assert_eq!(put(&names(&cluster, &[0]).await[0], "ann").await, Ok(1));
    cluster.stop().await;
    cluster.start_again(&folders, [0]).await;
    let accounts = cluster.entities::<Account>("account").await.remove(0);
    accounts.ask("alice", Deposit { amount: 5 }).await.unwrap();
    finding_about(cluster.node(0), Status::Degraded, FindingKind::MachineUnused, &["`names`"]).await;

    let (backup, compacted) =
        tokio::join!(cluster.node(0).backup_cluster(others.path(0)), cluster.node(0).compact_logs());
    assert_eq!((backup.as_ref().unwrap().groups, compacted), (4, Ok(())));
    assert_eq!(backup.as_ref().unwrap().machines_left_out, ["names"]);
    assert_eq!(inspect(others.path(0)).unwrap().backup, backup.ok());
    assert_eq!(put(&names(&cluster, &[0]).await[0], "bob").await, Ok(2));
    all_is_well(cluster.node(0)).await;

    let recovery = Recover::new([others.path(0).to_owned()], others.path(1)).await.unwrap().to_string();
    assert!(recovery.contains(r#"the state machine "names" is in no file"#), "{recovery}");
    let restored = node(config(1, 1).data_dir(others.path(1))).await;
    eventually(DEADLINE, "the restored node is ready", || restored.is_serving()).await;
    let accounts = restored.entities::<Account>("account").start().await.unwrap();
    assert_eq!(accounts.ask("alice", GetBalance).await, Ok(5));
    let empty = restored.replicate("names", Names::default()).await.unwrap();
    assert_eq!(put(&empty, "cid").await, Ok(1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recovery_leaves_a_machine_alone_whose_replicas_are_only_closed() {
    let folders = Folders::new(3);
    let mut cluster = Cluster::start_in(&folders).await;
    let machines = names(&cluster, &[0, 1, 2]).await;
    cluster.take(2).shutdown().await;
    assert_eq!(put(&machines[0], "ann").await, Ok(1));
    drop(machines);
    cluster.stop().await;
    cluster.start_again(&folders, 0..3).await;
    let others = async {
        let group = GroupId(4);
        eventually(DEADLINE, "the outdated replica is open", || cluster.statuses().contains_key(&(2, group))).await;
        assert_eq!(cluster.node(2).recover_group(group).await, Err(RecoverGroupError::NoReplica { group }));
        names(&cluster, &[0, 1]).await
    };
    let (machines, _others) = tokio::join!(names(&cluster, &[2]), others);
    assert_eq!(put(&machines[0], "bob").await, Ok(2));
}

#[tokio::test(start_paused = true)]
async fn a_machine_with_too_few_voters_is_named_and_not_removed_while_they_are_cut_off() {
    let mut cluster = Cluster::start_paused(3, patient).await;
    let machines = names(&cluster, &[0, 1]).await;
    for number in [4, 5] {
        add(&mut cluster, number, |config| config).await;
    }
    let asked = cluster.node(2);
    let has_five_votes = || asked.placements().first().is_some_and(|meta| meta.settled && meta.replicas.len() == 5);
    eventually(DEADLINE, "the meta group has a majority without the first two nodes", has_five_votes).await;
    finding_about(asked, Status::Degraded, FindingKind::MachineNotStarted, &["`names`", " and "]).await;

    for inside in 0..2 {
        for outside in 2..5 {
            cluster.network.cut(inside, &cluster.node(outside).address());
            cluster.network.cut(outside, &cluster.node(inside).address());
        }
    }
    finding_about(asked, Status::Degraded, FindingKind::NodeUnreachable, &[" and "]).await;
    let refused = asked.monitor().remove_machine("names").await;
    assert!(matches!(&refused, Err(MonitorError::Refused(why)) if why.contains("may still run it")), "{refused:?}");
    cluster.network.heal();
    names(&cluster, &[2, 3, 4]).await;
    all_is_well(asked).await;
    assert_eq!(put(&machines[0], "ann").await, Ok(1));
}

#[tokio::test(start_paused = true)]
async fn a_machine_whose_replicas_have_ended_with_their_nodes_is_removed() {
    let mut cluster = Cluster::start_paused(3, patient).await;
    names(&cluster, &[0, 1, 2]).await;
    for number in 0..3 {
        cluster.crash(number);
        let new = add(&mut cluster, number + 1, |config| config).await;
        ready(cluster.node(new)).await;
    }
    finding_about(cluster.node(3), Status::Degraded, FindingKind::MachineUnused, &["`names`"]).await;
    cluster.node(3).monitor().remove_machine("names").await.unwrap();
    all_is_well(cluster.node(3)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_that_removes_a_machine_is_read() {
    let folders = Folders::new(1);
    unpack("3e5f8880/machines.redb", &folders.path(0).join("casty.redb"));
    let cluster = Cluster::start_in(&folders).await;
    all_is_well(cluster.node(0)).await;
    assert_eq!(put(&names(&cluster, &[0]).await[0], "bob").await, Ok(1));
    let groups: Vec<_> = cluster.node(0).placements().iter().map(|it| it.group.0).collect();
    assert_eq!(groups, [0, 1, 2, 3, 5], "the removed machine had group 4");
}
