//! Checks the arguments that describe earlier versions and events.

use std::collections::HashSet;

use syn::{Ident, LitInt};

use super::check::{Field, FieldDefault, unraw};
use super::model::{Args, Model, OrDefault};
use crate::errors::Errors;

/// Reports mistakes, and sets the defaults of the fields.
pub(super) fn check<'a>(model: &'a Model, fields: &mut [Field<'a>], errors: &mut Errors) {
    let version = errors.take(model.args.version()).unwrap_or(u32::MAX);
    for default in &model.args.defaults {
        if let Some(field) = existing(&default.field, fields, errors) {
            field.default = Some(field_default(default));
        }
    }
    let mut before = HashSet::new();
    for renamed in &model.args.renamed {
        // A later version may have renamed, removed or migrated the field.
        let mut later = model.args.renamed.iter().map(|later| &later.old).chain(&model.args.removed);
        if model.args.migrations.is_empty() && !later.any(|name| *name == renamed.new) {
            existing(&renamed.new, fields, errors);
        }
        check_removed(&renamed.old, fields, &mut before, errors);
    }
    for name in &model.args.removed {
        check_removed(name, fields, &mut before, errors);
    }
    let conversions = model.args.maps.iter().map(|map| &map.conversions);
    for list in [&model.args.migrations, &model.args.upcasts].into_iter().chain(conversions) {
        let mut from = HashSet::new();
        for migration in list {
            errors.take(check_older(&migration.from, version, &mut from));
        }
    }
    events(&model.args, errors);
    errors.take(check_back_to(&model.args, version));
    if version == 1
        && let Some(name) = model.args.renamed.iter().map(|renamed| &renamed.old).chain(&model.args.removed).next()
    {
        errors.add(name, "version 1 has no older versions: write `version = 2`");
    }
}

/// Reports an error if the versions from `back_to` on cannot run this state. Only a node knows when a field was renamed or removed, so it
/// checks the rest at its start.
fn check_back_to(args: &Args, version: u32) -> syn::Result<()> {
    let Some(literal) = &args.back_to else { return Ok(()) };
    let back_to: u32 = literal.base10_parse()?;
    let refuse = |message: String| Err(syn::Error::new(literal.span(), message));
    if back_to >= version {
        return refuse(format!(
            "`back_to` names an older version, and this is version {version}: raise `version`, or remove `back_to`"
        ));
    }
    let remedy = |first: u32| match first < version {
        true => format!("raise `back_to` to {first}, or remove it"),
        false => "remove `back_to`, because this deploy is one-way".to_owned(),
    };
    let of_maps = args.maps.iter().map(|map| (map.field.to_string(), &map.conversions));
    let conversions = [("migrate".to_owned(), &args.migrations), ("upcast".to_owned(), &args.upcasts)];
    let conversions = conversions.into_iter().chain(of_maps);
    let conversions = conversions.flat_map(|(argument, list)| list.iter().map(move |it| (argument.clone(), it)));
    let last = conversions.filter_map(|(argument, it)| Some((it.from.base10_parse::<u32>().ok()?, argument))).max();
    if let Some((from, argument)) = last.filter(|(from, _)| (back_to..version).contains(from)) {
        return refuse(format!(
            "version {from} cannot read what `{argument}({from} = …)` has converted: {}",
            remedy(from + 1)
        ));
    }
    let gone = args.renamed.iter().map(|renamed| &renamed.old).chain(&args.removed).next();
    match gone {
        Some(field) if back_to == 1 => {
            refuse(format!("an older version needs the field `{field}`, which this one no longer has: {}", remedy(2)))
        }
        _ => Ok(()),
    }
}

/// Checks the arguments that belong to events.
fn events(args: &Args, errors: &mut Errors) {
    if let (Some(literal), Some(0)) = (&args.snapshot_every, errors.take(args.snapshot_every())) {
        errors.add(literal, "`snapshot_every` must be at least 1");
    }
    if args.events.is_some() {
        return;
    }
    if let Some(literal) = &args.snapshot_every {
        errors.add(literal, "`snapshot_every` works only with events: add `events = …`");
    }
    if let Some(upcast) = args.upcasts.first() {
        errors.add(&upcast.from, "`upcast(…)` works only with events: add `events = …`");
    }
}

fn field_default(default: &OrDefault) -> FieldDefault<'_> {
    match &default.path {
        Some(path) => FieldDefault::Path(path),
        None => FieldDefault::Default(&default.field),
    }
}

/// Returns the field of this name, and reports an error if there is none.
fn existing<'f, 'a>(name: &Ident, fields: &'f mut [Field<'a>], errors: &mut Errors) -> Option<&'f mut Field<'a>> {
    let found = fields.iter_mut().find(|field| field.name() == unraw(name));
    if found.is_none() {
        errors.add(name, format!("the field `{name}` is not persistent"));
    }
    found
}

