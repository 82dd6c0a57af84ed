//! The commands that read an archive without a cluster: `recover --at`, `archive list` and `archive verify`.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use casty::archive::{Archive, ArchiveKey, At, Point};
use casty::prelude::*;
use serde_json::{Value, json};

use super::Folder;
use super::fixtures::{answer, report, with, without};
use super::mock::{Mock, Ran, ok, problem, recorded};

const KEY: &str = "00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff";

#[persistent]
#[derive(Default)]
struct Counter {
    sum: u64,
}

#[actor(name = "operator.Counter", messages = "counters")]
impl Counter {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message]
    fn count(&mut self, amount: u64) -> u64 {
        self.sum += amount;
        self.sum
    }
}

fn config() -> NodeConfig {
    NodeConfig::new("127.0.0.1:0").tls(Tls::insecure()).node_id("node-1")
}

async fn start(config: NodeConfig) -> (Node, EntityRef<Counter>) {
    let node = Node::start(config).await.unwrap();
    node.ready().await.unwrap();
    let counters: Entities<Counter> = node.entities("counter").start().await.unwrap();
    (node, counters.entity("a"))
}

/// Lets a new cluster write into `archive` in the folder. Returns the points at which its counter is 1, 2 and 3.
#[tokio::main(flavor = "current_thread")]
async fn write_archive(folder: &Folder, key: Option<ArchiveKey>) -> Vec<Point> {
    fs::create_dir_all(folder.path("archive")).unwrap();
    let archive = Archive::new(folder.path("archive")).every(Duration::from_secs(3_600)).keys(key);
    let (node, counter) = start(config().archive(archive)).await;
    let mut points = Vec::new();
    for _ in 0..3 {
        counter.count(1).await.unwrap();
        points.push(node.monitor().archive().unwrap().point().await.unwrap());
    }
    points
}

#[tokio::main(flavor = "current_thread")]
async fn sum_in(data_dir: PathBuf) -> u64 {
    let (_node, counter) = start(config().data_dir(data_dir)).await;
    counter.count(0).await.unwrap()
}

fn run(folder: &Folder, arguments: &str) -> Ran {
    folder.casty().args(arguments.split(' ')).output().unwrap().into()
}

fn first_timeline(folder: &Folder) -> String {
    let listed: Value = serde_json::from_str(&run(folder, "archive list archive --json").out).unwrap();
    listed["timelines"][0]["id"].as_str().unwrap().to_owned()
}

/// Returns the token of a point, and its file.
fn object_of(folder: &Folder, point: Point) -> (String, PathBuf) {
    let token = point.id.to_string().split_once('-').unwrap().1.to_owned();
    let points = folder.path(&format!("archive/casty/{}/points", first_timeline(folder)));
    let mut files = fs::read_dir(points).unwrap().map(|entry| entry.unwrap().path());
    let file = files.find(|file| file.to_str().unwrap().contains(&format!("0{}-", point.id))).unwrap();
    (token, file)
}

#[test]
fn a_restore_can_be_repeated_with_a_point_a_time_and_latest() {
    let folder = Folder::new();
    let points = write_archive(&folder, None);
    for (sum, at) in [(3, At::Latest), (1, points[0].into()), (2, At::Time(points[1].time()))] {
        let ran = run(&folder, &format!("recover --into {sum} --node node-1 --at {at} archive"));
        assert!(ran.code == 0 && ran.out.contains(&points[sum - 1].id.to_string()), "{ran:?}");
        assert_eq!(sum_in(folder.path(&sum.to_string())), sum as u64);
    }
    for (arguments, cause) in [("--at 2020-01-01T14:04Z archive", "the first point"), ("archive", "`--at")] {
        let ran = run(&folder, &format!("recover --into new {arguments}"));
        assert!(ran.code == 2 && ran.err.contains(cause), "{ran:?}");
    }
}

#[test]
fn a_restore_warns_unless_it_is_paused() {
    let folder = Folder::new();
    write_archive(&folder, None);
    let ran = run(&folder, "recover --into running --at latest archive");
    assert!(ran.code == 0 && ran.err.contains("`--paused`") && !ran.out.contains("is paused"), "{ran:?}");
    let ran = run(&folder, "recover --into paused --paused --at latest archive");
    assert!(ran.code == 0 && !ran.err.contains("warning") && ran.out.contains("is paused"), "{ran:?}");
}

#[test]
fn the_operator_chooses_between_two_timelines() {
    let folder = Folder::new();
    let points = write_archive(&folder, None);
    let timeline = first_timeline(&folder);
    write_archive(&folder, None);
    for (arguments, count) in [("--json".to_owned(), 2), (format!("--json --timeline {timeline}"), 1)] {
        let ran = run(&folder, &format!("archive list archive {arguments}"));
        let listed: Value = serde_json::from_str(&ran.out).unwrap();
        assert_eq!(listed["timelines"].as_array().unwrap().len(), count, "{ran:?}");
        assert_eq!(listed["timelines"][0]["ranges"][0][1], json!(points[2]));
    }
    let ran = run(&folder, "recover --into new --at latest archive");
    assert!(ran.code == 2 && ran.err.contains("`--timeline`") && ran.err.contains(&timeline), "{ran:?}");
    let ran = run(&folder, &format!("recover --into new --at latest --timeline {timeline} archive"));
    assert!(ran.code == 0 && ran.out.contains(&points[2].id.to_string()), "{ran:?}");
}

