//! Tests of the records that changed fields give.

use super::*;
use crate::codec::edits::whole_values;

fn save<'a>(large: &'a [u8], counter: &'a u64) -> impl FnOnce(&mut Saver<'_>) -> Result<(), EncodeError> {
    move |saver| {
        saver.field("large", large)?;
        saver.field("counter", counter)
    }
}

fn limits(record: usize) -> RecordLimits {
    RecordLimits { overhead: 0, record, snapshot: 0, may_patch: true }
}

#[test]
fn only_the_first_record_holds_all_fields() {
    let large = vec![7; 1 << 20];
    let mut captured = Captured::new(&Layout::NONE);
    captured.capture(save(&large, &0)).unwrap();
    let first = captured.next_record(save(&large, &1), limits(usize::MAX)).unwrap().unwrap();
    assert!(first.len() > 1 << 20);
    assert!(matches!(ChangeBytes::decode(&first).unwrap(), ChangeBytes::Whole(state) if state.fields.len() == 2));
    assert!(captured.next_record(save(&large, &1), limits(usize::MAX)).unwrap().is_none());
    let second = captured.next_record(save(&large, &2), limits(usize::MAX)).unwrap().unwrap();
    assert_eq!(second, whole_values(&Fields::from([("counter", &[2][..])])));
}

#[test]
fn a_state_over_the_limit_is_not_captured() {
    let mut captured = Captured::new(&Layout::NONE);
    captured.capture(save(&[7; 100], &0)).unwrap();
    captured.loaded_from(&captured.encode().unwrap());
    let before = captured.encode().unwrap();
    let next = captured.next_record(save(&[7; 100], &1), limits(100));
    assert!(matches!(next, Err(RecordError::TooLarge { bytes: 101.., max: 100 })), "all fields count: {next:?}");
    assert_eq!(captured.encode().unwrap(), before);
}

/// Returns a capture of `loaded` whose stored field is `stored`.
fn loaded(stored: &[u8], loaded: &[u8]) -> Captured {
    let [stored, mut captured] = [stored, loaded].map(|large| {
        let mut captured = Captured::new(&Layout::NONE);
        captured.capture(save(large, &0)).unwrap();
        captured
    });
    captured.loaded_from(&stored.encode().unwrap());
    captured
}

fn record_bytes(captured: &mut Captured, large: &[u8]) -> usize {
    captured.next_record(save(large, &0), limits(usize::MAX)).unwrap().unwrap().len()
}

#[test]
fn a_field_is_patched_only_if_its_captured_bytes_are_the_stored_ones() {
    assert!(record_bytes(&mut loaded(&[7; 1_000], &[7; 1_000]), &[7; 1_001]) < 50);
    let mut captured = loaded(&[6; 1_000], &[7; 1_000]);
    assert!(record_bytes(&mut captured, &[7; 1_001]) > 1_000, "the value was loaded as other bytes");
    assert!(record_bytes(&mut captured, &[7; 1_002]) < 50);
}

#[test]
fn below_the_level_a_record_has_the_whole_field() {
    let (mut captured, large) = (loaded(&[7; 1_000], &[7; 1_000]), [7_u8; 1_001].as_slice());
    let record = captured.next_record(save(large, &0), RecordLimits { may_patch: false, ..limits(usize::MAX) });
    assert_eq!(
        record.unwrap().unwrap(),
        whole_values(&Fields::from([("large", &*crate::codec::encode(large).unwrap())]))
    );
    assert!(record_bytes(&mut captured, &[7; 1_002]) < 50, "the level has risen");
}
