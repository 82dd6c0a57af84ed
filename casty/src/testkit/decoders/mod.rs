//! All decoders of bytes from the network, each as a function for fuzz targets and property tests.
//!
//! Each function decodes bytes as a node does, and returns whether they are valid. It asserts what casty guarantees for such
//! bytes: the decoder does not panic, a decoded value survives encoding and decoding, and a body with an extra byte is refused.
//!
//! Fuzz targets and property tests call the same functions, so an input that one of them finds can become a test case of the
//! other. These functions cannot measure memory. `tests/tests/allocation.rs` does that.

mod actors;
mod backups;
mod clients;
mod consensus;
#[cfg(feature = "export")]
mod import;
mod links;
mod nodes;
mod remote;
mod schemas;
mod sort_keys;
mod whole;

pub use actors::{message, message_sample, state, state_sample};
pub use backups::backup;
pub use clients::{client_word, relayed};
pub use consensus::{consensus, log_entry, rows, snapshot};
#[cfg(feature = "export")]
pub use import::{import, import_sample};
pub use links::{compressed, frame, gossip, handshake};
pub use nodes::{announcement, control, guard, machine, query, repair, scan, scanned, to_region, to_router};
pub use remote::{actor_word, answer, call, published};
pub use schemas::schema;
pub use sort_keys::sort_key;

/// A decoder of casty, with its name and valid inputs.
#[derive(Clone, Copy)]
pub struct Decoder {
    /// The name of the function and of its fuzz target.
    pub name: &'static str,
    /// Decodes the bytes, checks the guarantees, and returns whether the bytes are valid.
    pub run: fn(&[u8]) -> bool,
    /// Returns valid inputs, at least one for each variant.
    pub samples: fn() -> Vec<Vec<u8>>,
}

/// All decoders except those of messages, states and imports, which depend on an actor.
pub const ALL: &[Decoder] = &[
    Decoder { name: "frame", run: frame, samples: links::frames },
    Decoder { name: "compressed", run: compressed, samples: links::compressed_frames },
    Decoder { name: "handshake", run: handshake, samples: links::messages },
    Decoder { name: "gossip", run: gossip, samples: crate::net::samples },
    Decoder { name: "consensus", run: consensus, samples: crate::raft::samples },
    Decoder { name: "log_entry", run: log_entry, samples: consensus::all_log_entries },
    Decoder { name: "snapshot", run: snapshot, samples: consensus::snapshots },
    Decoder { name: "rows", run: rows, samples: consensus::batches },
    Decoder { name: "to_region", run: to_region, samples: nodes::calls },
    Decoder { name: "to_router", run: to_router, samples: nodes::messages },
    Decoder { name: "control", run: control, samples: nodes::controls },
    Decoder { name: "query", run: query, samples: nodes::operators_queries },
    Decoder { name: "repair", run: repair, samples: nodes::repair_messages },
    Decoder { name: "announcement", run: announcement, samples: nodes::announcements },
    Decoder { name: "backup", run: backup, samples: backups::messages },
    Decoder { name: "machine", run: machine, samples: nodes::machine_messages },
    Decoder { name: "client_word", run: client_word, samples: clients::messages },
    Decoder { name: "relayed", run: relayed, samples: clients::frames },
    Decoder { name: "call", run: call, samples: remote::calls },
    Decoder { name: "answer", run: answer, samples: remote::answers },
    Decoder { name: "actor_word", run: actor_word, samples: remote::messages },
    Decoder { name: "published", run: published, samples: remote::publications },
    Decoder { name: "scan", run: scan, samples: nodes::queries },
    Decoder { name: "scanned", run: scanned, samples: nodes::findings },
    Decoder { name: "guard", run: guard, samples: nodes::guards },
    Decoder { name: "schema", run: schema, samples: schemas::pairs },
    Decoder { name: "sort_key", run: sort_key, samples: sort_keys::pairs },
];
