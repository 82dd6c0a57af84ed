//! The ways to name an entity, a list or an option.

use serde_json::json;

use super::fixtures::{part, with};
use super::mock::{Mock, edited, problem, recorded};

const LOOKUP: &str = "GET /api/v1/cluster";

/// The commands that change the entity at `@`.
const CHANGES: [&str; 6] = [
    "delete @ --yes",
    "erase @ --yes",
    "put-back @ --backup b --yes",
    "put-back @ --at latest --yes",
    "runs cancel @ 7f --yes",
    "runs skip @ 7f --yes",
];

const REPORTS: [&str; 7] = [
    "entity @",
    "runs @",
    "runs list @",
    "runs show @ 7f",
    "audit @",
    "audit list @",
    "archive written @ --since latest",
];

fn types() -> String {
    let types = ["order", "eu/order", "shop", "shop/cart"];
    let types = types.map(|name| with(part("cluster", "/types/0"), [("/name", json!(name))]));
    edited("cluster", [("/types", json!(types))])
}

/// Returns the only request of a command.
fn request(command: &str) -> String {
    let mock = Mock::new([problem(400, "no")]);
    let ran = mock.run_line(command);
    assert_eq!(mock.requests().len(), 1, "{command}: {ran:?}");
    mock.requests().remove(0)
}

#[test]
fn one_argument_names_the_same_entity_as_two() {
    for command in CHANGES.into_iter().chain(REPORTS) {
        for entity in ["order ann", "order -1", "order /a/b/", "eu/order a/b", "shop carts/1"] {
            let mock = Mock::new([types(), problem(400, "no")]);
            let ran = mock.run_line(&command.replace('@', &entity.replace(' ', "/")));
            assert_eq!(mock.requests(), [LOOKUP, &request(&command.replace('@', entity))], "{command}: {ran:?}");
        }
    }
}

#[test]
fn an_unclear_name_changes_nothing() {
    for command in CHANGES {
        for (name, code, why) in [
            ("shop/cart/ann", 2, "two arguments"),
            ("shop/cart", 2, "has no id"),
            ("order/", 2, "has no id"),
            ("order", 2, "TYPE/ID"),
            ("/ann", 1, "cannot find the entity type"),
            ("\u{1b}/ann", 1, "cannot find the entity type"),
        ] {
            let mock = Mock::new([types()]);
            let ran = mock.run_line(&command.replace('@', name));
            assert!(ran.code == code && ran.err.contains(why), "{command} with {name}: {ran:?}");
            assert!(mock.requests().iter().all(|request| request == LOOKUP));
        }
    }

    let mock = Mock::new([types()]);
    for command in ["cancel order/ann", "cancel order/ann --flow pay", "order/ann cancel --flow pay"] {
        assert_eq!(mock.run_line(&format!("runs {command} --yes")).code, 2, "{command}");
    }
    assert_eq!(mock.requests(), [""; 0]);
}

#[test]
fn an_argument_that_must_be_a_type_is_never_split() {
    for command in [
        "delete order/ann bob --yes",
        "put-back order/ann --all --at latest --yes",
        "runs cancel order/ann bob 7f --yes",
        "runs cancel --type order/ann --yes",
        "audit --type order/ann",
        "pause order/ann",
    ] {
        let sent = request(command);
        assert!(sent.contains("type=order%2Fann&") || sent.contains(r#""type":"order/ann""#), "{sent}");
    }
}

#[test]
fn an_export_reads_its_argument_as_a_type_first() {
    let mock = Mock::new([recorded("export")]);
    assert_eq!(mock.run_line("export shop/cart").code, 0);
    assert_eq!(mock.requests(), ["GET /api/v1/export?type=shop%2Fcart"]);

    let mock = Mock::new([problem(403, "hidden"), types(), recorded("export")]);
    assert_eq!(mock.run_line("export shop/cart").err, "hidden\n");

    let mock = Mock::new([problem(404, "no such type"), types(), recorded("export")]);
    assert_eq!(mock.run_line("export order/ann").code, 0);
    assert_eq!(mock.requests()[2], "GET /api/v1/export?type=order&id=ann");
}

#[test]
fn the_writes_of_one_entity_leave_out_the_others() {
    let ran = Mock::new([types(), recorded("archive-written")]).run_line("archive written order/bob --since 1h --json");
    assert!(ran.out.lines().count() == 1 && ran.out.contains("bob") && ran.err.contains("1 entity was"), "{ran:?}");
}

#[test]
fn all_lists_answer_to_list() {
    for command in ["audit", "calls", "events", "flows", "mirror", "runs", "status", "stuck", "top"] {
        assert_eq!(request(&format!("{command} list --json")), request(command));
    }
    assert_eq!(request("entities list order"), request("entities order"));
    assert!(request("entities list").contains("type=list&"));
}

#[test]
fn other_spellings_send_the_same_request() {
    for (one, other) in [
        ("runs list order ann --limit 3", "runs --type order --id ann --limit 3"),
        ("runs --limit 3 --flow pay list", "runs --flow pay --limit 3"),
        ("runs --state running,failed", "runs --state failed,queued,open,undoing"),
        ("runs cancel --state running --yes", "runs cancel --state queued,open --yes"),
        ("nodes list", "status"),
        ("mirrors", "mirror"),
        ("remove-node a", "remove a"),
        ("backup --out copies --wait 1m", "backup --into copies --wait 1m"),
        ("export order --into lines", "export order --out lines"),
        ("mirror wait a --wait 1m --timeout 2m", "mirror wait a --timeout 1m"),
        ("audit order ann", "audit --type order --id ann"),
        ("archive written order --since latest", "archive written --type order --from latest"),
    ] {
        assert_eq!(request(one), request(other));
    }
}

#[test]
fn an_id_that_fits_into_no_url_is_refused() {
    let mock = Mock::new([problem(409, "no")]);
    for id in ["a".repeat(70_000), "é".repeat(12_000)] {
        let ran = mock.run(&["entity", "account", &id]);
        assert!(ran.code == 2 && ran.err.contains("too long"), "{ran:?}");
    }
}
