//! Generates the code of `#[message]`.

use proc_macro2::TokenStream;
use quote::{ToTokens, quote};
use syn::{Attribute, Data, DeriveInput, Visibility};

use super::model::Model;
use super::{check, format};
use crate::path::{self, Casty};
use crate::{editor, self_type, types};

/// The most fields that casty's `Arguments` can serialize.
const LISTED_FIELDS: usize = 16;

/// Returns the attributes of the definition, and serde's traits, `Message` and `WireMessage` for the message at `path`.
pub(super) fn parts(model: &Model, at: &TokenStream) -> (TokenStream, TokenStream) {
    if model.args.local.is_some() {
        return (TokenStream::new(), local(model, at));
    }
    let types = model.field_types();
    let wire = wire_message(model, at);
    let is_plain = model.args.self_describing.is_none() && !model.has_attributes_of_serde();
    if is_plain && editor::is_asking() {
        let serde = serde_stubs(model, at);
        return (TokenStream::new(), quote!(#serde #wire));
    }
    // Stored fingerprints depend on how a message gets its serde code, and the releases give these types the derives.
    let is_plain = is_plain && !types.iter().any(|ty| ty.to_token_stream().to_string().contains("$crate"));
    if is_plain && model.is_of_method && types.len() <= LISTED_FIELDS {
        let serde = listed_serde(model, at);
        return (TokenStream::new(), quote!(#serde #wire));
    }
    if is_plain && !types.is_empty() {
        let serde = checked_serde(model, at);
        return (TokenStream::new(), quote!(#serde #wire));
    }
    let (casty, serde) = (Casty, path::serde());
    let derives = quote! {
        #[derive(#casty::serde::Serialize, #casty::serde::Deserialize)]
        #[serde(crate = #serde)]
    };
    if model.args.self_describing.is_none() {
        return (derives, wire);
    }
    let serde = self_describing_serde(at);
    (quote!(#derives #[serde(remote = "Self")]), quote!(#serde #wire))
}

/// Implements serde's traits for the message of a method, with much less code than the derives have.
fn listed_serde(model: &Model, at: &TokenStream) -> TokenStream {
    let casty = Casty;
    let name = model.item.ident.to_string();
    let fields: Vec<_> = model.fields().into_iter().filter_map(|field| field.ident.as_ref()).collect();
    let names = fields.iter().map(|field| syn::ext::IdentExt::unraw(*field).to_string());
    let names = quote!(#name, &[#(#names),*]);
    let types: Vec<_> = model.field_types().iter().map(ToTokens::to_token_stream).collect();
    let checks: TokenStream = types.iter().map(types::check_argument).collect();
    let types = types::list(&types);
    let values = types::list(&fields.iter().map(|field| quote!(&self.#field)).collect::<Vec<_>>());
    let variables: Vec<_> = (0..fields.len()).map(|at| quote::format_ident!("__field{at}")).collect();
    let pattern = types::list(&variables);
    let impls = quote! {
        #[automatically_derived]
        impl #casty::serde::Serialize for #at {
            fn serialize<__S: #casty::serde::Serializer>(&self, __to: __S) -> ::core::result::Result<__S::Ok, __S::Error> {
                #casty::Arguments::<#types>::casty_write(__to, #names, #values)
            }
        }

        #[automatically_derived]
        impl<'de> #casty::serde::Deserialize<'de> for #at {
            fn deserialize<__D: #casty::serde::Deserializer<'de>>(__from: __D) -> ::core::result::Result<Self, __D::Error> {
                #casty::Arguments::<#types>::casty_read(__from, #names, |#pattern| Self { #(#fields: #variables),* })
            }
        }
    };
    if checks.is_empty() {
        return impls;
    }
    quote! {
        const _: () = {
            #[allow(unused_imports)]
            use #casty::NotArguments as _;
            #impls
            #checks
        };
    }
}

/// Returns stubs of serde's traits, unless the user derives them.
fn serde_stubs(model: &Model, at: &TokenStream) -> Option<TokenStream> {
    if model.args.local.is_some() || model.item.attrs.iter().any(|attr| check::derive_of_serde(attr).is_some()) {
        return None;
    }
    let casty = Casty;
    let (impl_generics, ty_generics, where_clause) = model.item.generics.split_for_impl();
    let mut with_input = model.item.generics.clone();
    with_input.params.insert(0, syn::parse_quote!('__de));
    let (with_input, ..) = with_input.split_for_impl();
    Some(quote! {
        impl #impl_generics #casty::serde::Serialize for #at #ty_generics #where_clause {
            fn serialize<__S: #casty::serde::Serializer>(&self, _: __S) -> ::core::result::Result<__S::Ok, __S::Error> { loop {} }
        }
        impl #with_input #casty::serde::Deserialize<'__de> for #at #ty_generics #where_clause {
            fn deserialize<__D: #casty::serde::Deserializer<'__de>>(_: __D) -> ::core::result::Result<Self, __D::Error> { loop {} }
        }
    })
}

/// Implements serde's traits for a message that describes itself. With `remote = "Self"`, the derives generate inherent functions.
fn self_describing_serde(at: &TokenStream) -> TokenStream {
    let (casty, result) = (Casty, quote!(::core::result::Result));
    quote! {
        const _: () = {
            struct __Plain<T>(T);

            #[automatically_derived]
            impl #casty::serde::Serialize for __Plain<&#at> {
                fn serialize<S: #casty::serde::Serializer>(&self, serializer: S) -> #result<S::Ok, S::Error> {
                    <#at>::serialize(self.0, serializer)
                }
            }

            #[automatically_derived]
            impl<'de> #casty::serde::Deserialize<'de> for __Plain<#at> {
                fn deserialize<D: #casty::serde::Deserializer<'de>>(deserializer: D) -> #result<Self, D::Error> {
                    <#at>::deserialize(deserializer).map(__Plain)
                }
            }

            #[automatically_derived]
            impl #casty::serde::Serialize for #at {
                fn serialize<S: #casty::serde::Serializer>(&self, serializer: S) -> #result<S::Ok, S::Error> {
                    #casty::self_describing::serialize(&__Plain(self), serializer)
                }
            }

            #[automatically_derived]
            impl<'de> #casty::serde::Deserialize<'de> for #at {
                fn deserialize<D: #casty::serde::Deserializer<'de>>(deserializer: D) -> #result<Self, D::Error> {
                    #casty::self_describing::deserialize(deserializer).map(|__Plain(message)| message)
                }
            }
        };
    }
}

