//! Parses `#[added]` on the fields of a message, and generates the functions through which serde writes and reads them.

use proc_macro2::{Ident, TokenStream};
use quote::{ToTokens, format_ident, quote, quote_spanned};
use syn::ext::IdentExt;
use syn::punctuated::Punctuated;
use syn::spanned::Spanned;
use syn::{Attribute, Data, DeriveInput, Expr, ExprLit, ExprPath, Field, Fields, Lit, Meta, Token, Type};

use crate::attr::{self, ADDED, SELF_DESCRIBING};
use crate::path::Casty;
use crate::self_type;

/// The arguments of `#[serde(…)]` that would change whether or how an added field is read.
const CONFLICTS: [&str; 7] =
    ["with", "deserialize_with", "flatten", "skip", "skip_serializing", "skip_serializing_if", "skip_deserializing"];

/// A field with `#[added]`.
pub(crate) struct AddedField {
    /// Tells its functions from those of the other added fields of the type.
    number: usize,
    /// The text that describes the field to casty's codec.
    mark: String,
    ty: Type,
    /// The user's `serialize_with`.
    writer: Option<ExprPath>,
}

/// Replaces each `#[added]` of the item by attributes of serde. After an error, it only removes them.
pub(crate) fn take_all(item: &mut DeriveInput) -> syn::Result<Vec<AddedField>> {
    let mut changed = item.clone();
    let taken = replace_all(&mut changed);
    if taken.is_ok() {
        *item = changed;
    } else {
        remove_all(item);
        // After an error, serde is not derived, so each of its attributes would cause another one.
        let of_fields = lists_of_fields(&mut item.data).into_iter().flatten().map(|field| &mut field.attrs);
        for attrs in of_fields.chain([&mut item.attrs]) {
            attrs.retain(|attr| !attr.path().is_ident("serde"));
        }
    }
    taken
}

/// Removes each `#[added]` of the item.
pub(crate) fn remove_all(item: &mut DeriveInput) {
    for field in lists_of_fields(&mut item.data).into_iter().flatten() {
        attr::take(&mut field.attrs, ADDED);
    }
}

fn lists_of_fields(data: &mut Data) -> Vec<&mut Fields> {
    match data {
        Data::Struct(data) => vec![&mut data.fields],
        Data::Enum(data) => data.variants.iter_mut().map(|variant| &mut variant.fields).collect(),
        Data::Union(_) => Vec::new(),
    }
}

fn replace_all(item: &mut DeriveInput) -> syn::Result<Vec<AddedField>> {
    let transparent = item.attrs.iter().flat_map(serde_arguments).find(|meta| meta.path().is_ident("transparent"));
    let mut added = Vec::new();
    for fields in lists_of_fields(&mut item.data) {
        let first = added.len();
        for field in fields {
            let Some(attr) = attr::take(&mut field.attrs, ADDED) else {
                if added.len() > first {
                    let message = "added fields come last: move this field up, or mark it with `#[added]` if it is new";
                    return Err(syn::Error::new_spanned(&field.ident, message));
                }
                continue;
            };
            if let Some(transparent) = &transparent {
                return Err(syn::Error::new_spanned(transparent, "a `transparent` struct cannot have an added field"));
            }

            let parsed = AddedField::parse(field, &attr, added.len(), added.len() - first)?;
            field.attrs.push(parsed.attribute(&item.ident));
            added.push(parsed);
        }
    }
    Ok(added)
}

impl AddedField {
    /// Parses the field at a `position` among the added ones of its struct, and removes the attributes that its own replace.
    fn parse(field: &mut Field, attr: &Attribute, number: usize, position: usize) -> syn::Result<Self> {
        let rule = match &attr.meta {
            Meta::Path(_) => "protected",
            Meta::List(list) if list.parse_args::<Ident>().is_ok_and(|flag| flag == "may_drop") => "may_drop",
            _ => return Err(syn::Error::new_spanned(attr, "write `#[added]` or `#[added(may_drop)]`")),
        };
        let Some(name) = &field.ident else {
            return Err(syn::Error::new_spanned(attr, "only a field with a name can be added; a tuple cannot grow"));
        };
        let mark = format!("$casty::added:{rule}:{position}:{}", name.unraw());

        if let Some(attr) = attr::find(&field.attrs, &[SELF_DESCRIBING]) {
            let message =
                "an added field cannot have `#[self_describing]`: make it an `Option<casty::SelfDescribing<…>>`";
            return Err(syn::Error::new_spanned(attr, message));
        }
        if let Some(attr) = attr::find(&field.attrs, &["cfg"]) {
            return Err(syn::Error::new_spanned(
                attr,
                "an added field is stored by its position, so it cannot have `cfg`",
            ));
        }

        let writer = take_writer(&mut field.attrs)?;
        Ok(Self { number, mark, ty: field.ty.clone(), writer })
    }

