//! Injects random faults into a cluster of real processes under load.

#[cfg(target_os = "linux")]
fn main() -> std::process::ExitCode {
    casty_tests::chaos::main(std::env::args_os())
}

#[cfg(not(target_os = "linux"))]
fn main() -> Result<(), &'static str> {
    Err("this program needs Linux")
}
