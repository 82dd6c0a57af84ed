"""Ordinary mistakes in a whole program, and spellings that are no mistakes."""

from dataclasses import dataclass

from project import BANK, Project, edit


@dataclass(frozen=True)
class Mistake:
    """An edit of the program, and a part of its error."""

    old: str
    new: str
    says: str
    # More than one only if no macro can prevent the others, as for a `#[flow]` that is not imported.
    errors: int = 1

    def check(self, project: Project) -> None:
        """Asserts the number of errors, and the text and the place of the first one."""
        errors = [it for it in project.check(edit(self.old, self.new) + TYPES) if it.is_error]
        shown = f"{len(errors)} errors:\n" + "".join(it.text for it in errors)
        assert len(errors) == self.errors and self.says in errors[0].text, shown
        line = BANK[: BANK.index(self.old)].count("\n") + 1
        assert line <= errors[0].line <= line + 4, shown


TYPES = """#[derive(Clone, Debug, Default)]
struct Loan;
mod anyhow { pub struct Error; pub type Result<T> = std::result::Result<T, Error>; }
"""
ACTOR = '#[actor(name = "bank.Account", messages = "bank")]'
FLOWS = '#[actor(name = "bank.Transfer", messages = "bank")]'
FLOW_FIRST = """#[persistent] struct Trip; impl Trip { fn new(_: EntityId) -> Self { Self }
#[flow] async fn go(run: &mut Run<'_, Self>, to: EntityRef<Account>) -> i64 { run.call(&to, Balance).await }
#[message] fn stay(&self) {} }
async fn travel(trip: EntityRef<Trip>, to: EntityRef<Account>) { let _ = (trip.go(to).await, trip.stay().await); }"""
OTHER_MODULE = """struct Door; mod more { use super::*; impl Door { #[message] pub fn open(&self) {} } }
async fn enter(door: ActorRef<Door>) { let _ = door.open().await; }"""
NOTE = "fn note(&mut self, text: String) -> usize { text.len() }"
END = "// at the end"
ROUTED = "#[message(derive(schemars::JsonSchema))]"
OPEN_FLOW = "async fn open(_run: &mut Run<'_, Self>)"


def handler(text: str, says: str) -> Mistake:
    """Returns a mistake in a new handler."""
    return Mistake("// in Account", f"#[message] {text}", says)


def state(args: str, fields: str, says: str) -> Mistake:
    """Returns a mistake in the state of a new entity."""
    text = f"""#[persistent({args})] struct Shelf {{ {fields} }}
#[actor] impl Shelf {{ fn new(_: EntityId) -> Self {{ todo!() }} }}
async fn start(node: Node) {{ let _ = node.entities::<Shelf>("shelf").start().await; }}"""
    return Mistake(END, text, says)


def routed(method: str, route: str, says: str, errors: int = 1) -> Mistake:
    """Returns a mistake in the only method of an entity that has a route."""
    text = f"""#[persistent] struct Door {{ name: String }}
#[actor] impl Door {{ fn new(_: EntityId) -> Self {{ todo!() }}
{method} }}
fn routes(doors: Entities<Door>) {{ let _ = casty_http::Routes::new(&doors).{route}::<Open>("open"); }}"""
    return Mistake(END, text, says, errors)


