//! The procedural macros of casty. Use them through the crate `casty`, which exports them.
//!
//! Each macro has three parts: `model` parses the user's code, `check` finds mistakes in it, and `expand` generates code. If
//! there is a mistake, the macro emits the error and a stub for the missing code. So the compiler reports each mistake only once.
//! `recover` does the same for code that does not parse, and `editor` adapts the generated code to rust-analyzer.

mod actor;
mod attr;
mod conditional;
mod editor;
mod errors;
mod fallback;
mod message;
mod path;
mod persistent;
mod recover;
mod self_type;
mod sort_key;
mod types;

use proc_macro::TokenStream;

/// Turns a struct or an enum into a message, which can be sent to an actor on this node or on another node.
///
/// # What it generates
///
/// - `Serialize` and `Deserialize`, with the serde that casty exports, so your crate needs no dependency on serde. `#[serde(…)]`
///   attributes work as usual. casty refuses a value that the receiver could not decode, with the error `UnsupportedFormat`. For `tag`,
///   `untagged`, `flatten` and `skip_serializing_if`, the compiler also prints a warning.
/// - `Message`, and `WireMessage` with the wire name and its tag.
///
/// The wire name is the module path and the name of the type. Nodes identify a message by its wire name, so a type that is moved
/// or renamed becomes a different message. `#[message(name = "bank.Deposit")]` sets a fixed name.
///
/// When you change the shape of a message, raise its version: `#[message(name = "bank.Deposit", version = 2)]`. A node that knows
/// only another version refuses the message with a typed error. While programs with both versions run, an actor can handle both:
/// define a type for each version, both with the same wire name.
///
/// To add a field without a new version, put it last and mark it with `#[added]`. Programs without the field still read the type, and
/// `casty::guide::deploys` says when they keep the field, lack it or are refused. With
/// `#[added(may_drop)]`, they drop it instead of being refused. Its default must be `None`, zero, `false`, empty or a first variant.
///
/// `#[message(self_describing)]` encodes the message, and the reply to it, in a format that describes itself. `#[self_describing]` does
/// this for one field. These attributes of serde need it, and so do types such as `serde_json::Value`: see `casty::guide::state`.
///
/// `#[message(local)]` defines a message that never leaves its node. It implements only `Message`, without serde and without a
/// wire name. It may have type parameters and contain anything that is `Send + 'static`. Actors that handle it need
/// `#[actor(local)]`.
///
/// # Example
///
/// ```ignore
/// #[message]
/// pub struct Deposit {
///     pub amount: u64,
/// }
///
/// #[message(name = "bank.GetBalance")]
/// pub struct GetBalance;
/// ```
///
/// # Misuse
///
/// These are compile errors:
///
/// - generic parameters, unless the message is `local`
/// - a union
/// - a derive of `Serialize` or `Deserialize` on the same type
/// - a wire name with whitespace
/// - version 0
/// - a field that serde cannot serialize and deserialize (`#[serde(skip)]` leaves such a field out)
#[proc_macro_attribute]
pub fn message(args: TokenStream, item: TokenStream) -> TokenStream {
    let item = item.into();
    actor::forgotten::expand("message", &item)
        .unwrap_or_else(|| editor::expand(args.into(), item, message::expand))
        .into()
}

