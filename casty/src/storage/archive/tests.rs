use std::time::{Duration, UNIX_EPOCH};

use super::catalog::Catalog;
use super::name::{Head, Kind, Name, Place};
use super::timeline::Timeline;
use super::*;

/// Returns the id of a point in a branch.
fn id(number: u64, branch: u64) -> PointId {
    PointId { number, token: 1_000 * branch + number }
}

/// Returns a point whose time is ten seconds for each number.
fn head(number: u64, kind: Kind) -> Head {
    Head { id: id(number, 0), time_ms: 10_000 * number, parts: 0, kind, link: number - 1, every_ms: 10_000 }
}

fn at(seconds: u64) -> At {
    At::Time(UNIX_EPOCH + Duration::from_secs(seconds))
}

fn place(timeline: u64) -> Place {
    Place { folder: "shop".to_owned(), timeline: TimelineId(timeline) }
}

/// Each letter is a point, from number 1 on: `g` follows a gap, `B` has a base, `b` one without its part, and `_` is missing.
fn names(letters: &str) -> Vec<Name> {
    let mut names = Vec::new();
    for (number, letter) in (1..).zip(letters.chars()).filter(|(_, letter)| *letter != '_') {
        names.push(Name::Head(head(number, if letter == 'g' { Kind::Gap } else { Kind::Point })));
        let base = Head { id: id(number, 9), parts: 1, link: number, ..head(number, Kind::Base) };
        match letter {
            'B' => names.extend(base.objects()),
            'b' => names.push(Name::Head(base)),
            _ => {}
        }
    }
    names
}

fn timeline(letters: &str) -> Timeline {
    Timeline::new(place(1), names(letters))
}

/// Returns the numbers of the base and the point.
fn chosen(timeline: &Timeline, at: At) -> (u64, u64) {
    let chain = timeline.chain(at).unwrap();
    assert!(chain.points.iter().map(|point| point.id.number).eq(chain.base.id.number..=chain.last.id.number));
    (chain.base.id.number, chain.last.id.number)
}

fn nearest(timeline: &Timeline, at: At) -> [Option<u64>; 2] {
    let Err(ArchiveError::NoPoint { before, after, .. }) = timeline.chain(at) else { panic!("{at} is restored") };
    [before, after].map(|point| Some(point?.id.number))
}

#[test]
fn a_time_means_the_last_point_before_it_unless_a_gap_follows() {
    let timeline = timeline("gB.B.g.B.");
    assert_eq!([at(20), at(39), at(50), At::Latest].map(|at| chosen(&timeline, at)), [(2, 2), (2, 3), (4, 5), (8, 9)]);
    assert_eq!([51, 60, 79].map(|seconds| nearest(&timeline, at(seconds))), [[Some(5), Some(8)]; 3]);
    assert_eq!(nearest(&timeline, at(19)), [None, Some(2)]);
    assert_eq!(nearest(&self::timeline("gB.g."), At::Latest), [Some(3), None]);
    assert_eq!((timeline.report().ranges.len(), timeline.missing()), (2, None));
}

#[test]
fn a_missing_object_is_named_and_never_skipped() {
    for (letters, at, name) in [
        ("gB._..", At::Latest, "points/000000000004-"),
        ("gB._..", at(45), "points/000000000004-"),
        ("gB._..", At::Point(id(4, 0)), "points/000000000004-"),
        ("gb..", at(35), "parts/000000000002-"),
    ] {
        let Err(ArchiveError::Missing { object }) = timeline(letters).chain(at) else { panic!("{letters} at {at}") };
        assert!(object.contains(name), "{object}");
        assert_eq!(timeline(letters).missing(), Some(object));
    }
    assert_eq!(chosen(&timeline("gB.b."), At::Latest), (2, 5));
}

#[test]
fn a_missing_oldest_base_is_named() {
    for (letters, first) in [("g...", None), ("g..B", Some(4)), ("_..B", Some(4))] {
        let Err(ArchiveError::NoBase { object, after, .. }) = timeline(letters).chain(at(35)) else {
            panic!("{letters}")
        };
        assert!(object.contains("bases/000000000002-"), "{object}");
        assert_eq!(after.map(|point| point.id.number), first);
    }
}

#[test]
fn retention_keeps_the_complete_base_of_each_point_that_it_keeps() {
    for (letters, seconds, first) in [
        ("gB..B..B.", 41, 2),
        ("gB..B..B.", 11, 5),
        ("gB..B..B.", 0, 8),
        ("gB..b..", 0, 2),
        ("gB.g..", 0, 2),
        ("gB.", 25, 0),
    ] {
        let mut timeline = timeline(letters);
        assert_eq!(timeline.needed_for(1_000 * seconds), first, "{letters} for {seconds} s");
        let mut left = names(letters);
        // After the bases, the order is free.
        let (bases, others): (Vec<_>, Vec<_>) = timeline.take_below(first).into_iter().partition(Name::is_base);
        for deleted in bases.into_iter().chain(others.into_iter().rev()) {
            left.retain(|name| *name != deleted);
            assert_eq!(Timeline::new(place(1), left.clone()).missing(), timeline.missing(), "while deleting");
        }
    }
}

