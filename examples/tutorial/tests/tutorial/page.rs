//! Reads the pages and their code blocks.

use std::fs;
use std::path::{Path, PathBuf};

/// A fenced block of a page.
pub struct Block {
    /// The file and the line, for messages.
    pub place: String,
    pub language: String,
    pub text: String,
}

/// A page of the tutorial.
pub struct Chapter {
    /// The name of the page, such as `03_map` for `03-map.md`.
    pub name: String,
    pub blocks: Vec<Block>,
    /// The program at the end of the chapter, if the chapter changes it.
    pub program: Option<String>,
}

pub fn package() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

pub fn docs() -> PathBuf {
    package().join("../../docs")
}

/// Returns the files of a folder, ordered by name.
pub fn files(folder: &Path) -> Vec<PathBuf> {
    let mut files: Vec<_> = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    files
}

pub fn chapters() -> Vec<Chapter> {
    let mut chapters = Vec::new();
    for page in files(&docs().join("tutorial")) {
        let name = page.file_stem().unwrap().to_string_lossy().replace('-', "_");
        if name.starts_with(char::is_numeric) {
            let program = fs::read_to_string(package().join(format!("{name}.rs"))).ok();
            chapters.push(Chapter { name, blocks: blocks(&page), program });
        }
    }
    assert!(!chapters.is_empty(), "docs/tutorial has no numbered pages");
    chapters
}

pub fn blocks(page: &Path) -> Vec<Block> {
    let text = fs::read_to_string(page).unwrap();
    let mut lines = text.lines().zip(1..);
    let mut blocks = Vec::new();
    while let Some((line, number)) = lines.next() {
        if let Some(language) = line.strip_prefix("```") {
            let content: Vec<_> = lines.by_ref().map(|(line, _)| line).take_while(|line| *line != "```").collect();
            let place = format!("{}:{number}", page.file_name().unwrap().display());
            assert!(["rust", "sh", "console", "mermaid"].contains(&language), "{place}: no test checks this block");
            blocks.push(Block { place, language: language.to_owned(), text: content.join("\n") });
        }
    }
    blocks
}
