//! The messages to systemd: the phase of the service, and the heartbeats for its watchdog. Without systemd, nothing is sent.

use std::time::Duration;

use casty::BoxError;
use casty::cluster::Node;
use casty::text::line;

/// How often a node that is not ready looks up what it waits for. Each time, it asks the other nodes.
const WAITING_PERIOD: Duration = Duration::from_secs(2);

/// A phase of the process, which `systemctl status` shows.
#[derive(Clone, Copy, Debug)]
pub(super) enum Phase<'a> {
    Opening,
    WaitingFor(&'a str),
    SettingUp,
    Ready,
    Leaving,
    Left,
    Stopping,
    Failed(&'a str),
}

impl Phase<'_> {
    /// Returns the assignments of `sd_notify(3)`. Texts stay on one line, because a second line would be another assignment.
    fn message(self) -> String {
        match self {
            Self::Opening => "STATUS=Opening the data of the node".to_owned(),
            Self::WaitingFor(missing) => format!("STATUS=Waiting for {}", line(&missing)),
            Self::SettingUp => "STATUS=Running the setup of the program".to_owned(),
            Self::Ready => "READY=1\nSTATUS=Started; `casty status` shows the health of the cluster".to_owned(),
            Self::Leaving => "STATUS=Leaving the cluster".to_owned(),
            Self::Left => "STATUS=Has left the cluster; stop and disable this unit".to_owned(),
            Self::Stopping => "STOPPING=1\nSTATUS=Shutting down".to_owned(),
            Self::Failed(error) => format!("STATUS=Failed: {}", line(&error)),
        }
    }
}

/// Returns whether systemd takes messages from this process.
pub(super) fn is_listening() -> bool {
    std::env::var_os("NOTIFY_SOCKET").is_some()
}

/// Tells systemd that a phase has begun.
pub(super) fn announce(phase: Phase<'_>) {
    send(&phase.message());
}

/// Waits until the node is ready, and tells systemd meanwhile what is missing.
pub(super) async fn wait_until_ready(node: &Node) -> Result<(), BoxError> {
    let explain = async {
        let monitor = node.monitor();
        let mut announced = String::new();
        loop {
            tokio::time::sleep(WAITING_PERIOD).await;
            let report = monitor.cluster().await;
            let own = report.nodes.iter().find(|other| other.id == node.id());
            if let Some(missing) = own.and_then(|own| own.details.as_ref()?.waits_for.as_ref())
                && *missing != announced
            {
                announce(Phase::WaitingFor(missing));
                announced.clone_from(missing);
            }
        }
    };
    tokio::select! {
        ready = node.ready() => Ok(ready?),
        never = explain, if is_listening() => never,
    }
}

/// Sends heartbeats until the runtime ends, if the unit has `WatchdogSec`.
///
/// The heartbeats come from an ordinary task, so they stop if the process is frozen or all workers are blocked. They do not depend on other
/// nodes or on the disk, because a restart mends neither.
pub(super) fn start_heartbeats() {
    #[cfg(unix)]
    if let Some(timeout) = sd_notify::watchdog_enabled()
        && !timeout.is_zero()
    {
        tokio::spawn(async move {
            loop {
                send("WATCHDOG=1");
                // A pause of three quarters of the timeout is then always harmless.
                tokio::time::sleep(timeout / 4).await;
            }
        });
    }
}

#[cfg_attr(not(unix), expect(unused_variables, reason = "there is no systemd"))]
fn send(message: &str) {
    #[cfg(unix)]
    if let Err(error) = sd_notify::notify(&[sd_notify::NotifyState::Custom(message)]) {
        tracing::warn!(target: "casty_http::run::systemd", error = %line(&error), "cannot notify systemd");
    }
}
