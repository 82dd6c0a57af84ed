//! The ticket shop on three processes, with traffic, a page for customers and a console: `cargo run --release --example shop`.

fn main() -> std::process::ExitCode {
    shop::program::main()
}
