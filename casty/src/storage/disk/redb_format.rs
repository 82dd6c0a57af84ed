//! Parses redb's file format to find where the checksum of each page is and which bytes it covers.
//!
//! redb verifies these checksums only in an exclusive walk of the whole file, and has no API for single pages. No other module
//! knows the format. The minor version of redb is pinned, and the test below fails if the format changes.
//!
//! The header links to two trees of table definitions, one for the user's tables and one for redb's own. Each definition links to
//! the root of its table, and each branch to its children. A link has the place of a page and its checksum.

use twox_hash::XxHash3_128;

/// The file consists of blocks of this size. The first has the header, and a page has a power of two of the others.
pub(super) const BLOCK_BYTES: usize = 4_096;

/// The part of the first block that redb reads and writes.
pub(super) const HEADER_BYTES: usize = 320;

/// The first bytes of every file.
pub(super) const SIGNATURE: &[u8] = b"redb\x1a\x0a\xa9\x0d\x0a";

const VERSION: u8 = 3;

/// The flags that follow the signature.
const SECOND_SLOT_IS_PRIMARY: u8 = 1;
const HAD_TWO_PHASES: u8 = 4;

/// The header has two slots, which describe the last two commits.
const FIRST_SLOT: usize = 64;
const SLOT_BYTES: usize = 128;

const CHECKSUM_BYTES: usize = 16;
const PAGE_NUMBER_BYTES: usize = 8;

/// The first byte of a page.
const LEAF: u8 = 1;
const BRANCH: u8 = 2;

/// The first byte of the definition of a table that has one value for each key. casty has no others.
const PLAIN_TABLE: u8 = 3;

/// The last commit of a file.
pub(super) struct LastCommit {
    pub(super) regions: RegionSizes,
    pub(super) roots: Vec<PageLink>,
}

/// The blocks after the header form regions, within which the pages are numbered.
#[derive(Clone, Copy, Default)]
pub(super) struct RegionSizes {
    header_blocks: u64,
    data_blocks: u64,
}

/// A parent's reference to a child page.
#[derive(Clone, Copy)]
pub(super) struct PageLink {
    pub(super) first_block: usize,
    /// The page has two to the power of this many blocks.
    pub(super) order: u8,
    /// The low bits of the checksum.
    pub(super) checksum: u32,
    pub(super) layout: TreeLayout,
}

/// How the pages of a tree are read. They do not say it themselves.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct TreeLayout {
    /// The size of each key, if all have the same.
    key_bytes: Option<usize>,
    value_bytes: Option<usize>,
    has_definitions: bool,
}

const DEFINITIONS: TreeLayout = TreeLayout { key_bytes: None, value_bytes: None, has_definitions: true };

impl LastCommit {
    /// Reads the header of a file of this length. Returns `None` unless the header proves that its commit is complete.
    ///
    /// A crash can tear a commit in one phase, and the sizes in the header. Only redb's own check can tell that from damage.
    pub(super) fn of(header: &[u8], file_bytes: u64) -> Option<Self> {
        let flags = *header.strip_prefix(SIGNATURE)?.first()?;
        let slot = FIRST_SLOT + SLOT_BYTES * usize::from(flags & SECOND_SLOT_IS_PRIMARY);
        let (slot, checksum) = header.get(slot..slot + SLOT_BYTES)?.split_last_chunk::<CHECKSUM_BYTES>()?;
        let is_whole = slot[0] == VERSION && XxHash3_128::oneshot(slot) == u128::from_le_bytes(*checksum);
        if flags & HAD_TWO_PHASES == 0 || !is_whole || u32_at(header, 12)? != BLOCK_BYTES {
            return None;
        }

        let [header_blocks, data_blocks, full_regions, last_blocks] =
            [u32_at(header, 16)?, u32_at(header, 20)?, u32_at(header, 24)?, u32_at(header, 28)?].map(|it| it as u64);
        let last_region = if last_blocks == 0 { 0 } else { header_blocks + last_blocks };
        let blocks = full_regions.checked_mul(header_blocks + data_blocks)?.checked_add(1 + last_region)?;
        if file_bytes / (BLOCK_BYTES as u64) < blocks {
            return None;
        }

        let regions = RegionSizes { header_blocks, data_blocks };
        let mut roots = Vec::new();
        for (exists, root) in [(slot[1], 8), (slot[2], 40)] {
            if exists != 0 {
                roots.push(regions.link(slot, root, root + PAGE_NUMBER_BYTES, DEFINITIONS)?);
            }
        }
        Some(Self { regions, roots })
    }
}

