//! An actor whose messages and state contain every kind of value with a length or a nesting depth, to test decoders.

use std::collections::{BTreeMap, BTreeSet};

use casty::actor::{Handles, Port};
use casty::data::Map;
use casty::prelude::*;
use casty::testkit::decoders::{self, Decoder};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// A recursive type: a folder may contain folders, and may link to a next one.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Folder {
    /// The folders in this folder.
    pub inner: Vec<Folder>,
    /// The next folder.
    pub next: Option<Box<Folder>>,
}

/// Adds pages to a drawer.
#[message]
pub struct File {
    /// The name of the drawer.
    pub drawer: String,
    /// The pages.
    pub pages: Vec<Vec<u8>>,
    /// Page numbers by keyword.
    pub index: BTreeMap<String, Vec<u64>>,
    /// The label of the folder.
    pub label: Option<Box<str>>,
    /// The signatures.
    pub signed: (BTreeSet<char>, Vec<Option<i128>>),
    /// The folder of the pages.
    pub folder: Folder,
}

/// Removes pages.
#[message]
pub enum Burn {
    /// Removes all pages.
    Everything,
    /// Removes the pages of a drawer.
    Drawer(String),
    /// Removes some pages.
    Pages {
        /// The numbers of the pages.
        numbers: Vec<u32>,
    },
}

/// The actor under test. A stored state may lack a map, so the last of its names must not be a map: a truncated state would be valid.
#[persistent(maps(loans, grams))]
#[derive(Default)]
pub struct Cabinet {
    drawers: BTreeMap<String, Vec<Vec<u8>>>,
    labels: Vec<Option<String>>,
    pages: u64,
    folder: Folder,
    loans: Map<(String, i64), Option<Option<char>>>,
    grams: Map<u64, f64>,
    #[self_describing]
    notes: Value,
}

#[actor(name = "office.Cabinet")]
impl Cabinet {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[handler]
    fn file(&mut self, msg: File) -> u64 {
        self.pages += msg.pages.len() as u64;
        self.drawers.entry(msg.drawer).or_default().extend(msg.pages);
        self.labels.push(msg.label.map(String::from));
        self.folder = msg.folder;
        self.pages
    }

    #[handler]
    fn burn(&mut self, msg: Burn) {
        match msg {
            Burn::Everything => self.drawers.clear(),
            Burn::Drawer(drawer) => drop(self.drawers.remove(&drawer)),
            Burn::Pages { numbers } => drop(numbers),
        }
    }
}

/// Returns all decoders of casty, those of this actor's messages, state and imports, and that of self-describing values.
pub fn decoders() -> Vec<Decoder> {
    let message = Decoder { name: "message", run: decoders::message::<Cabinet>, samples: messages };
    let state = Decoder { name: "state", run: decoders::state::<Cabinet>, samples: states };
    let import = Decoder { name: "import", run: decoders::import::<Cabinet>, samples: imports };
    decoders::ALL
        .iter()
        .copied()
        .chain([message, state, import, crate::letter::DECODER, crate::invoice::DECODER])
        .collect()
}

fn file() -> File {
    File {
        drawer: "letters".to_owned(),
        pages: vec![b"one".to_vec(), Vec::new()],
        index: BTreeMap::from([("love".to_owned(), vec![1, 300])]),
        label: Some("old".into()),
        signed: (BTreeSet::from(['é', 'z']), vec![None, Some(-1)]),
        folder: folder(),
    }
}

fn folder() -> Folder {
    let empty = Folder::default;
    Folder { inner: vec![Folder { inner: vec![empty(), empty()], next: None }], next: Some(Box::new(empty())) }
}

fn messages() -> Vec<Vec<u8>> {
    let burns = [Burn::Everything, Burn::Drawer("letters".to_owned()), Burn::Pages { numbers: vec![1, 70_000] }];
    let encoded = |burn| decoders::message_sample::<Cabinet>(<Cabinet as Handles<Burn>>::wrap(burn, Port::none()));
    let mut all: Vec<_> = burns.into_iter().map(encoded).collect();
    all.push(decoders::message_sample::<Cabinet>(<Cabinet as Handles<File>>::wrap(file(), Port::none())));
    all
}

fn full() -> Cabinet {
    let mut full = Cabinet {
        drawers: BTreeMap::from([("letters".to_owned(), file().pages)]),
        labels: vec![None, Some("old".to_owned())],
        pages: 2,
        folder: folder(),
        notes: json!({"a": [null, -1, 0.5]}),
        ..Cabinet::default()
    };
    // JSON cannot hold `Some(None)` and NaN.
    full.loans.extend([(("ann".to_owned(), -1), Some(Some('é'))), (("bob".to_owned(), 300), Some(None))]);
    full.grams.extend([(0, 0.1), (300, f64::NAN)]);
    full
}

fn states() -> Vec<Vec<u8>> {
    vec![decoders::state_sample(&Cabinet::default()), decoders::state_sample(&full())]
}

fn imports() -> Vec<Vec<u8>> {
    let set = r#"{"type":"sample","id":"ann","version":1,"set":{"pages":75}}"#;
    let hidden = r#"{"type":"sample","id":"ann","version":1,"fields":{"pages":1,"labels":[]},"maps":{"loans":{}},
        "hidden":{"drawers":null,"folder":null,"grams":null,"notes":null}}"#;
    vec![decoders::import_sample("ann", &full()), set.into(), hidden.replace('\n', "").into()]
}
