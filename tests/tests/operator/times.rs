//! The options that take a time.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::json;

use super::fixtures::{part, with};
use super::mock::{Mock, edited, problem};

/// Returns the time that a command sends in a query parameter.
fn sent(command: &str, time: &str, parameter: &str) -> SystemTime {
    let mock = Mock::new([problem(409, "no")]);
    let ran = mock.run(&command.split(' ').chain([time]).collect::<Vec<_>>());
    assert_eq!(ran.code, 1, "{command} {time}: {ran:?}");

    let request = mock.requests().remove(0);
    let value = request.split(['?', '&']).find_map(|pair| pair.strip_prefix(parameter)).unwrap();
    match value.parse() {
        Ok(millis) => UNIX_EPOCH + Duration::from_millis(millis),
        Err(_) => humantime::parse_rfc3339(&value.replace("%3A", ":")).unwrap(),
    }
}

#[test]
fn all_options_read_a_past_time_alike() {
    for (command, parameter) in [
        ("audit --since", "since_ms="),
        ("chart --since", "after_ms="),
        ("chart --last", "after_ms="),
        ("export a --at", "at="),
        ("put-back a b --yes --at", "at="),
        ("archive written --type a --since", "from="),
        ("archive written --type a --from 9h --until", "to="),
    ] {
        for time in ["2001-09-09T01:46:40Z", "2001-09-09 02:46:40+01:00", "2001-09-09T01-46-40Z"] {
            assert_eq!(sent(command, time, parameter), UNIX_EPOCH + Duration::from_secs(1_000_000_000));
        }
        for time in ["2h", "2 Hours", "1h 60m ago"] {
            let started = SystemTime::now() - Duration::from_millis(1);
            let now = sent(command, time, parameter) + Duration::from_secs(7_200);
            assert!((started..=SystemTime::now()).contains(&now), "{command} {time}");
        }
    }
}

#[test]
fn a_time_that_is_easily_misread_changes_nothing() {
    let mock = Mock::new([problem(409, "no")]);
    for time in ["6m", " 6m ago ", "6months", "1h 30m", "1.5d"] {
        let ran = mock.run(&["archive", "drop", "--yes", "--before", time]);
        assert!(ran.code == 2 && ran.err.contains("takes no duration"), "{ran:?}");
    }
    for time in ["6M", "4711", "0"] {
        assert_eq!(mock.run(&["archive", "drop", "--yes", "--before", time]).code, 2);
        assert_eq!(mock.run(&["put-back", "a", "b", "--yes", "--at", time]).code, 2);
    }
    assert_eq!(mock.requests(), [""; 0]);
}

#[test]
fn the_audit_log_ends_before_a_time_or_an_entry() {
    let page = |number: u64, time_ms: u64, next: Option<u64>| {
        let entry = with(part("audit", "/entries/0"), [("/number", json!(number)), ("/time_ms", json!(time_ms))]);
        edited("audit", [("/entries", json!([entry])), ("/next", json!(next))])
    };
    for (before, entry) in [("1970-01-01T00:01Z", 5), ("1970-01-01T00:00Z", 0), ("1h", 10), ("7", 7)] {
        let mock = Mock::new([page(9, 60_000, Some(9)), page(4, 59_999, None)]);
        assert_eq!(mock.run_line(&format!("audit --before {before}")).code, 0);
        assert_eq!(mock.requests().pop().unwrap(), format!("GET /api/v1/audit?before={entry}&limit=100"));
    }
}

#[test]
fn a_time_later_today_selects_nothing() {
    // One of these zones is hours away from its midnight, so the day does not end during the test.
    let is_evening_in_utc = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() / 3_600 % 24 >= 12;
    let time = if is_evening_in_utc { "23:59+12" } else { "23:59Z" };
    let mock = Mock::new([problem(409, "no")]);
    for command in
        ["runs cancel --flow a --yes --before", "audit --since", "archive drop --yes --before", "export a --at"]
    {
        let ran = mock.run_line(&format!("{command} {time}"));
        assert!(ran.code == 2 && ran.err.contains("passed today"), "{command}: {ran:?}");
    }
    assert_eq!(mock.requests(), [""; 0]);
}
