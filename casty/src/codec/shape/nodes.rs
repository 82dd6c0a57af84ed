//! The parts of a type that are known so far.

use crate::base::SmallMap;

/// The index of a [`Node`].
pub(super) type Slot = usize;

/// The key of a [`Definition`]: the Rust name of the visitor that decodes the type. It distinguishes types with the
/// same name, and is not part of the shape.
pub(super) type Key = &'static str;

/// The form that a type asked the deserializer for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Node {
    /// The type has asked for nothing yet.
    Unknown,
    /// A value without parts.
    Leaf(&'static str),
    Option(Slot),
    Seq(Slot),
    Map(Slot, Slot),
    Tuple(Vec<Slot>),
    /// A struct or an enum.
    Defined(Key),
}

/// A struct or an enum. A struct has one variant with an empty name.
#[derive(Debug)]
pub(super) struct Definition {
    pub(super) name: &'static str,
    pub(super) variants: Vec<Variant>,
}

#[derive(Debug)]
pub(super) struct Variant {
    pub(super) name: &'static str,
    pub(super) body: Body,
    /// How many values of the variant were started.
    pub(super) started: u32,
    /// The position of the variant's first complete value among all complete values.
    pub(super) finished: Option<u32>,
}

/// The parts of a struct or a variant.
#[derive(Clone, Debug)]
pub(super) enum Body {
    Unknown,
    Unit,
    Tuple(Vec<Slot>),
    Struct(Vec<(&'static str, Slot)>),
}

/// All nodes, and the definitions that they refer to. Slot 0 is the type itself.
#[derive(Debug)]
pub(super) struct Nodes {
    nodes: Vec<Node>,
    pub(super) definitions: SmallMap<Key, Definition>,
    /// How many nodes, bodies and variants were discovered.
    pub(super) discoveries: u32,
}

impl Nodes {
    pub(super) fn new() -> Self {
        Self { nodes: vec![Node::Unknown], definitions: SmallMap::new(), discoveries: 0 }
    }

    pub(super) fn get(&self, slot: Slot) -> &Node {
        &self.nodes[slot]
    }

    /// Returns the node at `slot`. Calls `make` to create it if it is unknown.
    pub(super) fn learn(&mut self, slot: Slot, make: impl FnOnce(&mut Self) -> Node) -> Node {
        if self.nodes[slot] == Node::Unknown {
            let node = make(self);
            self.nodes[slot] = node;
            self.discoveries += 1;
        }
        self.nodes[slot].clone()
    }

    /// Adds an unknown node.
    pub(super) fn slot(&mut self) -> Slot {
        self.nodes.push(Node::Unknown);
        self.nodes.len() - 1
    }

    /// Adds `count` unknown nodes.
    pub(super) fn slots(&mut self, count: usize) -> Vec<Slot> {
        (0..count).map(|_| self.slot()).collect()
    }

    /// Returns the number of variants of the largest enum.
    pub(super) fn most_variants(&self) -> usize {
        self.definitions.values().map(|it| it.variants.len()).max().unwrap_or(0)
    }

    /// Adds the definition of a struct or an enum.
    pub(super) fn define(&mut self, slot: Slot, key: Key, name: &'static str, variants: &[&'static str]) {
        self.learn(slot, |_| Node::Defined(key));
        let variant = |name: &&'static str| Variant { name, body: Body::Unknown, started: 0, finished: None };
        self.definitions
            .entry(key)
            .or_insert_with(|| Definition { name, variants: variants.iter().map(variant).collect() });
    }

    /// Returns the body of a variant. Calls `make` to create it if it is unknown.
    pub(super) fn body(&mut self, key: Key, variant: usize, make: impl FnOnce(&mut Self) -> Body) -> Body {
        let known =
            |nodes: &Self| nodes.definitions.get(key).and_then(|it| it.variants.get(variant)).map(|it| it.body.clone());
        match known(self) {
            Some(Body::Unknown) => {
                let body = make(self);
                if let Some(variant) = self.variant(key, variant) {
                    variant.body = body.clone();
                }
                self.discoveries += 1;
                body
            }
            Some(body) => body,
            None => Body::Unknown,
        }
    }

    pub(super) fn variant(&mut self, key: Key, variant: usize) -> Option<&mut Variant> {
        self.definitions.get_mut(key)?.variants.get_mut(variant)
    }
}
