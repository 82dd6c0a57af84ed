//! Parses the `impl` block of `#[actor]`.

use proc_macro2::TokenStream;
use quote::ToTokens;
use syn::{Attribute, FnArg, Ident, ImplItem, ImplItemFn, ItemImpl, ReturnType, Type};

use super::block::{self, Block};
use super::caller_readers::caller_readers;
use super::flow::{Flow, Rules, take_input};
use super::handler::{Handler, check_decodable};
use super::hooks::{Hook, HookKind};
use super::{construct, stub};
use crate::attr::{self, Args};
use crate::errors::Errors;
use crate::{editor, types};

/// An actor: an `impl` block with handlers.
pub(crate) struct Model {
    /// The block, without the attributes that the macro reads.
    pub(crate) block: ItemImpl,
    /// The items of the block that do not parse.
    pub(crate) broken: Vec<TokenStream>,
    /// The name of the type. The names of the generated types start with it.
    pub(crate) ident: Ident,
    /// The names of generated types that the user's own types have taken, which is an error.
    pub(crate) taken_names: Vec<String>,
    /// The arguments of the attribute.
    pub(crate) args: Args,
    /// The methods that handle messages.
    pub(crate) handlers: Vec<Handler>,
    /// The methods that read the caller.
    pub(crate) caller_readers: Vec<Ident>,
    /// The hooks, at most one of each kind.
    pub(crate) hooks: Vec<Hook>,
    /// Whether the block has `fn new(id: EntityId) -> Self`.
    pub(crate) creates: bool,
    /// The types of the arguments of `fn new(..) -> Self`, if another node can call it.
    pub(crate) new_args: Option<Vec<TokenStream>>,
}

impl Model {
    #[cfg(test)]
    pub(crate) fn parse(item: TokenStream, args: Args, errors: &mut Errors) -> syn::Result<Self> {
        Self::of(Block::parse(item, None)?, args, errors)
    }