impl RegionSizes {
    /// Reads a link whose page number and checksum are at these positions.
    fn link(self, bytes: &[u8], number: usize, checksum: usize, layout: TreeLayout) -> Option<PageLink> {
        const MASK: u64 = (1 << 20) - 1;
        let number = u64::from_le_bytes(*bytes.get(number..)?.first_chunk()?);
        let (order, region) = ((number >> 59) as u8, number >> 20 & MASK);
        let within = (number & MASK >> order) << order;
        let first_block = 1 + region * (self.header_blocks + self.data_blocks) + self.header_blocks + within;
        let checksum = u32::from_le_bytes(*bytes.get(checksum..)?.first_chunk()?);
        Some(PageLink { first_block: first_block.try_into().ok()?, order, checksum, layout })
    }

    /// Reads the link in the definition of a table, unless the table is empty.
    fn root_of_table(self, definition: &[u8]) -> Option<PageLink> {
        if *definition.first()? != PLAIN_TABLE || *definition.get(9)? == 0 {
            return None;
        }
        let size_at = |at: usize| Some((*definition.get(at)? != 0).then_some(u32_at(definition, at + 1)?));
        let layout = TreeLayout { key_bytes: size_at(42)?, value_bytes: size_at(47)?, has_definitions: false };
        self.link(definition, 10, 10 + PAGE_NUMBER_BYTES, layout)
    }
}

impl TreeLayout {
    /// Returns the low bits of the checksum of a page, or `None` if the bytes are no page of such a tree.
    pub(super) fn checksum(self, page: &[u8]) -> Option<u32> {
        let keys = key_count(page)?;
        let used = match page[0] {
            LEAF => self.value_end(page, keys, keys - 1)?,
            BRANCH => self.keys_end(page, keys, 8 + (keys + 1) * (CHECKSUM_BYTES + PAGE_NUMBER_BYTES), 0)?,
            _ => return None,
        };
        Some(XxHash3_128::oneshot(page.get(..used)?) as u32)
    }

    /// Returns whether a page that has passed its check can have links.
    pub(super) fn has_links(self, page: &[u8]) -> bool {
        self.has_definitions || page.first() == Some(&BRANCH)
    }

    /// Returns the links in a page that has passed its check.
    pub(super) fn links(self, page: &[u8], regions: RegionSizes) -> Vec<PageLink> {
        let Some(keys) = key_count(page).filter(|_| self.has_links(page)) else { return Vec::new() };
        if page[0] == BRANCH {
            // The checksums of all children come first, and then their numbers.
            let numbers = 8 + (keys + 1) * CHECKSUM_BYTES;
            let link =
                |child| regions.link(page, numbers + child * PAGE_NUMBER_BYTES, 8 + child * CHECKSUM_BYTES, self);
            return (0..=keys).filter_map(link).collect();
        }

        let link = |position: usize| {
            let start = match position.checked_sub(1) {
                Some(previous) => self.value_end(page, keys, previous)?,
                None => self.leaf_keys_end(page, keys)?,
            };
            regions.root_of_table(page.get(start..self.value_end(page, keys, position)?)?)
        };
        (0..keys).filter_map(link).collect()
    }

    /// Returns where the keys of a page end. From `start` on, the page has the end of each key, unless their size is fixed, then
    /// `other_bytes`, and then the keys.
    fn keys_end(self, page: &[u8], keys: usize, start: usize, other_bytes: usize) -> Option<usize> {
        match self.key_bytes {
            Some(bytes) => Some(start + other_bytes + keys * bytes),
            None => u32_at(page, start + 4 * (keys - 1)),
        }
    }

    fn leaf_keys_end(self, leaf: &[u8], keys: usize) -> Option<usize> {
        let value_ends = if self.value_bytes.is_some() { 0 } else { 4 * keys };
        self.keys_end(leaf, keys, 4, value_ends)
    }

