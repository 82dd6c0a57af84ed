//! A variant at the end of an enum needs no migration. After a rollback, only the entities and the work that use it wait.

mod entries;
mod folders;
mod tags;
mod work;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use casty::contract::Reversibility::{OneWay, TwoDeploys, UntilUsed};
use casty::data::{Map, SortKey};
use casty::durable::{Run, ScanError, When};
use casty::monitor::{ExportSummary, FindingKind, JsonLines, Status as Health};
use casty::prelude::*;
use casty::storage::MemoryEntityStore;
use casty::testkit::sim::{Faults, Scenario, Sim};
use casty::testkit::{MemorySink, Program, TestCluster};
use casty_tests::cluster::{Cluster, Folders, ready};
use casty_tests::health::{all_is_well, finding_about, health_with};

const HOUR: Duration = Duration::from_secs(3_600);
const PLACES: [&str; 5] = ["described", "field", "key", "nested", "value"];

/// Stores the variant with this number in one of the places.
#[message(name = "variant.Put")]
struct Put(String, usize);

/// Stores the last variant of the running program.
#[message(name = "variant.PutLast")]
struct PutLast;

#[message(name = "variant.Show")]
struct Show;

macro_rules! program {
    ($module:ident, [$($(#[$other:meta])? $variant:ident),*], $($arguments:tt)*) => {
        #[allow(dead_code, reason = "no test needs all of a program")]
        mod $module {
            use super::*;

            #[message]
            #[derive(Clone, Copy, Debug, Default, SortKey)]
            pub(crate) enum Status { #[default] Starting, $($(#[$other])? $variant),* }

            const ALL: &[Status] = &[Status::Starting, $(Status::$variant),*];

            #[persistent($($arguments)*, maps(values, keys), index(status))]
            #[derive(Default)]
            pub(super) struct Visit {
                status: Status,
                nested: BTreeMap<String, Vec<Option<Status>>>,
                described: casty::SelfDescribing<Status>,
                values: Map<u64, Status>,
                keys: Map<(String, Reverse<Status>), u8>,
            }

            #[actor(name = "variant.Visit", messages = "variant")]
            impl Visit {
                fn new(_: EntityId) -> Self { Self::default() }

                #[handler]
                fn put(&mut self, Put(place, number): Put) {
                    let status = ALL[number];
                    match &*place {
                        "field" => self.status = status,
                        "nested" => _ = self.nested.insert(place, vec![None, Some(status)]),
                        "described" => self.described.0 = status,
                        "key" => _ = self.keys.insert((place, Reverse(status)), 0),
                        "many" => self.values.extend((1..5_000).map(|key| (key, status))),
                        _ => _ = self.values.insert(0, status),
                    }
                }

                #[handler]
                fn put_last(&mut self, _: PutLast) { self.status = ALL[ALL.len() - 1] }

                #[handler]
                fn show(&self, _: Show) -> String {
                    format!("{:?}", (self.status, &self.nested, self.described, self.values.first(), self.keys.first()))
                }
            }

            #[persistent($($arguments)*, events = Status)]
            pub(super) struct Log { events: Vec<String> }

            impl EventSourced for Log {
                fn apply(&mut self, event: Status) { self.events.push(format!("{event:?}")) }
            }

            #[actor(name = "variant.Log", messages = "variant")]
            impl Log {
                fn new(_: EntityId) -> Self { Self { events: Vec::new() } }

                #[message]
                pub(super) fn add(&mut self, number: usize, ctx: &mut Ctx<Self>) -> String {
                    ctx.emit(self, ALL[number]);
                    self.events.join(" ")
                }
            }

            /// Has the enum only in its stored work.
            #[persistent]
            pub(super) struct Desk { seen: String }

            #[actor(name = "variant.Desk", messages = "variant")]
            impl Desk {
                fn new(_: EntityId) -> Self { Self { seen: String::new() } }

                #[message]
                pub(super) fn plan(&mut self, number: usize, ctx: &mut Ctx<Self>) {
                    ctx.remind("see", When::after(HOUR), See { status: ALL[number] });
                }

                #[message]
                pub(super) fn see(&mut self, status: Status) { self.seen = format!("{status:?}") }

                #[flow]
                pub(super) async fn choose(flow: &mut Run<'_, Self>, number: usize) {
                    let status = flow.with("choose", move |_, _| ALL[number]).await;
                    flow.sleep("wait", When::after(HOUR)).await;
                    flow.with("see", move |me, _| me.see(status)).await;
                }

                #[handler]
                fn show(&self, _: Show) -> String { self.seen.clone() }
            }

            pub(super) fn program() -> Program { Program::of::<Visit>().and::<Log>().and::<Desk>() }
        }
    };
}

// With `other`, this program would decode each new variant without an error.
program!(
    old,
    [
        #[serde(other)]
        Paid
    ],
    version = 1
);
program!(new, [Paid, Screening], version = 2, back_to = 1);
program!(one_way, [Paid, Screening], version = 2);
program!(third, [Paid, Screening, Held], version = 3, back_to = 1);
program!(inserted, [Screening, Paid], version = 2);

fn put(place: &str, number: usize) -> Put {
    Put(place.to_owned(), number)
}

/// Starts the old program, and stores `Paid` in all places of the entity `plain`.
async fn start(level: u16) -> (TestCluster, Entities<old::Visit>) {
    let cluster = TestCluster::start().program(old::program()).configure(|config| config.level_max(level)).await;
    let visits = cluster.entities::<old::Visit>("visit").await;
    for place in PLACES {
        visits.ask("plain", put(place, 1)).await.unwrap();
    }
    (cluster, visits)
}

/// Returns a cluster after a rollback. It has an entity for each place that uses the new variant there.
async fn rolled_back() -> (TestCluster, Entities<old::Visit>) {
    let (cluster, visits) = start(3).await;
    cluster.deploy(new::program()).await.unwrap();
    for place in PLACES {
        visits.ask(place, put(place, 2)).await.unwrap();
    }
    visits.ask("plain", put("value", 0)).await.unwrap();
    cluster.deploy(old::program()).await.unwrap();
    (cluster, visits)
}

#[track_caller]
fn assert_waits<T: std::fmt::Debug>(result: Result<T, AskError>, version: u32) {
    let error = result.unwrap_err();
    let cause = format!("it uses a variant that version {version} has added");
    assert!(matches!(error, AskError::Unavailable { .. }) && error.to_string().contains(&cause), "{error}");
}

#[tokio::test]
async fn a_variant_at_the_end_needs_no_migration_and_an_inserted_one_does() {
    let (cluster, visits) = start(3).await;
    let before = visits.ask("plain", Show).await.unwrap();
    cluster.deploy(inserted::program()).await.unwrap_err();
    for program in [new::program(), one_way::program()] {
        cluster.deploy(program).await.unwrap();
        assert_eq!(visits.ask("plain", Show).await.unwrap(), before);
    }
}

#[tokio::test]
async fn without_back_to_or_below_level_3_the_deploy_is_one_way() {
    for (level, program) in [(3, one_way::program()), (2, new::program())] {
        let (cluster, visits) = start(level).await;
        cluster.deploy(program).await.unwrap();
        visits.ask("plain", put("field", 0)).await.unwrap();
        cluster.deploy(old::program()).await.unwrap();
        let error = visits.ask("plain", Show).await.unwrap_err();
        assert!(error.to_string().contains("its program is older"), "{error}");
    }
}

#[tokio::test]
async fn only_the_entities_that_use_the_variant_wait_and_the_status_names_them() {
    let (cluster, visits) = rolled_back().await;
    for place in PLACES {
        assert_waits(visits.ask(place, Show).await, 2);
        visits.ask("plain", put(place, 0)).await.unwrap();
    }
    let details = ["5 entities of `visit`", "version 2"];
    assert!(
        !finding_about(cluster.node(), Health::Unavailable, FindingKind::NewVariantUsed, &details)
            .await
            .remedy
            .contains("nested")
    );
    let named = format!("{:?}", cluster.node().monitor().cluster().await.with_ids().health);
    assert!(named.contains("These entities include `described`, `field`, `key`"), "{named}");

    cluster.deploy(new::program()).await.unwrap();
    for place in PLACES {
        assert!(visits.ask(place, Show).await.unwrap().contains("Screening"), "{place}");
    }
    all_is_well(cluster.node()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_status_stops_offering_an_undo_when_an_entity_uses_the_variant() {
    let folders = Folders::new(3);
    let mut cluster = Cluster::start_in_with(&folders, |config| config.program(old::program())).await;
    cluster.entities::<old::Visit>("visit").await;
    cluster.replicated(3).await;
    for node in 0..3 {
        cluster.take(node).shutdown().await;
        cluster.begin_restart_with(&folders, [node], |config| config.program(new::program())).await;
        ready(cluster.node(node)).await;
        let visits = cluster.node(node).entities::<new::Visit>("visit").start().await.unwrap();
        match node {
            0 => drop(finding_about(cluster.node(0), Health::Ok, FindingKind::MixedVersions, &["variant"]).await),
            2 => visits.ask("screened", put("field", 2)).await.unwrap(),
            _ => {}
        }
    }
    cluster.take(0).shutdown().await;
    cluster.begin_restart_with(&folders, [0], |config| config.program(old::program())).await;
    ready(cluster.node(0)).await;
    cluster.node(0).entities::<old::Visit>("visit").start().await.unwrap();
    let wanted =
        [(FindingKind::NewVariantUsed, "1 entity of `visit`"), (FindingKind::MixedVersions, "1 and 2 of `visit`")];
    let has_both = |health: &casty::monitor::Health| {
        wanted
            .iter()
            .all(|(kind, detail)| health.findings.iter().any(|it| it.kind == *kind && it.text.contains(detail)))
    };
    let health = health_with(cluster.node(1), has_both).await;
    assert!(!format!("{health:?}").contains("can be undone"), "{health:?}");
}

#[tokio::test]
async fn an_entity_needs_the_version_of_the_newest_variant_that_it_still_has() {
    let (cluster, visits) = start(3).await;
    cluster.deploy(new::program()).await.unwrap();
    cluster.deploy(third::program()).await.unwrap();
    for (id, number) in [("screened", 2), ("held", 3), ("freed", 3), ("freed", 1)] {
        visits.ask(id, put("value", number)).await.unwrap();
    }
    // The variant is on the last page that the count reads.
    visits.ask("held", put("many", 1)).await.unwrap();
    cluster.deploy(new::program()).await.unwrap();
    assert_waits(visits.ask("held", Show).await, 3);
    finding_about(cluster.node(), Health::Unavailable, FindingKind::NewVariantUsed, &["1 entity", "version 3"]).await;
    visits.ask("screened", put("field", 1)).await.unwrap();
    cluster.deploy(old::program()).await.unwrap();
    assert_waits(visits.ask("screened", Show).await, 2);
    visits.ask("freed", Show).await.unwrap();
}

/// Version 2 converts the values of version 1, which are texts. Version 3 adds a variant.
mod converted {
    use super::*;

    macro_rules! shelf {
        ($module:ident, $value:ty, $stored:expr, $($arguments:tt)*) => {
            pub(super) mod $module {
                use super::*;

                #[persistent($($arguments)*)]
                pub(crate) struct Shelf { values: Map<u64, $value> }

                #[actor(name = "variant.Shelf")]
                impl Shelf {
                    fn new(_: EntityId) -> Self { Self { values: Map::new() } }

                    #[handler]
                    fn put_last(&mut self, _: PutLast) { self.values.push($stored); }
                }
            }
        };
    }

    fn paid<S: Default>(_: String) -> S {
        S::default()
    }

    shelf!(first, String, "paid".to_owned(), maps(values));
    shelf!(second, old::Status, old::Status::Paid, version = 2, maps(values(1 = paid)));
    shelf!(third, new::Status, new::Status::Paid, version = 3, back_to = 2, maps(values(1 = paid)));

    #[tokio::test]
    async fn an_entry_of_an_earlier_type_is_not_taken_for_a_new_variant() {
        let cluster = TestCluster::start().program(Program::of::<first::Shelf>()).await;
        let shelves = cluster.entities::<first::Shelf>("shelf").await;
        shelves.ask("ann", PutLast).await.unwrap();
        for program in [Program::of::<second::Shelf>(), Program::of::<third::Shelf>(), Program::of::<second::Shelf>()] {
            cluster.deploy(program).await.unwrap();
            shelves.ask("ann", PutLast).await.unwrap();
        }
    }
}

#[tokio::test]
async fn below_level_3_the_index_is_built_again_because_a_release_would_not_translate_its_id() {
    let (cluster, visits) = start(2).await;
    let count = async || visits.index(old::Visit::BY_STATUS).count().await;
    assert_eq!(count().await, Ok(1));
    cluster.deploy(new::program()).await.unwrap();
    let newer = cluster.entities::<new::Visit>("visit").await;
    assert_eq!(newer.index(new::Visit::BY_STATUS).count().await, Ok(1));
    assert!(matches!(count().await, Err(ScanError::Building { .. })));
}

#[tokio::test]
async fn an_index_serves_both_programs_and_hides_no_entry() {
    let (cluster, visits) = rolled_back().await;
    visits.ask("later", put("field", 1)).await.unwrap();
    let index = || visits.index(old::Visit::BY_STATUS);
    assert_eq!(index().at(old::Status::Paid).all().await.unwrap().len(), 2);
    assert_eq!(index().count().await.unwrap(), 7);
    assert!(matches!(index().all().await, Err(ScanError::Unreadable { .. })));
    // An older leader answers a newer caller.
    let newer = cluster.entities::<new::Visit>("visit").await;
    let screened = newer.index(new::Visit::BY_STATUS).at(new::Status::Screening).all().await.unwrap();
    assert_eq!(screened.iter().map(|entry| entry.id.as_str()).collect::<Vec<_>>(), ["field"]);
}

#[tokio::test]
async fn a_new_event_makes_its_entity_wait_also_in_a_database() {
    for is_in_database in [false, true] {
        let start = TestCluster::start().program(old::program());
        let cluster = start.configure(|config| config.entity_store("rows", MemoryEntityStore::new())).await;
        let logs = cluster.node().entities::<old::Log>("log");
        let logs = if is_in_database { logs.stored_in("rows") } else { logs }.start().await.unwrap();
        let [ann, bob] = ["ann", "bob"].map(|id| logs.entity(id));
        for (program, number) in [(old::program(), 1), (new::program(), 2)] {
            cluster.deploy(program).await.unwrap();
            // The first event of a version becomes a snapshot.
            for (log, number) in [(&ann, 0), (&ann, number), (&bob, 0), (&bob, 1)] {
                log.add(number).await.unwrap();
            }
        }
        cluster.deploy(old::program()).await.unwrap();
        assert_waits(ann.add(0).await, 2);
        assert_eq!(bob.add(1).await.unwrap(), "Starting Paid Starting Paid Paid");
        finding_about(cluster.node(), Health::Unavailable, FindingKind::NewVariantUsed, &["1 entity", "`log`"]).await;
        cluster.deploy(new::program()).await.unwrap();
        assert_eq!(ann.add(1).await.unwrap(), "Starting Paid Starting Screening Paid");
    }
}

#[tokio::test]
async fn only_the_stored_messages_and_runs_with_the_variant_wait() {
    let cluster = TestCluster::start().program(new::program()).await;
    let desks = cluster.entities::<old::Desk>("desk").await;
    let begin = async |number: usize| {
        desks.entity(format!("reminded {number}")).plan(number).await.unwrap();
        let _run = desks.entity(format!("running {number}")).choose(number).await.unwrap();
    };
    let assert_seen = async |number: usize, expected: &str| {
        for id in [format!("reminded {number}"), format!("running {number}")] {
            assert_eq!(desks.ask(&*id, Show).await.unwrap(), expected, "{id}");
        }
    };
    begin(1).await;
    begin(2).await;
    cluster.deploy(old::program()).await.unwrap();
    let stuck = cluster.try_advance(HOUR + Duration::from_secs(60)).await.unwrap_err().to_string();
    assert_eq!(stuck.matches("has a variant that this program lacks").count(), 2, "{stuck}");
    assert_seen(1, "Paid").await;
    assert_seen(2, "").await;
    begin(0).await;
    cluster.deploy(new::program()).await.unwrap();
    cluster.advance(2 * HOUR).await;
    assert_seen(0, "Starting").await;
    assert_seen(2, "Screening").await;
}

#[tokio::test]
async fn an_export_and_a_mirror_never_show_another_variant_instead() {
    let (cluster, _) = rolled_back().await;
    let lines = JsonLines::of::<old::Visit>("visit");
    let export = cluster.node().monitor().export(lines.clone());
    let written = tokio::task::spawn_blocking(move || {
        let mut text = Vec::new();
        let mut summary = ExportSummary::default();
        export.write_to(&mut text, &mut summary).unwrap();
        (String::from_utf8(text).unwrap(), summary)
    });
    let (text, summary) = written.await.unwrap();
    let lines_of = |id| text.lines().filter(|line| line.contains(&format!(r#""id":"{id}""#))).count();
    assert_eq!((lines_of("plain"), PLACES.map(lines_of)), (3, [0, 0, 1, 0, 1]), "{text}");
    assert_eq!(summary.errors.len(), PLACES.len(), "{summary:?}");

    let sink = MemorySink::new();
    let mirror = cluster.node().mirror("reports", sink.clone()).add(lines).start().await.unwrap();
    cluster.advance(Duration::from_secs(60)).await;
    assert!(sink.fields("visit", "plain").is_some());
    let rows = |id| (sink.fields("visit", id), sink.entries("visit", id, "values"), sink.entries("visit", id, "keys"));
    for place in PLACES {
        // The fields of an entity arrive if only an entry has the variant.
        let (fields, values, keys) = rows(place);
        assert!(fields.is_none() || ["key", "value"].contains(&place), "{place}: {fields:?}");
        assert!(values.is_empty() && keys.is_empty(), "{place}: {values:?} {keys:?}");
    }
    finding_about(cluster.node(), Health::Degraded, FindingKind::MirrorRefusedRows, &["`reports`"]).await;

    mirror.stop();
    cluster.deploy(new::program()).await.unwrap();
    let lines = JsonLines::of::<new::Visit>("visit");
    let _mirror = cluster.node().mirror("reports", sink.clone()).add(lines).start().await.unwrap();
    cluster.advance(Duration::from_secs(120)).await;
    for place in PLACES {
        assert!(format!("{:?}", rows(place)).contains("Screening"), "{place}");
    }
}

#[test]
fn the_contract_says_what_can_be_undone() {
    let verdicts = |from: Program, to: Program| {
        let verdicts = from.contract().verdicts_to(&to.contract());
        (verdicts.iter().map(|it| it.reversibility).collect::<Vec<_>>(), verdicts.last().unwrap().to_string())
    };
    let breaks = |to: Program| old::program().contract().changes_to(&to.contract()).iter().any(|it| it.breaks);
    assert_eq!([new::program(), one_way::program(), inserted::program()].map(breaks), [false, false, true]);
    let (kinds, text) = verdicts(old::program(), new::program());
    assert_eq!(kinds, [TwoDeploys, UntilUsed, UntilUsed]);
    assert_eq!(
        text,
        "until used   variant.Visit: version 2 adds the variant `Status::Screening`. It can be undone until a stored value uses a new \
         variant. Afterwards, only the entities with such a value wait for version 2."
    );
    let (kinds, text) = verdicts(old::program(), one_way::program());
    assert!(kinds == [TwoDeploys, OneWay, OneWay] && text.contains("Write `back_to = 1`"), "{text}");
    let (_, text) = verdicts(new::program(), old::program());
    assert!(text.ends_with("The entities that use the variant `Status::Screening` wait for version 2."), "{text}");
}

/// Writes and looks up during the rollouts. With `uses_variant`, each updated leader stores it.
fn visits(run: &mut Scenario, programs: &[Program], uses_variant: bool) {
    run.deploys(programs.iter().cloned());
    run.setup(|client| async move {
        let visits = client.node().entities::<old::Visit>("visit").start().await?;
        // The first build of the index has to end before the deploy.
        tokio::time::sleep(Duration::from_secs(3)).await;
        Ok(visits)
    });
    run.client(move |mut client| async move {
        let visits = client.program::<Entities<old::Visit>>().clone();
        while client.goes_on() {
            let id = client.random(0..12).to_string();
            let written = match uses_variant {
                true => visits.ask(id, PutLast).await,
                false => visits.ask(id, put(PLACES[client.random(0..5) as usize], client.random(0..2) as usize)).await,
            };
            if let Err(error) = written
                && !uses_variant
                && error.to_string().contains("cannot run")
            {
                client.violates("an entity without the variant runs on both programs", error.to_string());
            }
            if let Err(error @ ScanError::Building { .. }) = visits.index(old::Visit::BY_STATUS).count().await {
                client.violates("the index goes on serving", error.to_string());
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    });
}

#[test]
fn a_rollout_is_undone_node_by_node_until_an_entity_uses_the_variant() {
    let programs = [old::program(), new::program(), old::program(), new::program()];
    let sim = || Sim::new(3).durable().lasting(Duration::from_secs(3));
    sim().run(0..2, |run| visits(run, &programs, false));
    let failure = sim().faults(Faults::none()).run_one(0, |run| visits(run, &programs, true)).unwrap_err();
    assert_eq!(failure.invariant, "each rollout ends");
    assert!(failure.explanation.contains("of `visit` that use a variant of version 2"), "{}", failure.explanation);
}
