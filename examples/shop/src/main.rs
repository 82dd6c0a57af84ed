//! The ticket shop. `src/program/mod.rs` lists its commands.

fn main() -> std::process::ExitCode {
    shop::program::main()
}
