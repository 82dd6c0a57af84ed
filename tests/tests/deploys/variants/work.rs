//! Stored work passes between a program that has a variant and one that lacks it. Each test runs with a plain enum, and with serde's `tag`.

use casty::durable::{Flow, Run, When};
use casty::prelude::*;
use casty::testkit::{Program, TestCluster};
use futures_util::future::try_join_all;

use super::{HOUR, Show};

/// The numbers of a variant that both programs have, and of the new one.
const KNOWN: usize = 0;
const NEW: usize = 1;

macro_rules! program {
    ($module:ident, $status:item, [$($variant:ident),*]) => {
        #[allow(dead_code, reason = "no test needs all of a program")]
        pub(super) mod $module {
            use super::*;

            $status

            const ALL: &[Status] = &[$(Status::$variant),*];

            #[persistent]
            pub(crate) struct Receiver { seen: Vec<String> }

            #[actor(name = "variant.Receiver", messages = "variant")]
            impl Receiver {
                fn new(_: EntityId) -> Self { Self { seen: Vec::new() } }

                #[message]
                pub(crate) fn see(&mut self, status: Status) { self.seen.push(format!("{status:?}")) }

                #[message]
                pub(crate) fn pick(&mut self, number: usize) -> Status { ALL[number] }

                #[flow]
                pub(crate) async fn watch(flow: &mut Run<'_, Self>, status: Status) {
                    flow.sleep("wait", When::after(HOUR / 120)).await;
                    flow.with("see", move |me, _| me.see(status)).await;
                }

                #[flow]
                pub(crate) async fn decide(flow: &mut Run<'_, Self>, number: usize) -> Result<Status, String> {
                    Ok(flow.with("pick", move |me, _| me.pick(number)).await)
                }

                #[message]
                pub(crate) fn repeat(&mut self, ctx: &mut Ctx<Self>) {
                    ctx.remind("audit", When::every(4 * HOUR), Audit { status: ALL[KNOWN] });
                }

                #[message(flow)]
                pub(crate) async fn audit(flow: &mut Flow<'_, Self>, status: Status) {
                    flow.sleep("wait", When::after(2 * HOUR)).await;
                    flow.with("see", |me, _| me.see(status)).await;
                }

                #[handler]
                fn show(&self, _: Show) -> String { self.seen.join(" ") }
            }

            /// It works with the receiver that has its own id.
            #[persistent]
            pub(crate) struct Sender { seen: Vec<String> }

            #[actor(name = "variant.Sender", messages = "variant")]
            impl Sender {
                fn new(_: EntityId) -> Self { Self { seen: Vec::new() } }

                #[message]
                pub(crate) fn notify(&mut self, number: usize, ctx: &mut Ctx<Self>) {
                    ctx.post(&ctx.entity::<Receiver>("receiver", ctx.id()), See { status: ALL[number] });
                }

                /// Makes a call with the first variant, and undoes it with the second.
                #[flow]
                pub(crate) async fn order(flow: &mut Run<'_, Self>, call: usize, undo: usize) -> Result<(), String> {
                    let to = flow.entity::<Receiver>("receiver", flow.id());
                    flow.call(&to, See { status: ALL[call] }).undo(See { status: ALL[undo] }).await;
                    Err("undone".to_owned())
                }

                #[flow]
                pub(crate) async fn delegate(flow: &mut Run<'_, Self>, number: usize) {
                    let to = flow.entity::<Receiver>("receiver", flow.id());
                    let _ = flow.child(&to, Watch { status: ALL[number] }).await;
                }

                #[flow]
                pub(crate) async fn fetch(flow: &mut Run<'_, Self>, number: usize) {
                    let to = flow.entity::<Receiver>("receiver", flow.id());
                    let status = flow.call(&to, Pick { number }).await;
                    flow.with("see", move |me, _| me.seen.push(format!("{status:?}"))).await;
                }

                #[flow]
                pub(crate) async fn consult(flow: &mut Run<'_, Self>, number: usize) {
                    let to = flow.entity::<Receiver>("receiver", flow.id());
                    let status = flow.child(&to, Decide { number }).await.unwrap().unwrap();
                    flow.with("see", move |me, _| me.seen.push(format!("{status:?}"))).await;
                }

                #[handler]
                fn show(&self, _: Show) -> String { self.seen.join(" ") }
            }
        }
    };
}

/// Returns what the entities with these ids have seen.
macro_rules! seen {
    ($entities:expr, $ids:expr) => {
        try_join_all($ids.map(|id| $entities.ask(id, Show).into_future())).await.unwrap()
    };
}

