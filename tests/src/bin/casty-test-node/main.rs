//! The node program that the process harness starts.

mod meter;

#[cfg(target_os = "linux")]
fn main() -> std::process::ExitCode {
    casty_tests::processes::node::main(std::env::args_os(), |node| {
        Box::pin(async move { Ok(node.entities::<meter::Meter>("meter").start().await.map(drop)?) })
    })
}

#[cfg(not(target_os = "linux"))]
fn main() -> Result<(), &'static str> {
    Err("this program needs Linux")
}
