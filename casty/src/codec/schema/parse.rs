//! Reads the [text](super::text) of a schema.

use super::text::{CONTAINERS, LEAVES, MAY_DROP, TAGGED, is_plain};
use super::{Kind, Node, Part, Sample, Schema, Slot};

/// The deepest nesting of a text. A struct is written out where it occurs first, which may be deeper than the tracer has gone.
const NESTING_MAX: usize = 512;

impl Schema {
    /// Reads a schema. Returns `None` if the text is none.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut parser = Parser { rest: text, nodes: Vec::new(), labels: Vec::new(), depth: 0 };
        parser.node()?;
        parser.rest.is_empty().then_some(Self { nodes: parser.nodes })
    }
}

struct Parser<'a> {
    rest: &'a str,
    nodes: Vec<Node>,
    /// The structs and enums that are already written out.
    labels: Vec<(&'a str, Slot)>,
    depth: usize,
}

impl<'a> Parser<'a> {
    /// Consumes `text` if it comes next.
    fn skip(&mut self, text: &str) -> bool {
        self.rest.strip_prefix(text).map(|rest| self.rest = rest).is_some()
    }

    fn word(&mut self) -> &'a str {
        let length = self.rest.bytes().take_while(|byte| is_plain(*byte) || b"%#".contains(byte)).count();
        let (word, rest) = self.rest.split_at(length);
        self.rest = rest;
        word
    }

    fn add(&mut self, node: Node) -> Slot {
        self.nodes.push(node);
        self.nodes.len() - 1
    }

    fn node(&mut self) -> Option<Slot> {
        let word = self.word();
        let kind_in = |kinds: &[(Kind, &str)]| kinds.iter().find(|(_, name)| *name == word).map(|(kind, _)| *kind);
        if let Some(kind) = kind_in(&LEAVES) {
            let sample = if !self.skip("~") {
                ""
            } else if self.skip("?") {
                "?"
            } else {
                self.word()
            };
            let accepts = (0..).map_while(|index| Sample::of(kind, index)).position(|known| known.name == sample);
            return Some(self.add(Node { accepts, ..Node::new(kind) }));
        }
        if let Some(tags) = word.strip_prefix(TAGGED).and_then(|tags| tags.parse().ok()) {
            self.skip("?");
            // It accepts the sample of `any~?`, which earlier releases have stored for it.
            return Some(self.add(Node { tags: Some(tags), accepts: Some(1), ..Node::new(Kind::Any) }));
        }
        if let Some(kind) = kind_in(&CONTAINERS) {
            let may_drop = kind == Kind::Added && self.skip(MAY_DROP);
            let slot = self.add(Node { may_drop, ..Node::new(kind) });
            return self.skip("<").then(|| self.parts(slot, ">"))?;
        }
        match self.labels.iter().find(|(label, _)| *label == word) {
            Some((_, slot)) => Some(*slot),
            None => self.body(word),
        }
    }

    /// Reads what follows the name of a struct, an enum or a variant. A tuple has the same form, without a name.
    fn body(&mut self, label: &'a str) -> Option<Slot> {
        let name = unescape(label.split('#').next()?)?;
        let brackets =
            [("?", Kind::Unknown, ""), ("(", Kind::Tuple, ")"), ("{", Kind::Struct, "}"), ("[", Kind::Enum, "]")];
        let found = brackets.into_iter().find(|(open, ..)| self.skip(open));
        let (_, kind, close) = found.unwrap_or(("", Kind::UnitStruct, ""));
        let slot = self.add(Node { name, ..Node::new(kind) });
        self.labels.extend((!label.is_empty()).then_some((label, slot)));
        if close.is_empty() { Some(slot) } else { self.parts(slot, close) }
    }

    fn parts(&mut self, slot: Slot, close: &str) -> Option<Slot> {
        self.depth = Some(self.depth + 1).filter(|depth| *depth <= NESTING_MAX)?;
        let kind = self.nodes[slot].kind;
        while !self.skip(close) {
            if !self.nodes[slot].parts.is_empty() && !self.skip(",") {
                return None;
            }
            if self.skip("..") {
                self.nodes[slot].is_open = true;
                self.skip(close).then_some(())?;
                break;
            }
            let part = self.part(kind)?;
            self.nodes[slot].parts.push(part);
        }
        self.depth -= 1;
        Some(slot)
    }

    fn part(&mut self, of: Kind) -> Option<Part> {
        let mut names = Vec::new();
        while matches!(of, Kind::Struct | Kind::Enum) && (names.is_empty() || self.skip("|")) {
            names.push(unescape(self.word())?);
        }
        let is_optional = of == Kind::Struct && self.skip("?");
        let slot = match of {
            Kind::Enum => self.body("")?,
            Kind::Struct if !self.skip(":") => return None,
            _ => self.node()?,
        };
        Some(Part { names, slot, is_optional })
    }
}

fn unescape(word: &str) -> Option<String> {
    let mut pieces = word.split('%');
    let mut bytes = pieces.next()?.as_bytes().to_vec();
    for piece in pieces {
        let (digits, rest) = piece.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        bytes.extend_from_slice(rest.as_bytes());
    }
    String::from_utf8(bytes).ok()
}
