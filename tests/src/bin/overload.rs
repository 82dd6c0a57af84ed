//! Asks three nodes for ten times what they can do, and checks what users notice of it.

#[cfg(target_os = "linux")]
fn main() -> std::process::ExitCode {
    casty_tests::overload::main()
}

#[cfg(not(target_os = "linux"))]
fn main() -> Result<(), &'static str> {
    Err("this program needs Linux")
}
