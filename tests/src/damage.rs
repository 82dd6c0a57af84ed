//! Damages the data directory of a stopped node, as a bad disk or a reverted machine would.

use std::fs;
use std::path::Path;

const PAGE_BYTES: usize = 4_096;

/// The first byte of a page with rows.
const LEAF: u8 = 1;

/// Returns where a page with rows has this key.
fn find_in_leaf(page: &[u8], key: &[u8]) -> Option<usize> {
    page.windows(key.len()).position(|bytes| bytes == key).filter(|_| page[0] == LEAF)
}

/// Changes each page of rows that has this key. Some of them may be free pages.
fn change_pages(folder: &Path, key: &[u8], change: impl Fn(&mut [u8], usize)) {
    let file = folder.join("casty.redb");
    let before = fs::read(&file).expect("the file of a node");
    let mut bytes = before.clone();
    for page in bytes.chunks_mut(PAGE_BYTES) {
        if let Some(at) = find_in_leaf(page, key) {
            change(page, at);
        }
    }
    assert!(bytes != before, "no page with this key has changed");
    fs::write(file, bytes).expect("the file is written");
}

/// Flips a bit in the row with this key.
pub fn flip_bit_in_rows(folder: &Path, key: &[u8]) {
    change_pages(folder, key, |page, at| page[at + key.len() - 1] ^= 1);
}

/// Replaces the page with this key by its version in an earlier copy of the file. All its rows have valid checksums.
pub fn put_back_page(folder: &Path, earlier: &[u8], key: &[u8]) {
    let stale = earlier.chunks(PAGE_BYTES).find(|page| find_in_leaf(page, key).is_some()).expect("an earlier page");
    change_pages(folder, key, |page, _| page.copy_from_slice(stale));
}

/// Replaces the files of a directory with those of another one.
pub fn copy_folder(from: &Path, to: &Path) {
    for entry in fs::read_dir(to).expect("a directory") {
        fs::remove_file(entry.expect("a file").path()).expect("the file is removed");
    }
    for entry in fs::read_dir(from).expect("a directory") {
        let entry = entry.expect("a file");
        fs::copy(entry.path(), to.join(entry.file_name())).expect("the file is copied");
    }
}
