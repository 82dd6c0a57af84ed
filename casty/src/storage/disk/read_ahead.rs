//! Reads the pages that bulk work will change, before the writer takes that work.
//!
//! The writer would read them one at a time, and the entries and votes of all groups would wait meanwhile.

use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use redb::ReadableTable;

use super::file::StoreFile;
use super::rows::{self, Generation, ROWS};
use super::separation::SeparationStep;
use super::state::Changes;
use super::tables::{NODE, sweep_key};
use super::work::{Checkpoint, Work};
use crate::base::disk_wait;

/// One in this many rows of a checkpoint is read to find out whether the disk is slow. On a follower, nothing else may read it.
const SAMPLE_ROWS: usize = 32;

/// If no read has ended for this long, the writer takes the work. Only the writer reports a disk that hangs.
const PATIENCE: Duration = Duration::from_secs(2);

/// The reads for one piece of work. Dropping this waits for those that are under way, and begins no others.
pub(super) struct ReadAhead {
    reader: Arc<Reader>,
    thread: Option<JoinHandle<()>>,
}

struct Reader {
    file: Arc<StoreFile>,
    /// Until when the work waits. `None` after the reads have ended or were stopped.
    until: Mutex<Option<Instant>>,
}

impl ReadAhead {
    /// Starts the reads, if the work needs any. Their end unparks the calling thread.
    pub(super) fn start(file: &Arc<StoreFile>, work: &Work) -> Option<Self> {
        let read: Box<dyn FnOnce(&Reader) + Send> = match work {
            Work::Checkpoint(Checkpoint { group, rows: Some(rows), .. })
                if rows.layers.iter().any(|layer| layer.iter().nth(SAMPLE_ROWS).is_some()) =>
            {
                let generation = file.moments().separation.moved.current(*group, rows.generation);
                let layers = rows.layers.clone();
                Box::new(move |reader| reader.read_changed(generation, &layers))
            }
            &Work::Sweep(generation) if file.read_pace.is_slow() => {
                Box::new(move |reader| reader.read_swept(generation, reader.file.rows_bytes()))
            }
            &Work::Separate(SeparationStep::Sweep(generation, bytes)) if file.read_pace.is_slow() => {
                Box::new(move |reader| reader.read_swept(generation, bytes))
            }
            &Work::Separate(SeparationStep::Copy(bytes)) if file.read_pace.is_slow() => {
                let pass = file.moments().separation.pass()?;
                let from = pass.next?;
                Box::new(move |reader| reader.read_part(pass.source, &from, bytes))
            }
            _ => return None,
        };
        let reader = Arc::new(Reader { file: file.clone(), until: Mutex::new(Some(Instant::now() + PATIENCE)) });
        let shared = reader.clone();
        let writer = thread::current();
        let run = move || {
            read(&shared);
            *shared.until.lock() = None;
            writer.unpark();
        };
        // Without a thread, the writer reads the pages itself.
        let thread = thread::Builder::new().name(disk_wait::READER.to_owned()).spawn(run).ok()?;
        Some(Self { reader, thread: Some(thread) })
    }

    /// Returns until when the work should wait for the reads.
    pub(super) fn until(&self) -> Option<Instant> {
        *self.reader.until.lock()
    }

    /// Returns whether reads have had to wait for the disk.
    pub(super) fn is_slow(&self) -> bool {
        self.reader.file.read_pace.is_slow()
    }
}

impl Drop for ReadAhead {
    fn drop(&mut self) {
        *self.reader.until.lock() = None;
        // The thread has the file open, and the folder has to be free when the store is closed.
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

// Errors are left to the writer, which reads the same pages.
impl Reader {
    fn read_changed(&self, generation: Generation, layers: &[Arc<Changes>]) {
        let keys: Vec<&[u8]> = layers.iter().flat_map(|layer| layer.iter()).map(|(key, _)| key).collect();
        for key in keys.iter().step_by(SAMPLE_ROWS) {
            if self.file.read_pace.is_slow() {
                return disk_wait::read_all(keys.len(), &|position| self.read_row(generation, keys[position]));
            }
            self.read_row(generation, key);
        }
    }

    fn read_row(&self, generation: Generation, key: &[u8]) {
        match &mut *self.until.lock() {
            Some(until) => *until = Instant::now() + PATIENCE,
            None => return,
        }
        let _ = self.file.read_rows(|view| Ok(view.get(generation.key(key))?.is_some()));
    }

    fn read_swept(&self, generation: Generation, bytes: usize) {
        let cursor = self.file.read(|read| {
            Ok(read.open_table(NODE)?.get(&*sweep_key(generation))?.map(|cursor| cursor.value().to_vec()))
        });
        self.read_part(generation, &cursor.ok().flatten().unwrap_or_default(), bytes);
    }

    fn read_part(&self, generation: Generation, from: &[u8], bytes: usize) {
        let _ = self
            .file
            .read(|read| Ok(rows::visit_part(&read.open_table(ROWS)?, (generation, from), bytes, &mut |_, _| {})?));
    }
}