/// Turns a type into an actor. Put it on the inherent `impl` block that contains the handlers.
///
/// # What the block may contain
///
/// - Handlers: methods with `#[handler]`, `fn` or `async fn`, that take `&self` (a read) or `&mut self` (a write), one message by
///   value and optionally the context, as `ctx: &mut Ctx<Self>` or `ctx: &Ctx<Self>`, in any order. The return value is the
///   reply. If the last path segment of the return type is `Result`, the caller gets its error as a typed error. With an alias of
///   another name, the caller gets the whole `Result` as its value.
/// - Handlers whose arguments form the message: methods with `#[message]`. They take any number of owned arguments, each with a
///   name. The attribute takes the arguments of [`macro@message`], and an argument may have `#[added]` or `#[self_describing]`.
///   `#[message(derive(Debug, schemars::JsonSchema))]` derives traits for the message, which then has the documentation of the method.
/// - `fn new(id: EntityId) -> Self`, which creates the actor from an ID. Entities need it.
/// - `on_start(&mut self) -> Result<(), BoxError>` and `on_stop(&mut self)`, `fn` or `async fn`, optionally with `ctx`. They run
///   before the first message and after the last one. For an entity, they run for each of its instances: an entity gets a new
///   instance when it moves to another node, and when it is called after it was removed from memory.
/// - `on_error(&mut self, failure: &Failure) -> Directive`, which decides what happens to the actor after a handler panicked or a
///   child failed for good. Without it, the actor restarts if it can be created again, and stops otherwise.
/// - `on_terminated(&mut self, terminated: Terminated)`, `fn` or `async fn`, optionally with `ctx`. It runs when an actor that
///   this actor watches has stopped.
/// - Any other method. The macro does not change it.
///
/// # What it generates
///
/// For `impl Account` with the handlers `deposit(&mut self, msg: Deposit) -> u64` and `balance(&self, _: GetBalance) -> u64`:
///
/// - `enum AccountMsg { Deposit(Deposit, Port<u64>), Balance(GetBalance, Port<u64>) }`, the type of the messages in the mailbox.
///   The variants are named after the methods.
/// - For a `#[message]` method `rename(&mut self, name: String)`: `#[message] pub struct Rename { pub name: String }` in the
///   module `account_msg`, and `AccountHandle::rename(String)`. The struct has the visibility of the method, or is `pub` if the
///   method has none. `#[message(name = "bank.Rename")]` sets its wire name. To send the message without waiting for a reply, write
///   `account.rename(name).send()` or `account.send(Rename { name })`.
/// - `pub use account_msg::…::*`, so that `Rename` needs no path. If two actors of a module have methods of one name, write the path:
///   `account_msg::Rename`. Messages with a name of Rust's prelude, such as `String` for a method `string`, always need it. Only one
///   actor of a module can have a message that is named like an item of `casty::prelude`, such as `Node`. In
///   `fn status(&self) -> Status`, your type keeps its name, and the message is `account_msg::Status`. Write the path of the type,
///   such as `-> std::time::Duration`, if it comes from another crate or a macro, or if the actor is inside a function or a macro.
///   An editor cannot change the case of a name, so after it has renamed a method, rename the uses of its message yourself.
/// - `impl Handles<Deposit> for Account` and so on, and `impl Actor for Account`.
/// - `struct AccountHandle<T>` with the methods `deposit(Deposit)` and `balance(GetBalance)`. Every reference to an `Account`
///   derefs to it, so the methods need no import. They have the documentation of the handlers, and an editor jumps from them to
///   the handlers. Each method has the visibility of its handler, for example `pub(crate)`. If the handler is private, the method
///   is `pub`, because anyone can send the message anyway.
/// - `impl Registered for Account`, and an entry in the program's list of actor types, so that messages from other nodes reach
///   the actor. Actors with generic parameters and actors with `#[actor(local)]` have neither. They can be reached only from
///   their own node, and their messages and replies do not need serde. Their handlers may have `#[cfg]`.
///
/// The generated code finds casty as `::casty`. If your crate has it under another name, say where:
/// `#[actor(crate = framework::casty)]`. `#[message]` and `#[persistent]` take the same argument.
///
/// By default, the wire name is the module path and the name of the type. `#[actor("account")]` pins it to `account`, and the wire names of
/// the `#[message]` methods to `account::Rename` and so on. Use `Account::NAME` as the name of the entity type too. The string is short for
/// `name = "account", messages = "account"`, which can also be set separately. Stored data refers to these names, so a deployed actor must
/// keep the ones that it has: see `casty::guide::state`.
///
/// `#[actor(derive(JsonSchema))]` derives traits for the messages of all `#[message]` and `#[flow]` methods. A method's own `derive(…)`
/// replaces that list, so `#[message(derive())]` opts out. A message type that you define yourself needs its own `#[derive]`.
///
/// With `#[actor(undo_on_err)]`, a handler that returns `Err` is undone: the persistent fields get their earlier values back, and in an
/// entity its events and sends are discarded. `#[handler(undo_on_err)]` and `#[message(undo_on_err)]` say so for one method.
///
/// No caller gets the `Err` of a reminder's or a post's handler, so it is logged and counted. With `retry_on_err`, in the same three
/// places, such a handler is undone and tried again later, as after a panic. A caller who asks still gets the `Err`. Both also work
/// for an alias of `Result`.
///
/// `#[message(transient)]` or `#[handler(transient)]` marks a `&mut self` handler of an entity that changes only fields
/// that are not persistent, such as who is typing. It costs no commit, and subscribers still see its changes. It may run
/// twice. If it changes stored state, sends or posts, its caller gets `AskError::Invalid`. See `casty::guide::entities`.
///
/// `#[message(flow)]` marks an `async fn` of an entity that continues after any crash. It takes `flow: &mut Flow<'_, Self>` instead of
/// `self`. If it returns a `Result`, `then = Self::method` names the method that gets it. `casty::guide::flows` has examples.
///
/// # Example
///
/// ```ignore
/// #[actor]
/// impl Account {
///     fn new(_id: EntityId) -> Self {
///         Self { balance: 0 }
///     }
///
///     /// Adds money and returns the new balance.
///     #[handler]
///     fn deposit(&mut self, msg: Deposit) -> u64 {
///         self.balance += msg.amount;
///         self.balance
///     }
///
///     #[handler]
///     async fn withdraw(&mut self, msg: Withdraw, ctx: &mut Ctx<Self>) -> Result<u64, Overdrawn> {
///         // …
///     }
///
///     #[message]
///     fn rename(&mut self, name: String) {
///         self.name = name;
///     }
///
///     async fn on_stop(&mut self) {
///         // …
///     }
/// }
/// ```
///
/// # In an editor
///
/// rust-analyzer completes, explains and renames inside handlers and flows, also while they are unfinished. The definition of a generated
/// message is its method. Renaming the method changes its calls, but not the places that name its message. It also changes the wire
/// name, unless `name = "…"` fixes that.
///
/// # Misuse
///
/// These are compile errors:
///
/// - a handler without `self`, without a message, with two messages or with generic parameters
/// - a handler with the name of a method that every reference has (`ask`, `send`, `stop`, …)
/// - a `#[message]` method with an argument that is a reference (unless it is `'static`), that is a pattern, or whose type uses a
///   type parameter of the actor
/// - two handlers for one message
/// - a hook such as `on_start` with another signature
/// - a message or a reply that serde cannot serialize and deserialize
/// - an `async fn(&self)` handler on a type that is not `Sync`
/// - an `async` handler that holds a value that is not `Send` across an `.await`
#[proc_macro_attribute]
pub fn actor(args: TokenStream, item: TokenStream) -> TokenStream {
    editor::expand(args.into(), item.into(), actor::expand).into()
}

