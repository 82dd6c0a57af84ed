//! Reads a range of ordered keys from layers, of which the upper ones hide the lower ones.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::row_counter::RowCounter;

/// The keys from `from` on that are below `until`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Span {
    pub(crate) from: Vec<u8>,
    pub(crate) until: Option<Vec<u8>>,
}

/// The order in which a range is read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Direction {
    #[default]
    Up,
    Down,
}

/// The first rows of a range, in its direction.
#[derive(Debug, Default)]
pub(crate) struct Page {
    pub(crate) rows: Vec<(Vec<u8>, Bytes)>,
    /// The part of the range that is not read. Even an empty page may have one.
    pub(crate) rest: Option<Span>,
}

impl Span {
    pub(crate) const EMPTY: Self = Self { from: Vec::new(), until: Some(Vec::new()) };

    /// Returns the keys that begin with `prefix`.
    pub(crate) fn prefixed(prefix: Vec<u8>) -> Self {
        Self { until: after(&prefix), from: prefix }
    }

    /// Returns the keys that follow all those with `prefix` in a direction.
    pub(crate) fn beyond(prefix: &[u8], direction: Direction) -> Self {
        match direction {
            Direction::Up => after(prefix).map_or(Self::EMPTY, |from| Self { from, until: None }),
            Direction::Down => Self { from: Vec::new(), until: Some(prefix.to_vec()) },
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.until.as_ref().is_some_and(|until| *until <= self.from)
    }

    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        *self.from <= *key && self.until.as_deref().is_none_or(|until| key < until)
    }

    /// Returns the keys that are in both spans.
    pub(crate) fn and(self, other: Self) -> Self {
        let until = self.until.into_iter().chain(other.until).min();
        Self { from: self.from.max(other.from), until }
    }

    /// Returns the span that these keys have if each follows `prefix`.
    pub(crate) fn within(&self, prefix: &[u8]) -> Self {
        let until = self.until.as_ref().map_or_else(|| after(prefix), |until| Some([prefix, until].concat()));
        Self { from: [prefix, &self.from].concat(), until }
    }

    /// Returns the bounds for `BTreeMap::range`, which panics if the start is above the end.
    pub(crate) fn bounds(&self) -> (Bound<&[u8]>, Bound<&[u8]>) {
        let until = self.until.as_deref().map(|until| until.max(&self.from));
        (Bound::Included(&self.from), until.map_or(Bound::Unbounded, Bound::Excluded))
    }

    /// Returns the part of this span that a page has left, if the page has ended at `boundary`.
    pub(crate) fn rest_at(&self, boundary: Vec<u8>, direction: Direction) -> Self {
        match direction {
            Direction::Up => Self { from: boundary, until: self.until.clone() },
            Direction::Down => Self { from: self.from.clone(), until: Some(boundary) },
        }
    }

    /// Returns the end at which a reader in this direction begins.
    pub(crate) fn start(&self, direction: Direction) -> &[u8] {
        match direction {
            Direction::Up => &self.from,
            Direction::Down => self.until.as_deref().unwrap_or_default(),
        }
    }
}

/// Returns the first key after all keys with this prefix, if there is one.
fn after(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|byte| *byte < u8::MAX)?;
    let mut after = prefix[..=last].to_vec();
    after[last] += 1;
    Some(after)
}

/// Collects the first rows of a range. The layers offer their rows one after the other, the uppermost first.
///
/// Each layer is read only up to the limits, and the range shrinks to what all layers have covered. So removed rows bound the work too.
#[derive(Debug)]
pub struct RangeScan {
    /// The span before it has first shrunk.
    whole: Option<Span>,
    /// The part that all layers so far have covered.
    span: Span,
    direction: Direction,
    rows_max: usize,
    bytes_max: usize,
    /// `None` hides the rows of lower layers.
    rows: BTreeMap<Vec<u8>, Option<Bytes>>,
    /// Takes the place of `rows` if the scan only [counts](Self::counting).
    counter: Option<RowCounter>,
    /// How many rows the present layer has offered, and their size.
    offered: usize,
    offered_bytes: usize,
}

impl RangeScan {
    /// Begins a scan. The limits always leave room for one row.
    pub(crate) fn new(span: Span, direction: Direction, rows_max: usize, bytes_max: usize) -> Self {
        Self {
            whole: None,
            span,
            direction,
            rows_max: rows_max.max(1),
            bytes_max: bytes_max.max(1),
            rows: BTreeMap::new(),
            counter: None,
            offered: 0,
            offered_bytes: 0,
        }
    }

