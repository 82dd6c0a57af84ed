//! Remembers what each block of a file must contain, and which blocks the scrub has still to check. This does no I/O.
//!
//! The blocks that this process has written have a hash of their bytes. All other pages belong to the commit with which the file was
//! opened, and have a checksum in their parent. redb reaches a page only through its parent, so that checksum is known in time.

use std::ops::Range;

use super::redb_format::{BLOCK_BYTES, HEADER_BYTES, LastCommit, PageLink, RegionSizes, TreeLayout};
use crate::base::stable_hash;

/// How many blocks one search for due pages looks at. Reads and writes wait meanwhile.
const SEARCHED_BLOCKS: usize = 16 << 10;

#[derive(Default)]
pub(super) struct KnownPages {
    blocks: Vec<BlockState>,
    /// Whether the present scrub has still to check the page that starts in each block.
    is_due: Vec<bool>,
    /// The block at which the scrub continues.
    next_due: usize,
    /// Whether a page has become due after the scrub had passed it.
    has_due_behind: bool,
    regions: RegionSizes,
    /// The layouts of all trees. There are about as many as tables.
    layouts: Vec<TreeLayout>,
    /// The fewest blocks to which this process has set the file. No earlier page survives beyond them.
    shortest: Option<usize>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum BlockState {
    /// The block is as it was when the file was opened, and no known page starts in it.
    #[default]
    Untouched,
    /// An earlier page starts in this block. It is gone if any of its other blocks was touched.
    Linked {
        checksum: u32,
        order: u8,
        layout: u8,
        are_links_known: bool,
    },
    Hashed(u32),
    /// A write has failed, so the block may contain anything.
    Undefined,
}

/// The expected content of a page. A page of hashed blocks is checked block by block.
#[derive(Clone, Copy)]
pub(super) enum ExpectedPage {
    Linked { link: PageLink, are_links_known: bool },
    Hashed { block: usize, hash: u32 },
}

impl ExpectedPage {
    pub(super) fn blocks(&self) -> Range<usize> {
        match *self {
            Self::Linked { link, .. } => link.first_block..link.first_block + (1 << link.order),
            Self::Hashed { block, .. } => block..block + 1,
        }
    }

    pub(super) fn matches(&self, bytes: &[u8]) -> bool {
        match *self {
            Self::Linked { link, .. } => link.layout.checksum(bytes) == Some(link.checksum),
            Self::Hashed { block, hash } => hash_block(block, bytes) == hash,
        }
    }
}

/// Returns the hash of the bytes of a block.
pub(super) fn hash_block(block: usize, bytes: &[u8]) -> u32 {
    let used = if block == 0 { HEADER_BYTES.min(bytes.len()) } else { bytes.len() };
    stable_hash(&bytes[..used]) as u32
}

impl KnownPages {
    /// Learns the roots of the commit with which the file is opened.
    pub(super) fn add_roots(&mut self, commit: &LastCommit) {
        self.regions = commit.regions;
        commit.roots.iter().for_each(|root| self.add_link(*root));
    }

    /// Learns the children of a page that has passed its check.
    pub(super) fn add_children(&mut self, parent: PageLink, page: &[u8]) {
        for child in parent.layout.links(page, self.regions) {
            self.add_link(child);
        }
        if let Some(BlockState::Linked { are_links_known, .. }) = self.blocks.get_mut(parent.first_block) {
            *are_links_known = true;
        }
    }

    fn add_link(&mut self, link: PageLink) {
        // The scrub also reads parents that are free by now, and the places of their children may have been used again.
        if !self.is_untouched(link.first_block..link.first_block + (1 << link.order)) {
            return;
        }
        let known = self.layouts.iter().position(|layout| *layout == link.layout);
        let Ok(layout) = u8::try_from(known.unwrap_or(self.layouts.len())) else { return };
        if known.is_none() {
            self.layouts.push(link.layout);
        }

        let PageLink { first_block, order, checksum, .. } = link;
        self.set(first_block, BlockState::Linked { checksum, order, layout, are_links_known: false });
        self.is_due[first_block] = true;
        self.has_due_behind |= first_block < self.next_due;
    }

    fn is_untouched(&self, blocks: Range<usize>) -> bool {
        self.shortest.is_none_or(|shortest| blocks.end <= shortest)
            && blocks.map_while(|block| self.blocks.get(block)).all(|state| *state == BlockState::Untouched)
    }

    /// Records the hash of a block, or `None` if its write has failed.
    pub(super) fn set_hash(&mut self, block: usize, hash: Option<u32>) {
        self.set(block, hash.map_or(BlockState::Undefined, BlockState::Hashed));
    }

    fn set(&mut self, block: usize, state: BlockState) {
        if block >= self.blocks.len() {
            self.blocks.resize(block + 1, BlockState::Untouched);
            self.is_due.resize(block + 1, false);
        }
        self.blocks[block] = state;
    }

    /// Forgets all pages beyond this length.
    pub(super) fn truncate(&mut self, bytes: u64) {
        let blocks = (bytes / BLOCK_BYTES as u64) as usize;
        self.blocks.truncate(blocks);
        self.is_due.truncate(blocks);
        self.shortest = Some(self.shortest.map_or(blocks, |shortest| shortest.min(blocks)));
    }

    /// Returns the page that starts in a block, if it is known.
    pub(super) fn page_at(&self, block: usize) -> Option<ExpectedPage> {
        match *self.blocks.get(block)? {
            BlockState::Untouched | BlockState::Undefined => None,
            BlockState::Hashed(hash) => Some(ExpectedPage::Hashed { block, hash }),
            BlockState::Linked { checksum, order, layout, are_links_known } => {
                let link = PageLink { first_block: block, order, checksum, layout: self.layouts[usize::from(layout)] };
                let is_whole = self.is_untouched(block + 1..block + (1 << order));
                is_whole.then_some(ExpectedPage::Linked { link, are_links_known })
            }
        }
    }

    /// Makes all pages due.
    pub(super) fn start_scrub(&mut self) {
        self.is_due.fill(true);
        self.next_due = 0;
        self.has_due_behind = false;
    }

    /// Takes due pages that follow each other in the file, until they have `bytes_min`. There may be none although others are still due.
    /// Returns `None` if the scrub has taken all.
    pub(super) fn take_due(&mut self, bytes_min: usize) -> Option<Vec<ExpectedPage>> {
        if self.next_due >= self.blocks.len() {
            // A child can come before its parent, so the scrub needs up to one pass for each level of a tree.
            if !std::mem::take(&mut self.has_due_behind) {
                return None;
            }
            self.next_due = 0;
        }

        let (mut pages, mut bytes) = (Vec::new(), 0);
        let end = self.blocks.len().min(self.next_due + SEARCHED_BLOCKS);
        while self.next_due < end && bytes < bytes_min {
            let is_due = std::mem::take(&mut self.is_due[self.next_due]);
            match is_due.then(|| self.page_at(self.next_due)).flatten() {
                Some(page) => {
                    self.next_due = page.blocks().end;
                    bytes += page.blocks().len() * BLOCK_BYTES;
                    pages.push(page);
                }
                None if pages.is_empty() => self.next_due += 1,
                None => break,
            }
        }
        Some(pages)
    }
}
