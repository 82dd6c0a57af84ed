//! Prints the public items of a crate, one on each line. It reads them from the JSON output of `rustdoc`.

use std::collections::BTreeSet;
use std::env;
use std::error::Error;

use public_api::Builder;

fn main() -> Result<(), Box<dyn Error>> {
    let json = env::args_os().nth(1).ok_or("no file given: name the JSON file that `rustdoc` has written")?;
    let items = Builder::from_rustdoc_json(json)
        .omit_blanket_impls(true)
        .omit_auto_trait_impls(true)
        .omit_auto_derived_impls(true)
        .build()?;
    let items: BTreeSet<String> = items.items().map(ToString::to_string).collect();
    for item in items {
        println!("{item}");
    }
    Ok(())
}