/// Returns a timeline whose times are off by so much from point 6 on.
fn with_step(letters: &str, step_ms: i64) -> Timeline {
    let shift = |name| match name {
        Name::Head(head) if head.id.number >= 6 => {
            Name::Head(Head { time_ms: head.time_ms.saturating_add_signed(step_ms), ..head })
        }
        other => other,
    };
    Timeline::new(place(1), names(letters).into_iter().map(shift).collect())
}

#[test]
fn a_time_without_points_is_refused_and_lets_nothing_expire() {
    let timeline = with_step("gB..B..", 86_400_000);
    assert_eq!((chosen(&timeline, at(110)), nearest(&timeline, at(111))), ((5, 5), [Some(5), Some(6)]));
    assert_eq!([70_000, 71_000, 3_600_000].map(|kept_ms| timeline.needed_for(kept_ms)), [5, 2, 0]);
    assert_eq!(Head { every_ms: 300_000, ..head(1, Kind::Point) }.fresh_until_ms(), 610_000);
}

#[test]
fn a_time_that_the_clock_has_shown_twice_is_refused() {
    let timeline = with_step("gB.......", -19_000);
    let Err(ArchiveError::Twice { points, .. }) = timeline.find(at(45)) else { panic!("a point is guessed") };
    assert_eq!(points.map(|point| point.id.number), [4, 6]);
    assert_eq!([at(25), at(65)].map(|at| chosen(&timeline, at)), [(2, 2), (2, 8)]);
}

/// Adds a branch that leaves the line after point 3, and whose clock is off by so much.
fn with_branch(letters: &str, points: u64, offset_ms: i64) -> Timeline {
    let mut names = names(letters);
    for number in 4..4 + points {
        let time_ms = (10_000 * number).saturating_add_signed(offset_ms);
        let link = id(number - 1, u64::from(number > 4)).token;
        names.push(Name::Head(Head { id: id(number, 1), time_ms, link, ..head(number, Kind::Point) }));
    }
    Timeline::new(place(1), names)
}

#[test]
fn the_point_of_a_replaced_archiver_changes_nothing() {
    let timeline = with_branch("gB....", 1, 500);
    assert_eq!(timeline.find(at(45)).unwrap().id, id(4, 0));
    assert_eq!((timeline.rival(id(6, 0), u64::MAX), timeline.report().ranges.len()), (None, 1));
}

#[test]
fn clones_are_noticed_and_keep_each_others_bases() {
    let timeline = with_branch("gB..B...", 5, 500);
    assert!(matches!(timeline.find(At::Latest), Err(ArchiveError::Clones { .. })));
    assert_eq!(chosen(&timeline, At::Point(id(8, 1))), (2, 8));
    assert_eq!(chosen(&timeline, at(35)), (2, 3));
    assert_eq!(timeline.needed_for(9_900), 2);
    assert_eq!(with_branch("gB..B...", 2, -15_000).rival(id(8, 0), u64::MAX), None, "it has ended before");
}

#[test]
fn no_timeline_is_guessed() {
    let of = |timeline, letters| names(letters).into_iter().map(move |name| (place(timeline), name));
    let catalog = Catalog::of(of(1, "gB..g..").chain(of(2, "___gB..")));
    assert_eq!(catalog.position_at(at(30), None).unwrap(), 0);
    for at in [at(60), At::Latest] {
        assert!(matches!(catalog.position_at(at, None), Err(ArchiveError::Timelines { .. })));
        assert_eq!(catalog.position_at(at, Some(TimelineId(2))).unwrap(), 1);
    }
    assert!(matches!(catalog.position_at(at(200), None), Err(ArchiveError::NoPoint { before: Some(_), .. })));
}

#[test]
fn only_old_parts_without_a_head_are_abandoned() {
    let [failed, running, young] = [id(3, 7), id(4, 7), id(150, 7)];
    let parts = [failed, running, young].map(|id| Name::Part(id, 0));
    let timeline = Timeline::new(place(1), [&names("gB.")[..], &parts].concat());
    assert_eq!(timeline.abandoned(id(200, 0), Some(running)), parts[..1]);
}

#[test]
fn names_read_back_and_other_files_are_none() {
    for name in names("gB") {
        let path = place(1).path(name);
        assert_eq!(Place::parse(&path), Some((place(1), name)));
        assert_eq!(Place::parse(&format!("{path}.bak")), None);
    }
    assert_eq!(name::folder_of("../my shop"), "___my_shop");
}

#[test]
fn any_damage_another_name_and_a_lost_key_are_noticed() {
    let keys = [ArchiveKey::new([1; 32]), "0a".repeat(32).parse().unwrap()];
    for key in [None, Some(&keys[1])] {
        let object = seal::seal("a", b"secret".to_vec(), key).unwrap();
        assert_eq!(seal::open("a", &object, &keys).unwrap(), b"secret");
        assert_eq!(object.windows(6).any(|it| it == b"secret"), key.is_none());
        assert_eq!(matches!(seal::open("a", &object, &keys[..1]), Err(ArchiveError::NoKey { .. })), key.is_some());
        let is_damaged =
            |name, object: &[u8]| matches!(seal::open(name, object, &keys), Err(ArchiveError::Damaged { .. }));
        assert!(is_damaged("b", &object));
        for position in 0..object.len() {
            let mut changed = object.to_vec();
            changed[position] ^= 1;
            assert!(is_damaged("a", &changed) && is_damaged("a", &object[..position]));
        }
    }
}
