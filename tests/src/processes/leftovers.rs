//! Cleans up after runs whose harness process was killed.

use std::fs;
use std::path::Path;

use casty_launcher::{Signal, send_signal};
use rustix::mount::{UnmountFlags, unmount};

use super::Run;
use super::command::run;

/// Removes everything that belongs to runs whose harness process has ended: processes in their namespaces, namespaces,
/// devices, mounts and folders.
///
/// Ignores errors: another harness may clean up at the same time, or this process may lack the permissions.
pub fn sweep() {
    for namespace in names("ip", &["netns", "list"], |line| line.split_whitespace().next()) {
        for pid in run("ip", &["netns", "pids", &namespace], "").unwrap_or_default().lines() {
            kill(pid);
        }
        let _ = run("ip", &["netns", "delete", &namespace], "");
    }
    for device in names("ip", &["-brief", "link", "show"], |line| line.split([' ', '@']).next()) {
        let _ = run("ip", &["link", "delete", &device], "");
    }
    for mount in mounts() {
        let _ = unmount(&mount, UnmountFlags::DETACH);
    }
    for folder in fs::read_dir(std::env::temp_dir()).into_iter().flatten().flatten() {
        if folder.file_name().to_str().is_some_and(is_leftover) {
            let _ = fs::remove_dir_all(folder.path());
        }
    }
}

fn is_leftover(name: &str) -> bool {
    Run::of(name).is_some_and(|run| run.is_over())
}

/// Runs a program, extracts a name from each line of its output, and returns the names that belong to ended runs.
fn names(program: &str, args: &[&str], name: impl Fn(&str) -> Option<&str>) -> Vec<String> {
    let output = run(program, args, "").unwrap_or_default();
    output.lines().filter_map(name).filter(|name| is_leftover(name)).map(str::to_owned).collect()
}

/// Returns the mounts below the folders of ended runs.
fn mounts() -> Vec<String> {
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let points = mounts.lines().filter_map(|line| line.split(' ').nth(1));
    let is_below_leftover =
        |point: &&str| Path::new(point).components().any(|part| part.as_os_str().to_str().is_some_and(is_leftover));
    points.filter(is_below_leftover).map(str::to_owned).collect()
}

fn kill(pid: &str) {
    if let Ok(pid) = pid.trim().parse() {
        let _ = send_signal(pid, Signal::KILL);
    }
}
