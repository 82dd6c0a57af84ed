//! Finds a host that allows writes. The library alone never gives up on a host that accepts a connection and then hangs.

use std::io;
use std::net::IpAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use rand::seq::SliceRandom;
use rustls::CertificateError;
use tokio::net::lookup_host;
use tokio::time::timeout;
use tokio_postgres::config::{Host, LoadBalanceHosts, SslMode, TargetSessionAttrs};
use tokio_postgres::{Config, Error};

use super::tls::OldCertificateError;
use super::{Connection, Database, name_of, with_source};
use crate::base::{BoxError, ThreadRng, line};

/// The default time in which an address has to accept a connection.
const ACCEPT_WAIT: Duration = Duration::from_secs(3);

/// The default time in which it has to be ready for statements. A database that is billed by its use first has to wake up.
const LOGIN_WAIT: Duration = Duration::from_secs(10);

/// libpq raises a shorter `connect_timeout` to this.
const LOGIN_WAIT_MIN: Duration = Duration::from_secs(2);

const DEFAULT_PORT: u16 = 5_432;

/// Why an address cannot be used.
#[derive(Debug, thiserror::Error)]
enum Miss {
    #[error("cannot look up its name: {0}")]
    Name(io::Error),
    #[error("no answer within {0:?}; check that it runs and that this machine can reach it")]
    Silent(Duration),
    #[error("its encoding is {0}, which cannot store every text; use a database with the encoding UTF8")]
    Encoding(String),
    #[error("it offers no TLS")]
    NoTls,
    #[error("{}", describe(.0))]
    Login(BoxError),
}

impl Miss {
    fn of_login(error: BoxError) -> Self {
        // The library has only a text for this.
        let lacks_tls = error.source().is_some_and(|cause| cause.to_string() == "server does not support TLS");
        if lacks_tls { Self::NoTls } else { Self::Login(error) }
    }
}

/// Says which host the next connection tries first. It also does so if the caller gives up on a host that hangs.
struct NextTime<'a> {
    first_host: &'a AtomicUsize,
    position: usize,
}

impl Drop for NextTime<'_> {
    fn drop(&mut self) {
        self.first_host.store(self.position, Ordering::Relaxed);
    }
}

impl Database {
    /// Connects to a host that allows writes. The error has the name of the database, and the cause for each host.
    pub(in crate::storage) async fn connect(&self) -> Result<Connection, BoxError> {
        let hosts = self.settings.get_hosts();
        let mut positions: Vec<_> = (0..hosts.len()).collect();
        positions.rotate_left(self.first_host.load(Ordering::Relaxed) % hosts.len());
        self.balance(&mut positions);

        let mut causes = Vec::new();
        for position in positions {
            let mut next_time = NextTime { first_host: &self.first_host, position: position + 1 };
            let mut misses = Vec::new();
            if let Some(connection) = self.try_host(position, &mut misses).await {
                next_time.position = position;
                return Ok(connection);
            }

            // If plaintext was allowed and has failed too, its error says more.
            if misses.iter().any(|miss| !matches!(miss, Miss::NoTls)) && self.modes.len() > 1 {
                misses.retain(|miss| !matches!(miss, Miss::NoTls));
            }
            let mut texts: Vec<_> = misses.iter().map(Miss::to_string).collect();
            texts.dedup();
            let host = if hosts.len() > 1 { format!("{}: ", name_of(&hosts[position])) } else { String::new() };
            causes.push(host + &texts.join("; "));
        }
        Err(format!("{self}: {}", causes.join("; ")).into())
    }

    async fn try_host(&self, position: usize, misses: &mut Vec<Miss>) -> Option<Connection> {
        let wait = self.login_wait();
        let addresses = timeout(wait, self.addresses(position)).await.unwrap_or(Err(Miss::Silent(wait)));
        for address in addresses.map_err(|miss| misses.push(miss)).ok()? {
            // A Unix socket has no TLS.
            let modes = if address.is_some() { &self.modes[..] } else { &[SslMode::Disable] };
            let mut tls_miss = None;
            for mode in modes {
                let settings = self.settings_for(position, address, *mode);
                let miss = match timeout(wait, self.log_in(settings)).await {
                    Ok(Ok(connection)) => {
                        self.note_fallback(tls_miss);
                        return Some(connection);
                    }
                    Ok(Err(miss)) => miss,
                    Err(_) => Miss::Silent(wait),
                };

                if *mode != SslMode::Disable {
                    tls_miss = Some(miss.to_string());
                }
                let may_depend_on_mode = match &miss {
                    Miss::NoTls => true,
                    Miss::Login(error) => !is_unreachable(error),
                    Miss::Name(_) | Miss::Silent(_) | Miss::Encoding(_) => false,
                };
                misses.push(miss);
                if !may_depend_on_mode {
                    break;
                }
            }
        }
        None
    }

