//! Builds ordered maps and sets with little code.

/// Collects items into a `BTreeMap` or a `BTreeSet`.
pub(crate) trait CollectTree: Iterator + Sized {
    /// Inserts the items one by one. `collect` would sort them first, and compile about 12 KB of sorting code for each type of iterator.
    fn collect_tree<C: Default + Extend<Self::Item>>(self) -> C {
        let mut tree = C::default();
        tree.extend(self);
        tree
    }
}

impl<I: Iterator> CollectTree for I {}
