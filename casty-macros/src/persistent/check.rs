//! Finds the persistent fields, and reports mistakes in them.

use std::collections::HashSet;

use syn::{Data, Fields, Ident, Index, Member, Path, Type};

use super::data::{self, MapArg};
use super::history;
use super::model::Model;
use crate::errors::Errors;

/// One persistent field.
pub(crate) struct Field<'a> {
    /// The name of the field, or its index in a tuple struct.
    pub(crate) member: Member,
    /// The type of the field.
    pub(crate) ty: &'a Type,
    /// The default value, for states of earlier versions that do not have the field.
    pub(crate) default: Option<FieldDefault<'a>>,
    /// Set if the field is a map.
    pub(crate) map: Option<&'a MapArg>,
}

/// The default value of a field.
pub(crate) enum FieldDefault<'a> {
    /// The `Default` of the field's type. The identifier has the position at which the user asked for it.
    Default(&'a Ident),
    /// The result of a function.
    Path(&'a Path),
}

impl Field<'_> {
    /// Returns the name under which the field is stored.
    pub(crate) fn stored_name(&self) -> String {
        if self.map.is_some() { format!("{}[]", self.name()) } else { self.name() }
    }

    /// Returns the name of the field.
    pub(crate) fn name(&self) -> String {
        match &self.member {
            Member::Named(name) => unraw(name),
            Member::Unnamed(index) => index.index.to_string(),
        }
    }
}

/// Returns the name under which a field is stored: `type` for `r#type`.
pub(crate) fn unraw(name: &Ident) -> String {
    let name = name.to_string();
    name.strip_prefix("r#").map_or(name.clone(), str::to_owned)
}

/// Returns the persistent fields of `model`, in the order in which they are saved.
pub(crate) fn fields<'a>(model: &'a Model, errors: &mut Errors) -> Vec<Field<'a>> {
    let data = match &model.item.data {
        Data::Struct(data) => data,
        Data::Enum(data) => {
            errors
                .add(data.enum_token, "`#[persistent]` works only on a struct: put this enum into a field of a struct");
            return Vec::new();
        }
        Data::Union(data) => {
            errors.add(data.union_token, "`#[persistent]` works only on a struct, not on a union");
            return Vec::new();
        }
    };
    let (args, of) = (&model.args, &model.item.ident);
    if let (Some(name), Some(_)) = (args.except.first(), args.named.first()) {
        errors.add(name, "list either the persistent fields or the exceptions in `except(…)`, not both");
        return Vec::new();
    }
    let mut fields = match (args.named.is_empty(), args.except.is_empty()) {
        (true, true) => all(&data.fields, &[]),
        (false, _) => some(of, &data.fields, &args.named, errors),
        (true, false) => {
            // This call only reports mistakes in the names.
            some(of, &data.fields, &args.except, errors);
            all(&data.fields, &args.except)
        }
    };
    for member in model.self_describing.iter().filter(|member| fields.iter().all(|field| field.member != **member)) {
        errors.add(member, "this field is not persistent: remove `#[self_describing]`");
    }
    for member in &model.added {
        let name = quote::ToTokens::to_token_stream(member);
        let message = format!(
            "`#[added]` is for the fields of a `#[message]`: remove it, raise the `version` of the state, and write `default({name})`"
        );
        errors.add(member, message);
    }
    if !args.named.is_empty() {
        // `maps(…)` makes its fields persistent too.
        let is_map = |field: &Field<'_>| args.maps.iter().any(|map| unraw(&map.field) == field.name());
        fields.extend(all(&data.fields, &args.named).into_iter().filter(is_map));
    }
    data::check(model, &mut fields, errors);
    history::check(model, &mut fields, errors);
    fields
}

fn all<'a>(fields: &'a Fields, except: &[Ident]) -> Vec<Field<'a>> {
    let member = |(at, name): (usize, Option<Ident>)| name.map_or(Member::Unnamed(Index::from(at)), Member::Named);
    fields
        .iter()
        .enumerate()
        .filter(|(_, field)| field.ident.as_ref().is_none_or(|name| !except.contains(name)))
        .map(|(at, field)| Field { member: member((at, field.ident.clone())), ty: &field.ty, default: None, map: None })
        .collect()
}

