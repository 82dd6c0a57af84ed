//! The surroundings of the process: signals, systemd, and the terminal.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{self, IsTerminal, Write};

use casty::text::line;
#[cfg(unix)]
use tokio::signal::unix::{Signal, SignalKind, signal};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;

/// The signals that stop the process. None is lost after [`listen`](Self::listen).
pub(super) struct Signals {
    #[cfg(unix)]
    of: (Signal, Signal),
    #[cfg(windows)]
    of: (tokio::signal::windows::CtrlC, tokio::signal::windows::CtrlShutdown),
}

impl Signals {
    pub(super) fn listen() -> io::Result<Self> {
        #[cfg(unix)]
        let of = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
        #[cfg(windows)]
        let of = (tokio::signal::windows::ctrl_c()?, tokio::signal::windows::ctrl_shutdown()?);
        Ok(Self { of })
    }

    pub(super) async fn next(&mut self) {
        tokio::select! {
            _ = self.of.0.recv() => {}
            _ = self.of.1.recv() => {}
        }
    }
}

/// Tells systemd that the service is ready, or else that it stops. Without systemd, this does nothing.
#[cfg_attr(not(unix), expect(unused_variables, reason = "there is no systemd"))]
pub(super) fn notify_systemd(is_ready: bool) {
    #[cfg(unix)]
    if let Err(error) =
        sd_notify::notify(&[if is_ready { sd_notify::NotifyState::Ready } else { sd_notify::NotifyState::Stopping }])
    {
        tracing::warn!(error = %line(&error), "cannot notify systemd");
    }
}

/// Writes the log to stderr, unless the program has a subscriber.
pub(super) fn install_log() {
    let filter = EnvFilter::builder().with_default_directive(LevelFilter::INFO.into()).from_env_lossy();
    let has_colour = io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
    drop(tracing_subscriber::fmt().with_env_filter(filter).with_writer(io::stderr).with_ansi(has_colour).try_init());
}

/// Keeps the message of a panic on one line. It may have a caller's text, which could otherwise forge lines of the log.
pub(super) fn escape_panics() {
    let earlier = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let Some(text) = panic.payload_as_str().filter(|text| text.contains(char::is_control)) else {
            return earlier(panic);
        };
        let place = panic.location().map(ToString::to_string).unwrap_or_default();
        say(format_args!("panicked at {place}: {}", line(&text)));
        let backtrace = Backtrace::capture();
        if backtrace.status() == BacktraceStatus::Captured {
            say(format_args!("{backtrace}"));
        }
    }));
}

/// Prints a line for the operator. Unlike `eprintln!`, it does not panic if stderr is closed.
pub(super) fn say(text: std::fmt::Arguments<'_>) {
    drop(writeln!(io::stderr(), "{text}"));
}
