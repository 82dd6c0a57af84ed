//! Mistakes in the settings, and where they are.

use std::fmt::{self, Display};
use std::path::Path;
use std::sync::Arc;

use crate::base::{debug_as_display, label, line};

/// The origin of a value.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    File {
        path: Arc<Path>,
        line: usize,
    },
    Variable(String),
    /// The value is missing, or the program has set it.
    Program,
}

impl Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File { path, line: number } => write!(f, "{}:{number}", line(&path.display())),
            Self::Variable(name) => label(name).fmt(f),
            Self::Program => Ok(()),
        }
    }
}

/// One error or warning.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Problem {
    pub(super) source: Source,
    pub(super) text: String,
}

impl Problem {
    /// Describes the value of `key`. The name of a variable already says which key it sets.
    pub(super) fn of_key(source: Source, key: &str, text: impl Display) -> Self {
        match source {
            Source::Variable(_) => Self { source, text: text.to_string() },
            _ => Self { source, text: format!("`{}`: {text}", label(&key)) },
        }
    }
}

impl Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.source {
            Source::Program => line(&self.text).fmt(f),
            _ => write!(f, "{}: {}", self.source, line(&self.text)),
        }
    }
}

/// All mistakes that were found in the settings. `Display` and `Debug` both show one line for each.
///
/// ```text
/// casty.toml:4: unknown key `seed`; did you mean `seeds`?
/// CASTY_REMOVE_AFTER: cannot read `600` as a duration; add a unit, such as `600s`
/// ```
#[derive(Clone, PartialEq, Eq)]
pub struct SettingsError(Vec<Problem>);

impl SettingsError {
    pub(super) fn new(mut problems: Vec<Problem>) -> Self {
        problems.sort_by(|one, other| one.source.cmp(&other.source));
        problems.dedup();
        Self(problems)
    }

    /// Returns the values of two results, so that one start of a program can report the mistakes in all its sections.
    ///
    /// # Errors
    ///
    /// Lists the mistakes of both results.
    pub fn join<A, B>(first: Result<A, Self>, second: Result<B, Self>) -> Result<(A, B), Self> {
        match (first, second) {
            (Ok(first), Ok(second)) => Ok((first, second)),
            (Err(first), Err(second)) => Err(Self::new([first.0, second.0].concat())),
            (Err(error), _) | (_, Err(error)) => Err(error),
        }
    }

    /// Returns one line for each mistake.
    pub fn messages(&self) -> Vec<String> {
        self.0.iter().map(Problem::to_string).collect()
    }
}

impl Display for SettingsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.messages().join("\n"))
    }
}

debug_as_display!(SettingsError);

impl std::error::Error for SettingsError {}