    /// Starts a scan of a table that only counts the rows. It ends with [`count`](Self::count).
    pub(crate) fn counting(span: Span, direction: Direction, rows_max: usize, bytes_max: usize) -> Self {
        Self { counter: Some(RowCounter::default()), ..Self::new(span, direction, rows_max, bytes_max) }
    }

    pub(crate) fn is_counting(&self) -> bool {
        self.counter.is_some()
    }

    pub(crate) fn direction(&self) -> Direction {
        self.direction
    }

    pub(crate) fn rows_max(&self) -> usize {
        self.rows_max
    }

    /// Begins the next layer, and returns the keys that it has to [offer](Self::offer).
    pub(crate) fn next_layer(&mut self) -> Span {
        self.offered = 0;
        self.offered_bytes = 0;
        if let Some(counter) = &mut self.counter {
            counter.end_layer();
        }
        self.span.clone()
    }

    /// Takes the next row of a layer, in the direction of the scan. A row without a value is removed. Returns `false` if the layer is done.
    pub(crate) fn offer(&mut self, key: &[u8], value: Option<&[u8]>) -> bool {
        if self.offered >= self.rows_max || self.offered_bytes >= self.bytes_max {
            self.end_before(key);
            return false;
        }
        self.offered += 1;
        self.offered_bytes += key.len() + value.map_or(0, <[u8]>::len);
        if let Some(counter) = &mut self.counter {
            counter.add(key, value.is_some(), self.direction);
        } else {
            self.rows.entry(key.to_vec()).or_insert_with(|| value.map(Bytes::copy_from_slice));
        }
        true
    }