    /// Reads the methods of a block. Their mistakes are added to `errors`, and such handlers become stubs.
    pub(super) fn of(block: Block, args: Args, errors: &mut Errors) -> syn::Result<Self> {
        let Block { parsed: mut block, broken } = block;
        if let Some((path, _)) = &block.trait_ {
            let message = "put the handlers into an `impl` block of the type itself, not of a trait";
            return Err(syn::Error::new_spanned(path, message));
        }
        let Some(ident) = last_ident(&block.self_ty).cloned() else {
            return Err(syn::Error::new_spanned(&block.self_ty, "an actor must be a struct or an enum"));
        };
        let is_local = args.local.is_some() || !block.generics.params.is_empty();
        let actor = (*block.self_ty).clone();
        let caller_readers = caller_readers(&block);
        let (mut handlers, mut hooks, mut creates, mut new_args) = (Vec::new(), Vec::new(), false, None);
        for item in &mut block.items {
            let ImplItem::Fn(method) = item else { continue };
            let hook = HookKind::of(&method.sig.ident);
            let rules = Rules::take(method, errors);
            let undo_on_err = attr::take_flag_of_method(&mut method.attrs, attr::UNDO_ON_ERR);
            let retry_on_err = attr::take_flag_of_method(&mut method.attrs, attr::RETRY_ON_ERR);
            let transient = attr::take_flag_of_method(&mut method.attrs, attr::TRANSIENT);
            let is_flow = attr::take_flag_of_method(&mut method.attrs, attr::FLOW);
            let is_flow = is_flow.or(rules.as_ref().map(|_| method.sig.ident.span()));
            let then = is_flow.and_then(|_| attr::take_value_of_method(&mut method.attrs, attr::THEN));
            let role = take_role(method, hook, errors);
            if !matches!(role, Role::Plain) {
                method.attrs.push(allow_signature_lints());
            }
            match role {
                Role::Handler { message } => {
                    // The steps of a `#[flow]` whose types its function reports.
                    let mut typed = None;
                    let parsed = match (is_flow, message.as_deref()) {
                        (None, message) => Handler::parse(method, message, &actor),
                        (Some(_), Some(message)) => {
                            let flow = Flow::parse(method, then, rules, errors);
                            typed = flow.rules.is_some().then(|| flow.steps.typed.clone());
                            Handler::of_flow(method, message, &actor, flow)
                        }
                        (Some(at), None) => Err(syn::Error::new(
                            at,
                            "the arguments of a flow form its message: write `#[message(flow)]`",
                        )),
                    };
                    // The outcome of the older form of flows stays on its node.
                    let is_sent = !is_local && (is_flow.is_none() || typed.is_some());
                    let parsed = if is_sent { check_decodable(method).and(parsed) } else { parsed };
                    let mut stub = None;
                    if let Err(mistake) = &parsed {
                        stub = stub::of(method, message.as_deref(), &actor, Some(mistake));
                        stub::excuse_arguments(method, mistake, &actor);
                    }
                    let mut handler = errors.take(parsed);
                    if let (Some(handler), Some(at)) = (&mut handler, transient) {
                        errors.take(handler.make_transient(at, is_local));
                    }
                    match &mut handler {
                        Some(handler) if handler.flow.is_some() => {
                            if let Some(at) = undo_on_err.or(retry_on_err) {
                                let message = "an `Err` of a flow posts the undos of its calls, and goes to `then`: remove this argument";
                                errors.push(syn::Error::new(at, message));
                            }
                        }
                        // Any other name may be an alias of `Result`.
                        Some(handler) if handler.deferred.is_none() && !types::is_primitive(&handler.reply) => {
                            handler.needs_result = undo_on_err.or(retry_on_err).is_some();
                            handler.undo_on_err = undo_on_err.or(args.undo_on_err);
                            handler.retries_on_err = retry_on_err.or(args.retry_on_err).is_some();
                        }
                        Some(_) => {
                            for (flag, at) in [(attr::UNDO_ON_ERR, undo_on_err), (attr::RETRY_ON_ERR, retry_on_err)] {
                                if let Some(at) = at {
                                    let message = format!("`{flag}` needs a handler that returns a `Result`");
                                    errors.push(syn::Error::new(at, message));
                                }
                            }
                        }
                        None => {}
                    }
                    handlers.extend(handler.or(stub));
                    for input in method.sig.inputs.iter_mut().filter(|_| message.is_some()) {
                        if let FnArg::Typed(input) = input {
                            attr::take(&mut input.attrs, attr::SELF_DESCRIBING);
                            attr::take(&mut input.attrs, attr::ADDED);
                        }
                    }
                    // An editor shows the signature as it is written.
                    if let Some(typed) = typed
                        && !editor::is_asking()
                    {
                        take_input(method, &typed);
                    }
                }
                Role::Hook(kind) => hooks.extend(errors.take(Hook::parse(kind, method))),
                Role::Plain => {
                    creates |= is_new_from_id(method, &ident);
                    new_args = new_args.or_else(|| construct::new_args(method, &ident, &actor));
                }
            }
        }
        block::seal(&mut block);
        for method in broken.iter().filter_map(block::salvage) {
            creates |= is_new_from_id(&method, &ident);
            if let Some(marker) = attr::find(&method.attrs, block::MARKERS) {
                let message = (!marker.path().is_ident("handler")).then_some(marker);
                handlers.extend(stub::of(&method, message, &actor, None));
            }
        }

        for message in handlers.iter_mut().filter_map(|handler| handler.own.as_mut()) {
            // A method's own `derive(…)` replaces the actor's, even if its list is empty.
            if message.derives.is_empty() {
                message.derives.clone_from(&args.derives);
            }
        }
        Ok(Self {
            block,
            broken,
            ident,
            taken_names: Vec::new(),
            args,
            handlers,
            caller_readers,
            hooks,
            creates,
            new_args,
        })
    }

    /// Returns whether the actor has generic parameters.
    pub(crate) fn is_generic(&self) -> bool {
        !self.block.generics.params.is_empty()
    }

    /// Returns whether the actor can be reached only from its own node.
    pub(crate) fn is_local(&self) -> bool {
        self.is_generic() || self.args.local.is_some()
    }
}

/// The role of a method in the actor.
enum Role {
    /// A handler. `message` is the attribute `#[message]`, if the method has it.
    Handler {
        message: Option<Box<Attribute>>,
    },
    Hook(HookKind),
    Plain,
}