/// Reports an error if the field of this name still exists, or if it was named before.
fn check_removed(name: &Ident, fields: &[Field<'_>], seen: &mut HashSet<Ident>, errors: &mut Errors) {
    if fields.iter().any(|field| field.name() == unraw(name)) {
        errors.add(name, format!("the field `{name}` still exists: use `migrate(…)` to convert its old values"));
    } else if !seen.insert(name.clone()) {
        errors.add(name, format!("the field `{name}` is named twice"));
    }
}

/// Reports an error unless `from` is an older version that no other migration starts from.
fn check_older(from: &LitInt, version: u32, seen: &mut HashSet<u32>) -> syn::Result<()> {
    let number: u32 = from.base10_parse()?;
    if number == 0 || number >= version {
        let message = format!("only an older version can be converted, and this is version {version}");
        return Err(syn::Error::new(from.span(), message));
    }
    if !seen.insert(number) {
        return Err(syn::Error::new(from.span(), format!("version {number} is given twice")));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proc_macro2::TokenStream;
    use quote::quote;

    use super::*;
    use crate::persistent::check;

    fn mistakes(args: TokenStream) -> Vec<String> {
        let mut errors = Errors::default();
        let item = quote!(
            struct A {
                a: u8,
                b: u8,
            }
        );
        match Model::parse(args, item) {
            Ok(model) => {
                check::fields(&model, &mut errors);
            }
            Err(error) => errors.push(error),
        }
        errors.messages()
    }

    #[test]
    fn a_valid_history_is_accepted() {
        let history = quote!(
            version = 3,
            default(a, b = crate::b),
            renamed(a = x, a = y),
            removed(c, d),
            migrate(1 = from_1, 2 = old::from_2),
            after_restore = Self::index,
        );
        assert_eq!(mistakes(history), [""; 0]);
    }

    #[test]
    fn unknown_and_repeated_arguments_are_errors() {
        assert!(mistakes(quote!(versoin = 2))[0].contains("unknown argument `versoin`"));
        assert!(mistakes(quote!(removd(c)))[0].contains("unknown argument `removd`"));
        assert!(mistakes(quote!("a"))[0].contains("takes the names of fields"));
        assert_eq!(mistakes(quote!(version = 2, version = 3)), ["`version` is given twice"]);
        assert_eq!(mistakes(quote!(version = 0)), ["the first version is 1"]);
    }

    #[test]
    fn defaults_need_an_existing_field_and_removed_fields_must_not_exist() {
        assert_eq!(mistakes(quote!(version = 2, default(x))), ["the field `x` is not persistent"]);
        assert_eq!(mistakes(quote!(a, version = 2, default(b))), ["the field `b` is not persistent"]);
        assert!(mistakes(quote!(version = 2, removed(a)))[0].contains("still exists"));
        assert!(mistakes(quote!(version = 2, renamed(a = b)))[0].contains("still exists"));
        assert_eq!(mistakes(quote!(version = 2, removed(x), renamed(a = x))), ["the field `x` is named twice"]);
        assert!(mistakes(quote!(removed(x)))[0].contains("write `version = 2`"));
    }

    #[test]
    fn a_migration_must_start_from_an_older_version() {
        assert!(mistakes(quote!(migrate(1 = f)))[0].contains("this is version 1"));
        assert!(mistakes(quote!(version = 2, migrate(0 = f)))[0].contains("older version"));
        assert_eq!(mistakes(quote!(version = 3, migrate(1 = f, 1 = g))), ["version 1 is given twice"]);
        assert!(mistakes(quote!(version = 2, migrate(f)))[0].contains("give a function for each old version"));
        assert!(mistakes(quote!(version = 2, renamed(a)))[0].contains("`new = old`"));
    }

    #[test]
    fn back_to_crosses_no_conversion_and_no_removal() {
        assert_eq!(mistakes(quote!(version = 3, back_to = 1, default(b))), [""; 0]);
        assert_eq!(mistakes(quote!(version = 3, back_to = 2, migrate(1 = f), removed(x))), [""; 0]);
        assert_eq!(mistakes(quote!(version = 2, back_to = 0)), ["the first version is 1"]);
        assert!(mistakes(quote!(back_to = 1))[0].contains("this is version 1"));
        assert!(mistakes(quote!(version = 4, back_to = 1, migrate(1 = f, 2 = g)))[0].contains("raise `back_to` to 3"));
        assert!(mistakes(quote!(version = 2, back_to = 1, events = E, upcast(1 = f)))[0].contains("is one-way"));
        assert!(mistakes(quote!(version = 2, back_to = 1, removed(x)))[0].contains("needs the field `x`"));
        assert!(mistakes(quote!(version = 3, back_to = 1, renamed(a = x)))[0].contains("raise `back_to` to 2"));
    }

    #[test]
    fn snapshots_and_upcasts_need_events() {
        let all = quote!(a, version = 3, events = Event<u8>, snapshot_every = 5, upcast(1 = f, 2 = identity));
        assert_eq!(mistakes(all), [""; 0]);
        assert_eq!(mistakes(quote!(events = Event, snapshot_every = 0)), ["`snapshot_every` must be at least 1"]);
        assert_eq!(mistakes(quote!(snapshot_every = 5)), ["`snapshot_every` works only with events: add `events = …`"]);
        assert!(mistakes(quote!(version = 2, upcast(1 = f)))[0].contains("add `events = …`"));
        assert!(mistakes(quote!(events = Event, upcast(1 = f)))[0].contains("this is version 1"));
        assert_eq!(mistakes(quote!(events = Event, events = Event)), ["`events` is given twice"]);
        assert_eq!(mistakes(quote!(events = Event, version = 2, upcast(1 = f, 1 = g))), ["version 1 is given twice"]);
    }
}