    /// Returns the names of its functions for the default, for writing and for reading.
    fn functions(&self) -> [Ident; 3] {
        ["default", "write", "read"].map(|what| format_ident!("__casty_{what}_added_{}", self.number))
    }

    /// Returns the attribute of serde for this field of the type `owner`.
    pub(crate) fn attribute(&self, owner: &Ident) -> Attribute {
        let [default, write, read] = self.functions().map(|function| format!("{owner}::{function}"));
        syn::parse_quote!(#[serde(default = #default, serialize_with = #write, deserialize_with = #read)])
    }

    /// Returns the functions that the attribute names, for the type at `path`.
    pub(crate) fn expand(&self, path: &TokenStream) -> TokenStream {
        let (casty, result, mark) = (Casty, quote!(::core::result::Result), &self.mark);
        let ty = self_type::resolve(&self.ty, &syn::parse_quote!(#path));
        let [default, write, read] = self.functions();
        // A type without `Default` is reported once, at the field.
        let default_of_type = quote_spanned!(self.ty.span()=> <#ty as ::core::default::Default>::default);
        let write_content = match &self.writer {
            Some(writer) => writer.to_token_stream(),
            None => quote!(#casty::serde::Serialize::serialize),
        };
        quote! {
            const _: () = {
                static FIELD: #casty::AddedField<#ty> = #casty::AddedField::new(#mark, #default_of_type);

                struct __Content<'a>(&'a #ty);

                #[automatically_derived]
                impl #casty::serde::Serialize for __Content<'_> {
                    fn serialize<__S: #casty::serde::Serializer>(&self, __to: __S) -> #result<__S::Ok, __S::Error> {
                        #write_content(self.0, __to)
                    }
                }

                #[doc(hidden)]
                #[allow(missing_docs, unreachable_pub, private_interfaces, clippy::all, clippy::pedantic)]
                impl #path {
                    pub fn #default() -> #ty {
                        FIELD.default_value()
                    }

                    pub fn #write<__S: #casty::serde::Serializer>(__value: &#ty, __to: __S) -> #result<__S::Ok, __S::Error> {
                        FIELD.serialize(&__Content(__value), __to)
                    }

                    pub fn #read<'de, __D: #casty::serde::Deserializer<'de>>(__from: __D) -> #result<#ty, __D::Error> {
                        FIELD.deserialize(__from)
                    }
                }
            };
        }
    }
}

/// Returns the arguments of an attribute of serde. serde reports those that are malformed.
fn serde_arguments(attr: &Attribute) -> Vec<Meta> {
    let arguments =
        attr.path().is_ident("serde").then(|| attr.parse_args_with(Punctuated::<Meta, Token![,]>::parse_terminated));
    arguments.and_then(Result::ok).into_iter().flatten().collect()
}

/// Removes serde's `default` and `serialize_with` from the attributes of an added field, and returns the function of the latter.
fn take_writer(attrs: &mut [Attribute]) -> syn::Result<Option<ExprPath>> {
    let mut writer = None;
    for attr in attrs {
        let arguments = serde_arguments(attr);
        if arguments.is_empty() {
            continue;
        }

        let mut kept = Vec::new();
        for argument in arguments {
            let name = argument.path().to_token_stream().to_string();
            match &argument {
                Meta::Path(_) if name == "default" => {}
                _ if name == "default" => {
                    let message = "the default of an added field is `None`, zero or empty: make it an `Option`, and use `unwrap_or`";
                    return Err(syn::Error::new_spanned(argument, message));
                }
                _ if CONFLICTS.contains(&name.as_str()) => {
                    let message =
                        format!("an added field cannot have `{name}`: remove it, or move it into a type of its own");
                    return Err(syn::Error::new_spanned(argument, message));
                }
                Meta::NameValue(pair)
                    if name == "serialize_with"
                        && let Expr::Lit(ExprLit { lit: Lit::Str(path), .. }) = &pair.value =>
                {
                    writer = Some(path.parse()?);
                }
                _ => kept.push(argument),
            }
        }
        *attr = syn::parse_quote!(#[serde(#(#kept),*)]);
    }
    Ok(writer)
}
