//! Measures what each kind of work costs in stores of several sizes, and fails if a cost grows faster than its data.
//!
//! The cluster has one node with the default settings, because each replica does the same work on its disk.

mod program;
mod usage;
mod work;

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Command, Stdio};
use std::{env, fs};

use casty::prelude::BoxError;

pub use self::work::{fill, measure};
use crate::store::folder;

/// The argument of the process that fills the store, and ends without a shutdown.
pub const FILL: &str = "fill-size";

/// The argument of the process that starts after it.
pub const MEASURE: &str = "measure-size";

/// The default sizes, in megabytes of data.
pub const SIZES: [&str; 3] = ["100", "1000", "10000"];

/// The figures of one store by their names, in the order of their measurement.
type Figures = Vec<(String, f64)>;

/// A figure may be this many times that of the smallest store.
const FACTORS_MAX: [(&str, f64); 4] = [
    ("a write of 4 KiB to 64 entities: KB written", 1.15),
    ("the check for damage: MB read for each MB of the file", 1.5),
    ("a backup: MB read for each MB of data", 1.5),
    ("a new replica: MB read for each MB of data", 1.5),
];

/// A figure may have this value. The cache has all of a small store, so the reads of single calls cannot be compared with it.
const VALUES_MAX: [(&str, f64); 6] = [
    ("a start after a kill: MB read", 300.0),
    ("a read of a stored entity: KB read", 32.0),
    ("a write to a stored entity: KB written", 64.0),
    ("a lookup: KB read in each group", 32.0),
    ("a backup: MB read for each MB of data", 4.0),
    ("a new replica: MB read for each MB of data", 4.0),
];

/// Prints a column for each size in megabytes. Fails if a goal is missed.
pub fn report(sizes: &[&str]) -> Result<(), BoxError> {
    let mut columns = Vec::new();
    for megabytes in sizes {
        let folder = folder();
        let figures = figures_of(megabytes, &folder);
        // A store that a failure left behind would fill the disk.
        fs::remove_dir_all(&folder)?;
        columns.push(figures?);
    }

    println!("| Megabytes of data | {} |", sizes.join(" | "));
    println!("| --- |{}", " ---: |".repeat(sizes.len()));
    for (row, (name, _)) in columns[0].iter().enumerate() {
        let cells: Vec<_> = columns.iter().map(|figures| rounded(figures[row].1)).collect();
        println!("| {name} | {} |", cells.join(" | "));
    }
    columns.iter().try_for_each(|figures| check(figures, &columns[0]))
}

fn figures_of(megabytes: &str, folder: &Path) -> Result<Figures, BoxError> {
    let mut figures = Figures::new();
    for step in [FILL, MEASURE] {
        let mut command = Command::new(env::current_exe()?);
        let ran = command.args([step, megabytes]).arg(folder).stderr(Stdio::inherit()).output()?;
        if !ran.status.success() {
            return Err(format!("`{step} {megabytes}` has failed").into());
        }
        for line in String::from_utf8(ran.stdout)?.lines() {
            let (name, value) = line.split_once('\t').ok_or("a line has no figure")?;
            figures.push((name.to_owned(), value.parse()?));
        }
    }
    Ok(figures)
}

fn check(figures: &Figures, smallest: &Figures) -> Result<(), BoxError> {
    let figures: BTreeMap<_, _> = figures.iter().cloned().collect();
    let smallest: BTreeMap<_, _> = smallest.iter().cloned().collect();
    let relative = FACTORS_MAX.map(|(name, factor)| (name, factor * smallest[name]));
    for (name, limit) in relative.into_iter().chain(VALUES_MAX) {
        if figures[name] > limit {
            return Err(format!("`{name}` is {}, and the goal is {}", rounded(figures[name]), rounded(limit)).into());
        }
    }
    Ok(())
}

fn rounded(value: f64) -> String {
    match value {
        _ if value >= 100.0 || value.fract() == 0.0 => format!("{value:.0}"),
        _ if value >= 10.0 => format!("{value:.1}"),
        _ => format!("{value:.2}"),
    }
}
