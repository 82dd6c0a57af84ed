//! Commands with several addresses.

use std::net::TcpListener;

use serde_json::json;

use crate::fixtures::{report, with};
use crate::mock::{Mock, Ran, ok, recorded};

const PROBE: &str = "GET /api/v1/cluster";

fn run(nodes: [&Mock; 2], arguments: &[&str]) -> Ran {
    let urls = format!("{}, {},", nodes[0].url, nodes[1].url);
    nodes[0].command(arguments).env("CASTY_URL", urls).output().unwrap().into()
}

#[test]
fn a_change_passes_nodes_that_are_paused_dead_or_cut_off() {
    let paused = TcpListener::bind("127.0.0.1:0").unwrap();
    let dead = Mock::new([String::new()]);
    let cut_off = Mock::new([ok(with(report(3), [("/health/status", json!("unknown"))]))]);
    let healthy = Mock::new([ok(report(3)), recorded("remove-machine")]);
    let others = format!("{},{},{}", paused.local_addr().unwrap(), dead.url, cut_off.url);
    let ran = healthy.run(&["remove-machine", "a", "--timeout", "1h", "--url", &others, "--url", &healthy.url]);
    assert_eq!(ran.code, 0, "{ran:?}");
    assert_eq!([dead.requests(), cut_off.requests()], [[PROBE]; 2]);
    assert_eq!(healthy.requests(), [PROBE, r#"POST /api/v1/remove-machine {"name":"a"}"#]);

    assert!(run([&dead, &cut_off], &["status"]).out.starts_with("shop: unknown"));
    let other = Mock::new([String::new()]);
    let ran = run([&dead, &other], &["status"]);
    assert!(ran.code == 4 && ran.err.contains(&dead.url) && ran.err.contains(&other.url), "{ran:?}");
}

#[test]
fn only_a_read_is_repeated_on_another_node() {
    for (arguments, code, requests) in [(&["status"][..], 0, 2), (&["remove-machine", "a"], 4, 0)] {
        let dying = Mock::new([ok(report(3)), String::new()]);
        let healthy = Mock::new([ok(report(3))]);
        let ran = run([&dying, &healthy], arguments);
        assert_eq!((ran.code, dying.requests().len(), healthy.requests().len()), (code, 2, requests), "{ran:?}");
    }
}

#[test]
fn a_backup_is_followed_on_its_own_node() {
    let writer = Mock::new([ok(report(3)), recorded("backup"), String::new(), recorded("cluster")]);
    let other = Mock::new([ok(report(3))]);
    let ran = run([&writer, &other], &["backup"]);
    assert!(ran.code == 0 && other.requests().is_empty(), "{ran:?}");
}

#[test]
fn a_forgotten_scheme_does_not_send_the_token_in_plain_text() {
    let mock = Mock::new([ok(report(3))]);
    let address = mock.url.trim_start_matches("http://");
    let ran = mock.run(&["status", "--url", &format!("{address},https://{address}")]);
    assert!(ran.code == 2 && mock.requests().is_empty(), "{ran:?}");
}
