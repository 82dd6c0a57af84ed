//! Ordered maps for few entries, with little generic code.

/// An ordered map in a sorted vector, for one entry per node, group or type. It compiles about a sixth of the code of a `BTreeMap`.
///
/// An insert moves all later entries, so it doesn't suit keys that come from callers or entities. Its `collect` and `extend` compile a
/// sort, so build it with [`small_map_of`] or `insert`.
pub(crate) type SmallMap<K, V> = litemap::LiteMap<K, V>;

/// Collects entries into a [`SmallMap`]. If a key repeats, its last value counts.
pub(crate) fn small_map_of<K: Ord, V>(entries: impl IntoIterator<Item = (K, V)>) -> SmallMap<K, V> {
    let mut map = SmallMap::new();
    for (key, value) in entries {
        map.insert(key, value);
    }
    map
}
