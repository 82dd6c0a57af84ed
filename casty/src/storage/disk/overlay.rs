//! Reads a frozen table without saving it: the rows of the file, with the changes in memory on top of them.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use super::point_in_time::MomentReader;
use super::state::Changes;
use crate::base::CollectTree;
use crate::storage::bucket::owns;
use crate::storage::{RowBatch, RowReader};

/// Reads the unchanged rows first, and then the changed ones.
pub(super) struct OverlayReader {
    /// The file as of any checkpoint that lacks no other changes than `layers`.
    file: MomentReader,
    /// The changes, newest first.
    layers: Vec<Arc<Changes>>,
    /// The changed keys that are not read yet. `None` while the file is read.
    changed: Option<BTreeSet<Box<[u8]>>>,
}

impl OverlayReader {
    pub(super) fn new(file: MomentReader, layers: Vec<Arc<Changes>>) -> Self {
        Self { file, layers, changed: None }
    }
}

impl RowReader for OverlayReader {
    fn read(&mut self, bytes_max: usize) -> io::Result<RowBatch> {
        let Self { file, layers, changed } = self;
        let mut batch = RowBatch::builder();
        while changed.is_none() && batch.bytes() == 0 {
            let saved = file.read(bytes_max)?;
            for (key, value) in saved.iter().filter(|(key, _)| layers.iter().all(|layer| layer.get(key).is_none())) {
                batch.push(key, value)?;
            }
            if saved.is_empty() {
                *changed = Some(layers.iter().flat_map(|layer| layer.iter()).map(|(key, _)| key.into()).collect_tree());
            }
        }
        while let Some(key) = changed.as_mut().and_then(BTreeSet::pop_first) {
            if let Some(Some(value)) =
                layers.iter().find_map(|layer| layer.get(&key)).filter(|_| owns(file.buckets, &key))
            {
                batch.push(&key, value)?;
                if batch.bytes() >= bytes_max {
                    break;
                }
            }
        }
        Ok(batch.build())
    }
}
