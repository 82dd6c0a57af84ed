//! A struct gains a field in one deploy. After a rollback, the old program keeps that field, lacks it in a copy, or is refused.

mod codec;
mod operators;
mod rollouts;
mod state;
mod work;

use std::collections::HashMap;
use std::time::Duration;

use casty::data::{Map, Page};
use casty::durable::{Run, When};
use casty::prelude::*;
use casty::testkit::{Program, TestCluster};

const HOUR: Duration = Duration::from_secs(3_600);

/// Only the newest program has this handler, so it shows all fields.
#[message(name = "added.Audit")]
struct Audit(u64);

/// The places of a line in an account.
#[message]
#[derive(Clone, Copy, Debug)]
enum Place {
    Entry,
    Field,
    Drafts,
    Bundle,
    Labels,
}

macro_rules! program {
    ($module:ident, { $($fields:tt)* }, [$($variant:ident),*], ($($argument:tt)*), { $($handlers:tt)* }, $($version:tt)*) => {
        #[allow(dead_code, unused_variables, clippy::needless_update, reason = "no test needs all of a program")]
        mod $module {
            use super::*;

            #[message]
            #[derive(Clone, Debug, Default, PartialEq)]
            pub(super) struct Line { pub(super) cents: i64, $($fields)* }

            #[message]
            #[derive(Clone, Copy, Debug, PartialEq)]
            pub(super) enum Kind { Fee, $($variant),* }

            #[persistent($($version)*, maps(lines, bundles))]
            #[derive(Default)]
            pub(super) struct Account {
                visits: u32,
                last: Line,
                drafts: Vec<Line>,
                labels: HashMap<u32, Line>,
                lines: Map<u64, Line>,
                bundles: Map<u64, Vec<Line>>,
            }

            #[actor(name = "added.Account", messages = "added")]
            impl Account {
                fn new(_: EntityId) -> Self { Self::default() }

                #[message]
                pub(super) fn put(&mut self, place: Place, key: u64, line: Line) {
                    match place {
                        Place::Entry => _ = self.lines.insert(key, line),
                        Place::Field => self.last = line,
                        Place::Drafts => self.drafts = vec![Line::default(), line],
                        Place::Bundle => _ = self.bundles.insert(key, vec![Line::default(), line]),
                        Place::Labels => self.labels = (0..20).map(|key| (key, Line { cents: key.into(), ..line.clone() })).collect(),
                    }
                }

                #[message]
                pub(super) fn look(&self, place: Place, key: u64) -> Option<Line> {
                    match place {
                        Place::Entry => self.lines.get(key),
                        Place::Field => Some(self.last.clone()),
                        Place::Drafts => self.drafts.get(1).cloned(),
                        Place::Bundle => self.bundles.get(key)?.pop(),
                        Place::Labels => self.labels.get(&1).cloned(),
                    }
                }

                /// Changes a line in place.
                #[message]
                pub(super) fn add(&mut self, place: Place, key: u64, cents: i64) {
                    self.visits += 1;
                    match place {
                        Place::Entry => _ = self.lines.update(key, |line| line.cents += cents),
                        Place::Field => self.last.cents += cents,
                        Place::Drafts => self.drafts[1].cents += cents,
                        Place::Bundle => _ = self.bundles.update(key, |lines| lines[1].cents += cents),
                        Place::Labels => self.labels.values_mut().for_each(|line| line.cents += cents),
                    }
                }

                #[message]
                pub(super) fn write_back(&mut self, key: u64) {
                    let (key, mut line) = self.lines.range(key..).next().unwrap();
                    line.cents += 1;
                    self.lines.insert(key, line);
                }

                #[message]
                pub(super) fn shift(&mut self, from: u64, to: u64) {
                    let line = self.lines.remove(from).unwrap();
                    self.lines.insert(to, line);
                }

                #[message]
                pub(super) fn discard_drafts(&mut self) { self.drafts.clear() }

                #[message]
                pub(super) fn visit(&mut self) -> u32 {
                    self.visits += 1;
                    self.visits
                }

                #[message(undo_on_err)]
                pub(super) fn regret(&mut self) -> Result<(), String> {
                    self.last.cents += 100;
                    Err("undone".to_owned())
                }

                #[message]
                pub(super) fn close(&mut self, ctx: &mut Ctx<Self>) { ctx.delete() }

                #[message]
                pub(super) fn since(&self, from: u64) -> Page<Line> { self.lines.page(from, 10) }

                #[message]
                pub(super) fn search(&self, $($argument)*) -> usize { self.lines.len() }

                #[message]
                pub(super) fn plan(&mut self, key: u64, line: Line, ctx: &mut Ctx<Self>) {
                    ctx.remind(format!("put {key}"), When::after(HOUR), Put { place: Place::Entry, key, line });
                }

                #[message]
                pub(super) fn forward(&mut self, to: String, line: Line, ctx: &mut Ctx<Self>) {
                    ctx.post(&ctx.entity::<Account>("account", to), Put { place: Place::Entry, key: 0, line });
                }

                #[flow]
                pub(super) async fn book_later(flow: &mut Run<'_, Self>, key: u64, line: Line) {
                    flow.sleep("wait", When::after(HOUR)).await;
                    flow.with("book", move |me, _| _ = me.lines.insert(key, line.clone())).await;
                }

                #[flow]
                pub(super) async fn copy_later(flow: &mut Run<'_, Self>, key: u64) {
                    let line = flow.with("read", |me, _| me.last.clone()).await;
                    flow.sleep("wait", When::after(HOUR)).await;
                    flow.with("book", move |me, _| _ = me.lines.insert(key, line.clone())).await;
                }

                $($handlers)*
            }

            #[persistent($($version)*, events = Line, snapshot_every = 2)]
            pub(super) struct Journal { lines: Vec<Line> }

            impl EventSourced for Journal {
                fn apply(&mut self, line: Line) { self.lines.push(line) }
            }

            #[actor(name = "added.Journal", messages = "added")]
            impl Journal {
                fn new(_: EntityId) -> Self { Self { lines: Vec::new() } }

                #[message]
                pub(super) fn record(&mut self, line: Line, ctx: &mut Ctx<Self>) -> Vec<Line> {
                    ctx.emit(self, line);
                    self.lines.clone()
                }
            }

            /// It has no map, so a database can store it.
            #[persistent($($version)*)]
            pub(super) struct Card { line: Line }

            #[actor(name = "added.Card", messages = "added")]
            impl Card {
                fn new(_: EntityId) -> Self { Self { line: Line::default() } }

                #[message]
                pub(super) fn print(&mut self, line: Line) { self.line = line }

                #[message]
                pub(super) fn charge(&mut self, cents: i64) -> Line {
                    self.line.cents += cents;
                    self.line.clone()
                }
            }

            pub(super) fn program() -> Program { Program::of::<Account>().and::<Journal>().and::<Card>() }
        }
    };
}

