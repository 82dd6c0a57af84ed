//! Reads the modules of the crate that is being compiled. A module that is not in its usual file stays unknown.

use std::path::{Path, PathBuf};

use proc_macro2::Span;

use super::source::{File, Item};
use crate::editor;

/// Replaces the name of a method, because tokens that are parsed from a text have no positions.
const MARKER: &str = "__casty_marker";

/// The source of a crate.
pub(super) struct Crate {
    root: PathBuf,
    /// The file whose text has the [`MARKER`].
    marked: Option<File>,
}

/// A module of a [`Crate`].
pub(super) struct Module {
    /// The names after `crate::`.
    pub(super) path: Vec<String>,
    pub(super) items: Vec<Item>,
}

impl Crate {
    /// Returns the crate whose root file is an argument of the compiler.
    pub(super) fn current() -> Option<Self> {
        if !proc_macro::is_available() || editor::is_asking() {
            return None;
        }
        let mut files = std::env::args_os().map(PathBuf::from).filter(|it| it.extension().is_some_and(|it| it == "rs"));
        let root = files.next()?;
        files.next().is_none().then_some(Self { root, marked: None })
    }

    /// Returns the module with the `impl` block of a method. Returns `None` if that block is inside a function or a macro.
    pub(super) fn module_of(&mut self, method: Span) -> Option<Module> {
        let mut file = File::of(method)?;
        let line = method.unwrap().line();
        let column = method.unwrap().column();
        let start: usize = file.text.split_inclusive('\n').take(line.checked_sub(1)?).map(str::len).sum();
        let (offset, _) = file.text[start..].char_indices().nth(column.checked_sub(1)?)?;
        file.text.insert_str(start + offset, &format!("{MARKER} "));

        let mut path = Vec::new();
        if file.path != self.root {
            let relative = file.path.strip_prefix(self.root.parent()?).ok()?.with_extension("");
            path.extend(relative.iter().map(|name| name.to_string_lossy().into_owned()).filter(|name| name != "mod"));
        }
        self.marked = Some(file);
        let is_marked = |item: &Item| item.name_after("fn").as_deref() == Some(MARKER);
        let has_method = |item: &Item| item.implemented().is_some() && item.children().iter().any(is_marked);
        let modules = self.tree(self.module(&path)?, Item::has_body);
        modules.into_iter().find(|module| module.items.iter().any(has_method))
    }

    /// Returns the module at a path.
    pub(super) fn module(&self, path: &[String]) -> Option<Module> {
        let root = Module { path: Vec::new(), items: self.read(&self.root)? };
        path.iter().try_fold(root, |parent, name| self.child(&parent, name))
    }

    /// Returns all modules.
    pub(super) fn modules(&self) -> Vec<Module> {
        self.module(&[]).map(|root| self.tree(root, |_| true)).unwrap_or_default()
    }

    /// Returns a module, and those below it whose declarations are wanted.
    fn tree(&self, module: Module, is_wanted: fn(&Item) -> bool) -> Vec<Module> {
        let mut found = Vec::new();
        for name in module.items.iter().filter(|item| is_wanted(item)).filter_map(|item| item.name_after("mod")) {
            if let Some(child) = self.child(&module, &name) {
                found.extend(self.tree(child, is_wanted));
            }
        }
        found.push(module);
        found
    }

    fn child(&self, parent: &Module, name: &str) -> Option<Module> {
        let mut declarations = parent.items.iter().filter(|item| item.name_after("mod").as_deref() == Some(name));
        let declaration = declarations.next()?;
        // Conditions choose between several declarations.
        if declarations.next().is_some() || declaration.may_have_attribute("path") {
            return None;
        }
        let mut path = parent.path.clone();
        path.push(name.to_owned());
        if declaration.has_body() {
            return Some(Module { path, items: declaration.children() });
        }
        let folder = self.root.parent()?.join(path.join("/"));
        let items = self.read(&folder.with_extension("rs")).or_else(|| self.read(&folder.join("mod.rs")))?;
        Some(Module { path, items })
    }

    fn read(&self, path: &Path) -> Option<Vec<Item>> {
        match &self.marked {
            Some(file) if file.path == path => Some(Item::all(&file.text)),
            _ => Some(Item::all(&File::read(path.to_owned())?.text)),
        }
    }
}
