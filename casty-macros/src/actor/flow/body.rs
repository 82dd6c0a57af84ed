//! Checks the body of a flow, lists its steps, and lets it await nothing else.

use proc_macro2::TokenTree;
use quote::{ToTokens, quote_spanned};
use syn::punctuated::Punctuated;
use syn::visit_mut::{self, VisitMut};
use syn::{
    Arm, Expr, ExprAwait, ExprForLoop, ExprLit, ExprMethodCall, FieldValue, Ident, ImplItemFn, Item, Lit, Local, Macro,
    PatIdent, Token,
};

use super::captures::changed_by;
use super::types::slot;
use super::{Form, USE_WITH};
use crate::actor::handler::mentions;
use crate::path::Casty;

impl Form {
    /// Returns the methods of the handle that make a step.
    fn steps(self) -> &'static [&'static str] {
        match self {
            Self::Released => &["call", "run", "with", "until", "sleep"],
            Self::Run => &["call", "attempt", "with", "bind", "until", "sleep", "child", "calls", "children", "again"],
        }
    }

    /// Returns the methods of a step that name its undo.
    fn undos(self) -> &'static [&'static str] {
        match self {
            Self::Released => &["undo"],
            Self::Run => &["undo", "undo_with", "undo_nothing"],
        }
    }

    fn one_at_a_time(self) -> &'static str {
        match self {
            Self::Released => {
                "to do things at the same time, join their futures inside one `flow.run(..)`, or begin several flows"
            }
            Self::Run => {
                "to do things at the same time, use `flow.calls(..)` or `flow.children(..)`, or join futures inside one `flow.attempt(..)`"
            }
        }
    }
}

/// The macros of tokio and futures that await their arguments.
const CONCURRENT: &[&str] = &["join", "try_join", "select", "select_biased"];

/// The steps of a flow.
#[derive(Default)]
pub(crate) struct Steps {
    /// Its steps and undos in the order of its source, such as `call Hold`.
    pub(crate) listed: Vec<String>,
    /// The positions of those whose type a [slot](super::types::slot) gets.
    pub(crate) typed: Vec<usize>,
}

/// Turns each `x.await` of the flow itself into the await of a step. Returns the steps, or the first mistake.
pub(super) fn rewrite(method: &mut ImplItemFn, flow: &Ident, form: Form) -> syn::Result<Steps> {
    let mut visitor = Body {
        flow,
        form,
        steps: Vec::new(),
        typed: Vec::new(),
        added: Vec::new(),
        variables: Vec::new(),
        is_nested: false,
        may_vanish: false,
        mistake: None,
    };
    visitor.visit_signature_mut(&mut method.sig);
    visitor.visit_block_mut(&mut method.block);
    visitor.check_added();
    visitor.mistake.map_or(Ok(Steps { listed: visitor.steps, typed: visitor.typed }), Err)
}

struct Body<'a> {
    /// The name of the `&mut Run` or the `&mut Flow`.
    flow: &'a Ident,
    form: Form,
    steps: Vec<String>,
    typed: Vec<usize>,
    /// The position of each `added` among the steps, and its argument.
    added: Vec<(usize, Expr)>,
    /// The arguments and variables of the flow that are `mut`.
    variables: Vec<Ident>,
    /// Whether the visitor is inside a closure or an `async` block, whose awaits are their own.
    is_nested: bool,
    /// Whether a macro or a `cfg` may remove the present code. The compiler could then not infer the type of its step.
    may_vanish: bool,
    mistake: Option<syn::Error>,
}

