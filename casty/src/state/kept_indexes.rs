//! Lets an index keep its entries when an enum in its values gains variants.
//!
//! The id of an index depends on its type. So the schema of the new version gets the entry `index(name)[first]`, with the type whose id the
//! tables go on using. The cluster stores it with the version, so that older programs use that id too.

use super::declared::INDEX;
use super::index::id_of_index;
use super::key_type::{KeyType, SORTED};
use super::{Gained, Reader, Schemas};
use crate::base::SmallMap;

/// Ends the name under which a schema has the first type of an index.
const FIRST: &str = "[first]";

impl Reader {
    /// Notes in the schema of a new version which indexes it takes over from the `previous` one.
    pub(crate) fn keep_indexes(&mut self, previous: u32, stored: &Schemas) {
        let Some(before) = stored.get(&previous) else { return };
        // The entries stay right only if no entity can have the variant yet. A conversion can give it the variant, and so can the function
        // of an index whose enum is not stored.
        let converted = self.converted.iter().map(|(_, from)| from);
        if self.migrated.iter().chain(&self.upcast).chain(converted).any(|from| *from >= previous) {
            return;
        }
        let Some(gained) = Gained::between(before, &self.schema) else { return };
        let is_stored = |variant: &String| {
            gained.names.iter().flat_map(|name| name.split([':', '|'])).any(|name| letters(name).eq(letters(variant)))
        };
        for index in self.shape.fields.keys().filter(|name| name.starts_with(INDEX)) {
            let (Some(earlier), Some(now)) = (before.fields.get(index), self.schema.fields.get(index)) else {
                continue;
            };
            let name = format!("{index}{FIRST}");
            let first = first_type(stored, index, earlier);
            // A type that an earlier version had has its id already. And the entries under the first id must all be values of this type.
            let mut all = stored.values().filter_map(|schema| schema.fields.get(index));
            let is_free = all.all(|other| {
                other != now && (first_type(stored, index, other) != first || KeyType::gained(other, now).is_some())
            });
            if is_free && KeyType::gained(earlier, now).is_some_and(|variants| variants.iter().all(is_stored)) {
                self.schema.fields.insert(name, first.clone());
            }
        }
    }
}

/// Iterates over the letters of a name, as far as serde's `rename_all` leaves them.
fn letters(name: &str) -> impl Iterator<Item = char> {
    name.chars().filter(|letter| letter.is_alphanumeric()).map(|letter| letter.to_ascii_lowercase())
}

/// Returns the type whose id an index of this type has.
fn first_type<'a>(schemas: &'a Schemas, index: &str, text: &'a String) -> &'a String {
    let mut same = schemas.values().filter(|schema| schema.fields.get(index) == Some(text));
    same.find_map(|schema| schema.fields.get(&format!("{index}{FIRST}"))).unwrap_or(text)
}

/// Returns the ids that the tables use instead of those that programs compute.
pub(crate) fn kept_indexes(schemas: &Schemas) -> SmallMap<u64, u64> {
    let mut ids = SmallMap::new();
    for schema in schemas.values() {
        let kept = schema.fields.iter().filter_map(|(field, first)| {
            let index = field.strip_suffix(FIRST)?;
            let name = index.strip_prefix(INDEX)?.strip_suffix(')')?;
            let id = |text: &str| Some(id_of_index(name, text.strip_prefix(SORTED)?));
            id(schema.fields.get(index)?).zip(id(first))
        });
        for (computed, stored) in kept {
            ids.insert(computed, stored);
        }
    }
    ids
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::StateShape;

    fn reader(version: u32, (field, index): (&str, &str)) -> Reader {
        let mut reader = Reader::of(StateShape { version, fields: [("index(s)".to_owned(), 0)].into(), events: None });
        reader.schema.fields.insert("s".to_owned(), field.to_owned());
        reader.schema.fields.insert("index(s)".to_owned(), format!("sorted {index}"));
        reader
    }

    /// Declares versions with these types of a field and an index. Returns their schemas.
    fn declared(versions: &[(&str, &str)]) -> Schemas {
        let mut schemas = Schemas::new();
        for (version, types) in (1..).zip(versions) {
            let mut reader = reader(version, *types);
            reader.keep_indexes(version - 1, &schemas);
            schemas.insert(version, reader.schema);
        }
        schemas
    }

    const ONE: (&str, &str) = ("S[a]", "[A()]");
    const TWO: (&str, &str) = ("S[a,on_hold]", "[A() | OnHold()]");

    #[test]
    fn the_stored_entry_names_the_first_type_through_all_versions() {
        let three = ("S[a,on_hold,c]", "[A() | OnHold() | C()]");
        let schemas = declared(&[ONE, TWO, TWO, three]);
        assert_eq!(schemas[&4].fields["index(s)[first]"], "sorted [A()]");
        let kept = [TWO, three].map(|(_, index)| (id_of_index("s", index), id_of_index("s", ONE.1)));
        assert_eq!(kept_indexes(&schemas), kept.into_iter().collect());
    }

    #[test]
    fn a_migration_can_give_entities_the_variant_so_the_index_is_a_new_one() {
        let is_kept = |migrated: &[u32]| {
            let mut reader = reader(2, TWO);
            reader.migrated.extend(migrated);
            reader.keep_indexes(1, &declared(&[ONE]));
            reader.schema.fields.contains_key("index(s)[first]")
        };
        assert_eq!([is_kept(&[]), is_kept(&[1])], [true, false]);
    }

    #[test]
    fn an_index_whose_entries_could_be_wrong_is_a_new_one() {
        let is_kept = |versions: &[_]| declared(versions).pop_last().unwrap().1.fields.contains_key("index(s)[first]");
        assert!(!is_kept(&[ONE, ("S[a,b]", TWO.1)]), "only the function makes the variant");
        assert!(!is_kept(&[TWO, ONE, TWO]), "the type has its own id");
        assert!(!is_kept(&[ONE, TWO, ONE, ("S[a,c]", "[A() | C()]")]), "`OnHold` would be read as `C`");
    }
}