/// Marks a handler inside an `#[actor]` block. `#[actor]` reads this attribute and removes it. Anywhere else it is a compile
/// error.
///
/// ```ignore
/// #[actor]
/// impl Account {
///     #[handler]
///     fn deposit(&mut self, msg: Deposit) -> u64 {
///         // …
///     }
/// }
/// ```
#[proc_macro_attribute]
pub fn handler(_args: TokenStream, item: TokenStream) -> TokenStream {
    outside_actor("handler", item.into()).into()
}

/// Marks a flow inside an `#[actor]` block: an `async` function of an entity that continues after any failure. `#[actor]` reads this
/// attribute and removes it, so it needs no import. Anywhere else it is a compile error.
///
/// ```ignore
/// #[flow(then = Self::ended, deadline = "12h")]
/// async fn travel(flow: &mut Run<'_, Self>, hotel: EntityRef<Hotel>) -> Result<u64, Refused> {
///     let room = flow.call(&hotel, Book).undo_with(|room| Unbook { room }).await?;
///     // …
/// }
/// ```
///
/// The arguments after the first one form a message, as with `#[message]`. Each message begins a run, and replies with its `RunId`.
///
/// | Argument | Meaning | Default |
/// | --- | --- | --- |
/// | `then = Self::ended` | A `fn(&mut self, Outcome<R>)` that gets the outcome after the undos. It may also take `ctx: &mut Ctx<Self>`. | none |
/// | `at_once = 4` | How many runs of one entity are open at a time. The others wait for their turn. | 1 |
/// | `rate = "10/s"` | How many runs of one entity begin in a second, a minute (`m`), an hour (`h`) or a day (`d`), at even intervals. | no limit |
/// | `deadline = "12h"` | A run is cancelled this long after it has got its turn. | none |
/// | `keep = "7d"` | How long an ended run is kept, from `"1m"` to `"30d"`. | `"24h"` |
/// | `keep_input` | A finished run also keeps its arguments, up to 256 KiB, so that operators can see them. | off |
/// | `name`, `version`, `derive(…)`, `self_describing` | As in `#[message]`. | |
#[proc_macro_attribute]
pub fn flow(_args: TokenStream, item: TokenStream) -> TokenStream {
    outside_actor("flow", item.into()).into()
}