impl Body<'_> {
    fn report(&mut self, at: impl ToTokens, message: String) {
        self.mistake.get_or_insert_with(|| syn::Error::new_spanned(at, message));
    }

    /// Returns whether this calls a step on the flow.
    fn is_step(&self, call: &ExprMethodCall) -> bool {
        self.form.steps().iter().any(|step| call.method == step) && self.is_on_flow(call)
    }

    fn is_on_flow(&self, call: &ExprMethodCall) -> bool {
        matches!(&*call.receiver, Expr::Path(path) if path.path.is_ident(self.flow))
    }

    fn is_undo(&self, call: &ExprMethodCall) -> bool {
        self.form.undos().iter().any(|undo| call.method == undo)
    }

    /// Lists an expression that the flow awaits, after the steps in its arguments.
    fn awaited(&mut self, expr: &mut Expr) {
        match expr {
            Expr::Paren(inner) => self.awaited(&mut inner.expr),
            Expr::Group(inner) => self.awaited(&mut inner.expr),
            Expr::MethodCall(call) if self.is_step(call) || self.is_undo(call) => {
                if self.is_undo(call) {
                    self.awaited(&mut call.receiver);
                }
                for arg in &mut call.args {
                    // The closures of a `Run` are `Fn`, so the compiler finds each such change.
                    if self.form == Form::Released
                        && let Some(variable) = changed_by(arg, &self.variables)
                    {
                        let message = format!(
                            "a replay skips the closure of a step, so this change of `{variable}` would be lost: return the value from \
                             the closure, or make it a `move` closure if only it needs the change"
                        );
                        self.report(variable, message);
                    }
                    self.visit_expr_mut(arg);
                }
                self.list(call);
            }
            other => {
                self.visit_expr_mut(other);
                // A function may return a step.
                self.steps.push(format!("await {}", name_of(other)));
            }
        }
    }

    /// Lists a step or an undo as a run stores it.
    fn list(&mut self, call: &ExprMethodCall) {
        let method = call.method.to_string();
        if let ("undo_nothing", Expr::MethodCall(marked)) = (&*method, &*call.receiver) {
            if marked.method == "with" && self.is_on_flow(marked) {
                // This mark only silences a warning.
                return;
            }
            if self.is_undo(marked) || marked.method == "bind" && self.is_on_flow(marked) {
                self.report(
                    &call.method,
                    format!("`undo_nothing` has no effect after `{}`: remove one of them", marked.method),
                );
            }
        }

        let named_by = call.args.get(usize::from(method == "call" || method == "child"));
        let name = named_by.map_or_else(|| "?".to_owned(), name_of);
        self.steps.push(match method.strip_prefix("undo_") {
            Some(how) => format!("undo {how}"),
            // A deploy may replace one by the other.
            None if method == "bind" => format!("with {name}"),
            None => format!("{method} {name}"),
        });
    }

    /// Returns the position of the step that has just been listed, if its value has a type of the user.
    fn position_to_type(&self) -> Option<usize> {
        let position = self.steps.iter().rposition(|step| !step.starts_with("undo "))?;
        let has_value = !["until ", "sleep ", "again "].iter().any(|kind| self.steps[position].starts_with(kind));
        (self.form == Form::Run && has_value && !self.may_vanish && !self.typed.contains(&position)).then_some(position)
    }

    /// Reports an `added` that a replay could not tell from the step of an earlier program.
    fn check_added(&mut self) {
        for (position, name) in std::mem::take(&mut self.added) {
            let given = name_of(&name);
            let Some(step) = self.steps.get(position + 1).filter(|step| !step.starts_with("added ")) else {
                return self.report(name, "`added` names the step that follows it, and no step follows".to_owned());
            };
            let own = step.split_once(' ').map_or("?", |(_, name)| name);
            let is_own = |other: &&String| {
                !other.starts_with("added ")
                    && !other.starts_with("undo ")
                    && other.split_once(' ').is_some_and(|(_, name)| name == own)
            };
            // After a rollback, the earlier program would take the added call for such a step.
            let is_hidden = |other: &String| other.starts_with("await ") || matches!(&**other, "call ?" | "child ?");
            let is_misspelt = given.trim_matches('"') != own && given.trim_matches('"').eq_ignore_ascii_case(own);
            let is_call = step.starts_with("call ") || step.starts_with("child ");
            let is_shown = if is_call { own.starts_with(char::is_uppercase) } else { own.starts_with('"') };
            if !is_shown {
                let message = "an added step has to show its name, so that no other step is taken for it: write the step out here, with \
                               its name in quotes or with its message";
                self.report(name, message.to_owned());
            } else if given.starts_with('"') && (own.starts_with('"') && own != given || is_misspelt) {
                self.report(name, format!("`added` names the step that follows it, which is `{step}`"));
            } else if self.steps.iter().filter(is_own).count() > 1 {
                let message = format!(
                    "an added step needs a name of its own, and this flow has `{step}` twice: rename the new step; a new call needs another \
                     message, or can be a `calls` with one item"
                );
                self.report(name, message);
            } else if is_call && self.steps.iter().any(is_hidden) {
                let message = "another step of this flow may send the same message, because its message is a variable or it comes from a \
                               function; give the added step a name of its own, as in `flow.calls(\"name\", 1, vec![(target, message)])`, \
                               or likewise with `children`";
                self.report(name, message.to_owned());
            }
        }
    }

    /// Returns whether a condition ends with an `added`.
    fn is_added(&self, condition: &Expr) -> bool {
        match condition {
            Expr::MethodCall(call) => self.form == Form::Run && call.method == "added" && self.is_on_flow(call),
            Expr::Binary(both) => self.is_added(&both.right),
            _ => false,
        }
    }

    /// Reports a step without its own `added` in the `if` of one. The earlier program could not pass it after a rollback.
    fn check_branch(&mut self, first: usize, condition: &Expr) {
        let is_bare = |pair: &&[String]| {
            !pair[0].starts_with("added ") && !pair[1].starts_with("added ") && !pair[1].starts_with("undo ")
        };
        if let Some(pair) = self.steps[first..].windows(2).find(is_bare) {
            let message = format!(
                "`added` covers one step: put `{}` behind an `added` of its own; to replace a step, give the flow a new version",
                pair[1]
            );
            self.report(condition, message);
        }
    }

    fn vanishing(&mut self, may_vanish: bool, visit: impl FnOnce(&mut Self)) {
        let before = self.may_vanish;
        self.may_vanish |= may_vanish;
        visit(self);
        self.may_vanish = before;
    }

    fn nested(&mut self, visit: impl FnOnce(&mut Self)) {
        let was_nested = std::mem::replace(&mut self.is_nested, true);
        visit(self);
        self.is_nested = was_nested;
    }
}

