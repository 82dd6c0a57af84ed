//! Parses the item of `#[message]`.

use proc_macro2::TokenStream;
use syn::{Attribute, Data, DeriveInput, Field, Type};

use super::added::{self, AddedField};
use crate::attr::{self, Args};
use crate::path;

/// A message type.
pub(crate) struct Model {
    /// The struct or enum, as written.
    pub(crate) item: DeriveInput,
    /// The arguments of the attribute.
    pub(crate) args: Args,
    /// Whether its fields are the arguments of a method.
    pub(crate) is_of_method: bool,
    /// The fields with `#[added]`, or the first mistake in them.
    pub(crate) added: syn::Result<Vec<AddedField>>,
}

impl Model {
    /// Parses the item.
    pub(crate) fn parse(item: TokenStream, args: Args) -> syn::Result<Self> {
        let refused = |error: syn::Error| {
            syn::Error::new(error.span(), format!("put `#[message]` on a struct or an enum: {error}"))
        };
        Ok(Self::new(syn::parse2(item).map_err(refused)?, args))
    }

    /// Replaces each `#[added]` and `#[self_describing]` of the item by an attribute of serde.
    pub(crate) fn new(mut item: DeriveInput, args: Args) -> Self {
        if args.local.is_some() {
            // The message is never encoded.
            added::remove_all(&mut item);
        }
        let added = added::take_all(&mut item);

        let fields: Vec<_> = match &mut item.data {
            Data::Struct(data) => data.fields.iter_mut().collect(),
            Data::Enum(data) => data.variants.iter_mut().flat_map(|variant| &mut variant.fields).collect(),
            Data::Union(_) => Vec::new(),
        };
        for field in fields {
            if attr::take(&mut field.attrs, attr::SELF_DESCRIBING).is_some() && args.local.is_none() && added.is_ok() {
                field.attrs.push(path::self_describing());
            }
        }
        Self { item, args, is_of_method: false, added }
    }

    /// Returns the types of all fields, in order.
    pub(crate) fn field_types(&self) -> Vec<&Type> {
        self.fields().into_iter().map(|field| &field.ty).collect()
    }

    /// Returns whether the item has attributes of serde or conditional attributes, whose effect `#[message]` cannot know.
    pub(crate) fn has_attributes_of_serde(&self) -> bool {
        let has_any = |attrs: &[Attribute]| attr::find(attrs, &["serde", "cfg", "cfg_attr"]).is_some();
        let variants = match &self.item.data {
            Data::Enum(data) => data.variants.iter().any(|variant| has_any(&variant.attrs)),
            _ => false,
        };
        variants || has_any(&self.item.attrs) || self.fields().iter().any(|field| has_any(&field.attrs))
    }

    /// Returns the fields of the struct, or of all variants.
    pub(super) fn fields(&self) -> Vec<&Field> {
        match &self.item.data {
            Data::Struct(data) => data.fields.iter().collect(),
            Data::Enum(data) => data.variants.iter().flat_map(|variant| &variant.fields).collect(),
            Data::Union(data) => data.fields.named.iter().collect(),
        }
    }
}