fn outside_actor(attribute: &str, item: proc_macro2::TokenStream) -> proc_macro2::TokenStream {
    actor::forgotten::expand(attribute, &item).unwrap_or_else(|| {
        let message = format!("`#[{attribute}]` marks a method of an actor: use it in an `impl` block with `#[actor]`");
        fallback::with_errors(syn::Error::new(proc_macro2::Span::call_site(), message), item)
    })
}

/// Selects the persistent fields of a struct: the fields that are replicated, stored, and restored on another node.
///
/// `#[persistent]` selects all fields, `#[persistent(balance, limit)]` selects the named fields, and
/// `#[persistent(except(recent))]` selects all others. Fields that are not persistent exist only on the node on which the actor
/// runs. They get their value from `new` each time the actor is loaded, for example after it has moved. A field with
/// `#[cfg]` is stored only by the builds that have it, so these have another shape of the state.
///
/// `#[self_describing]` on a field stores it in a format that describes itself. Types such as `serde_json::Value` need that: see
/// `casty::guide::state`.
///
/// # Further arguments
///
/// - `version = 2`: the version of the state's shape, which is the names and types of the persistent fields. Raise it with every
///   change of the shape. Default: 1.
/// - `default(limit)`, `default(limit = path)`: fields that earlier versions do not have. They get `Default::default()`, or the
///   value that the function returns.
/// - `back_to = 1`: programs with this version or a later one may run the entities too, and keep the fields that they do not know. So a
///   deploy that only adds fields can be undone.
/// - `renamed(limit = maximum)`: the field `limit` was called `maximum`.
/// - `removed(color)`: the field `color` no longer exists. Its stored values are dropped.
/// - `migrate(1 = path)`: a `fn(&mut OldState) -> Result<(), BoxError>` that converts the state from version 1 to version 2.
/// - `after_restore = path`: a `fn(&mut Self)` that runs after the persistent fields were restored, and can compute the other
///   fields from them.
/// - `events = Type`: the state is changed only by events of this type. `impl EventSourced` defines what each event does, and
///   handlers emit events with `ctx.emit(self, event)`.
/// - `snapshot_every = 1000`: the number of events after which the fields are stored as a snapshot that replaces the events.
///   Default: 1000.
/// - `upcast(1 = path)`: a `fn(Old) -> Event` that converts an event of version 1, which has another type, to the current type.
/// - `maps(a, b)`: these fields are a `Map`, whose entries stay in the table. `maps(a(1 = path))` names a `fn(Old) -> Value` that converts
///   the values of version 1 when they are read.
/// - `index(a, name: Type = path)`: entities can be looked up by the field `a`, or by the values that a `fn(&Self)` returns in an `Option`
///   or a collection. The macro generates the constants `BY_A` and `BY_NAME`.
///
/// # What it generates
///
/// `impl Persistent`: `save` encodes each field under its name. `load` decodes all fields before it replaces any, so an error
/// changes nothing. With `events`, it also generates `impl Emits`, which names the type of the events.
///
/// # Example
///
/// ```ignore
/// #[persistent(balance, currency, version = 2, default(currency = euro))]
/// pub struct Account {
///     balance: u64,
///     currency: Currency,
///     recent: Vec<u64>,
/// }
/// ```
///
/// # Misuse
///
/// These are compile errors:
///
/// - a field that the struct does not have, or that is named twice
/// - a field that serde cannot serialize and deserialize
/// - an enum or a union
/// - a default for a field that is not persistent
/// - a removed or renamed field that still exists
/// - a migration that does not start from an older version
/// - a function with another signature
/// - events without `impl EventSourced`, or that serde cannot serialize and deserialize
/// - `snapshot_every = 0`
/// - a `Map` that `maps(…)` does not name, maps together with events, and more than 16 maps or 8 indexes
/// - a key or an indexed value that is no `SortKey`
#[proc_macro_attribute]
pub fn persistent(args: TokenStream, item: TokenStream) -> TokenStream {
    editor::expand(args.into(), item.into(), persistent::expand).into()
}

/// Lets a struct or an enum be the key of a map, or the value of an index.
///
/// The order is that of `#[derive(Ord)]`: by the variants and the fields as they are declared. Each field must be a `SortKey`. Stored keys
/// depend on this order, so only add variants, and only at the end. With `#[sort_key(crate = path)]`, generated code finds casty there.
#[proc_macro_derive(SortKey, attributes(sort_key))]
pub fn sort_key(item: TokenStream) -> TokenStream {
    sort_key::expand(item.into()).into()
}
