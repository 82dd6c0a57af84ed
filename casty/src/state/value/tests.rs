use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::{Duration, SystemTime};

use super::*;

#[derive(Serialize)]
enum Payment {
    Cash,
    Voucher(u128),
    Split(i8, Option<char>),
    Card {
        #[serde(serialize_with = "crate::state::hidden")]
        number: (u16, u16),
        note: &'static str,
    },
}

fn sorted<T: Serialize>(value: &T) -> Value {
    Value::of(value).unwrap().sorted()
}

#[test]
fn a_value_has_the_json_of_serde_and_hides_only_the_marked_parts() {
    let card = Payment::Card { number: (40, 12), note: "hidden" };
    let payments = [Payment::Cash, Payment::Voucher(u128::MAX), Payment::Split(-1, Some('"')), card];
    let payments = (payments, BTreeMap::from([(7, 0.5)]), "\\\n\u{1}");
    let value = Value::of(&payments).unwrap();
    assert_eq!(value.revealed().to_string(), serde_json::to_string(&payments).unwrap());
    assert!(value.to_string().contains(r#"{"Card":{"number":"hidden","note":"hidden"}}"#), "{value}");
    assert_eq!(value.count(|part| matches!(part, Value::Hidden(_))), 1);
}

#[test]
fn only_the_order_of_hash_tables_means_nothing() {
    let tables = || (0..50).map(|key| ((key, key), (0..50).collect())).collect::<HashMap<_, HashSet<u8>>>();
    assert_eq!(sorted(&tables()), sorted(&tables()));
    assert_ne!(sorted(&vec![1, 2]), sorted(&vec![2, 1]));
    assert_ne!(sorted(&vec![HashSet::from([1]), HashSet::new()]), sorted(&vec![HashSet::new(), HashSet::from([1])]));
    assert_ne!(sorted(&Some(None::<u8>)), sorted(&None::<Option<u8>>));
}

#[test]
fn a_hidden_part_is_found_behind_one_that_cannot_be_written() {
    let card = Payment::Card { number: (40, 12), note: "" };
    let value = Value::of(&(SystemTime::UNIX_EPOCH - Duration::from_secs(1), card)).unwrap();
    assert_eq!(value.to_string(), r#"[?,{"Card":{"number":"hidden","note":""}}]"#);
}

#[test]
fn a_value_with_too_many_parts_is_not_built() {
    assert!(Value::of(&vec![(); VALUE_PARTS_MAX - 1]).is_some());
    assert_eq!(Value::of(&vec![(); VALUE_PARTS_MAX]), None);
}
