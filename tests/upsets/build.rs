//! Copies the examples that have flows, without their `main` and their tests, and gives each flow a deadline of an hour.

use std::path::{Path, PathBuf};
use std::{env, fs, io};

/// The name of each copy, and its source in `examples`.
const EXAMPLES: &[(&str, &str)] = &[
    ("travel.rs", "09_flow.rs"),
    ("readme.rs", "readme/transfer.rs"),
    ("tutorial.rs", "tutorial/05_flow.rs"),
    ("fan_out.rs", "tutorial/tests/tutorial/recipes/fan_out.rs"),
    ("result.rs", "tutorial/tests/tutorial/recipes/result.rs"),
    ("chat/model.rs", "chat/src/model.rs"),
    ("chat/room.rs", "chat/src/room.rs"),
    ("shop/lib.rs", "shop/src/lib.rs"),
    ("shop/customer.rs", "shop/src/customer.rs"),
    ("shop/email.rs", "shop/src/email.rs"),
    ("shop/order.rs", "shop/src/order.rs"),
    ("shop/provider.rs", "shop/src/provider.rs"),
    ("shop/show.rs", "shop/src/show.rs"),
    ("shop/theatre.rs", "shop/src/theatre.rs"),
];

/// The name of each copy, its page, and a text that only its block of code has.
const BLOCKS: &[(&str, &str, &str)] = &[
    ("overview", "casty/src/docs/overview.md", "async fn checkout("),
    ("unique_names", "casty/src/docs/data.md", "async fn take_name("),
    ("saga", "casty/src/docs/flows.md", "async fn transfer("),
    ("signal", "casty/src/docs/flows.md", "async fn collect("),
    ("retry", "casty/src/docs/flows.md", "async fn reserve("),
    ("business_key", "casty/src/docs/flows.md", "async fn pay("),
    ("cancelling", "casty/src/docs/flows.md", "async fn pay_tomorrow("),
    ("interrupting", "casty/src/docs/flows.md", "async fn answer("),
    ("children", "casty/src/docs/flows.md", "async fn call_off("),
    ("added", "casty/src/docs/flows.md", "flow.added("),
    ("versions", "casty/src/docs/flows.md", "async fn checkout_v1("),
    ("live", "casty/src/docs/live.md", "async fn answer("),
    ("http", "docs/http.md", "async fn ship("),
];

/// The long waits in those blocks. The copies wait only for a few commits.
const WAITS: &[&str] = &["from_secs(86_400)", "from_secs(7 * 86_400)", "from_secs(after_seconds.into())"];

fn main() -> io::Result<()> {
    // `coverage.rs` compares this with the repository.
    let mut originals = String::new();

    for (name, source) in EXAMPLES {
        let mut code = items_of(&read(&format!("examples/{source}"))?);
        originals.push_str(&code);
        if let Some((package, _)) = name.split_once('/') {
            // The package becomes a module.
            code = code.replace("crate::", &format!("crate::{package}::"));
        }
        write(name, &with_deadlines(&code))?;
    }

    for (name, page, text) in BLOCKS {
        let mut code = items_of(&block_with(page, text)?);
        originals.push_str(&code);
        for wait in WAITS {
            code = code.replace(wait, "from_millis(40)");
        }
        // With a rate, a paused run would stay in the queue, where it has no deadline.
        let code = with_deadlines(&code.replace(", rate = \"100/s\"", ""));
        write(&format!("{name}.rs"), &with_prefix(&code, name))?;

        if *name == "unique_names" {
            // The trials have to find this mistake.
            write("mistaken_names.rs", &with_prefix(&code.replace("flow.bind(", "flow.with("), "mistaken"))?;
        }
    }
    write("originals.txt", &originals)
}

fn read(path: &str) -> io::Result<String> {
    println!("cargo::rerun-if-changed=../../{path}");
    fs::read_to_string(Path::new("../..").join(path))
}

fn write(name: &str, code: &str) -> io::Result<()> {
    let path = PathBuf::from(env::var_os("OUT_DIR").ok_or(io::ErrorKind::NotFound)?).join(name);
    fs::create_dir_all(path.parent().ok_or(io::ErrorKind::NotFound)?)?;
    fs::write(path, code)
}

/// Returns the items of a file up to its `main` or its first test, as `include!` takes them.
fn items_of(source: &str) -> String {
    let left_out = ["//!", "#![", "pub mod program;", "use crate::client::"];
    let mut code = String::new();
    for line in source.lines().take_while(|line| !line.starts_with("#[tokio::")) {
        if !left_out.iter().any(|start| line.starts_with(start)) {
            code.extend([line, "\n"]);
        }
    }
    code
}

/// Returns a block of code with its hidden lines.
fn block_with(page: &str, text: &str) -> io::Result<String> {
    let source = read(page)?;
    let Some(block) = source.split("\n```").skip(1).step_by(2).find(|block| block.contains(text)) else {
        return Err(io::Error::other(format!("no block of {page} has `{text}`; correct `BLOCKS`")));
    };

    let mut code = String::new();
    for line in block.lines().skip(1) {
        code.extend([line.strip_prefix("# ").unwrap_or(line), "\n"]);
    }
    Ok(code)
}

/// Renames the actors, because several blocks use the same names.
fn with_prefix(code: &str, prefix: &str) -> String {
    let code = code.replace("#[actor(\"", &format!("#[actor(\"{prefix}-"));
    code.replace(" name = \"", &format!(" name = \"{prefix}-"))
}

fn with_deadlines(code: &str) -> String {
    if code.contains("deadline = ") {
        // The flow has its own.
        return code.to_owned();
    }
    code.replace("#[flow(", "#[flow(deadline = \"1h\", ").replace("#[flow]", "#[flow(deadline = \"1h\")]")
}