macro_rules! tests {
    ($form:ident, $(#[$format:meta])*) => {
        mod $form {
            use super::*;

            // With `other`, this program would take `Held` for `Unknown` without an error.
            program!(old, $(#[$format])* #[derive(Clone, Copy, Debug)] pub(crate) enum Status { Paid, #[serde(other)] Unknown }, [Paid]);
            program!(new, $(#[$format])* #[derive(Clone, Copy, Debug)] pub(crate) enum Status { Paid, Unknown, Held }, [Paid, Held]);

            fn updated() -> Program {
                Program::of::<new::Sender>().and::<new::Receiver>()
            }

            async fn start(program: Program) -> (TestCluster, Entities<old::Sender>, Entities<old::Receiver>) {
                let cluster = TestCluster::start().program(program).await;
                let senders = cluster.entities("sender").await;
                let receivers = cluster.entities("receiver").await;
                (cluster, senders, receivers)
            }

            #[tokio::test]
            async fn only_the_posts_calls_undos_and_children_with_the_variant_wait_for_their_receiver() {
                let (cluster, senders, receivers) = start(Program::of::<new::Sender>().and::<old::Receiver>()).await;
                let known = ["post", "call", "undo", "child"];
                let new = ["new post", "new call", "new undo", "new child"];
                for ([post, call, undo, child], number) in [(known, KNOWN), (new, NEW)] {
                    senders.entity(post).notify(number).await.unwrap();
                    let _run = senders.entity(call).order(number, KNOWN).await.unwrap();
                    let _run = senders.entity(undo).order(KNOWN, number).await.unwrap();
                    let _run = senders.entity(child).delegate(number).await.unwrap();
                }
                let stuck = cluster.try_advance(HOUR / 60).await.unwrap_err().to_string();
                assert_eq!(seen!(receivers, known), ["Paid", "Paid Paid", "Paid Paid", "Paid"], "{stuck}");
                assert_eq!(seen!(receivers, new), ["", "", "Paid", ""], "{stuck}");
                assert!(stuck.contains("has a variant that this program lacks"), "{stuck}");

                cluster.deploy(updated()).await.unwrap();
                cluster.advance(HOUR).await;
                assert_eq!(seen!(receivers, new), ["Held", "Held Paid", "Paid Held", "Held"]);
            }

            #[tokio::test]
            async fn only_the_runs_whose_reply_or_outcome_has_the_variant_wait() {
                let (cluster, senders, _) = start(Program::of::<old::Sender>().and::<new::Receiver>()).await;
                let ids = ["reply", "outcome", "new reply", "new outcome"];
                for (pair, number) in ids.chunks(2).zip([KNOWN, NEW]) {
                    let _run = senders.entity(pair[0]).fetch(number).await.unwrap();
                    let _run = senders.entity(pair[1]).consult(number).await.unwrap();
                }
                let stuck = cluster.try_advance(HOUR / 60).await.unwrap_err().to_string();
                assert_eq!(seen!(senders, ids), ["Paid", "Paid", "", ""], "{stuck}");

                cluster.deploy(updated()).await.unwrap();
                cluster.advance(HOUR).await;
                assert_eq!(seen!(senders, ids), ["Paid", "Paid", "Held", "Held"]);
            }

            #[tokio::test]
            async fn only_the_runs_whose_argument_has_the_variant_wait() {
                let (cluster, senders, receivers) = start(updated()).await;
                let ids = ["known", "new"];
                for number in [KNOWN, NEW] {
                    let _run = senders.entity(ids[number]).delegate(number).await.unwrap();
                }
                cluster.advance(HOUR / 360).await;
                cluster.deploy(Program::of::<old::Sender>().and::<old::Receiver>()).await.unwrap();
                let stuck = cluster.try_advance(HOUR / 60).await.unwrap_err().to_string();
                assert_eq!(seen!(receivers, ids), ["Paid", ""], "{stuck}");

                cluster.deploy(updated()).await.unwrap();
                cluster.advance(HOUR).await;
                assert_eq!(seen!(receivers, ids), ["Paid", "Held"]);
            }

            #[tokio::test]
            async fn a_stored_reply_or_outcome_is_never_read_as_another_variant() {
                let (cluster, _, receivers) = start(updated()).await;
                let pick = async |number: usize| receivers.keyed("ann", number.to_string()).pick(number).await;
                let mut runs = Vec::new();
                for number in [KNOWN, NEW] {
                    pick(number).await.unwrap();
                    runs.push(receivers.entity("ann").decide(number).await.unwrap());
                }
                cluster.settle().await;
                cluster.deploy(Program::of::<old::Sender>().and::<old::Receiver>()).await.unwrap();

                assert!(matches!(pick(KNOWN).await, Ok(old::Status::Paid)));
                let error = pick(NEW).await.unwrap_err().to_string();
                assert!(error.contains("was applied, and this program cannot read its reply"), "{error}");
                assert!(matches!(receivers.outcome("ann", runs[KNOWN]).await, Ok(Ok(Ok(old::Status::Paid)))));
                receivers.outcome("ann", runs[NEW]).await.unwrap_err();
            }

            #[tokio::test]
            async fn the_same_setting_of_a_reminder_leaves_its_run_alone_although_the_enum_has_grown() {
                let (cluster, _, receivers) = start(Program::of::<old::Sender>().and::<old::Receiver>()).await;
                receivers.entity("ann").repeat().await.unwrap();
                cluster.advance(5 * HOUR).await;
                cluster.deploy(updated()).await.unwrap();
                receivers.entity("ann").repeat().await.unwrap();
                cluster.advance(2 * HOUR).await;
                assert_eq!(seen!(receivers, ["ann"]), ["Paid"]);
            }
        }
    };
}

tests!(plain, #[message]);
tests!(tagged, #[message(self_describing)] #[serde(tag = "type")]);
