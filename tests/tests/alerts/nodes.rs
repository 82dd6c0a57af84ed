//! Nodes that die.

use serde_json::json;

use crate::alert::Alert;
use crate::process::Process;
use crate::scrape::Targets;

const UNREACHABLE: &str = r#"casty_nodes{state="unreachable"}"#;
const LOSSES: &str = "casty_losses_tolerated";
const LEADERLESS: &str = "casty_groups_without_leader";

#[tokio::test]
async fn a_node_dies_and_is_removed_and_then_the_others_die() {
    let mut nodes = Process::three().await;
    let all_reached = nodes.showing(UNREACHABLE, &[0, 0, 0]).await;
    let one_to_spare = nodes.showing(LOSSES, &[1, 1, 1]).await;
    nodes[2].kill();
    let one_down = nodes.showing(UNREACHABLE, &[1, 1]).await;
    assert_eq!(one_down.values("up"), [1.0, 1.0, 0.0]);
    Alert::named("CastyNodeDown").fires_between(&all_reached, &one_down);
    Alert::named("CastyNodeUnreachable").fires_between(&all_reached, &one_down);
    Alert::named("CastyNoLossTolerated").fires_between(&one_to_spare, &nodes.showing(LOSSES, &[0, 0]).await);

    assert_eq!(one_down.sum("casty_nodes"), one_down.sum("casty_nodes_expected"));
    nodes[0].order("remove", json!({ "node": "node-3" })).await;
    let removed = nodes.scrape_with("casty_nodes", |scrape| scrape.sum("casty_nodes") == 4.0).await;
    assert_eq!(removed.values("casty_nodes_expected"), [3.0, 3.0]);
    Alert::named("CastyTooFewNodes").fires_between(&one_down, &removed);

    nodes.iter_mut().for_each(Process::kill);
    Alert::named("CastyClusterDown").fires_between(&one_down, &nodes.showing("up", &[0, 0, 0]).await);
}

/// Kills all nodes but the one that has this role in most groups.
async fn lose_majority(role: &str) {
    let mut nodes = Process::three().await;
    let good = nodes.showing(LEADERLESS, &[0, 0, 0]).await;
    let groups = good.values(&format!(r#"casty_groups{{role="{role}"}}"#));
    let last = (0..3).max_by_key(|node| groups[*node] as u32).unwrap();
    for other in (0..3).filter(|node| *node != last) {
        nodes[other].kill();
    }
    Alert::named("CastyGroupWithoutLeader").fires_between(&good, &nodes.showing(LEADERLESS, &[2]).await);
}

#[tokio::test]
async fn only_a_leader_is_left() {
    lose_majority("leader").await;
}

#[tokio::test]
async fn only_a_follower_is_left() {
    lose_majority("follower").await;
}
