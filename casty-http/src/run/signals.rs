//! The signals of the process.

use std::io;

#[cfg(unix)]
use tokio::signal::unix::{Signal, SignalKind, signal};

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

/// Keeps a service running after SIGHUP, which operators and tools send to have files read again. A handler of the program still gets it.
#[cfg(unix)]
pub(super) fn survive_hangups() -> io::Result<()> {
    // In a terminal, the signal means that the window has closed. The process must end then, unless `nohup` has started it.
    if !super::systemd::is_listening() && std::fs::File::open("/dev/tty").is_ok() {
        return Ok(());
    }
    let mut hangups = signal(SignalKind::hangup())?;
    tokio::spawn(async move {
        while hangups.recv().await.is_some() {
            tracing::info!(
                target: "casty_http::run::signals",
                "the node ignores SIGHUP; it reads changed tokens and certificates by itself, and its settings only at a start"
            );
        }
    });
    Ok(())
}
