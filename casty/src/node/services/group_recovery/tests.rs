use tokio::task::JoinHandle;

use super::*;
use crate::net::wire::Kind;
use crate::node::rig::Rig;

fn recover(rig: &Rig, group: GroupId) -> JoinHandle<Result<GroupRecovery, RecoverGroupError>> {
    let polls = Polls::new(rig.core.clone(), rig.entity_types.clone(), rig.replicas.clone());
    let recoveries = Recoveries::new(rig.core.clone(), rig.proposals.clone(), rig.replicas.clone(), polls);
    tokio::spawn(async move { recoveries.recover(group).await })
}

async fn survey(rig: &mut Rig) -> u64 {
    match rig.sent(Kind::NODE).await {
        ControlMessage::DescribeReplica { id, group: GroupId::META } => id,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn the_node_with_the_most_recent_replica_takes_over_without_the_unreachable_voters() {
    let mut rig = Rig::new(&["a", "b", "c"]).await;
    let voters: BTreeSet<_> = rig.core.topology().unwrap().nodes().keys().copied().collect();
    let recovered = recover(&rig, GroupId::META);
    let id = survey(&mut rig).await;
    let replica = ReplicaReport { open: true, last: Some((2, 9)), voters: vec![voters] };
    rig.core.calls().answered(rig.b(), id, RecoveryAnswer::Replica(replica));

    let ControlMessage::TakeOver { id, gone, .. } = rig.sent(Kind::NODE).await else { panic!("another message") };
    let gone: Vec<_> = gone.into_iter().map(|node| rig.core.name_of(node).unwrap()).collect();
    assert_eq!(gone, ["c".into()]);
    rig.core.calls().answered(rig.b(), id, RecoveryAnswer::TookOver(Err("its disk is full".to_owned())));
    assert_eq!(recovered.await.unwrap(), Err(interrupted(GroupId::META, "its disk is full")));
}

#[tokio::test(start_paused = true)]
async fn a_member_that_does_not_describe_its_replica_is_not_given_up() {
    let mut rig = Rig::new(&["a", "b", "c"]).await;
    let recovered = recover(&rig, GroupId::META);
    survey(&mut rig).await;
    assert_eq!(recovered.await.unwrap(), Err(RecoverGroupError::Silent { node: "b".into() }));
}

#[tokio::test(start_paused = true)]
async fn other_groups_wait_for_the_meta_group() {
    let rig = Rig::new(&["a", "b", "c"]).await;
    assert_eq!(recover(&rig, GroupId(1)).await.unwrap(), Err(RecoverGroupError::NoMeta));
}
