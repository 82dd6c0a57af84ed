//! Tests what an operator uses: settings, and the commands of the program `casty`.

#![cfg(test)]

mod addresses;
mod archive;
mod bucket;
mod certs;
mod commands;
mod contract;
mod data;
mod fixtures;
mod help;
mod keys;
mod mirror;
mod mock;
mod names;
#[path = "../../src/open_files.rs"]
mod open_files;
mod pipes;
mod put_back;
mod recover;
mod routes;
mod runs;
mod s3;
mod s3_troubles;
mod sections;
mod sim;
mod spellings;
mod times;

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use casty::config::{Settings, SettingsError};
use tempfile::TempDir;

/// A temporary folder with the files of one test.
struct Folder(TempDir);

impl Folder {
    fn new() -> Self {
        Self(TempDir::new().unwrap())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) -> PathBuf {
        fs::write(self.path(name), content).unwrap();
        self.path(name)
    }

    /// Returns the program `casty`, which runs in this folder and sees no variables.
    fn casty(&self) -> Command {
        let mut program = Command::new(env!("CARGO_BIN_EXE_casty-test-command"));
        program.current_dir(self.0.path()).env_clear();
        program
    }

    /// Creates `ca.pem`, and `localhost.pem` with `localhost.key`.
    fn create_certificates(&self) {
        let output = self.casty().args(["certs", "--out", ".", "--host", "localhost,127.0.0.1"]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    /// Loads a file in which `FOLDER` stands for this folder.
    fn load(&self, file: &str, variables: &[(&str, &str)]) -> Settings {
        let file = self.write("casty.toml", file.replace("FOLDER", self.0.path().to_str().unwrap()));
        Settings::load_from(Some(&file), variables.iter().copied()).unwrap()
    }
}

fn load(file: &str, variables: &[(&str, &str)]) -> Settings {
    Folder::new().load(file, variables)
}

/// Returns the lines of an error, without the folder of the file.
fn errors<T: std::fmt::Debug>(result: Result<T, SettingsError>) -> Vec<String> {
    let error = result.unwrap_err();
    assert_eq!(format!("{error:?}"), error.messages().join("\n"));
    without_folder(error.messages())
}

fn without_folder(lines: Vec<String>) -> Vec<String> {
    lines.iter().map(|line| line[line.find("casty.toml:").unwrap_or(0)..].to_owned()).collect()
}
