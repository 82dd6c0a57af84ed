"""Completion, hover, definitions and renames, also in unfinished code."""

import difflib
import re
from collections.abc import Callable

from lsp import Editor
from project import BANK, edit

Check = Callable[[Editor], None]

HALF_A_HANDLER = edit("// in Account", "#[message]\n    fn close(&mut self, why: ) {}")
HALF_A_FIELD = edit("Map<u64, i64> }", "Map<u64, i64>, limit: }")
GETTER = edit(
    "// at the end",
    "use model::*; mod model { #[casty::message] pub enum Status { Open } }",
    edit("// in Account", "#[message] fn status(&self) -> Status { Status::Open }"),
)
HALF_A_STEP = edit("// in refund", "run.call(&payer, Balance).")


def at(place: str, text: str = BANK) -> str:
    """Returns the program with a cursor."""
    return edit(place.replace("$0", ""), place, text)


def offers(wanted: str, text: str) -> Check:
    """Checks a completion."""

    def check(editor: Editor) -> None:
        found = editor.complete(text)
        assert wanted in found, found

    return check


def shows(wanted: str, text: str) -> Check:
    """Checks that a hover has a text, and not the documentation of other items."""

    def check(editor: Editor) -> None:
        found = editor.hover(text)
        assert wanted in found and len(found) < 2_000, f"{len(found)} bytes: {found[:2_000]}"

    return check


def leads_to(wanted: str, text: str) -> Check:
    """Checks the line of a definition."""

    def check(editor: Editor) -> None:
        found = editor.definition(text)
        assert found and all(wanted in line for line in found), found

    return check


def renames(pattern: str, name: str, text: str) -> Check:
    """Checks that a rename replaces the matches of a pattern, and nothing else."""

    def check(editor: Editor) -> None:
        wanted = re.sub(pattern, name, text.replace("$0", "")).splitlines()
        found = editor.rename(text, name).splitlines()
        assert found == wanted, "\n".join(difflib.unified_diff(wanted, found, n=0))

    return check


def marks_only(wanted: str | None, text: str) -> Check:
    """Checks that there are errors in the line with this text, and in no other."""

    def check(editor: Editor) -> None:
        found = editor.errors(text)
        assert found and all(wanted in line for line, _ in found) if wanted else not found, found

    return check


CHECKS = {
    "no_errors": marks_only(None, BANK),
    "errors_of_half_a_handler": marks_only("fn close", HALF_A_HANDLER),
    "errors_of_a_reference": marks_only("fn note", edit("text: String", "text: &str")),
    "errors_of_a_step": marks_only("Balance);", edit("// in refund", "run.call(&payer, Balance);")),
    "method": offers("book", edit("// in client", "account.$0;")),
    "method_beside_half_a_handler": offers("book", edit("// in client", "account.$0;", HALF_A_HANDLER)),
    "index_beside_half_a_field": offers("BY_CENTS", edit("// in client", "Account::$0;", HALF_A_FIELD)),
    "type_of_an_argument": offers("String", edit("why: ", "why: Str$0", HALF_A_HANDLER)),
    "field_above_self": offers("history", edit("self.history.push", "self.$0\n        self.history.push")),
    "context": offers("stop", edit("// in slow", "ctx.$0")),
    "field_in_attribute": offers("history", edit("maps(history)", "maps(his$0)")),
    "step": offers("attempt", edit("// in refund", "run.$0")),
    "target_of_a_step": offers("payer", edit("// in refund", "run.call(&pa$0);")),
    "undo_of_a_step": offers("undo_with", edit("// in refund", "run.call(&payer, Book { cents: 1 }).$0;")),
    "value_of_a_step": offers("abs", edit("// in refund", "before.$0")),
    "entity_in_a_step": offers("result", edit("// in refund", 'run.with("x", |entity, ctx| entity.$0);')),
    "target_in_older_flow": offers("from", edit("// in execute", "flow.call(&fr$0);")),
    "field_in_older_flow": offers("cents", edit("// in execute", "flow.call(&from, Book { $0 });")),
    "undo_in_older_flow": offers("undo", edit("// in execute", "flow.call(&from, Book { cents }).$0;")),
    "hover_actor": shows("struct Account", at("impl Acc$0ount")),
    "hover_message": shows("text: String", at("ask(No$0te")),
    "hover_message_type": shows("amount: u64", at("struct A$0dd")),
    "hover_reply": shows("Result<(), String>", at("account.bo$0ok")),
    "hover_handler": shows("-> u64", at("fn sl$0ow")),
    "hover_flow": shows("run: &mut Run", at("fn ref$0und")),
    "hover_value_of_a_step": shows("before: i64", at("let bef$0ore", HALF_A_STEP)),
    "definition_of_a_method": leads_to("fn book", at("account.bo$0ok", HALF_A_HANDLER)),
    "definition_of_a_message": leads_to("fn balance", at("payer, Bal$0ance", HALF_A_STEP)),
    "definition_of_a_getters_type": leads_to("enum Status", at("-> Sta$0tus", GETTER)),
    "definition_of_then": leads_to("fn ended", at("Self::en$0ded")),
    "definition_of_the_actor": leads_to("struct Account", at("impl Acc$0ount")),
    "rename_actor": renames(r"(?<!bank\.)(?<!in )\bAccount\b", "Wallet", at("struct Acc$0ount")),
    "rename_actor_at_its_block": renames(r"\bCounter\b", "Sum", at("impl Cou$0nter")),
    "rename_message": renames(r"(?<!bank\.)\bAdd\b", "Plus", at("struct A$0dd")),
    "rename_map": renames("history", "log", at("i64, his$0tory")),
    "rename_handler": renames(r"slow(?=\()", "late", at("fn sl$0ow")),
    "rename_handler_at_a_call": renames(r"slow(?=\()", "late", at("counter.sl$0ow")),
    "rename_handler_with_its_message": renames(r"balance(?=\()", "funds", at("fn bal$0ance")),
    "rename_indexed_field": renames(
        r"(?<=index\()cents|(?<=self\.)cents|cents(?=: i64, h|: 0)", "sum", at("{ ce$0nts: i64")
    ),
    "rename_argument": renames(r"\bmillis\b", "time", at("self, mil$0lis")),
    "rename_then": renames("ended", "done", at("fn en$0ded")),
    "rename_in_a_flow": renames("before", "earlier", at("let bef$0ore", HALF_A_STEP)),
}