    /// Offers the rows of a layer in memory. They must be those of its span, in ascending order.
    pub(crate) fn offer_all<'a>(&mut self, mut rows: impl DoubleEndedIterator<Item = (&'a [u8], Option<&'a [u8]>)>) {
        loop {
            let row = if self.direction == Direction::Up { rows.next() } else { rows.next_back() };
            if !row.is_some_and(|(key, value)| self.offer(key, value)) {
                return;
            }
        }
    }

    /// Takes a page of the present span as the next layer.
    pub(crate) fn offer_page(&mut self, page: Page) {
        for (key, value) in page.rows {
            self.rows.entry(key).or_insert(Some(value));
        }
        if let Some(rest) = page.rest {
            self.end_at(rest.start(self.direction).to_vec());
        }
    }

    /// Ends the span behind the last row that the layers have offered so far, if there is one. The page then has a row, and the next
    /// layer need not walk over removed rows behind it. No key may begin with the key of that row.
    pub(crate) fn end_behind_offered(&mut self) {
        let mut offered = self.rows.iter().filter(|(key, value)| value.is_some() && self.span.contains(key));
        let last = if self.direction == Direction::Up { offered.next_back() } else { offered.next() };
        let Some((last, _)) = last else { return };
        let kept = match self.direction {
            Direction::Up => Span { from: Vec::new(), until: after(last) },
            Direction::Down => Span { from: last.clone(), until: None },
        };
        self.whole.get_or_insert_with(|| self.span.clone());
        self.span = std::mem::take(&mut self.span).and(kept);
    }

    /// Shrinks the span so that it lacks `key`. The boundary is always the key of a row, so that callers can translate it.
    fn end_before(&mut self, key: &[u8]) {
        let boundary = match (self.direction, &self.counter) {
            (Direction::Up, _) => key,
            (Direction::Down, Some(counter)) => counter.last_key().unwrap_or(key),
            (Direction::Down, None) => {
                let mut above = self.rows.range::<[u8], _>((Bound::Excluded(key), Bound::Unbounded));
                above.next().map_or(key, |(above, _)| above)
            }
        };
        self.end_at(boundary.to_vec());
    }

    fn end_at(&mut self, boundary: Vec<u8>) {
        self.whole.get_or_insert_with(|| self.span.clone());
        match self.direction {
            Direction::Up => self.span.until = Some(boundary),
            Direction::Down => self.span.from = boundary,
        }
    }

    /// Returns where the span has shrunk to, if it has.
    fn boundary(&self) -> Option<Vec<u8>> {
        self.whole.as_ref().filter(|whole| **whole != self.span)?;
        match self.direction {
            Direction::Up => self.span.until.clone(),
            Direction::Down => Some(self.span.from.clone()),
        }
    }

    /// Returns the number of rows that a [counting](Self::counting) scan has found, and the part of the range that is not read. The
    /// limits apply to each layer, so the number may exceed them.
    pub(crate) fn count(self) -> (usize, Option<Span>) {
        debug_assert!(self.is_counting() && self.rows.is_empty(), "the scan has collected rows");
        let rest = self.boundary().zip(self.whole).map(|(boundary, whole)| whole.rest_at(boundary, self.direction));
        (self.counter.map_or(0, |counter| counter.count(&self.span)), rest)
    }

    /// Returns the rows, at most as many as the limits allow.
    pub(crate) fn finish(self) -> Page {
        let mut boundary = self.boundary();
        let Self { whole, span, direction, rows_max, bytes_max, rows, .. } = self;
        let whole = whole.as_ref().unwrap_or(&span);
        let mut found = rows.into_iter().filter(|(key, _)| span.contains(key)).filter_map(|(key, it)| Some((key, it?)));
        let mut rows: Vec<(Vec<u8>, Bytes)> = Vec::new();
        let mut bytes = 0;
        while let Some((key, value)) = if direction == Direction::Up { found.next() } else { found.next_back() } {
            if rows.len() >= rows_max || bytes >= bytes_max {
                boundary =
                    if direction == Direction::Up { Some(key) } else { rows.last().map(|(last, _)| last.clone()) };
                break;
            }
            bytes += key.len() + value.len();
            rows.push((key, value));
        }
        Page { rows, rest: boundary.map(|boundary| whole.rest_at(boundary, direction)) }
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    type Layer = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

    fn offer(layers: &[Layer], scan: &mut RangeScan) {
        for layer in layers {
            let span = scan.next_layer();
            scan.offer_all(layer.range::<[u8], _>(span.bounds()).map(|(key, it)| (&**key, it.as_deref())));
        }
    }

    fn count(layers: &[Layer], whole: &Span, direction: Direction, rows_max: usize, bytes_max: usize) -> usize {
        let mut sum = 0;
        let mut rest = Some(whole.clone());
        while let Some(span) = rest {
            let mut scan = RangeScan::counting(span.clone(), direction, rows_max, bytes_max);
            offer(layers, &mut scan);
            assert!(scan.rows.is_empty(), "a count copies no row");

            let (count, unread) = scan.count();
            assert_ne!(unread, Some(span));
            sum += count;
            rest = unread;
        }
        sum
    }

    #[test]
    fn the_pages_of_layers_are_the_rows_of_one_map_in_both_directions() {
        let mut rng = StdRng::seed_from_u64(1);
        for _ in 0..2_000 {
            let mut key = || vec![[0, 1, 254, 255][rng.random_range(0..4)], rng.random_range(250..=255)];
            let layer = |number: u8| (0..12).map(|at| (key(), (at % 3 > 0).then(|| vec![number]))).collect::<Layer>();
            let layers: Vec<_> = (0..3).map(layer).collect();
            let whole = Span { from: key(), until: Some(key()).filter(|key| key[1] > 251) };
            let all: Layer = layers.iter().rev().flatten().map(|(key, it)| (key.clone(), it.clone())).collect();
            let live = all.into_iter().filter(|(key, _)| whole.contains(key)).filter_map(|(key, it)| Some((key, it?)));
            let mut expected: Vec<_> = live.map(|(key, value)| (key, Bytes::from(value))).collect();
            for direction in [Direction::Up, Direction::Down] {
                let rows_max = rng.random_range(0..6);
                let bytes_max = rng.random_range(0..20);
                let mut found = Vec::new();
                let mut rest = Some(whole.clone());
                while let Some(span) = rest {
                    let mut scan = RangeScan::new(span.clone(), direction, rows_max, bytes_max);
                    offer(&layers, &mut scan);
                    let page = scan.finish();
                    assert!(page.rows.len() <= rows_max.max(1) && page.rest.as_ref() != Some(&span));
                    found.extend(page.rows);
                    rest = page.rest;
                }
                assert_eq!(found, expected, "{direction:?} in {whole:?}");
                assert_eq!(count(&layers, &whole, direction, rows_max, bytes_max), expected.len());
                expected.reverse();
            }
        }
    }

    #[test]
    fn a_prefix_of_the_highest_bytes_has_no_end() {
        assert_eq!(Span::prefixed(vec![1, 255]).until, Some(vec![2]));
        assert_eq!(Span::prefixed(vec![255, 255]).until, None);
        assert!(Span::beyond(&[255], Direction::Up).is_empty());
    }
}