impl VisitMut for Body<'_> {
    fn visit_expr_mut(&mut self, expr: &mut Expr) {
        match expr {
            Expr::Closure(_) | Expr::Async(_) => self.nested(|body| visit_mut::visit_expr_mut(body, expr)),
            Expr::Path(path) if path.path.is_ident("self") => {
                self.report(path, format!("a flow has no `self`: {USE_WITH}"))
            }
            Expr::MethodCall(call) if self.is_step(call) => {
                let message = format!(
                    "a flow makes one step at a time: await this step at once, in the body of the flow; {}",
                    self.form.one_at_a_time()
                );
                self.report(&call.method, message);
            }
            Expr::MethodCall(call) if self.form == Form::Run && call.method == "run" && self.is_on_flow(call) => {
                let message = "a `#[flow]` calls another system with a policy: `flow.attempt(\"name\", Retry::times(5), |attempt| future)`";
                self.report(&call.method, message.to_owned());
            }
            Expr::MethodCall(call) if self.form == Form::Run && call.method == "added" && self.is_on_flow(call) => {
                if let Some(name) = call.args.first() {
                    self.added.push((self.steps.len(), name.clone()));
                    self.steps.push(format!("added {}", name_of(name)));
                }
            }
            Expr::If(branch) if self.is_added(&branch.cond) => {
                let condition = branch.cond.clone();
                let first = self.steps.len();
                self.vanishing(has_attribute(&*expr), |body| visit_mut::visit_expr_mut(body, expr));
                self.check_branch(first, &condition);
            }
            _ => self.vanishing(has_attribute(&*expr), |body| visit_mut::visit_expr_mut(body, expr)),
        }
    }

    fn visit_local_mut(&mut self, local: &mut Local) {
        self.vanishing(!local.attrs.is_empty(), |body| visit_mut::visit_local_mut(body, local));
    }

    fn visit_arm_mut(&mut self, arm: &mut Arm) {
        self.vanishing(!arm.attrs.is_empty(), |body| visit_mut::visit_arm_mut(body, arm));
    }

    fn visit_field_value_mut(&mut self, field: &mut FieldValue) {
        self.vanishing(!field.attrs.is_empty(), |body| visit_mut::visit_field_value_mut(body, field));
    }

    fn visit_expr_await_mut(&mut self, expr: &mut ExprAwait) {
        if self.is_nested {
            return visit_mut::visit_expr_await_mut(self, expr);
        }
        self.awaited(&mut expr.base);
        let base = &expr.base;
        let at = expr.await_token.span;
        let casty = Casty.at(at);
        let mut step = quote_spanned!(at=> #casty::await_step(#base));
        if let Some(position) = self.position_to_type() {
            self.typed.push(position);
            let slot = slot(position);
            step = quote_spanned!(at=> #casty::Slot::of(&#slot, #step));
        }
        *expr.base = Expr::Verbatim(step);
    }

    fn visit_expr_for_loop_mut(&mut self, expr: &mut ExprForLoop) {
        self.visit_expr_mut(&mut expr.expr);
        let before = self.steps.len();
        self.visit_block_mut(&mut expr.body);
        if self.steps.len() > before {
            let items = &expr.expr;
            let at = expr.in_token.span;
            let casty = Casty.at(at);
            *expr.expr = Expr::Verbatim(quote_spanned!(at=> #casty::in_order(#items)));
        }
    }

    fn visit_pat_ident_mut(&mut self, pat: &mut PatIdent) {
        if pat.mutability.is_some() && !self.is_nested {
            self.variables.push(pat.ident.clone());
        }
        visit_mut::visit_pat_ident_mut(self, pat);
    }

    /// An item in the body is no part of the flow.
    fn visit_item_mut(&mut self, _: &mut Item) {}

    fn visit_macro_mut(&mut self, mac: &mut Macro) {
        if self.is_nested {
            return;
        }
        if mac.path.segments.last().is_some_and(|last| CONCURRENT.iter().any(|name| last.ident == name)) {
            return self.report(&mac.path, format!("a flow makes one step at a time: {}", self.form.one_at_a_time()));
        }
        match mac.parse_body_with(Punctuated::<Expr, Token![,]>::parse_terminated) {
            Ok(mut args) => {
                for arg in &mut args {
                    self.vanishing(true, |body| body.visit_expr_mut(arg));
                }
                if mentions(&mac.tokens, "await") {
                    mac.tokens = args.into_token_stream();
                }
            }
            Err(_) if mentions(&mac.tokens, "await") => {
                let message = "a flow cannot await inside this macro: await the step before it, and pass its value";
                self.report(&mac.path, message.to_owned());
            }
            Err(_) => {}
        }
    }
}

fn has_attribute(expr: &Expr) -> bool {
    matches!(expr.to_token_stream().into_iter().next(), Some(TokenTree::Punct(first)) if first.as_char() == '#')
}

/// Returns the name in an expression: a text in quotes, or the last name of a type, a function or a constant. A variable gives `?`,
/// because renaming it changes nothing.
fn name_of(expr: &Expr) -> String {
    let last = |path: &syn::Path| path.segments.last().map(|last| last.ident.to_string());
    let name = match expr {
        Expr::Lit(ExprLit { lit: Lit::Str(text), .. }) => Some(format!("{:?}", text.value())),
        Expr::Struct(literal) => last(&literal.path),
        Expr::Path(path) => last(&path.path).filter(|name| name.starts_with(char::is_uppercase)),
        Expr::Call(call) => {
            if let Expr::Path(function) = &*call.func {
                last(&function.path)
            } else {
                None
            }
        }
        Expr::Reference(inner) => Some(name_of(&inner.expr)),
        Expr::Paren(inner) => Some(name_of(&inner.expr)),
        Expr::Group(inner) => Some(name_of(&inner.expr)),
        _ => None,
    };
    name.unwrap_or_else(|| "?".to_owned())
}

#[cfg(test)]
mod tests {
    use syn::{Block, parse_quote};

    use super::*;

    fn steps(body: Block) -> Result<Vec<String>, String> {
        rewrite(&mut parse_quote!(async fn flow(mut left: u8) #body), &parse_quote!(flow), Form::Released)
            .map(|steps| steps.listed)
            .map_err(|error| error.to_string())
    }

    fn of_run(body: Block) -> Result<Steps, String> {
        rewrite(&mut parse_quote!(async fn flow() #body), &parse_quote!(flow), Form::Run).map_err(|it| it.to_string())
    }

    #[test]
    fn each_value_gets_a_slot_unless_its_step_may_vanish() {
        let steps = of_run(parse_quote!({
            flow.child(&to, Pay(flow.with("a", read).await)).undo(Back).await;
            flow.sleep("b", when).await;
            #[cfg(test)]
            flow.with("c", read).await;
            debug!(flow.with("d", read).await);
            helper(flow).await;
        }));
        let Steps { listed, typed } = steps.unwrap();
        let typed: Vec<_> = typed.into_iter().map(|position| &*listed[position]).collect();
        assert_eq!(typed, [r#"with "a""#, "child Pay", "await helper"]);
    }

    #[test]
    fn a_bind_and_a_marked_with_are_listed_as_a_plain_with() {
        let steps = of_run(parse_quote!({
            flow.with("a", change).undo_nothing().await;
            flow.bind("b", change).await;
        }));
        let Steps { listed, typed } = steps.unwrap();
        assert_eq!(listed, [r#"with "a""#, r#"with "b""#]);
        assert_eq!(typed, [0, 1]);

        for step in [quote::quote!(flow.bind("a", change)), quote::quote!(flow.call(&to, Hold).undo(Release))] {
            let error = of_run(parse_quote!({ #step.undo_nothing().await; })).err().unwrap();
            assert!(error.contains("has no effect"), "{error}");
        }
    }

    #[test]
    fn an_added_step_follows_at_once_and_has_a_name_of_its_own() {
        let error = |first: &str, second: &str| {
            let body = parse_quote!({
                if flow.added("new") {
                    flow.with(#first, read).await;
                }
                flow.sleep(#second, when).await;
            });
            of_run(body).err().unwrap_or_default()
        };
        assert_eq!(error("new", "old"), "");
        assert!(error("other", "old").contains("names the step that follows"));
        assert!(error("new", "new").contains("a name of its own"));
        let misspelt = parse_quote!({
            if flow.added("hold") {
                flow.call(&to, Hold).undo(Release).await;
            }
        });
        assert!(of_run(misspelt).err().unwrap().contains("`call Hold`"));
        let hidden = parse_quote!({
            if flow.added("Hold") {
                flow.call(&to, Hold).await;
            }
            helper(flow).await;
        });
        assert!(of_run(hidden).err().unwrap().contains("a name of its own"));
        let of_helper = parse_quote!({
            if flow.added("hold") {
                helper(flow).await;
            }
        });
        assert!(of_run(of_helper).err().unwrap().contains("show its name"));
        let two = parse_quote!({
            if flow.added("Hold") {
                flow.call(&to, Hold).undo(Release).await;
                flow.with("note", change).await;
            }
        });
        assert!(of_run(two).err().unwrap().contains(r#"put `with "note"` behind"#));
    }

    #[test]
    fn steps_are_listed_in_the_order_of_the_source() {
        let body = parse_quote!({
            let offer = flow.call(&show, show::Hold { seat }).undo(Release).await?;
            for _ in 0..3 {
                flow.run("a\nb", |_, _| async { other().await }).await;
            }
            assert!(flow.until(NAME, when, |_| true).await);
            flow.sleep(name, flow.with("time", |_, ctx| ctx.now()).await).await;
            helper(flow).await;
        });
        let listed =
            ["call Hold", "undo Release", r#"run "a\nb""#, "until NAME", r#"with "time""#, "sleep ?", "await helper"];
        assert_eq!(steps(body).unwrap(), listed);
    }

    #[test]
    fn only_the_awaits_of_the_flow_itself_are_wrapped() {
        let mut body = parse_quote!(
            async fn flow() {
                first(|| async { second.await }).await;
                println!("{}", third.await);
            }
        );
        rewrite(&mut body, &parse_quote!(flow), Form::Released).unwrap();
        let text = body.to_token_stream().to_string().replace(' ', "");
        assert!(
            text.contains("await_step(first(") && text.contains("{second.await}") && text.contains("await_step(third)")
        );
    }

    #[test]
    fn a_closure_must_not_change_a_variable_of_the_flow() {
        let check = |closure: Expr| {
            steps(parse_quote!({
                let (mut total, fixed) = start();
                flow.with("a", #closure).await;
            }))
        };
        for wrong in [
            parse_quote!(|it, _| total = it.price),
            parse_quote!(|it, _| total.parts[0] += it.price),
            parse_quote!(|it, _| total.push(it.price)),
            parse_quote!(|it, _| swap(&mut it.price, &mut total)),
        ] {
            assert!(check(wrong).unwrap_err().contains("this change of `total` would be lost"));
        }
        assert!(check(parse_quote!(|_, _| left -= 1)).is_err());
        for right in [
            parse_quote!(|it, _| it.total = total.len() + fixed),
            parse_quote!(move |it, _| total += it.price),
            parse_quote!(|total, _| total.price = 1),
            parse_quote!(|it, _| {
                let mut total = 0;
                total += it.price;
                total
            }),
        ] {
            assert!(check(right).is_ok());
        }
    }

    #[test]
    fn a_step_that_is_not_awaited_at_once_is_a_mistake() {
        let bodies: [Block; 4] = [
            parse_quote!({
                let later = flow.call(&a, A);
            }),
            parse_quote!({
                join(flow.call(&a, A), flow.call(&b, B)).await;
            }),
            parse_quote!({
                tokio::join!(a, b);
            }),
            parse_quote!({
                async { flow.sleep("a", when).await }.await;
            }),
        ];
        for body in bodies {
            assert!(steps(body).unwrap_err().contains("one step at a time"));
        }
    }
}
