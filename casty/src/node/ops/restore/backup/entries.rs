//! Reads the entries of a point from the log of any replica. Two logs that share a position have the same entries up to it.

use std::io;

use super::protocol::{Answer, Lack, hash_of};
use crate::storage::{LogPosition, LogStore};

/// Returns the first entries that follow `after` and lead to `through`, which is committed.
///
/// A log that ends earlier, such as that of a former replica, gives the entries up to the one that it knows to be `committed`.
pub(super) fn between(
    log: &dyn LogStore,
    after: Option<LogPosition>,
    mut through: LogPosition,
    committed: Option<u64>,
    bytes_max: u64,
) -> io::Result<Answer> {
    let first = after.map_or(0, |after| after.index.saturating_add(1));
    let mut has_last = position_at(log, through.index)? == Some(through);
    if !has_last
        && let Some(committed) = committed.filter(|index| (first..through.index).contains(index))
        && let Some(end) = position_at(log, committed)?
    {
        through = end;
        has_last = true;
    }

    let before = after.map(|after| position_at(log, after.index)).transpose()?.flatten();
    let entries = log.read(first..through.index.saturating_add(1), bytes_max)?;
    // This is read last, because the log may be purged meanwhile.
    let is_purged = log.bounds()?.purged.is_some_and(|purged| purged.index >= first);
    let hash = hash_of(&entries);
    Ok(match () {
        () if through.index < first => Answer::Lacks(Lack::Differs),
        () if is_purged => Answer::Lacks(Lack::Purged),
        () if !has_last => Answer::Lacks(Lack::Behind),
        () if before != after => Answer::Lacks(Lack::Differs),
        () => Answer::Entries(entries, hash),
    })
}

fn position_at(log: &dyn LogStore, index: u64) -> io::Result<Option<LogPosition>> {
    let stored = log.read(index..index.saturating_add(1), 0)?.first().map(|entry| entry.at);
    Ok(stored.or(log.bounds()?.purged.filter(|purged| purged.index == index)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::{LogEntry, MemoryLog, Payload};

    #[test]
    fn entries_are_sent_only_if_the_terms_at_both_ends_fit() {
        let at = |(term, index)| LogPosition { term, index };
        let entries = [(1, 3), (2, 4), (2, 5)].map(|it| LogEntry { at: at(it), payload: Payload::Blank });
        let log = MemoryLog::filled(Some(at((1, 2))), entries.into(), None, None);
        for (after, through, expected) in [
            (Some((1, 2)), (2, 4), Ok(2)),
            (Some((2, 4)), (2, 5), Ok(1)),
            (Some((1, 4)), (2, 5), Err(Lack::Differs)),
            (Some((1, 9)), (2, 5), Err(Lack::Differs)),
            (Some((2, 4)), (3, 5), Err(Lack::Behind)),
            (Some((2, 4)), (2, 6), Err(Lack::Behind)),
            // Only the committed entries are sure to lead there.
            (Some((1, 2)), (3, 5), Ok(2)),
            (Some((1, 3)), (2, 6), Ok(1)),
            (Some((2, 3)), (2, 6), Err(Lack::Differs)),
            (Some((1, 1)), (2, 5), Err(Lack::Purged)),
            (None, (2, 5), Err(Lack::Purged)),
        ] {
            let answer = match between(&log, after.map(at), at(through), Some(4), u64::MAX).unwrap() {
                Answer::Entries(entries, _) => Ok(entries.len()),
                Answer::Lacks(lack) => Err(lack),
                other => panic!("{other:?}"),
            };
            assert_eq!(answer, expected, "{after:?} to {through:?}");
        }
    }
}
