//! Encodes events. They follow each other, and each is preceded by its length.

use super::fields::Raw;
use super::own::encode_into;
use super::{DecodeError, EncodeError, decode_prefix};

/// Appends an encoded event to `events`.
pub(crate) fn add_encoded(event: &[u8], events: &mut Vec<u8>) -> Result<(), EncodeError> {
    encode_into(&Raw(event), events)
}

/// Appends an event to `events`, without a check.
#[cfg(test)]
pub(crate) fn add_event<T: serde::Serialize + ?Sized>(event: &T, events: &mut Vec<u8>) -> Result<(), EncodeError> {
    add_encoded(&super::encode(event)?, events)
}

/// Returns the events in `events`, oldest first. Stops after the first error.
pub(crate) fn events_in(mut events: &[u8]) -> impl Iterator<Item = Result<&[u8], DecodeError>> {
    std::iter::from_fn(move || {
        if events.is_empty() {
            return None;
        }
        let next = decode_prefix(events);
        events = next.as_ref().map_or(&[], |(_, used)| &events[*used..]);
        Some(next.map(|(event, _)| event))
    })
}

/// Returns the number of events in `events`.
pub(crate) fn count_events(events: &[u8]) -> Result<usize, DecodeError> {
    events_in(events).try_fold(0, |count, event| event.map(|_| count + 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_round_trip() {
        let mut events = Vec::new();
        assert_eq!(count_events(&events), Ok(0));
        add_event(&7u8, &mut events).unwrap();
        add_event("seven", &mut events).unwrap();
        add_event(&(), &mut events).unwrap();
        assert_eq!(events_in(&events).map(Result::unwrap).collect::<Vec<_>>(), [&[7][..], b"\x05seven", b""]);
        assert_eq!(count_events(&events), Ok(3));
        assert!(count_events(&events[..events.len() - 2]).is_err());
    }
}
