//! Parses a `#[handler]` or `#[message]` method.

use proc_macro2::{Span, TokenStream, TokenTree};
use quote::{ToTokens, quote, quote_spanned};
use syn::{
    Attribute, FnArg, GenericArgument, Generics, Ident, ImplItemFn, PathArguments, Receiver, ReceiverKind, ReturnType,
    Safety, Type, Visibility,
};

use super::deferred::Deferred;
use super::flow::Flow;
use super::getter;
use super::model::last_ident;
use super::namespace::{self, Import};
use super::own_message::OwnMessage;
use crate::path::Casty;
use crate::{attr, editor, self_type, types};

/// A method that handles a message.
pub(crate) struct Handler {
    /// The name of the method.
    pub(crate) ident: Ident,
    /// The variant of the mailbox's enum.
    pub(crate) variant: Ident,
    /// The type of the message.
    pub(crate) message: TokenStream,
    /// The generated message, if the method has `#[message]`.
    pub(crate) own: Option<OwnMessage>,
    /// Set if the method is a flow. The other fields then describe the handler that begins or continues it.
    pub(crate) flow: Option<Flow>,
    /// Whether this is the [handler of ends](Self::of_ends).
    pub(crate) ends_runs: bool,
    /// Whether generated code leaves the method alone, because it has a mistake, or because the code is for an editor.
    pub(crate) is_stub: bool,
    /// Whether the method has its own `undo_on_err` or `retry_on_err`.
    pub(crate) needs_result: bool,
    /// The type of the reply.
    pub(crate) reply: TokenStream,
    /// Whether the reply is a `ReplyStream`, or a `Result` with one.
    pub(crate) streams: bool,
    /// The return type, if its name is `Deferred`. `reply` is then what it stands for.
    pub(crate) deferred: Option<Deferred>,
    /// Whether the reply is written as a `Result`.
    pub(crate) is_result: bool,
    /// The place of `undo_on_err`, if an `Err` undoes the handler.
    pub(crate) undo_on_err: Option<Span>,
    /// Whether a reminder or a post is tried again after an `Err`.
    pub(crate) retries_on_err: bool,
    /// Whether the method takes `&self`.
    pub(crate) is_read: bool,
    /// Whether it may change only fields that are not persistent.
    pub(crate) is_transient: bool,
    /// Whether it is an `async fn`.
    pub(crate) is_async: bool,
    /// The arguments after `self`, in order.
    pub(crate) args: Vec<Arg>,
    /// The visibility of the method.
    pub(crate) vis: Visibility,
    /// The attributes that are copied to the method of the handle.
    pub(crate) attrs: Vec<Attribute>,
    /// The conditions under which the handler exists: its `#[cfg]` attributes. All code for the handler has them.
    pub(crate) cfgs: Vec<Attribute>,
}

/// An argument of a handler or a hook.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Arg {
    /// The message, or a hook's own argument.
    Value,
    /// A field of the message.
    Field(Ident),
    /// `&Ctx<Self>`
    Ctx,
    /// `&mut Ctx<Self>`
    CtxMut,
}

impl Arg {
    /// Returns the kind of an argument, based on its type.
    pub(crate) fn of(ty: &Type) -> Self {
        match ty {
            Type::Reference(reference) if last_ident(&reference.elem).is_some_and(|name| name == "Ctx") => {
                if is_mut(reference) { Self::CtxMut } else { Self::Ctx }
            }
            _ => Self::Value,
        }
    }

    /// Returns whether the argument is the context.
    pub(crate) fn is_ctx(&self) -> bool {
        matches!(self, Self::Ctx | Self::CtxMut)
    }
}