#[test]
fn a_damaged_or_missing_object_is_named_and_earlier_points_still_restore() {
    let folder = Folder::new();
    let points = write_archive(&folder, None);
    let (token, file) = object_of(&folder, points[1]);
    let assert_named = || {
        for (command, code) in [("archive verify archive", 1), ("recover --into new --at latest archive", 2)] {
            let ran = run(&folder, command);
            assert!(ran.code == code && ran.err.contains(&token), "{command}: {ran:?}");
        }
    };
    let mut bytes = fs::read(&file).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(&file, bytes).unwrap();
    assert_named();
    fs::remove_file(file).unwrap();
    assert_named();
    let ran = run(&folder, &format!("recover --into new --at {} archive", points[0].id));
    assert_eq!(ran.code, 0, "{ran:?}");
    assert_eq!(sum_in(folder.path("new")), 1);
}

#[test]
fn an_encrypted_archive_is_listed_without_its_key_and_read_only_with_it() {
    let folder = Folder::new();
    write_archive(&folder, Some(KEY.parse().unwrap()));
    let other = KEY.replace('0', "1");
    folder.write("other", &other);
    folder.write("cut", &KEY[..63]);
    folder.write("both", format!("\u{feff}# The first key writes.\r\n{other}\r\n\r\n{KEY} \r\n"));
    for (command, code, cause) in [
        ("archive list archive", 0, ""),
        ("archive verify archive", 1, "CASTY_ARCHIVE_KEYS"),
        ("archive verify archive --keys-file other", 1, "CASTY_ARCHIVE_KEYS"),
        ("archive verify archive --keys-file cut", 2, "64"),
        (&format!("archive verify archive --keys-file {KEY}"), 2, "the file with the keys"),
        ("archive verify archive --keys-file both", 0, ""),
        ("recover --into new --at latest archive", 2, "CASTY_ARCHIVE_KEYS"),
        ("recover --into new --at latest archive --keys-file both", 0, ""),
    ] {
        let ran = run(&folder, command);
        assert!(ran.code == code && ran.err.contains(cause) && !ran.err.contains(&KEY[..32]), "{command}: {ran:?}");
    }
    for variable in [("CASTY_ARCHIVE_KEYS", KEY), ("CASTY_ARCHIVE_KEYS_FILE", "both")] {
        let variables = [("CASTY_ARCHIVE", "archive"), variable];
        let output = folder.casty().args(["archive", "verify"]).envs(variables).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
}

fn point(id: &str) -> Value {
    with(answer("archive-point"), [("/id", json!(id))])
}

/// Returns what a cluster reports about the archive in this folder.
fn archive_report(folder: &Folder, first: Value, beginnings: Value) -> Value {
    let changes = [
        ("/timeline", json!(first_timeline(folder))),
        ("/first", first),
        ("/last", json!(null)),
        ("/beginnings", beginnings),
    ];
    with(answer("archive-report"), changes)
}

#[test]
fn verify_tells_its_result_to_a_cluster_that_answers() {
    let folder = Folder::new();
    let points = write_archive(&folder, None);
    let cluster = with(report(3), [("/archive", archive_report(&folder, json!(null), json!([])))]);
    let verify = |answer: String, name: &str| {
        let mock = Mock::new([answer, recorded("archive-verified")]);
        let ran = mock.run(&["archive", "verify", folder.path(name).to_str().unwrap()]);
        (ran.code, mock.requests()[1..].concat())
    };
    assert_eq!(verify(ok(&cluster), "archive"), (0, r#"POST /api/v1/archive/verified {"failure":null}"#.to_owned()));
    assert_eq!(verify(problem(403, "cannot accept the role"), "archive").1, "");
    assert_ne!(verify(problem(403, "cannot accept the role"), "archive").0, 0);
    assert_eq!(verify(ok(&cluster), "not-mounted"), (1, String::new()));

    let ahead = with(cluster.clone(), [("/archive/last", point("9999-0000000000000007"))]);
    let (code, told) = verify(ok(&ahead), "archive");
    assert!(code == 1 && told.contains("9999-"), "an old copy of the archive passes: {told}");

    let (token, file) = object_of(&folder, points[1]);
    fs::remove_file(file).unwrap();
    let (code, told) = verify(ok(&cluster), "archive");
    assert!(code == 1 && told.contains(&token), "{told}");
}

#[test]
fn verify_asks_again_for_a_point_without_a_base_and_fails_unless_it_was_dropped() {
    let folder = Folder::new();
    let points = write_archive(&folder, None);
    let gone = "1-0000000000000007";
    let archive = |first, beginnings| archive_report(&folder, first, beginnings);
    let dropped = archive(json!(points[0]), json!([points[0].id, "9999-0000000000000007"]));
    for stale in [archive(point(gone), json!([])), archive(json!(points[0]), json!([gone]))] {
        let cluster = with(report(3), [("/archive", stale.clone())]);
        for (fresh, code, told) in [(&dropped, 0, "null"), (&stale, 1, gone)] {
            let mock = Mock::new([ok(&cluster), ok(fresh), recorded("archive-verified")]);
            let ran = mock.run(&["archive", "verify", folder.path("archive").to_str().unwrap()]);
            let requests = mock.requests();
            assert_eq!(requests[1], "POST /api/v1/archive/report {}");
            assert!(ran.code == code && requests[2].contains(told), "{ran:?} {requests:?}");
        }
    }
}

#[test]
fn a_wrong_address_or_time_is_refused_with_its_remedy() {
    let folder = Folder::new();
    for (command, code, remedy) in [
        ("archive list not-mounted", 1, "mount or create it"),
        ("archive list .", 1, "the setting `archive`"),
        ("archive list gs://backups", 2, "`s3://BUCKET/FOLDER`"),
        ("archive verify", 2, "`CASTY_ARCHIVE`"),
        ("recover --into new --at 2020-01-01T14:04 .", 2, "zone"),
        ("recover --into new --at latest a b", 2, "name one"),
    ] {
        let ran = run(&folder, command);
        assert!(ran.code == code && ran.err.contains(remedy), "{command}: {ran:?}");
    }
    assert_eq!(fs::read_dir(folder.path(".")).unwrap().count(), 0);
}

#[test]
fn a_drop_names_the_other_clusters_in_the_archive() {
    let dropped = with(without(answer("archive-drop"), ["/first"]), [("/other_clusters", json!(["drill"]))]);
    let mock = Mock::new([ok(dropped)]);
    let ran = mock.run(&["archive", "drop", "0123456789abcdef", "--yes"]);
    assert!(ran.code == 0 && ran.out.contains("the cluster drill, whose data STAYS"), "{ran:?}");
}

#[test]
fn a_drop_and_an_erasure_warn_of_a_bucket_with_versioning() {
    for (fixture, command) in
        [("archive-drop", "archive drop --before 2026-12-30T14:04Z --yes"), ("erase", "erase account ann --yes")]
    {
        let mut versioned = answer(fixture);
        versioned["may_keep_versions"] = json!(true);
        for (answer, warns) in [(versioned, true), (answer(fixture), false)] {
            let ran = Mock::new([ok(answer)]).run(&command.split(' ').collect::<Vec<_>>());
            assert_eq!(ran.out.contains("noncurrent versions"), warns, "{ran:?}");
        }
    }
}

#[tokio::main(flavor = "current_thread")]
async fn write_bases(folder: &Folder) -> Vec<Point> {
    fs::create_dir_all(folder.path("archive")).unwrap();
    let (node, _) =
        start(config().archive(Archive::new(folder.path("archive")).every(Duration::from_secs(3_600)))).await;
    let mut bases = Vec::new();
    for _ in 0..3 {
        bases.push(node.monitor().archive().unwrap().base().await.unwrap());
    }
    bases
}

#[test]
fn a_verification_since_a_time_spares_older_objects_unless_the_last_one_has_failed() {
    let folder = Folder::new();
    let bases = write_bases(&folder);
    fs::write(object_of(&folder, bases[0]).1, "damaged").unwrap();
    let since = At::Time(bases[1].time()).to_string();
    let ran = run(&folder, &format!("archive verify archive --since {since}"));
    assert!(ran.code == 0 && ran.out.contains("the recent ones are intact"), "{ran:?}");
    assert_eq!(run(&folder, "archive verify archive --since 36h").code, 1);

    for (verified_ms, code) in [(json!(bases[2].time_ms), 0), (json!(bases[0].time_ms), 1), (json!(null), 1)] {
        let archive = with(archive_report(&folder, json!(null), json!([])), [("/verified_ms", verified_ms)]);
        let mock = Mock::new([ok(with(report(3), [("/archive", archive)])), recorded("archive-verified")]);
        let ran = mock.run(&["archive", "verify", folder.path("archive").to_str().unwrap(), "--since", &since]);
        assert_eq!(ran.code, code, "{ran:?}");
    }
}

#[test]
fn a_restore_and_an_inspection_print_json() {
    let folder = Folder::new();
    let points = write_archive(&folder, None);

    let ran = run(&folder, &format!("restore archive --at {} --out new --paused --json", points[1].id));
    let report: Value = serde_json::from_str(&ran.out).unwrap();
    assert_eq!(report["point"], json!(points[1]));
    assert_eq!(report["node"], "node-1");
    assert_eq!(report["paused"], json!(["counter"]));
    assert!(ran.err.contains("join_only"), "{ran:?}");

    let report: Value = serde_json::from_str(&run(&folder, "inspect new --entities 1 --json").out).unwrap();
    assert_eq!(report["entity_types"], json!({ "counter": "operator.Counter" }));
    assert_eq!(report["groups"][1]["entities"][0]["id"], "a");
}