fn some<'a>(of: &Ident, fields: &'a Fields, names: &[Ident], errors: &mut Errors) -> Vec<Field<'a>> {
    if !matches!(fields, Fields::Named(_)) {
        let message = format!("the fields of `{of}` have no names: write `#[persistent]` to persist all of them");
        errors.add(&names[0], message);
        return Vec::new();
    }
    let mut seen = HashSet::new();
    let mut found = Vec::new();
    for name in names {
        let field = fields.iter().find(|field| field.ident.as_ref() == Some(name));
        match field {
            None => errors.add(name, unknown(of, fields, name)),
            Some(_) if !seen.insert(name) => errors.add(name, format!("the field `{name}` is named twice")),
            Some(field) => {
                found.push(Field { member: Member::Named(name.clone()), ty: &field.ty, default: None, map: None })
            }
        }
    }
    found
}

fn unknown(of: &Ident, fields: &Fields, name: &Ident) -> String {
    let names: Vec<String> =
        fields.iter().filter_map(|field| field.ident.as_ref()).map(|known| format!("`{known}`")).collect();
    if names.is_empty() {
        return format!("`{of}` has no field `{name}`; it has no fields");
    }
    format!("`{of}` has no field `{name}`; its fields are {}", names.join(", "))
}

#[cfg(test)]
mod tests {
    use proc_macro2::TokenStream;
    use quote::{ToTokens, quote};

    use super::*;

    fn persistent(args: TokenStream, item: TokenStream) -> Result<Vec<String>, Vec<String>> {
        let mut errors = Errors::default();
        let model = Model::parse(args, item).unwrap();
        let fields = fields(&model, &mut errors);
        let fields = fields.iter().map(|field| field.member.to_token_stream().to_string()).collect();
        let messages = errors.messages();
        if messages.is_empty() { Ok(fields) } else { Err(messages) }
    }

    #[test]
    fn without_names_all_fields_are_persistent() {
        assert_eq!(
            persistent(
                quote!(),
                quote!(
                    struct A {
                        a: u8,
                        b: u8,
                    }
                )
            )
            .unwrap(),
            ["a", "b"]
        );
        assert_eq!(
            persistent(
                quote!(),
                quote!(
                    struct A(u8, u8);
                )
            )
            .unwrap(),
            ["0", "1"]
        );
        assert_eq!(
            persistent(
                quote!(),
                quote!(
                    struct A;
                )
            )
            .unwrap(),
            [""; 0]
        );
    }

    #[test]
    fn named_fields_are_persistent_in_the_order_of_the_names() {
        assert_eq!(
            persistent(
                quote!(c, a),
                quote!(
                    struct A {
                        a: u8,
                        b: u8,
                        c: u8,
                    }
                )
            )
            .unwrap(),
            ["c", "a"]
        );
    }

    #[test]
    fn with_exceptions_all_other_fields_are_persistent() {
        let item = quote!(
            struct A {
                a: u8,
                b: u8,
                c: u8,
            }
        );
        assert_eq!(persistent(quote!(except(b)), item.clone()).unwrap(), ["a", "c"]);
        assert!(persistent(quote!(a, except(b)), item.clone()).unwrap_err()[0].contains("not both"));
        assert_eq!(
            persistent(quote!(except(x)), item).unwrap_err(),
            ["`A` has no field `x`; its fields are `a`, `b`, `c`"]
        );
    }

    #[test]
    fn wrong_names_are_errors() {
        let item = quote!(
            struct A {
                a: u8,
                b: u8,
            }
        );
        assert_eq!(persistent(quote!(x), item.clone()).unwrap_err(), ["`A` has no field `x`; its fields are `a`, `b`"]);
        assert_eq!(persistent(quote!(a, a), item).unwrap_err(), ["the field `a` is named twice"]);
        assert!(
            persistent(
                quote!(a),
                quote!(
                    struct A(u8);
                )
            )
            .unwrap_err()[0]
                .contains("have no names")
        );
        assert!(
            persistent(
                quote!(),
                quote!(
                    enum A {
                        B,
                    }
                )
            )
            .unwrap_err()[0]
                .contains("works only on a struct")
        );
    }
}