impl Handler {
    /// Parses a method. `message` is its attribute `#[message]`, if it has that attribute. Returns an error if the method cannot
    /// be a handler.
    pub(crate) fn parse(method: &ImplItemFn, message: Option<&Attribute>, actor: &Type) -> syn::Result<Self> {
        let sig = &method.sig;
        let is_read = match receiver(method) {
            Some(receiver) => !is_exclusive(receiver)?,
            None => {
                let message = if sig.inputs.first().is_some_and(|first| mentions(&quote!(#first), "Flow")) {
                    "a handler that takes a `Flow` needs `#[message(flow)]`"
                } else {
                    "a handler must be a method: take `&self` to read or `&mut self` to write"
                };
                return Err(syn::Error::new(sig.ident.span(), message));
            }
        };
        check_form(method)?;
        let variant = variant(&sig.ident);
        let (args, message, own) = match message {
            Some(attr) => {
                let (own, args) = OwnMessage::parse(variant.clone(), method, attr, actor)?;
                let module = last_ident(actor).map(namespace::module);
                (args, quote_spanned!(variant.span()=> #module::#variant), Some(own))
            }
            None => {
                let (args, message) = arguments(method)?;
                (args, self_type::resolve(message, actor), None)
            }
        };
        let (reply, is_result, deferred) = match &sig.output {
            ReturnType::Default => (quote_spanned!(sig.ident.span()=> ()), false, None),
            ReturnType::Type(_, ty) => {
                check_owned(ty, "a reply")?;
                match Deferred::of(ty, actor) {
                    Some(deferred) => {
                        let returned = &deferred.returned;
                        (quote!(#returned::Reply), false, Some(deferred))
                    }
                    None => (self_type::resolve(ty, actor), last_ident(ty).is_some_and(|name| name == "Result"), None),
                }
            }
        };
        Ok(Self {
            variant,
            ident: sig.ident.clone(),
            message,
            own,
            flow: None,
            ends_runs: false,
            is_stub: false,
            needs_result: false,
            streams: mentions(&reply, "ReplyStream"),
            deferred,
            reply,
            is_result,
            undo_on_err: None,
            retries_on_err: false,
            is_read,
            is_transient: false,
            is_async: sig.asyncness.is_some(),
            args,
            vis: method.vis.clone(),
            attrs: method.attrs.iter().filter(|attr| is_copied_to_handle(attr)).cloned().collect(),
            cfgs: method.attrs.iter().filter(|attr| attr.path().is_ident("cfg")).cloned().collect(),
        })
    }

    /// Parses a flow whose signature is checked.
    pub(crate) fn of_flow(method: &ImplItemFn, message: &Attribute, actor: &Type, mut flow: Flow) -> syn::Result<Self> {
        let mut handler = method.clone();
        handler.sig.inputs[0] = syn::parse_quote!(&mut self);
        handler.sig.asyncness = None;
        handler.sig.output = syn::parse_quote!(-> bool);
        let mut handler = Self::parse(&handler, Some(message), actor)?;
        if let Some(own) = &mut handler.own
            && own.import == Import::of(&own.ident)
        {
            // The flow may be named like its outcome, which the handler does not return.
            own.import = getter::import(&own.ident, method.sig.output.to_token_stream(), method.sig.ident.span());
        }
        if flow.rules.is_some() {
            let casty = Casty;
            let message = &handler.message;
            handler.reply = quote!(#casty::RunId<#message>);
            if let ReturnType::Type(_, ty) = &method.sig.output {
                check_owned(ty, "an outcome")?;
                flow.returns = self_type::resolve(ty, actor);
            }
        }
        Ok(Self { is_stub: editor::is_asking(), flow: Some(flow), ..handler })
    }

    /// Returns the handler that passes the outcome of a run to `then`. It has no method, and only casty sends its message.
    pub(crate) fn of_ends(actor: &Type) -> syn::Result<Self> {
        let casty = Casty;
        let method = syn::parse_quote!(fn __casty_end_run(&mut self, _: #casty::EndRun) {});
        Ok(Self { ends_runs: true, ..Self::parse(&method, None, actor)? })
    }

    /// Applies the argument `transient`, which stands at `at`. Returns an error if it cannot have an effect.
    pub(crate) fn make_transient(&mut self, at: Span, is_local: bool) -> syn::Result<()> {
        let why = if self.flow.is_some() {
            "a flow stores each of its steps"
        } else if self.is_read {
            "a handler that takes `&self` never needs a commit"
        } else if is_local {
            "a local actor is not an entity, so it has no commits"
        } else {
            self.is_transient = true;
            return Ok(());
        };
        Err(syn::Error::new(at, format!("{why}: remove `transient`")))
    }

    /// Returns the flow, if the method is a `#[flow]`.
    pub(crate) fn run(&self) -> Option<&Flow> {
        self.flow.as_ref().filter(|flow| flow.rules.is_some())
    }

    /// Returns whether the message is one of these type parameters.
    pub(crate) fn is_parameter(&self, generics: &Generics) -> bool {
        let message = self.message.to_string();
        generics.type_params().any(|parameter| parameter.ident == message)
    }
}

/// Returns whether the name occurs in a type, or in other tokens.
pub(super) fn mentions(ty: &TokenStream, name: &str) -> bool {
    ty.clone().into_iter().any(|token| match token {
        TokenTree::Ident(ident) => ident == name,
        TokenTree::Group(group) => mentions(&group.stream(), name),
        TokenTree::Punct(_) | TokenTree::Literal(_) => false,
    })
}

/// Returns the `self` argument of a method.
pub(crate) fn receiver(method: &ImplItemFn) -> Option<&Receiver> {
    match method.sig.inputs.first() {
        Some(FnArg::Receiver(receiver)) => Some(receiver),
        _ => None,
    }
}

/// Returns `true` for `&mut self` and `false` for `&self`. Any other receiver is an error.
pub(crate) fn is_exclusive(receiver: &Receiver) -> syn::Result<bool> {
    match &receiver.kind {
        ReceiverKind::Reference(_, _, mutability) => Ok(mutability.is_some()),
        ReceiverKind::Typed(_, ty) if let Type::Reference(reference) = &**ty => Ok(is_mut(reference)),
        _ => Err(syn::Error::new_spanned(receiver, "a handler cannot consume its actor: take `&self` or `&mut self`")),
    }
}

fn is_mut(reference: &syn::TypeReference) -> bool {
    reference.mutability.is_some()
}

fn is_static(reference: &syn::TypeReference) -> bool {
    reference.lifetime.as_ref().is_some_and(|lifetime| lifetime.ident == "static")
}

fn is_copied_to_handle(attr: &Attribute) -> bool {
    attr::find(std::slice::from_ref(attr), &["doc", "deprecated"]).is_some()
}

fn check_form(method: &ImplItemFn) -> syn::Result<()> {
    let sig = &method.sig;
    if !sig.generics.params.is_empty() {
        let message = "a handler cannot have generic parameters, because it handles one type of message: take a concrete type, an enum or a `Box<dyn Trait + Send>`, or write one handler for each type";
        return Err(syn::Error::new_spanned(&sig.generics, message));
    }
    for input in &sig.inputs {
        let FnArg::Typed(input) = input else { continue };
        // A type of the user may be called `Ctx` too, but hardly `Ctx<Self>`.
        let why = if is_for_self(&input.ty, "Ctx") {
            "a handler borrows its context"
        } else if is_misnamed_context(&input.ty) {
            "the context of a handler is called `Ctx`"
        } else {
            continue;
        };
        return Err(syn::Error::new_spanned(&input.ty, format!("{why}: write `&mut Ctx<Self>` or `&Ctx<Self>`")));
    }
    match &sig.safety {
        Safety::Unsafe(token) => {
            Err(syn::Error::new_spanned(token, "a handler cannot be `unsafe`, because the runtime calls it"))
        }
        _ => Ok(()),
    }
}

/// Returns whether this is a reference to `Context<Self>`, as other actor libraries call the context.
pub(super) fn is_misnamed_context(ty: &Type) -> bool {
    matches!(ty, Type::Reference(reference) if !is_static(reference) && is_for_self(&reference.elem, "Context"))
}

/// Returns whether a type has this name, and `Self` among its arguments.
fn is_for_self(ty: &Type, name: &str) -> bool {
    last_ident(ty).is_some_and(|last| last == name) && mentions(&ty.to_token_stream(), "Self")
}

/// Returns the arguments after `self`, and the type of the message.
fn arguments(method: &ImplItemFn) -> syn::Result<(Vec<Arg>, &Type)> {
    let (mut args, mut message, mut has_ctx) = (Vec::new(), None, false);
    for input in &method.sig.inputs {
        let FnArg::Typed(input) = input else { continue };
        let arg = Arg::of(&input.ty);
        if arg == Arg::Value {
            if message.is_some() {
                let what = "a handler takes one message: put both into one `#[message]` struct, or write `#[message]` instead of `#[handler]`";
                return Err(syn::Error::new_spanned(input, what));
            }
            check_owned(&input.ty, "a message")?;
            message = Some(&*input.ty);
        } else if std::mem::replace(&mut has_ctx, true) {
            return Err(syn::Error::new_spanned(input, "a handler can take its context only once"));
        }
        args.push(arg);
    }
    let name = &method.sig.ident;
    let example = variant(name);
    let missing = format!("a handler takes a message: define `#[message] struct {example};` and take `_: {example}`");
    message.map(|message| (args, message)).ok_or_else(|| syn::Error::new(name.span(), missing))
}

/// Returns an error if a message or a reply cannot have this type.
pub(crate) fn check_owned(ty: &Type, what: &str) -> syn::Result<()> {
    for part in types::contents(ty) {
        let message = match part {
            Type::Reference(reference) if !is_static(reference) => {
                format!("{what} must be an owned value, not a reference: write `{}`", owned(&reference.elem))
            }
            Type::ImplTrait(_) => {
                format!("the type of {what} is part of the actor's interface: name the type instead of writing `impl`")
            }
            Type::Path(_) if is_borrowed(part) => {
                format!("{what} must be an owned value: use a type that borrows nothing")
            }
            _ => continue,
        };
        return Err(syn::Error::new_spanned(part, message));
    }
    Ok(())
}

/// Returns an error if the method takes or returns a `&'static str`. The compiler would report it several times, as a matter of lifetimes.
pub(super) fn check_decodable(method: &ImplItemFn) -> syn::Result<()> {
    let inputs = method
        .sig
        .inputs
        .iter()
        .filter_map(|input| if let FnArg::Typed(input) = input { Some(&input.ty) } else { None });
    let output = if let ReturnType::Type(_, ty) = &method.sig.output { Some(ty) } else { None };
    match inputs.chain(output).find_map(|ty| static_text(ty)) {
        Some(text) => {
            let message = "another node cannot decode a `&'static str`: write `String`, or `#[actor(local)]` if the actor never leaves its node";
            Err(syn::Error::new_spanned(text, message))
        }
        None => Ok(()),
    }
}

/// Returns the first `&'static str` in a type.
pub(super) fn static_text(ty: &Type) -> Option<&Type> {
    let is_text = |ty: &Type| last_ident(ty).is_some_and(|name| name == "str");
    types::contents(ty)
        .into_iter()
        .find(|part| matches!(part, Type::Reference(it) if is_static(it) && is_text(&it.elem)))
}

/// Returns whether an argument of the type is a reference or a lifetime other than `'static`, as in `Cow<'_, str>`.
fn is_borrowed(ty: &Type) -> bool {
    match ty {
        Type::Reference(reference) => !is_static(reference),
        Type::Path(ty) => ty.path.segments.iter().any(|segment| {
            let PathArguments::AngleBracketed(arguments) = &segment.arguments else { return false };
            arguments.args.iter().any(|argument| match argument {
                GenericArgument::Lifetime(lifetime) => lifetime.ident != "static",
                GenericArgument::Type(ty) => is_borrowed(ty),
                _ => false,
            })
        }),
        _ => false,
    }
}

/// Returns the type that owns a borrowed value.
fn owned(borrowed: &Type) -> String {
    match (borrowed, &*types::text(&borrowed.to_token_stream())) {
        (Type::Slice(slice), _) => format!("Vec<{}>", types::text(&slice.elem.to_token_stream())),
        (Type::TraitObject(_), text) => format!("Box<{text}>"),
        (_, "str") => "String".to_owned(),
        (_, "Path") => "PathBuf".to_owned(),
        (_, text) => text.to_owned(),
    }
}

/// Returns the variant of a method: `GetBalance` for `get_balance`.
pub(super) fn variant(method: &Ident) -> Ident {
    let text = method.to_string();
    let words = text.trim_start_matches("r#").split('_').filter(|word| !word.is_empty());
    let mut name = String::new();
    for word in words {
        let mut chars = word.chars();
        name.extend(chars.next().into_iter().flat_map(char::to_uppercase));
        name.push_str(chars.as_str());
    }
    // Names such as `self_`, `__` and `_1` would not become valid names.
    if name == "Self" || !name.starts_with(|first: char| first.is_alphabetic()) {
        name.insert(0, '_');
    }
    Ident::new(&name, Span::call_site().located_at(method.span()))
}

impl ToTokens for Arg {
    fn to_tokens(&self, tokens: &mut TokenStream) {
        tokens.extend(match self {
            Self::Value => quote::quote!(msg),
            Self::Field(name) => quote::quote!(msg.#name),
            Self::Ctx => quote::quote!(&*ctx),
            Self::CtxMut => quote::quote!(ctx),
        });
    }
}

#[cfg(test)]
mod tests {
    use quote::quote;
    use syn::parse_quote;

    use super::*;

    fn parse(method: TokenStream) -> Result<Handler, String> {
        let method = syn::parse2(method).unwrap();
        Handler::parse(&method, None, &parse_quote!(Account)).map_err(|error| error.to_string())
    }

    fn error(method: TokenStream) -> String {
        parse(method).err().unwrap()
    }

    #[test]
    fn a_handler_is_parsed_from_its_signature() {
        let read = parse(quote!(
            fn a(&self, ctx: &casty::Ctx<Self>, _: Get) -> io::Result<Vec<Self>> {}
        ))
        .unwrap();
        assert!(read.is_read && read.is_result && !read.is_async);
        assert_eq!(read.args, [Arg::Ctx, Arg::Value]);
        assert_eq!(read.reply.to_string().replace(' ', ""), "io::Result<Vec<Account>>");

        let write = parse(quote!(
            async fn a(self: &mut Self, msg: Put, ctx: &mut Ctx<Self>) {}
        ))
        .unwrap();
        assert!(!write.is_read && !write.is_result && write.is_async);
        assert_eq!(write.args, [Arg::Value, Arg::CtxMut]);
        assert_eq!(write.reply.to_string(), "()");
    }

    #[test]
    fn invalid_handlers_are_errors() {
        assert!(
            error(quote!(
                fn a(msg: Get) {}
            ))
            .contains("take `&self`")
        );
        assert!(
            error(quote!(
                async fn a(flow: &mut Flow<'_, Self>) {}
            ))
            .contains("needs `#[message(flow)]`")
        );
        assert!(
            error(quote!(
                fn a(self, msg: Get) {}
            ))
            .contains("cannot consume")
        );
        assert!(
            error(quote!(
                fn a(&self) {}
            ))
            .contains("takes a message")
        );
        assert!(
            error(quote!(
                fn a(&self, x: A, y: B) {}
            ))
            .contains("one message")
        );
        assert!(
            error(quote!(
                fn a(&self, x: A, c: &Ctx<Self>, d: &Ctx<Self>) {}
            ))
            .contains("once")
        );
        assert!(
            error(quote!(
                fn a<T>(&self, x: T) {}
            ))
            .contains("generic")
        );
        assert!(
            error(quote!(
                fn a(&self, x: &A) {}
            ))
            .contains("not a reference")
        );
        assert!(
            error(quote!(
                fn a(&self, x: A) -> &str {}
            ))
            .contains("not a reference")
        );
        assert!(
            error(quote!(
                fn a(&self, x: impl Into<A>) {}
            ))
            .contains("name the type")
        );
    }

    #[test]
    fn variants_are_named_after_methods() {
        let name = |method: &str| variant(&Ident::new(method, Span::call_site())).to_string();
        assert_eq!(name("get_balance"), "GetBalance");
        assert_eq!(name("balance"), "Balance");
        assert_eq!(name("self_"), "_Self");
        assert_eq!(name("_1"), "_1");
        assert_eq!(variant(&Ident::new_raw("type", Span::call_site())).to_string(), "Type");
    }
}