/// Returns only `Message`.
fn local(model: &Model, at: &TokenStream) -> TokenStream {
    let (casty, item) = (Casty, &model.item);
    let (impl_generics, ty_generics, where_clause) = item.generics.split_for_impl();
    let predicates = where_clause.map(|clause| clause.predicates.iter()).into_iter().flatten();
    let bound = (!item.generics.params.is_empty()).then(|| quote!(Self: ::core::marker::Send + 'static));
    quote! {
        #[automatically_derived]
        impl #impl_generics #casty::Message for #at #ty_generics where #(#predicates,)* #bound {}
    }
}

/// Returns stubs of the traits, for an item with mistakes.
pub(super) fn stubs(model: &Model, at: &TokenStream) -> TokenStream {
    let (casty, item) = (Casty, &model.item);
    let (impl_generics, ty_generics, where_clause) = item.generics.split_for_impl();
    let predicates = where_clause.map(|clause| clause.predicates.iter()).into_iter().flatten();
    let predicates = quote!(where #(#predicates,)* Self: ::core::marker::Send + 'static);
    let serde = serde_stubs(model, at);
    quote! {
        #serde
        impl #impl_generics #casty::Message for #at #ty_generics #predicates {}
        impl #impl_generics #casty::WireMessage for #at #ty_generics #predicates {
            const NAME: &'static str = "";
            const VERSION: u32 = 1;
            const TAG: u32 = 0;
            fn shape() -> #casty::Shape { loop {} }
            fn encode(&self, _: &mut ::std::vec::Vec<u8>) -> ::core::result::Result<(), #casty::EncodeError> { loop {} }
            fn decode(_: &[u8]) -> ::core::result::Result<Self, #casty::DecodeError> { loop {} }
        }
    }
}

fn wire_message(model: &Model, at: &TokenStream) -> TokenStream {
    let (casty, ident) = (Casty, &model.item.ident);
    let name = match &model.args.name {
        Some(name) => quote!(#name),
        None => quote!(::core::concat!(::core::module_path!(), "::", ::core::stringify!(#ident))),
    };
    let (warnings, is_described) = (format::warnings(model), model.args.self_describing.is_some());
    let version = model.args.version.as_ref().map_or_else(|| quote!(1), |version| quote!(#version));
    quote! {
        #warnings

        #[automatically_derived]
        impl #casty::Message for #at {}

        #[automatically_derived]
        impl #casty::WireMessage for #at
        // If the type is not `Send`, the `impl` above reports it.
        where
            for<'a> #at: #casty::Message,
        {
            const NAME: &'static str = #name;
            const VERSION: u32 = #version;
            const TAG: u32 = #casty::tag_of_version(
                <Self as #casty::WireMessage>::NAME,
                <Self as #casty::WireMessage>::VERSION,
            );
            const HAS_SELF_DESCRIBING_REPLY: bool = #is_described;

            fn shape() -> #casty::Shape {
                #casty::Shape::of_written::<Self>()
            }

            fn encode(&self, out: &mut ::std::vec::Vec<u8>) -> ::core::result::Result<(), #casty::EncodeError> {
                static CHECK: #casty::FormatCheck = #casty::FormatCheck::new();
                CHECK.encode(self, out)
            }

            fn decode(bytes: &[u8]) -> ::core::result::Result<Self, #casty::DecodeError> {
                #casty::decode(bytes)
            }

            fn __show(bytes: &[u8], show: &mut impl #casty::ShowFields) -> bool {
                #casty::show_message::<Self>(bytes, show)
            }
        }
    }
}

/// Implements serde's traits through a copy of the item, so that a field without serde support causes only *one* error.
///
/// A plain derive reports such a field four times, in serde's terms. Here the derive is on a copy, `__Copy`, and its functions
/// exist only if all fields support serde. If one does not, `__Copy::serialize` means the function of the trait `NotSerde`, which
/// compiles without an error. Only the checks then report the field. The traits of the item itself have no
/// bounds, because the bounds of two messages that contain each other would form a cycle.
fn checked_serde(model: &Model, at: &TokenStream) -> TokenStream {
    let (casty, item) = (Casty, &model.item);
    let (name, remote) = (item.ident.to_string(), at.to_string());
    let me = syn::parse_quote!(#at);
    let types: Vec<_> = model.field_types().into_iter().map(|ty| self_type::resolve(ty, &me)).collect();
    let copy = self_type::resolve(copy(item), &me);
    // With `for<'a>` the compiler accepts a bound that does not hold. The bound is then checked only where it is used.
    let (serde, field) = (path::serde(), path::serde_field());
    // A type in the text of a bound has no place, so an unknown one would be reported a second time.
    let aliases: Vec<_> = (0..types.len()).map(|at| quote::format_ident!("__Type{at}")).collect();
    let bounds: Vec<String> = aliases.iter().map(|ty| format!("for<'a> {ty}: {field}")).collect();
    let bounds = bounds.join(", ");
    let checks = types.iter().map(types::check_field);
    quote! {
        const _: () = {
            #[allow(unused_imports)]
            use #casty::NotSerde as _;

            #(#[allow(dead_code)] type #aliases = #types;)*

            #[allow(dead_code, unused_qualifications)]
            #[derive(#casty::serde::Serialize, #casty::serde::Deserialize)]
            #[serde(crate = #serde, remote = #remote, rename = #name, bound = #bounds)]
            #copy

            #[automatically_derived]
            impl #casty::serde::Serialize for #at {
                fn serialize<S: #casty::serde::Serializer>(
                    &self,
                    serializer: S,
                ) -> ::core::result::Result<S::Ok, S::Error> {
                    __Copy::serialize(self, serializer)
                }
            }

            #[automatically_derived]
            impl<'de> #casty::serde::Deserialize<'de> for #at {
                fn deserialize<D: #casty::serde::Deserializer<'de>>(
                    deserializer: D,
                ) -> ::core::result::Result<Self, D::Error> {
                    __Copy::deserialize(deserializer)
                }
            }

            #(#checks)*
        };
    }
}

/// Returns a copy of the item under another name, without the parts that serde does not need.
fn copy(item: &DeriveInput) -> DeriveInput {
    let mut copy = item.clone();
    copy.ident = syn::Ident::new("__Copy", item.ident.span());
    copy.vis = Visibility::Inherited;
    copy.attrs = Vec::new();
    let bare = |attrs: &mut Vec<Attribute>| attrs.clear();
    match &mut copy.data {
        Data::Struct(data) => data.fields.iter_mut().for_each(|field| bare(&mut field.attrs)),
        Data::Enum(data) => {
            for variant in &mut data.variants {
                bare(&mut variant.attrs);
                variant.discriminant = None;
                variant.fields.iter_mut().for_each(|field| bare(&mut field.attrs));
            }
        }
        Data::Union(_) => {}
    }
    copy
}
