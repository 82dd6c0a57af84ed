//! Generates the messages of `#[message]` methods.
//!
//! They are in a module of their own, `account_msg`, so that two actors can have methods of one name. An actor may be inside a function,
//! whose types a module cannot name. So the module has the types of its fields only as associated types of the marker `Fields`. The
//! traits of the messages are implemented beside the actor, where all types have names.

use proc_macro2::TokenStream;
use quote::{ToTokens, quote, quote_spanned};
use syn::{Attribute, DeriveInput, parse_quote};

use crate::actor::handler::{Handler, mentions};
use crate::actor::model::Model;
use crate::actor::namespace::{self, Import};
use crate::actor::own_message::{Field, OwnMessage};
use crate::editor;
use crate::message::{self, Parts};
use crate::path::{self, Casty};
use crate::types::is_primitive;

/// Returns `mod account_msg { struct Rename { … } }` for the method `rename`, and the traits of the message.
pub(super) fn messages(model: &Model) -> TokenStream {
    let own: Vec<_> = model.handlers.iter().filter_map(|handler| Some((handler, handler.own.as_ref()?))).collect();
    if own.is_empty() {
        return TokenStream::new();
    }
    // A derive macro that the user has imported has no name inside the module.
    let has_derives = own.iter().any(|(_, own)| !own.derives.is_empty());
    let imports = (has_derives || editor::is_asking()).then(|| {
        quote!(
            #[allow(unused_imports, clippy::wildcard_imports)]
            use super::*;
        )
    });
    let (casty, module) = (Casty, namespace::definition(&model.ident, &model.block));
    let name = namespace::module(&model.ident);
    let mut fields = FieldTypes::default();
    let (mut definitions, mut impls, mut globs, mut by_name) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    let mut values = Vec::new();
    for (handler, own) in own {
        let (ident, cfgs) = (&own.ident, &handler.cfgs);
        let parts = message::expand_outside(
            args(model, own),
            item(own),
            model.args.messages.as_ref(),
            &quote!(#module::#ident),
        );
        definitions.push(definition(model, handler, own, &parts, &mut fields));
        let traits = parts.impls;
        impls.push(if cfgs.is_empty() { traits } else { quote!(#(#cfgs)* const _: () = { #traits };) });
        match own.import {
            Import::AsValue if own.fields.is_empty() => {
                let vis = namespace::deepen(&own.vis, 3);
                values.push(quote!(#(#cfgs)* #vis use super::super::#ident;));
                // A private type hides the name of the struct, and leaves that of its value.
                globs.push(quote!(#(#cfgs)* #[allow(dead_code, hidden_glob_reexports)] enum #ident {}));
            }
            Import::All => {
                let vis = namespace::deepen(&own.vis, 2);
                globs.push(quote!(#(#cfgs)* #vis use super::#ident;));
            }
            Import::ByName => {
                let vis = &own.vis;
                by_name.push(quote!(#(#cfgs)* #[allow(unused_imports)] #vis use #module::#ident;));
            }
            Import::AsValue | Import::No => {}
        }
    }
    if !values.is_empty() {
        globs.push(quote!(mod values { #(#values)* } #[allow(unused_imports)] pub use self::values::*;));
    }
    let types = fields.0.iter().enumerate().map(|(at, (ty, cfgs))| {
        quote! {
            #(#cfgs)*
            #[automatically_derived]
            impl #casty::FieldType<#at> for #module::Fields {
                type Type = #ty;
            }
        }
    });
    let doc = format!(" The messages of the `#[message]` methods of [`{0}`](super::{0}).", model.ident);
    quote! {
        #[doc(inline)]
        #[allow(unreachable_pub, unused_imports)]
        pub use #module as #name;
        #[doc(hidden)]
        #[doc = #doc]
        #[allow(missing_docs, private_interfaces, unreachable_pub, rustdoc::broken_intra_doc_links)]
        pub mod #module {
            #imports
            #(#definitions)*

            /// Stands for the types of the fields.
            pub(super) struct Fields;

            #[doc(hidden)]
            pub mod imported {
                #(#globs)*
            }
        }
        #[allow(unused_imports)]
        pub use #module::imported::*;
        #(#by_name)*
        #(#types)*
        #(#impls)*
    }
}

/// Returns the definition of the struct inside the module.
fn definition(
    model: &Model,
    handler: &Handler,
    own: &OwnMessage,
    parts: &Parts,
    types: &mut FieldTypes,
) -> TokenStream {
    let mut ident = own.ident.clone();
    if editor::is_asking() {
        // The definition of the message is its method.
        ident.set_span(handler.ident.span());
    }
    let vis = namespace::deepen(&own.vis, 1);
    let (docs, wanted) = (docs(model, handler, own), &own.derives);
    let derives = &parts.derives;
    let mut of_added = parts.added.iter();
    let fields = own.fields.iter().map(|Field { ident, ty, self_describing, added }| {
        let ty = if is_shown(model, ty) { ty.clone() } else { types.name(ty, &handler.cfgs) };
        let with = (self_describing.is_some() && !derives.is_empty()).then(path::self_describing);
        let added = added.as_ref().and_then(|_| of_added.next());
        quote!(#with #added #vis #ident: #ty)
    });
    let body = if fields.len() == 0 { quote!(;) } else { quote!({ #(#fields,)* }) };
    // If another method has the same name, the compiler reports it where the item begins. With this span, that is the method.
    let keyword = quote_spanned!(ident.span()=> struct);
    let cfgs = &handler.cfgs;
    let serde = (!parts.added.is_empty()).then(path::import_of_serde);
    quote! {
        #serde
        #(#cfgs)*
        #docs
        #[allow(missing_debug_implementations, clippy::pub_underscore_fields)]
        #derives
        #(#wanted)*
        #vis #keyword #ident #body
    }
}

/// Returns whether a field has its type as it is written, so that an editor shows it. Some names have another meaning inside the module.
fn is_shown(model: &Model, ty: &TokenStream) -> bool {
    let mut messages = model.handlers.iter().filter_map(|handler| handler.own.as_ref());
    editor::is_asking()
        && !["self", "super", "Fields"].iter().any(|name| mentions(ty, name))
        && !messages.any(|own| mentions(ty, &own.ident.to_string()))
}

/// Returns the documentation of the struct. A derive macro may publish it, as `JsonSchema` does. Such a macro sees the documentation of the
/// method, without the link that only rustdoc can resolve.
fn docs(model: &Model, handler: &Handler, own: &OwnMessage) -> TokenStream {
    let link = format!(" The message of [`{0}::{1}`](super::{0}::{1}).", model.ident, handler.ident);
    if own.derives.is_empty() {
        return quote!(#[doc = #link]);
    }
    let docs = handler.attrs.iter().filter(|attr| attr.path().is_ident("doc"));
    quote!(#(#docs)* #[cfg_attr(doc, doc = "", doc = #link)])
}

/// Returns the struct with the types as the user wrote them.
fn item(own: &OwnMessage) -> DeriveInput {
    let OwnMessage { ident, vis, fields, derives, .. } = own;
    let fields = fields
        .iter()
        .map(|Field { ident, ty, self_describing, added }| quote!(#self_describing #added #vis #ident: #ty));
    let body = if fields.len() == 0 { quote!(;) } else { quote!({ #(#fields,)* }) };
    parse_quote!(#(#derives)* #vis struct #ident #body)
}

/// Returns the arguments of `#[message]`.
fn args(model: &Model, own: &OwnMessage) -> TokenStream {
    match &model.args.local {
        Some(local) if own.args.is_empty() => local.to_token_stream(),
        None if own.args.is_empty() && model.is_generic() => quote!(local),
        _ => own.args.clone(),
    }
}

/// The types that the module knows only through its marker.
#[derive(Default)]
struct FieldTypes(Vec<(TokenStream, Vec<Attribute>)>);

impl FieldTypes {
    /// Returns how the module names the type. `cfgs` are the conditions under which the type exists.
    fn name(&mut self, ty: &TokenStream, cfgs: &[Attribute]) -> TokenStream {
        if is_primitive(ty) {
            return ty.clone();
        }
        let (casty, at) = (Casty, self.0.len());
        self.0.push((ty.clone(), cfgs.to_vec()));
        quote!(<Fields as #casty::FieldType<#at>>::Type)
    }
}
