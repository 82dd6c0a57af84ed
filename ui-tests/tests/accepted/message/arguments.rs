//! The message of a method has the formats, the shape and the errors that serde's derives give to the same struct.

use casty::SelfDescribing;
use casty::actor::WireMessage;
use casty::codec::Shape;
use serde::Serialize;
use serde::de::DeserializeOwned;

struct Desk;

#[casty::actor]
impl Desk {
    #[message]
    fn close(&self) {}

    #[message]
    fn file(&self, r#type: u8, note: Option<String>, tags: Vec<u64>) {
        drop((r#type, note, tags));
    }

    #[message]
    fn wrap(&self, _inner: File) {}
}

mod derived {
    #[casty::message]
    pub struct Close;

    #[casty::message]
    pub struct File {
        r#type: u8,
        note: Option<String>,
        tags: Vec<u64>,
    }

    #[casty::message]
    pub struct Wrap {
        _inner: File,
    }
}

const INPUTS: &[&str] = &[
    "null",
    "7",
    "[]",
    "{}",
    "[1, null]",
    r#"[1, "a", [300]]"#,
    r#"{"tags": [2], "note": "a", "type": 1}"#,
    r#"{"type": 1, "other": {"a": []}, "tags": []}"#,
    r#"{"type": 1, "type": 2}"#,
    r#"{"type": 1}"#,
    r#"{"type": "a"}"#,
    r#"{"_inner": {"type": 1, "tags": []}}"#,
];

/// Reads JSON, and returns the message in each format.
fn formats<M: WireMessage + Serialize + DeserializeOwned>(json: &str) -> Result<(Vec<u8>, String), String> {
    let message: M = serde_json::from_str(json).map_err(|error| error.to_string())?;
    let mut bytes = Vec::new();
    message.encode(&mut bytes).unwrap();
    let json = serde_json::to_string(&M::decode(&bytes).unwrap()).unwrap();
    casty::codec::encode_into(&SelfDescribing(message), &mut bytes).unwrap();
    Ok((bytes, json))
}

fn compare<M, Derived>()
where
    M: WireMessage + Serialize + DeserializeOwned,
    Derived: WireMessage + Serialize + DeserializeOwned,
{
    assert_eq!(M::shape(), Derived::shape());
    assert_eq!(M::shape().fingerprint(), Derived::shape().fingerprint());
    assert_eq!(Shape::of::<SelfDescribing<M>>(), Shape::of::<SelfDescribing<Derived>>());
    assert!(INPUTS.iter().any(|json| formats::<M>(json).is_ok()));
    for json in INPUTS {
        assert_eq!(formats::<M>(json), formats::<Derived>(json), "{json}");
    }
}

#[test]
fn the_message_of_a_method_equals_a_derived_struct() {
    compare::<Close, derived::Close>();
    compare::<File, derived::File>();
    compare::<Wrap, derived::Wrap>();
}

#[casty::message]
enum Command {
    File(File),
}

#[casty::message]
struct Note {
    text: String,
}

/// States may contain messages, and the fingerprints of states are stored.
#[test]
fn a_summary_takes_the_messages_of_a_module_for_one_type_as_in_the_releases() {
    assert_eq!(Wrap::shape().to_string(), "Wrap{_inner:Wrap}");
    assert_eq!(Command::shape().to_string(), "Command[File(Command)]");
    assert_eq!(Shape::of::<(Note, Close, Wrap)>().to_string(), "(Note{text:text},Close,Note)");
}
