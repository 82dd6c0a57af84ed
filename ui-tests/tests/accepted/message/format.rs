//! Messages with attributes of serde that the format between nodes does not support.
#![allow(deprecated)]

use casty::actor::WireMessage;
use casty::prelude::*;

#[message]
#[derive(Debug, PartialEq)]
struct Note {
    text: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    author: Option<String>,
}

#[message]
#[serde(untagged)]
enum Value {
    Number(u64),
    Text(String),
}

fn encoded<M: WireMessage>(message: &M) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    message.encode(&mut bytes).map(|()| bytes).map_err(|error| error.to_string())
}

#[test]
fn a_value_that_the_receiver_could_not_decode_is_refused() {
    let complete = Note { text: "a".to_owned(), author: Some("b".to_owned()) };
    assert_eq!(Note::decode(&encoded(&complete).unwrap()).unwrap(), complete);
    let skipped = encoded(&Note { text: "a".to_owned(), author: None }).unwrap_err();
    assert!(skipped.contains("skip_serializing_if"), "{skipped}");
    for value in [Value::Number(1), Value::Text(String::new())] {
        assert!(encoded(&value).unwrap_err().contains("untagged"));
    }
}

#[derive(serde::Serialize, serde::Deserialize)]
#[serde(tag = "type")]
enum Payment {
    Card { number: u64 },
}

#[test]
fn attributes_inside_the_types_of_fields_are_found() {
    #[message]
    struct Order(Option<Payment>);
    #[message]
    struct Set(Vec<Value>);
    #[message]
    struct Post(Note);

    let note = |author: Option<&str>| Note { text: "a".to_owned(), author: author.map(str::to_owned) };
    for _ in 0..2 {
        assert!(encoded(&Order(None)).is_ok() && encoded(&Post(note(Some("b")))).is_ok());
        let order = Order(Some(Payment::Card { number: 1 }));
        for result in [encoded(&order), encoded(&Set(vec![Value::Number(1)])), encoded(&Post(note(None)))] {
            let error = result.unwrap_err();
            assert!(error.ends_with("or write `#[message(self_describing)]`"), "{error}");
        }
    }
}

#[test]
fn a_value_that_its_own_type_rejects_is_left_to_the_receiver() {
    #[derive(serde::Serialize)]
    struct Token;

    impl<'de> serde::Deserialize<'de> for Token {
        fn deserialize<D: serde::Deserializer<'de>>(_: D) -> Result<Self, D::Error> {
            Err(serde::de::Error::custom("only the receiver has the key"))
        }
    }

    #[message]
    struct Login(Token);

    assert_eq!(encoded(&Login(Token)), Ok(Vec::new()));
}
