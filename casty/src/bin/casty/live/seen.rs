//! Remembers the entities of an import, to notice one whose lines are apart.
//!
//! There can be more of them than fit into memory. So they form binary trees in a temporary file, in which the bits of an
//! entity's hash are its path. Such trees stay shallow without being rebalanced.

use std::io::{self, Read, Seek, SeekFrom, Write};

use tempfile::SpooledTempFile;

/// A hash of the type and the id of an entity.
pub(super) type Entity = u128;

/// The file stays in memory up to this size.
const SEEN_IN_MEMORY: usize = 4 << 20;

/// This many of the lowest bits choose the tree. The file begins with a link to the root of each.
const ROOT_BITS: u32 = 16;

/// A link is the offset of a node, or 0. A node has two links, an entity, and its first line.
const LINK_BYTES: u64 = 8;

/// The first line of each entity so far.
pub(super) struct Seen {
    file: SpooledTempFile,
    /// The offset of the next new node.
    end: u64,
}

impl Seen {
    pub(super) fn new() -> Self {
        Self { file: SpooledTempFile::new(SEEN_IN_MEMORY), end: 0 }
    }

    /// Returns the first line of an entity. That is `line`, unless it has been seen before.
    pub(super) fn first_line(&mut self, entity: Entity, line: u64) -> io::Result<u64> {
        if self.end == 0 {
            self.end = LINK_BYTES << ROOT_BITS;
            self.file.set_len(self.end)?;
        }

        let mut link = LINK_BYTES * (entity % (1 << ROOT_BITS)) as u64;
        let mut path = entity >> ROOT_BITS;
        while let node @ 1.. = u64::from_le_bytes(self.read(link)?) {
            let content = node + 2 * LINK_BYTES;
            if Entity::from_le_bytes(self.read(content)?) == entity {
                return self.read(content + size_of::<Entity>() as u64).map(u64::from_le_bytes);
            }
            link = node + LINK_BYTES * (path % 2) as u64;
            path >>= 1;
        }

        let node = [&[0; 2 * LINK_BYTES as usize][..], &entity.to_le_bytes(), &line.to_le_bytes()].concat();
        self.write(self.end, &node)?;
        self.write(link, &self.end.to_le_bytes())?;
        self.end += node.len() as u64;
        Ok(line)
    }

    fn read<const BYTES: usize>(&mut self, offset: u64) -> io::Result<[u8; BYTES]> {
        let mut bytes = [0; BYTES];
        self.file.seek(SeekFrom::Start(offset))?;
        self.file.read_exact(&mut bytes)?;
        Ok(bytes)
    }

    fn write(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.file.seek(SeekFrom::Start(offset))?;
        self.file.write_all(bytes)
    }
}

#[cfg(test)]
mod tests {
    use twox_hash::XxHash3_128;

    use super::*;

    #[test]
    fn entities_keep_their_first_lines_when_they_outgrow_the_memory() {
        const COUNT: u64 = 120_000;
        let entity = |line: u64| XxHash3_128::oneshot(&line.to_le_bytes());
        let mut seen = Seen::new();
        for line in 0..COUNT {
            assert_eq!(seen.first_line(entity(line), line).unwrap(), line);
        }
        assert!(seen.file.is_rolled());

        for line in 0..COUNT {
            assert_eq!(seen.first_line(entity(line), COUNT + line).unwrap(), line);
        }
    }
}
