//! Generates the code of `#[persistent]`.

use proc_macro2::TokenStream;
use quote::{format_ident, quote, quote_spanned};

use super::bounds::Bounds;
use super::check::{Field, FieldDefault, unraw};
use super::data;
use super::model::Model;
use crate::path::Casty;

/// Returns `impl Persistent`.
pub(crate) fn persistent(model: &Model, fields: &[Field<'_>]) -> TokenStream {
    let (casty, item, ident) = (Casty, &model.item, &model.item.ident);
    let (impl_generics, ty_generics, where_clause) = item.generics.split_for_impl();
    let predicates = where_clause.map(|clause| clause.predicates.iter()).into_iter().flatten();
    let Bounds { checks, bounds } = Bounds::of(model, fields);
    let data::Code { items: data_items, constants } = data::code(model, fields);
    let (layout, load) = (layout(model, fields), load(model, fields));
    let events = Events::of(model);
    let (event_checks, replay, emits) = (events.checks, events.replay, events.emits);
    let saves = fields.iter().map(|field| {
        let name = field.stored_name();
        let member = &field.member;
        if field.map.is_some() {
            return quote!(saver.map(#name, #casty::MapField::raw(&self.#member))?;);
        }
        let value = as_stored(model, field, quote!(self.#member));
        quote!(saver.field(#name, #value)?;)
    });
    let shows = fields.iter().map(|field| {
        let (name, member) = (field.name(), &field.member);
        if field.map.is_some() {
            return quote!(#casty::MapField::show(&self.#member, #name, show););
        }
        quote!(show.field(#name, &self.#member);)
    });
    let visits = fields.iter().map(|field| {
        let name = field.name();
        let member = &field.member;
        let ty = field.ty;
        if let Some(map) = field.map {
            let default = default_of(field).unwrap_or_else(|| quote!(::core::default::Default::default));
            let conversions = data::conversions(field, map).map(|(from, convert)| {
                quote!(<#ty as #casty::MapField>::visit_conversion::<Self, _>(#name, #from, #convert, visit);)
            });
            return quote! {
                <#ty as #casty::MapField>::visit::<Self>(#name, |actor| &actor.#member, visit);
                let default: fn() -> #ty = #default;
                visit.default_of_map::<#ty>(#name, default);
                #(#conversions)*
            };
        }
        let is_self_describing = model.self_describing.contains(member);
        let default = default_of(field).into_iter();
        quote! {
            visit.field::<#ty>(#name, #is_self_describing, |actor| &actor.#member);
            #(let default: fn() -> #ty = #default; visit.default::<#ty>(#name, #is_self_describing, default);)*
        }
    });
    let save_default = save_default(model, fields);
    let keeps_all = model.args.named.is_empty() && model.args.except.is_empty();
    let back_to = model.args.back_to.as_ref().and_then(|literal| literal.base10_parse::<u32>().ok());
    let back_to =
        back_to.map(|it| quote!(const __BACK_TO: ::core::option::Option<u32> = ::core::option::Option::Some(#it);));
    let implementation = quote! {
        #[automatically_derived]
        impl #impl_generics #casty::Persistent for #ident #ty_generics
        where
            #(#predicates,)*
            #(#bounds,)*
            #event_checks
        {
            const LAYOUT: &'static #casty::Layout = &#layout;
            const __KEEPS_ALL: bool = #keeps_all;
            #back_to

            #[allow(unused_variables)]
            fn save(&self, saver: &mut #casty::Saver<'_>) -> ::core::result::Result<(), #casty::EncodeError> {
                #(#saves)*
                ::core::result::Result::Ok(())
            }

            #[allow(unused_variables)]
            fn load(&mut self, state: &mut #casty::OldState) -> ::core::result::Result<(), #casty::StateError> {
                #load
                ::core::result::Result::Ok(())
            }

            #[allow(unused_variables)]
            fn __show(&self, show: &mut impl #casty::ShowFields) {
                #(#shows)*
            }

            #[allow(unused_variables)]
            fn __visit(visit: &mut impl #casty::VisitFields<Self>) {
                #(#visits)*
            }

            #save_default
            #replay
            #data_items
        }
    };
    quote! {
        const _: () = {
            #checks
            #implementation
        };
        #emits
        #constants
    }
}

/// Returns code that uses each field that the arguments name, so that an editor completes, finds and renames it there.
pub(crate) fn mentions(model: &Model) -> TokenStream {
    let Model { item, args, .. } = model;
    let mut names: Vec<_> = args.named.iter().chain(&args.except).collect();
    names.extend(args.maps.iter().map(|map| &map.field));
    names.extend(args.defaults.iter().map(|default| &default.field));
    names.extend(args.renamed.iter().map(|renamed| &renamed.new));
    names.extend(args.indexes.iter().filter(|index| index.function.is_none()).map(|index| &index.name));
    let ident = &item.ident;
    let (impl_generics, ty_generics, where_clause) = item.generics.split_for_impl();
    quote! {
        const _: () = {
            fn mentions #impl_generics (_actor: &#ident #ty_generics) #where_clause {
                #(let _ = &_actor.#names;)*
            }
        };
    }
}

/// Returns a reference to the value of a field as it is stored.
fn as_stored(model: &Model, field: &Field<'_>, value: TokenStream) -> TokenStream {
    let casty = Casty;
    if model.self_describing.contains(&field.member) {
        quote!(&#casty::SelfDescribing(&#value))
    } else {
        quote!(&#value)
    }
}

/// Returns the expression for the function that returns the default of a field.
fn default_of(field: &Field<'_>) -> Option<TokenStream> {
    let ty = field.ty;
    field.default.as_ref().map(|default| match default {
        FieldDefault::Path(path) => quote!(#path),
        FieldDefault::Default(at) => quote_spanned!(at.span()=> <#ty as ::core::default::Default>::default),
    })
}

/// Returns `Persistent::save_default`, which only migrations use.
fn save_default(model: &Model, fields: &[Field<'_>]) -> Option<TokenStream> {
    let casty = Casty;
    let defaults = fields.iter().filter(|field| field.map.is_none()).filter_map(|field| {
        let (name, ty, default) = (field.name(), field.ty, default_of(field)?);
        let value = as_stored(model, field, quote!(default()));
        Some(quote! {
            if field == #name {
                let default: fn() -> #ty = #default;
                saver.field(#name, #value)?;
            }
        })
    });
    (!model.args.migrations.is_empty() && !model.args.defaults.is_empty()).then(|| {
        quote! {
            fn save_default(field: &str, saver: &mut #casty::Saver<'_>) -> ::core::result::Result<(), #casty::EncodeError> {
                #(#defaults)*
                ::core::result::Result::Ok(())
            }
        }
    })
}

/// The additional code for a state that is changed by events.
#[derive(Default)]
struct Events {
    /// Bounds of `Persistent`.
    checks: TokenStream,
    /// `Persistent::replay`.
    replay: TokenStream,
    /// `impl Emits`.
    emits: TokenStream,
}

impl Events {
    fn of(model: &Model) -> Self {
        let Some(event) = &model.args.events else { return Self::default() };
        let (casty, ident) = (Casty, &model.item.ident);
        let (impl_generics, ty_generics, where_clause) = model.item.generics.split_for_impl();
        let (read, serde) = (casty.bound(event, "WireField"), quote!(#casty::serde));
        let applied = casty.bound(&quote!(#ident #ty_generics), "EventSourced");
        let upcasts = model.args.upcasts.iter().map(|upcast| {
            let (from, path) = (&upcast.from, &upcast.path);
            quote!(#from => #casty::upcast_event::<Self, _, #event>(stored, event, #path)?,)
        });
        Self {
            checks: quote! {
                #read,
                for<'a> #event: #serde::Serialize + #serde::de::DeserializeOwned,
                #applied,
                for<'a> #ident #ty_generics: #casty::EventSourced<Event = #event>,
            },
            replay: quote! {
                fn replay(&mut self, stored: u32, event: &[u8]) -> ::core::result::Result<(), #casty::StateError> {
                    let event = match stored {
                        #(#upcasts)*
                        _ => #casty::read_event::<Self, #event, #event>(stored, event, ::core::convert::identity)?,
                    };
                    #casty::EventSourced::apply(self, event);
                    ::core::result::Result::Ok(())
                }
            },
            emits: quote! {
                #[automatically_derived]
                impl #impl_generics #casty::Emits for #ident #ty_generics #where_clause {
                    type Event = #event;
                }
            },
        }
    }
}

/// Returns the value of `Persistent::LAYOUT`.
fn layout(model: &Model, fields: &[Field<'_>]) -> TokenStream {
    let (casty, args) = (Casty, &model.args);
    // An invalid version has already been reported.
    let version = args.version().unwrap_or(1);
    let fields = fields.iter().map(|field| {
        let name = field.stored_name();
        let has_default = field.default.is_some();
        let ty = field.ty;
        if field.map.is_some() {
            return quote!(#casty::FieldOf { name: #name, has_default: false, shape: <#ty as #casty::MapField>::VALUE });
        }
        let ty = if model.self_describing.contains(&field.member) {
            quote!(#casty::SelfDescribing<#ty>)
        } else {
            quote!(#ty)
        };
        quote!(#casty::FieldOf { name: #name, has_default: #has_default, shape: #casty::Shape::of_written::<#ty> })
    });
    let renamed = args.renamed.iter().map(|renamed| {
        let (new, old) = (unraw(&renamed.new), unraw(&renamed.old));
        quote!((#new, #old))
    });
    let removed = args.removed.iter().map(unraw);
    let migrations = args.migrations.iter().map(|migration| {
        let (from, path) = (&migration.from, &migration.path);
        quote!((#from, #path))
    });
    let events = match &args.events {
        None => quote!(::core::option::Option::None),
        Some(event) => {
            let (snapshot_every, upcast) = (args.snapshot_every().unwrap_or(1), args.upcasts.iter().map(|it| &it.from));
            quote! {
                ::core::option::Option::Some(#casty::EventsOf {
                    shape: #casty::Shape::of_written::<#event>,
                    snapshot_every: #snapshot_every,
                    upcast: &[#(#upcast),*],
                })
            }
        }
    };
    quote! {
        #casty::Layout {
            version: #version,
            fields: &[#(#fields),*],
            renamed: &[#(#renamed),*],
            removed: &[#(#removed),*],
            migrations: &[#(#migrations),*],
            events: #events,
        }
    }
}

/// Returns the body of `load`, which reads all fields before it replaces any.
fn load(model: &Model, fields: &[Field<'_>]) -> TokenStream {
    let values: Vec<_> = (0..fields.len()).map(|at| format_ident!("_field{at}")).collect();
    let reads = fields.iter().zip(&values).map(|(field, value)| {
        if let Some(map) = field.map {
            return data::load(field, map, value, default_of(field));
        }
        let (casty, name, ty) = (Casty, field.name(), field.ty);
        let (pattern, stored, or) = match model.self_describing.contains(&field.member) {
            true => (
                quote!(#casty::SelfDescribing(#value)),
                quote!(#casty::SelfDescribing<#ty>),
                quote!(|| #casty::SelfDescribing(default())),
            ),
            false => (quote!(#value), quote!(#ty), quote!(default)),
        };
        let Some(default) = default_of(field) else { return quote!(let #pattern: #stored = state.__load(#name)?;) };
        // The function is assigned to a variable with an explicit type, so that the compiler reports a wrong signature at the
        // function and nowhere else.
        quote! {
            let default: fn() -> #ty = #default;
            let #pattern: #stored = state.__load_or(#name, #or)?;
        }
    });
    let members = fields.iter().map(|field| &field.member);
    let after = model.args.after_restore.as_ref().map(|path| {
        quote! {
            let after: fn(&mut Self) = #path;
            after(self);
        }
    });
    quote! {
        #(#reads)*
        #(self.#members = #values;)*
        #after
    }
}

/// Returns a stub of `Persistent`, for an item with mistakes.
pub(crate) fn stub(model: &Model, fields: &[Field<'_>]) -> TokenStream {
    let (casty, item, ident) = (Casty, &model.item, &model.item.ident);
    let (impl_generics, ty_generics, where_clause) = item.generics.split_for_impl();
    let emits = model.args.events.as_ref().map(|event| {
        quote! {
            impl #impl_generics #casty::Emits for #ident #ty_generics #where_clause {
                type Event = #event;
            }
        }
    });
    let constants =
        data::constants(model, fields, |_| quote!(#casty::IndexOf { name: "", describe: ::std::string::String::new }));
    quote! {
        #emits
        #constants
        impl #impl_generics #casty::Persistent for #ident #ty_generics #where_clause {
            const LAYOUT: &'static #casty::Layout = &#casty::Layout::NONE;
            fn save(&self, _: &mut #casty::Saver<'_>) -> ::core::result::Result<(), #casty::EncodeError> { loop {} }
            fn load(&mut self, _: &mut #casty::OldState) -> ::core::result::Result<(), #casty::StateError> { loop {} }
        }
    }
}