fn take_role(method: &mut ImplItemFn, hook: Option<HookKind>, errors: &mut Errors) -> Role {
    let handler = attr::take(&mut method.attrs, "handler");
    let message = attr::take(&mut method.attrs, "message");
    for name in block::MARKERS {
        while let Some(again) = attr::take(&mut method.attrs, name) {
            errors.add(again, format!("this method has `#[{name}]` twice: remove one"));
        }
    }
    let wrong = match (&handler, &message, hook) {
        (Some(attr), _, Some(_)) | (None, Some(attr), Some(_)) => {
            let (name, attribute) = (&method.sig.ident, attr.path().to_token_stream());
            let message = format!("the runtime calls `{name}` without a message: remove `#[{attribute}]`");
            Some(syn::Error::new_spanned(attr, message))
        }
        (Some(_), Some(attr), None) => {
            let message = "use `#[handler]` if the method takes a message, or `#[message]` if its arguments form the message, not both";
            Some(syn::Error::new_spanned(attr, message))
        }
        (Some(attr), None, None) => attr.meta.require_path_only().err().map(|error| {
            syn::Error::new(
                error.span(),
                "`#[handler]` takes no arguments but `transient`, `undo_on_err` and `retry_on_err`: the message is the method's argument",
            )
        }),
        (None, _, _) => None,
    };
    let role = match (handler, message, hook) {
        (_, _, Some(kind)) => Role::Hook(kind),
        (None, None, None) => Role::Plain,
        (_, message, None) => Role::Handler { message: message.map(Box::new) },
    };
    if let Some(error) = wrong {
        errors.push(error);
        // The signature of a hook that was meant as a handler would be a second error.
        if hook.is_some() {
            return Role::Plain;
        }
    }
    role
}

/// Returns the attribute that disables lints about the signature of a method. The macro prescribes the signature, so the user
/// cannot follow these lints.
fn allow_signature_lints() -> Attribute {
    syn::parse_quote! {
        #[allow(
            clippy::missing_const_for_fn,
            clippy::needless_pass_by_ref_mut,
            clippy::needless_pass_by_value,
            clippy::unnecessary_wraps,
            clippy::unused_self
        )]
    }
}

/// Returns the last name in a path: `Ctx` in `casty::Ctx<Self>`.
pub(crate) fn last_ident(ty: &Type) -> Option<&Ident> {
    match ty {
        Type::Path(path) => path.path.segments.last().map(|segment| &segment.ident),
        Type::Paren(inner) => last_ident(&inner.elem),
        Type::Group(inner) => last_ident(&inner.elem),
        _ => None,
    }
}

/// Returns whether the method is `fn new(id: EntityId) -> Self`.
fn is_new_from_id(method: &ImplItemFn, actor: &Ident) -> bool {
    let takes_id = match method.sig.inputs.first() {
        Some(FnArg::Typed(arg)) => last_ident(&arg.ty).is_some_and(|name| name == "EntityId"),
        _ => false,
    };
    let gives_self = match &method.sig.output {
        ReturnType::Type(_, ty) => last_ident(ty).is_some_and(|name| name == "Self" || name == actor),
        ReturnType::Default => false,
    };
    method.sig.ident == "new"
        && method.sig.inputs.len() == 1
        && takes_id
        && gives_self
        && method.sig.asyncness.is_none()
}

#[cfg(test)]
mod tests {
    use quote::quote;

    use super::*;

    fn parse(block: TokenStream) -> (Model, Vec<String>) {
        let mut errors = Errors::default();
        let model = Model::parse(block, Args::default(), &mut errors).unwrap();
        (model, errors.messages())
    }

    #[test]
    fn the_role_of_each_method_is_recognised() {
        let (model, errors) = parse(quote! {
            impl bank::Account {
                fn new(id: casty::EntityId) -> Self { todo!() }
                #[handler] fn deposit(&mut self, msg: Deposit) -> u64 { 0 }
                #[message] fn rename(&mut self, name: String) {}
                async fn on_stop(&mut self, ctx: &mut Ctx<Self>) {}
                fn helper(&self) {}
            }
        });
        assert_eq!(errors, [""; 0]);
        assert_eq!(model.ident, "Account");
        assert!(model.creates);
        assert_eq!((model.handlers.len(), model.hooks.len()), (2, 1));
        let markers = quote!(#[handler]).to_string();
        assert!(!model.block.to_token_stream().to_string().contains(&markers));
    }

    #[test]
    fn only_new_with_an_id_as_its_one_argument_creates_the_actor() {
        for not in [quote!(new() -> Self), quote!(new(id: u64) -> Self), quote!(new(id: EntityId) -> Option<Self>)] {
            assert!(!parse(quote!(impl A { fn #not {} })).0.creates);
        }
        assert!(parse(quote!(impl A { fn new(id: EntityId) -> A {} })).0.creates);
    }

    #[test]
    fn methods_with_mistakes_are_reported_and_keep_their_messages() {
        let (model, errors) = parse(quote! {
            impl A {
                #[handler] fn none(&mut self) {}
                #[handler] #[message] fn rename(&mut self, name: String) {}
                #[message] fn on_stop(&mut self) {}
                #[handler] fn on_start(&mut self) {}
                #[handler] fn fine(&self, msg: Fine) {}
            }
        });
        assert_eq!(model.handlers.iter().map(|handler| handler.is_stub).collect::<Vec<_>>(), [true, false, false]);
        assert_eq!(errors.len(), 4);
    }
}