MISTAKES = {
    "semicolon": Mistake("push(cents);", "push(cents)", "expected `;`"),
    "semicolon_in_flow": Mistake("Balance).await;", "Balance).await", "expected `;`"),
    "semicolon_in_older_flow": Mistake("(week)).await;", "(week)).await", "expected `;`"),
    "unfinished_let": Mistake("// in book", "let x = ;", "expected expression"),
    "unfinished_let_in_flow": Mistake("// in refund", "let x = ;", "expected expression"),
    "dot_at_the_end": Mistake("{ self.cents }", "{ self.cents. }", "unexpected token"),
    "argument_without_type": handler("fn close(&mut self, why: ) {}", "expected type"),
    "handler_without_body": handler("fn close(&mut self);", "without body"),
    "comma_between_arguments": Mistake("self, text: String", "self text: String", "missing `,`"),
    "colon_for_arrow": Mistake("(&self) -> i64", "(&self): i64", "`->`"),
    "comma_between_fields": Mistake("cents: i64, history", "cents: i64 history", "expected `,`"),
    "semicolon_in_message": Mistake("amount: u64 }", "amount: u64; }", "separated by `,`"),
    "unknown_argument_type": Mistake("text: String", "text: Strin", "cannot find type"),
    "unknown_reply_type": Mistake("-> usize", "-> Size", "cannot find type"),
    "unknown_field_type": Mistake("result: Option<", "result: Optio<", "cannot find type"),
    "unknown_type_in_message": Mistake("amount: u64", "amount: Amount", "cannot find type"),
    "short_unknown_type_in_message": Mistake("amount: u64", "amount: Uuid", "cannot find type"),
    "short_unknown_type_in_state": state("", "id: Uuid", "cannot find type"),
    "short_unknown_argument_type": Mistake("text: String", "text: Uuid", "cannot find type"),
    "unknown_message": Mistake("// in Account", "#[handler] fn lend(&self, _: Lend) {}", "cannot find type"),
    "message_without_attribute": Mistake("// in Account", "#[handler] fn lend(&self, _: Loan) {}", "put `#[message]`"),
    "wrong_reply": Mistake("{ self.cents }", '{ "none" }', "mismatched types"),
    "forgotten_actor": Mistake("#[actor(local)]", "", "put `#[actor]`"),
    "forgotten_actor_with_used_messages": Mistake(ACTOR, "", "put_the_attribute_actor_on_this_impl_block"),
    "forgotten_actor_with_imported_flow": Mistake(FLOWS, "use casty::flow;", "put `#[actor]`"),
    "forgotten_actor_with_flow": Mistake(FLOWS, "", "put `#[actor]`", errors=2),
    "forgotten_actor_with_flow_first": Mistake(END, FLOW_FIRST, "put `#[actor]`", errors=2),
    "forgotten_actor_in_another_module": Mistake(END, OTHER_MODULE, "put `#[actor]`"),
    "plain_second_block": Mistake(
        END, "impl Account { #[message] fn a(&self) {} #[message] fn b(&self) {} }", "move the"
    ),
    "second_module": Mistake(
        END, "mod more { use super::*; #[actor] impl Account { #[message] fn a(&self) {} } }", "already"
    ),
    "error_without_serde": handler("fn close(&self) -> Result<(), Loan> { Ok(()) }", "the error type `Loan`"),
    "anyhow": handler("fn close(&self) -> anyhow::Result<()> { Ok(()) }", "map_err"),
    "boxed_error": handler("fn close(&self) -> Result<(), BoxError> { Ok(()) }", "map_err"),
    "static_error": handler("fn close(&self) -> Result<(), &'static str> { Ok(()) }", "`String`"),
    "list_as_reply": handler("fn loans(&self) -> Vec<Loan> { Vec::new() }", ": `Loan` cannot"),
    "list_as_argument": handler("fn lend(&self, _loans: Vec<Loan>) {}", ": `Loan` cannot"),
    "list_as_field": state("", "loans: Vec<Loan>", ": `Loan` cannot"),
    "set_of_floats": handler("fn rates(&self) -> std::collections::BTreeSet<f64> { todo!() }", "BTreeSet<f64>"),
    "map_of_loans": state("maps(loans)", "loans: Map<u64, Loan>", "`Loan`"),
    "map_without_maps": state("", "loans: Map<u64, u8>", "maps(the_field)"),
    "index_of_a_float": state("index(rate)", "rate: f64", "`f64`"),
    "optional_reference": Mistake(NOTE, "fn note(&mut self, text: Option<&str>) -> usize { 0 }", "write `String`"),
    "reference_as_reply": Mistake("-> i64 { self.cents }", "-> &i64 { &self.cents }", "write `i64`"),
    "reference_in_flow": Mistake("payer: EntityRef<Account>", "payer: &EntityRef<Account>", "not a reference"),
    "generic_argument": Mistake(NOTE, "fn note<T>(&mut self, text: T) -> usize { 0 }", "generic parameters"),
    "context_by_value": Mistake("text: String", "text: String, ctx: Ctx<Self>", "`&mut Ctx<Self>`"),
    "self_by_value": Mistake("balance(&self)", "balance(self)", "cannot consume"),
    "handler_for_message": Mistake("#[message]\n    fn balance", "#[handler]\n    fn balance", "takes a message"),
    "conditional_handler": Mistake("/// Books an amount.", "#[cfg(test)]", "cannot be conditional"),
    "misspelt_actor_argument": Mistake("#[actor(local)]", "#[actor(local, undo)]", "unknown argument"),
    "misspelt_state_argument": Mistake("maps(history)", "map(history)", "unknown argument"),
    "misspelt_field": Mistake("maps(history)", "maps(histry)", "no persistent field"),
    "misspelt_index": Mistake("index(cents)", "index(cetns)", "write `cents`"),
    "routed_self_by_value": routed(f"{ROUTED} fn open(self) {{}}", "post", "cannot consume"),
    "routed_reference": routed(f"{ROUTED} fn open(&mut self, name: &str) {{ self.name = name }}", "post", "`String`"),
    "routed_reference_as_reply": routed(f"{ROUTED} fn open(&self) -> Option<&u8> {{ None }}", "get", "write `u8`"),
    "message_for_flow": routed(f"{ROUTED} {OPEN_FLOW} {{}}", "flow", "write `#[flow]`"),
    "older_attribute_for_flow": Mistake('#[flow(deadline = "12h")]', "#[message(flow)]", "write `#[flow]`"),
    "route_without_schema": routed("#[message] fn open(&self) {}", "get", "#[message(derive(JsonSchema))]"),
    "routed_reply_without_schema": routed(
        f"{ROUTED} fn open(&self) -> Vec<Add> {{ Vec::new() }}", "get", "`#[derive(schemars::JsonSchema)]`"
    ),
    "outcome_without_serde": Mistake(
        "fn ended", f"#[flow] {OPEN_FLOW} -> Result<(), Loan> {{ Ok(()) }} fn ended", "put `#[message]`"
    ),
    "misspelt_flow_argument": Mistake("deadline =", "timeout =", "does not take"),
    "step_without_await": Mistake("// in refund", "run.call(&payer, Balance);", "await this step"),
    "other_future_in_flow": Mistake("// in refund", "tokio::task::yield_now().await;", "attempt"),
    "undo_without_result": Mistake(
        "// in Account", "#[message(undo_on_err)] fn a(&self) -> Option<u8> { None }", "not a `Result`"
    ),
}

CORRECT = {
    "bank": BANK,
    "own_reference": edit("// in Account", "#[message] fn parent(&self) -> Option<EntityRef<Self>> { None }"),
    "references_to_each_other": edit(
        "// in Account",
        "#[message] fn last(&self) -> Vec<EntityRef<Transfer>> { Vec::new() }",
        edit("fn ended", "#[message] fn source(&self) -> EntityRef<Account> { todo!() } fn ended"),
    ),
    "paths_of_attributes": edit("#[message]", "#[casty::message]", edit("#[flow", "#[casty::flow")),
    "conditional_attribute": edit(
        "#[message]", "#[cfg_attr(test, message(derive(Debug)))] #[cfg_attr(not(test), message)]"
    ),
    "conditional_field": edit("struct Transfer {", "struct Transfer { #[cfg(test)] calls: u64,"),
}


def compiles(project: Project, text: str) -> None:
    """Asserts that a program has no error and no warning."""
    reports = project.check(text)
    assert not reports, "".join(it.text for it in reports)
