//! The bounds of `impl Persistent`. Its functions assume them, so that a wrong type is reported once.

use proc_macro2::TokenStream;
use quote::quote;

use super::check::Field;
use super::model::Model;
use crate::path::Casty;
use crate::{editor, self_type, types};

/// The bounds for the fields and the indexes.
#[derive(Default)]
pub(super) struct Bounds {
    /// An item that the bounds name.
    pub(super) checks: TokenStream,
    pub(super) bounds: Vec<TokenStream>,
}

impl Bounds {
    /// Returns the bounds. With `for<'a>`, the compiler accepts a bound that does not hold.
    pub(super) fn of(model: &Model, fields: &[Field<'_>]) -> Self {
        let casty = Casty;
        let serde = quote!(#casty::serde::Serialize + #casty::serde::de::DeserializeOwned);
        let keys = model.args.indexes.iter().filter_map(|index| index.ty(fields));
        let mut bounds = Vec::new();
        if !model.item.generics.params.is_empty() {
            // The bounds of a generic struct can be checked only where it is used.
            for Field { ty, map, .. } in fields {
                if map.is_some() {
                    bounds.push(casty.bound(ty, "MapField"));
                } else {
                    bounds.push(casty.wire_bound(ty));
                    bounds.push(quote!(for<'a> #ty: #serde));
                }
            }
            bounds.extend(keys.map(|ty| casty.bound(ty, "SortKey")));
            return Self { checks: TokenStream::new(), bounds };
        }
        let ident = &model.item.ident;
        let me = syn::parse_quote!(#ident);
        let mut checks = TokenStream::new();
        for field in fields {
            let ty = self_type::resolve(field.ty, &me);
            let (check, bound) = match field.map {
                Some(_) => (types::check("check_map", &ty), quote!(CheckedMap)),
                None => (types::check_field(&ty), quote!(CheckedField)),
            };
            if !check.is_empty() {
                checks.extend(check);
                bounds.push(quote!(for<'a> #ty: #casty::#bound<__Checks>));
            }
        }
        for ty in keys {
            checks.extend(types::check("check_key", &self_type::resolve(ty, &me)));
            bounds.push(quote!(for<'a> #ty: #casty::CheckedKey<__Checks>));
        }
        if bounds.is_empty() || editor::is_asking() {
            return Self::default();
        }
        Self { checks: quote!(type __Checks = [(); { #checks 0 }];), bounds }
    }
}
