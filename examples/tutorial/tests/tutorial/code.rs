//! The Rust in the pages is part of the compiled programs.

use std::fs;

use crate::page::{Block, blocks, chapters, docs, files, package};

#[test]
fn each_chapter_shows_exactly_what_it_adds_to_the_program() {
    let mut earlier = String::new();
    for chapter in chapters() {
        let program = chapter.program.unwrap_or_else(|| earlier.clone());
        let mut known = lines(&earlier);
        for block in rust(&chapter.blocks) {
            assert!(is_excerpt(block, &program), "{}: {}.rs lacks this code", block.place, chapter.name);
            known.extend(lines(&block.text));
        }
        for line in lines(&program) {
            let position = known.iter().position(|known| *known == line);
            known.swap_remove(position.unwrap_or_else(|| panic!("the page of {}.rs lacks `{line}`", chapter.name)));
        }
        earlier = program;
    }
}

#[test]
fn the_recipes_are_excerpts_of_their_tests() {
    let tests = files(&package().join("tests/tutorial/recipes"));
    let tests: Vec<_> = tests.iter().map(|file| fs::read_to_string(file).unwrap()).collect();
    for block in rust(&blocks(&docs().join("recipes.md"))) {
        assert!(tests.iter().any(|test| is_excerpt(block, test)), "{}: no test has this code", block.place);
    }
}

fn rust(blocks: &[Block]) -> impl Iterator<Item = &Block> {
    blocks.iter().filter(|block| block.language == "rust")
}

fn is_excerpt(block: &Block, source: &str) -> bool {
    let excerpt = lines(&block.text);
    lines(source).windows(excerpt.len()).any(|window| window == excerpt)
}

/// Returns the lines that are not empty, without their indentation.
fn lines(code: &str) -> Vec<&str> {
    code.lines().map(str::trim).filter(|line| !line.is_empty()).collect()
}
