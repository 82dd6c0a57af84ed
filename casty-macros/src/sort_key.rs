//! The macro `#[derive(SortKey)]`.

use proc_macro2::TokenStream;
use quote::{format_ident, quote};
use syn::{Data, DeriveInput, Fields, Path};

use crate::path::{Casty, with_crate};

/// Expands `#[derive(SortKey)] item`.
pub(crate) fn expand(item: TokenStream) -> TokenStream {
    let expanded =
        syn::parse2(item).and_then(|item: DeriveInput| with_crate(path_of(&item)?.as_ref(), || derive(&item)));
    expanded.unwrap_or_else(syn::Error::into_compile_error)
}

/// Returns the path in `#[sort_key(crate = path)]`.
fn path_of(item: &DeriveInput) -> syn::Result<Option<Path>> {
    let mut path = None;
    for attribute in item.attrs.iter().filter(|attribute| attribute.path().is_ident("sort_key")) {
        attribute.parse_nested_meta(|argument| {
            if !argument.path.is_ident("crate") {
                return Err(argument.error("unknown argument: only `crate = …` is allowed"));
            }
            path = Some(argument.value()?.parse()?);
            Ok(())
        })?;
    }
    Ok(path)
}

fn derive(item: &DeriveInput) -> syn::Result<TokenStream> {
    let casty = Casty;
    let variants: Vec<(TokenStream, &Fields)> = match &item.data {
        Data::Struct(data) => vec![(quote!(Self), &data.fields)],
        Data::Enum(data) => {
            if let Some((_, number)) = data.variants.iter().find_map(|variant| variant.discriminant.as_ref()) {
                let message = "the variants of a `SortKey` sort as they are declared: remove this number";
                return Err(syn::Error::new_spanned(number, message));
            }
            let names = data.variants.iter().map(|variant| &variant.ident);
            names.map(|name| quote!(Self::#name)).zip(data.variants.iter().map(|variant| &variant.fields)).collect()
        }
        Data::Union(data) => {
            return Err(syn::Error::new_spanned(data.union_token, "a union has no order: use an enum"));
        }
    };
    let is_enum = matches!(item.data, Data::Enum(_));
    let writes = (0_u32..).zip(&variants).map(|(number, (path, fields))| {
        let members = fields.members();
        let values: Vec<_> = (0..fields.len()).map(|at| format_ident!("_field{at}")).collect();
        let number = is_enum.then(|| quote!(#casty::SortKey::__write(&#number, out);));
        quote!(#path { #(#members: ref #values),* } => { #number #(#casty::SortKey::__write(#values, out);)* })
    });
    let reads = (0_u32..).zip(&variants).map(|(number, (path, fields))| {
        let members = fields.members();
        quote!(#number => ::core::option::Option::Some(#path { #(#members: #casty::SortKey::__read(bytes)?),* }),)
    });
    let number = if is_enum { quote!(<u32 as #casty::SortKey>::__read(bytes)?) } else { quote!(0_u32) };
    let types: Vec<_> = variants.iter().flat_map(|(_, fields)| fields.iter().map(|field| &field.ty)).collect();
    // The text has the name of each variant, and the name and the type of each field.
    let names = match &item.data {
        Data::Enum(data) => data.variants.iter().map(|variant| variant.ident.to_string()).collect(),
        _ => vec![String::new()],
    };
    let described = names.iter().zip(&variants).map(|(name, (_, fields))| {
        let fields: Vec<_> = fields.members().map(|member| format!("{}: {{}}", quote!(#member))).collect();
        format!("{name}({})", fields.join(", "))
    });
    let described = format!("[{}]", described.collect::<Vec<_>>().join(" | "));
    let checks = types.iter().map(|ty| casty.bound(ty, "SortKey"));
    let ident = &item.ident;
    let (impl_generics, ty_generics, where_clause) = item.generics.split_for_impl();
    let predicates = where_clause.iter().flat_map(|clause| &clause.predicates);
    Ok(quote! {
        #[automatically_derived]
        impl #impl_generics #casty::SortKey for #ident #ty_generics
        where
            #(#predicates,)*
            #(#checks,)*
        {
            fn __describe() -> ::std::string::String {
                ::std::format!(#described #(, <#types as #casty::SortKey>::__describe())*)
            }

            #[allow(unused_variables)]
            fn __write(&self, out: &mut ::std::vec::Vec<u8>) {
                match *self { #(#writes)* }
            }

            #[allow(unused_variables)]
            fn __read(bytes: &mut &[u8]) -> ::core::option::Option<Self> {
                match #number {
                    #(#reads)*
                    _ => ::core::option::Option::None,
                }
            }
        }
    })
}