    /// Logs why a new connection has fallen back to plaintext, unless the one before it had the same cause.
    fn note_fallback(&self, cause: Option<String>) {
        let earlier = std::mem::replace(&mut *self.fallback.lock(), cause.clone());
        if cause != earlier
            && let Some(cause) = cause
        {
            tracing::warn!(
                target: "casty::storage::postgres::hosts",
                database = %line(self),
                cause = %line(&cause),
                "connected to PostgreSQL without TLS; set `sslmode=require` to forbid that, or `sslmode=disable` to choose it"
            );
        }
    }

    /// Returns the addresses of a host. `None` stands for its Unix socket.
    async fn addresses(&self, position: usize) -> Result<Vec<Option<IpAddr>>, Miss> {
        if let Some(address) = self.settings.get_hostaddrs().get(position) {
            return Ok(vec![Some(*address)]);
        }
        match &self.settings.get_hosts()[position] {
            Host::Tcp(name) => {
                let found = lookup_host((name.as_str(), 0)).await.map_err(Miss::Name)?;
                let mut addresses: Vec<_> = found.map(|address| Some(address.ip())).collect();
                self.balance(&mut addresses);
                Ok(addresses)
            }
            #[cfg(unix)]
            Host::Unix(_) => Ok(vec![None]),
        }
    }

    fn balance<T>(&self, choices: &mut [T]) {
        if self.settings.get_load_balance_hosts() == LoadBalanceHosts::Random {
            choices.shuffle(&mut ThreadRng);
        }
    }

    fn login_wait(&self) -> Duration {
        self.settings.get_connect_timeout().map_or(LOGIN_WAIT, |wait| LOGIN_WAIT_MIN.max(*wait))
    }

    async fn log_in(&self, settings: Config) -> Result<Connection, Miss> {
        let connection = (self.open)(settings).await.map_err(Miss::of_login)?;

        let failed = |error: Error| Miss::Login(error.into());
        for row in connection.client.query_typed("SHOW server_encoding", &[]).await.map_err(failed)? {
            let encoding: String = row.try_get(0).map_err(failed)?;
            if encoding != "UTF8" {
                return Err(Miss::Encoding(encoding));
            }
        }
        Ok(connection)
    }

    /// Returns the settings with only one address. The library cannot remove a host, so all other settings are copied.
    fn settings_for(&self, position: usize, address: Option<IpAddr>, mode: SslMode) -> Config {
        let all = &self.settings;
        let mut one = Config::new();
        match &all.get_hosts()[position] {
            Host::Tcp(name) => one.host(name),
            #[cfg(unix)]
            Host::Unix(folder) => one.host_path(folder),
        };
        let ports = all.get_ports();
        one.port(ports.get(position).or(ports.first()).copied().unwrap_or(DEFAULT_PORT))
            .ssl_mode(mode)
            .ssl_negotiation(all.get_ssl_negotiation())
            .channel_binding(all.get_channel_binding())
            .target_session_attrs(TargetSessionAttrs::ReadWrite)
            .connect_timeout(all.get_connect_timeout().copied().unwrap_or(ACCEPT_WAIT))
            .keepalives(all.get_keepalives())
            .keepalives_idle(all.get_keepalives_idle());

        copy(&mut one, Config::hostaddr, address);
        copy(&mut one, Config::user, all.get_user());
        copy(&mut one, Config::password, all.get_password());
        copy(&mut one, Config::dbname, all.get_dbname());
        copy(&mut one, Config::options, all.get_options());
        copy(&mut one, Config::application_name, all.get_application_name());
        copy(&mut one, Config::tcp_user_timeout, all.get_tcp_user_timeout().copied());
        copy(&mut one, Config::keepalives_interval, all.get_keepalives_interval());
        copy(&mut one, Config::keepalives_retries, all.get_keepalives_retries());
        one
    }
}

fn copy<T>(settings: &mut Config, set: fn(&mut Config, T) -> &mut Config, value: Option<T>) {
    if let Some(value) = value {
        set(settings, value);
    }
}

fn io_cause(error: &BoxError) -> Option<&io::Error> {
    error.source()?.downcast_ref()
}

/// Returns whether no server has accepted the connection, or one that allows no writes.
fn is_unreachable(error: &BoxError) -> bool {
    use io::ErrorKind::{ConnectionRefused, HostUnreachable, NetworkUnreachable, PermissionDenied, TimedOut};

    let kinds = [ConnectionRefused, HostUnreachable, NetworkUnreachable, PermissionDenied, TimedOut];
    io_cause(error).is_some_and(|cause| kinds.contains(&cause.kind()))
}

fn describe(error: &BoxError) -> String {
    if let Some(refusal) = error.downcast_ref().and_then(Error::as_db_error) {
        return format!("{} (SQLSTATE {})", refusal.message(), refusal.code().code());
    }
    match io_cause(error).and_then(|cause| cause.get_ref()?.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(CertificateError::Other(fault)))
            if fault.0.is::<OldCertificateError>() =>
        {
            fault.to_string()
        }
        Some(rustls::Error::InvalidCertificate(fault)) => {
            format!("its certificate is not accepted ({fault}); check `sslrootcert` and the name in `host`")
        }
        _ => with_source(&**error),
    }
}