program!(v1, {}, [], (), {}, version = 1);
program!(v2, { #[added] pub(super) note: Option<String> }, [], (#[added] text: String), {}, version = 2, back_to = 1);
program!(lenient, { #[added(may_drop)] pub(super) note: Option<String> }, [], (), {}, version = 2, back_to = 1);
program!(one_way, { #[added] pub(super) note: Option<String> }, [], (), {}, version = 2);
program!(
    v3,
    { #[added] pub(super) note: Option<String>, #[added] pub(super) kind: Option<Kind> },
    [],
    (#[added] text: String),
    {
        #[handler]
        fn audit(&self, Audit(key): Audit) -> Option<Line> { self.lines.get(key) }
    },
    version = 3,
    back_to = 1
);
program!(
    v4,
    { #[added] pub(super) note: Option<String>, #[added] pub(super) kind: Option<Kind> },
    [Refund],
    (#[added] text: String),
    {},
    version = 4,
    back_to = 1
);

fn noted(cents: i64) -> v2::Line {
    v2::Line { cents, note: Some("tip".to_owned()) }
}

fn plain(cents: i64) -> v2::Line {
    v2::Line { cents, note: None }
}

/// Starts a cluster that has run version 1, and deploys a later program.
async fn deployed(program: Program) -> (TestCluster, Entities<v2::Account>) {
    let cluster = TestCluster::start().program(v1::program()).await;
    let accounts = cluster.entities::<v2::Account>("account").await;
    cluster.deploy(program).await.unwrap();
    (cluster, accounts)
}

#[track_caller]
fn assert_is_refused<T: std::fmt::Debug>(result: Result<T, AskError>, field: &str) {
    let error = result.unwrap_err();
    assert!(
        matches!(error, AskError::Unavailable { .. }) && error.to_string().contains(&format!("field `{field}`")),
        "{error}"
    );
}
