//! The versions of an account, and a cluster whose nodes run them.

use std::time::Duration;

use casty::durable::When;
use casty::prelude::*;
use casty::state::OldState;
use casty::testkit::Program;
use casty_tests::cluster::{Cluster, Folders, config, node, ready};

pub(crate) const ACCOUNT: &str = "account";

/// Replies with the program that has run it, and the balance.
#[message(name = "bank.Deposit")]
pub(crate) struct Deposit(pub(crate) u64);

#[message(name = "bank.Close")]
pub(crate) struct Close;

/// Makes the state as large as this, and stores it only if the flag is set.
#[message(name = "bank.Fill")]
pub(crate) struct Fill(pub(crate) usize, pub(crate) bool);

/// Deposits into another account. Replies with the error of that ask.
#[message(name = "bank.Transfer")]
pub(crate) struct Transfer(pub(crate) String);

/// Sets a reminder that always panics.
#[message(name = "bank.Jam")]
pub(crate) struct Jam(pub(crate) bool);

/// The oldest program handles none of the following messages.
#[message(name = "bank.SetNote")]
pub(crate) struct SetNote(pub(crate) String);

#[message(name = "bank.GetNote")]
pub(crate) struct GetNote;

/// Has a note set later: by a post to this account, or else by a reminder.
#[message(name = "bank.PlanNote")]
pub(crate) struct PlanNote(pub(crate) Option<String>, pub(crate) Duration);

/// Defines a version of the account, with the handlers that all versions have.
macro_rules! account {
    ($program:ident, $(#[$state:meta])* { $($field:ident),* } $($handlers:tt)*) => {
        pub(crate) mod $program {
            use super::*;

            $(#[$state])*
            pub(crate) struct Account {
                cents: u64,
                filling: String,
                $($field: String,)*
            }

            #[actor(name = "bank.Account")]
            impl Account {
                fn new(_: EntityId) -> Self {
                    Self { cents: 0, filling: String::new(), $($field: String::new(),)* }
                }

                #[handler]
                fn deposit(&mut self, Deposit(cents): Deposit) -> (String, u64) {
                    assert_ne!(stringify!($program), "broken", "each deposit panics");
                    self.cents += cents;
                    (stringify!($program).to_owned(), self.cents)
                }

                #[handler]
                async fn transfer(&mut self, Transfer(to): Transfer, ctx: &mut Ctx<Self>) -> Option<String> {
                    ctx.entity::<Self>(ACCOUNT, to).ask(Deposit(1)).await.err().map(|error| error.to_string())
                }

                #[handler]
                fn jam(&mut self, Jam(is_due): Jam, ctx: &mut Ctx<Self>) {
                    assert!(!is_due, "the reminder is stuck");
                    ctx.remind("jam", When::now(), Jam(true));
                }

                fn on_stop(&mut self) {}

                #[handler]
                fn close(&mut self, _: Close, ctx: &mut Ctx<Self>) {
                    ctx.delete();
                }

                #[handler(undo_on_err)]
                fn fill(&mut self, Fill(bytes, stores): Fill) -> Result<(), ()> {
                    self.filling = "x".repeat(bytes);
                    if stores { Ok(()) } else { Err(()) }
                }

                $($handlers)*
            }

            pub(crate) fn program() -> Program {
                Program::of::<Account>()
            }
        }
    };
}

/// Defines a version that keeps a note in this field.
macro_rules! account_with_note {
    ($program:ident, $(#[$state:meta])* { $($field:ident),* } in $note:ident) => {
        account! {
            $program, $(#[$state])* { $($field),* }

            #[handler]
            fn set_note(&mut self, SetNote(note): SetNote) {
                self.$note = note;
            }

            #[handler]
            fn get_note(&self, _: GetNote) -> String {
                self.$note.clone()
            }

            #[handler]
            fn plan_note(&mut self, PlanNote(to, after): PlanNote, ctx: &mut Ctx<Self>) {
                let note = SetNote("planned".to_owned());
                match to {
                    Some(to) => ctx.post(&ctx.entity::<Self>(ACCOUNT, to), note),
                    None => ctx.remind("note", When::after(after), note),
                }
            }
        }
    };
}

account!(
    old,
    #[persistent]
    {}
);
account!(
    broken,
    #[persistent]
    {}
);
account_with_note!(handlers, #[persistent] {} in filling);
account_with_note!(new, #[persistent(version = 2, default(note), back_to = 1)] { note } in note);
account_with_note!(one_way, #[persistent(version = 2, default(note))] { note } in note);
account_with_note!(migrated, #[persistent(version = 2, default(note), migrate(1 = unchanged))] { note } in note);
account_with_note!(third, #[persistent(version = 3, default(note, tags), back_to = 2)] { note, tags } in note);
account_with_note!(far_back, #[persistent(version = 3, default(note), back_to = 1)] { note } in note);
account!(
    without_note,
    #[persistent(version = 3, removed(note))]
    {}
);
account!(
    wrongly_without_note,
    #[persistent(version = 3, removed(note), back_to = 2)]
    {}
);

pub(crate) fn unchanged(_: &mut OldState) -> Result<(), BoxError> {
    Ok(())
}

/// Three nodes with disks.
pub(crate) struct Bank {
    pub(crate) cluster: Cluster,
    folders: Folders,
}

impl Bank {
    /// Starts the oldest program on all nodes.
    pub(crate) async fn start() -> Self {
        let folders = Folders::new(3);
        let cluster = Cluster::start_in_with(&folders, |config| config.program(old::program())).await;
        cluster.entities::<old::Account>(ACCOUNT).await;
        cluster.replicated(3).await;
        Self { cluster, folders }
    }

    /// Restarts a node with a program, or starts it if it has crashed.
    pub(crate) async fn deploy(&mut self, node: usize, program: Program) {
        if self.cluster.live().any(|(number, _)| number == node) {
            self.cluster.take(node).shutdown().await;
        }
        self.cluster.begin_restart_with(&self.folders, [node], |config| config.program(program.clone())).await;
        ready(self.cluster.node(node)).await;
        self.accounts(node).await;
    }

    /// Adds a node with the oldest program, which keeps its state in memory.
    pub(crate) async fn grow(&mut self) {
        let number = self.cluster.size();
        let config = config(number + 1, 3).seeds([self.cluster.node(1).address()]).net(self.cluster.network.of(number));
        self.cluster.add(node(config.program(old::program())).await);
        ready(self.cluster.node(number)).await;
    }

    /// Returns the accounts with all messages, whichever program the node runs.
    pub(crate) async fn accounts(&self, node: usize) -> Entities<new::Account> {
        self.cluster.node(node).entities(ACCOUNT).start().await.unwrap()
    }
}

/// Returns enough ids for each group to have some.
pub(crate) fn ids() -> impl Iterator<Item = String> + Clone {
    (0..24).map(|number| number.to_string())
}