    /// Returns where a value of a leaf ends. The values follow the keys.
    fn value_end(self, leaf: &[u8], keys: usize, position: usize) -> Option<usize> {
        let key_ends = if self.key_bytes.is_some() { 0 } else { 4 * keys };
        match self.value_bytes {
            Some(bytes) => self.leaf_keys_end(leaf, keys)?.checked_add((position + 1) * bytes),
            None => u32_at(leaf, 4 + key_ends + 4 * position),
        }
    }
}

/// Returns the number of keys in a page. No page is empty.
fn key_count(page: &[u8]) -> Option<usize> {
    Some(usize::from(u16::from_le_bytes(*page.get(2..)?.first_chunk()?))).filter(|keys| *keys > 0)
}

fn u32_at(bytes: &[u8], at: usize) -> Option<usize> {
    Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?) as usize)
}

#[cfg(test)]
mod tests {
    use redb::{Database, ReadableDatabase, ReadableTableMetadata, TableDefinition};

    use super::*;

    const FIXED: TableDefinition<'_, u64, (u64, u8)> = TableDefinition::new("fixed");
    const FIXED_KEYS: TableDefinition<'_, (u16, u64), &[u8]> = TableDefinition::new("fixed keys");
    const FIXED_VALUES: TableDefinition<'_, &str, u32> = TableDefinition::new("fixed values");
    const VARIABLE: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("variable");

    /// Verifies the pages below a link, and returns how many of them belong to tables.
    fn count_pages(file: &[u8], regions: RegionSizes, link: PageLink) -> u64 {
        let page = &file[link.first_block * BLOCK_BYTES..][..BLOCK_BYTES << link.order];
        assert_eq!(link.layout.checksum(page), Some(link.checksum), "the page in block {}", link.first_block);
        let children = link.layout.links(page, regions).into_iter().map(|child| count_pages(file, regions, child));
        children.sum::<u64>() + u64::from(!link.layout.has_definitions)
    }

    /// If this fails after an update of redb, its format has changed.
    #[test]
    fn the_links_lead_to_every_page_that_redb_counts_and_have_its_checksum() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let database = Database::create(file.path()).unwrap();
        let write = database.begin_write().unwrap();
        for number in 0..1_000_u32 {
            let (name, bytes) = (format!("{number:0200}"), vec![7; if number % 300 == 0 { 20_000 } else { 20 }]);
            write.open_table(FIXED).unwrap().insert(u64::from(number), (1, 2)).unwrap();
            write.open_table(FIXED_KEYS).unwrap().insert((1, number.into()), &*bytes).unwrap();
            write.open_table(FIXED_VALUES).unwrap().insert(&*name, number).unwrap();
            write.open_table(VARIABLE).unwrap().insert(&*name, &*bytes).unwrap();
        }
        // The definitions need a branch too.
        for number in 0..100 {
            write.open_table(TableDefinition::<u8, u8>::new(&format!("empty {number}"))).unwrap();
        }
        write.commit().unwrap();
        let in_one_phase = std::fs::read(file.path()).unwrap();
        assert!(LastCommit::of(&in_one_phase, in_one_phase.len() as u64).is_none());

        let read = database.begin_read().unwrap();
        let tables = read.list_tables().unwrap().map(|table| read.open_untyped_table(table).unwrap().stats().unwrap());
        let counted: u64 = tables.map(|table| table.leaf_pages() + table.branch_pages()).sum();
        drop((read, database));

        let bytes = std::fs::read(file.path()).unwrap();
        let LastCommit { regions, roots } = LastCommit::of(&bytes, bytes.len() as u64).unwrap();
        assert_eq!(count_pages(&bytes, regions, roots[0]), counted);
        assert!(count_pages(&bytes, regions, roots[1]) > 0, "redb has its list of free pages in a table");
        assert!(LastCommit::of(&bytes, (bytes.len() - BLOCK_BYTES) as u64).is_none());
    }

    /// A region has 4 GiB, so no test writes a second one.
    #[test]
    fn a_page_number_has_an_order_a_region_and_a_position() {
        let regions = RegionSizes { header_blocks: 0, data_blocks: 1 << 20 };
        let bytes = [(3_u64 << 59 | 2 << 20 | 5).to_le_bytes(), [0; 8]].concat();
        let link = regions.link(&bytes, 0, PAGE_NUMBER_BYTES, DEFINITIONS).unwrap();
        assert_eq!((link.first_block, link.order), (1 + (2 << 20) + 5 * 8, 3));
    }
}
