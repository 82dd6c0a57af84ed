//! The decoder of the keys of maps and the values of indexes.

use std::cmp::Reverse;
use std::time::{Duration, SystemTime};

use super::whole::check_body;
use crate::base::EntityId;
use crate::state::{bytes_of, key_of};

/// A key with each kind of part.
type Key = (Option<Integers>, Option<(Reverse<String>, EntityId, char)>, Option<(Times, bool, [u8; 2])>);
type Integers = (u8, i64, Reverse<(u128, i128)>);
type Times = (Duration, SystemTime);

/// Decodes two keys, and asserts that their bytes sort as they do.
pub fn sort_key(bytes: &[u8]) -> bool {
    if let Some((first, second)) = key_of::<(Key, Key)>(bytes) {
        let order_of_bytes = bytes_of::<Key>(&first).cmp(&bytes_of::<Key>(&second));
        assert!(order_of_bytes == first.cmp(&second), "the bytes of {first:?} and {second:?} have another order");
    }
    check_body(bytes, key_of::<(Key, Key)>, bytes_of::<(Key, Key)>)
}

pub(super) fn pairs() -> Vec<Vec<u8>> {
    let integers: Key = (Some((200, -70_000, Reverse((u128::MAX, i128::MIN)))), None, None);
    let texts: Key = (None, Some((Reverse("é\0".to_owned()), "ann".into(), 'z')), None);
    let before_1970 = SystemTime::UNIX_EPOCH - Duration::from_secs(300);
    let others: Key = (None, None, Some(((Duration::new(300, 7), before_1970), true, [0, 255])));
    [integers, texts, others].map(|key| bytes_of::<(Key, Key)>(&(key.clone(), key))).into()
}
