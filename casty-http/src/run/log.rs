//! The output of the process on stderr, which is a terminal, a file, or the journal of systemd.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{self, IsTerminal, Write};
use std::sync::LazyLock;

use casty::text::line;
use tracing::{Level, Metadata};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::MakeWriter;

static STDERR_IS_JOURNAL: LazyLock<bool> = LazyLock::new(|| {
    // A child process inherits the variable even if its output is redirected. So the variable names the stream.
    #[cfg(unix)]
    if let Ok(journal) = std::env::var("JOURNAL_STREAM")
        && let Ok(stderr) = rustix::fs::fstat(io::stderr())
    {
        return journal == format!("{}:{}", stderr.st_dev, stderr.st_ino);
    }
    false
});

/// Writes the log to stderr, unless the program has a subscriber.
pub(super) fn install_log() {
    let filter = EnvFilter::builder().with_default_directive(LevelFilter::INFO.into()).from_env_lossy();
    let has_colour = io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
    let writer = Stderr(Level::INFO);
    drop(tracing_subscriber::fmt().with_env_filter(filter).with_writer(writer).with_ansi(has_colour).try_init());
}

/// Keeps the message of a panic on one line. It may have a caller's text, which could otherwise forge lines of the log.
pub(super) fn escape_panics() {
    let earlier = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let text = panic.payload_as_str().unwrap_or("no message");
        let is_plain = !text.contains(char::is_control);
        // The lines of the earlier hook have no priority, so a search of the journal for errors would miss the panic.
        if !is_plain || *STDERR_IS_JOURNAL {
            let place = panic.location().map(ToString::to_string).unwrap_or_default();
            say(Level::ERROR, format_args!("panicked at {place}: {}", line(&text)));
        }
        if is_plain {
            return earlier(panic);
        }
        let backtrace = Backtrace::capture();
        if backtrace.status() == BacktraceStatus::Captured {
            say(Level::ERROR, format_args!("{backtrace}"));
        }
    }));
}

/// Prints a line for the operator, whatever the filter of the log is. Unlike `eprintln!`, it does not panic if stderr is closed.
pub(super) fn say(level: Level, text: std::fmt::Arguments<'_>) {
    drop(Stderr(level).write_all(format!("{text}\n").as_bytes()));
}

/// A writer for the output of one level. Each write must consist of whole lines.
#[derive(Clone, Copy)]
struct Stderr(Level);

impl MakeWriter<'_> for Stderr {
    type Writer = Self;

    fn make_writer(&self) -> Self {
        *self
    }

    fn make_writer_for(&self, event: &Metadata<'_>) -> Self {
        Self(*event.level())
    }
}

impl Write for Stderr {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        if *STDERR_IS_JOURNAL {
            io::stderr().write_all(&with_priority(self.0, lines))?;
        } else {
            io::stderr().write_all(lines)?;
        }
        Ok(lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}

/// Begins each line with the prefix of `sd-daemon(3)`, which the journal turns into the priority of the line.
fn with_priority(level: Level, lines: &[u8]) -> Vec<u8> {
    let prefix = match level {
        Level::ERROR => b"<3>",
        Level::WARN => b"<4>",
        Level::INFO => b"<6>",
        _ => b"<7>",
    };
    let mut prefixed = Vec::with_capacity(prefix.len() + lines.len());
    for text in lines.split_inclusive(|byte| *byte == b'\n') {
        prefixed.extend_from_slice(prefix);
        prefixed.extend_from_slice(text);
    }
    prefixed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_line_of_an_event_has_its_priority() {
        assert_eq!(with_priority(Level::WARN, b"first\n<0>second\n"), b"<4>first\n<4><0>second\n");
        assert_eq!(with_priority(Level::TRACE, b"first\n"), b"<7>first\n");
    }
}
