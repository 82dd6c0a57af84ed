//! A whole `main` for a node in production.

mod log;
mod signals;
mod systemd;

use std::any::Any;
use std::convert::Infallible;
use std::fmt;
use std::io::IsTerminal;
use std::net::{Ipv4Addr, SocketAddr};
use std::process::ExitCode;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use casty::BoxError;
use casty::cluster::{Node, NodeConfig};
use casty::config::{HttpSettings, Settings, SettingsError};
use casty::text::line;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, LocalBoxFuture};
use http::{Request, Response};
use parking_lot::Mutex;
use ring::rand::{SystemRandom, generate};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio_util::sync::CancellationToken;
use tower_service::Service;
use tracing::Level;

use self::log::{escape_panics, install_log, say};
use self::signals::Signals;
use self::systemd::Phase;
use crate::{Admin, Api, Body, FileError, RouteError, Server, meters, open_files, watched};

/// The exit code for wrong settings: `EX_CONFIG` of `sysexits.h`. A supervisor need not start the process again.
const WRONG_SETTINGS: u8 = 78;

/// The most connections of operators and probes.
const ADMIN_CONNECTIONS_MAX: usize = 1_024;

/// How long a node that stops lets its requests finish before it hands its groups over. Ordinary ones end by then.
const HANDOVER_DELAY: Duration = Duration::from_millis(100);

/// Runs a node as a service, and returns the exit code of the process.
///
/// 1. It writes the log to stderr and records metrics, unless the program has a subscriber or a recorder. `RUST_LOG` sets the filter.
///    It raises the limit of open files. It prints a panic whose message has control characters on one line, instead of the earlier hook.
/// 2. It applies the [`Settings`] to `config`, and starts the node. [`Admin`] listens at the setting `http.admin`.
/// 3. When the node is ready, it calls `setup`. Then the [service](App::serve) listens at `http.api`, `/readyz` passes, and systemd is
///    notified.
/// 4. On SIGTERM or Ctrl-C, `/readyz` fails. After `http.shutdown_delay`, it closes its ports, finishes all requests, and
///    [shuts the node down](Node::shutdown). If a response takes long, the node [hands over](Node::hand_over)
///    meanwhile. A second signal stops it at once.
///
/// Under systemd, it reports what the node waits for, sends the heartbeats for `WatchdogSec`, and gives the lines of its log their
/// priorities. It ignores SIGHUP, unless the process belongs to a terminal.
///
/// If an operator makes the node leave, the process stays alive and is not ready. A restarted process would join again.
///
/// An error is printed as a sentence. The exit code is 78 for wrong settings, and 1 for other errors, such as a node that has
/// [ended](Node::ended) by itself.
///
/// ```no_run
/// # use casty::prelude::*;
/// # #[persistent] pub struct Account { balance: u64 }
/// # #[actor] impl Account {
/// #     fn new(_: EntityId) -> Self { Self { balance: 0 } }
/// #     #[message(derive(schemars::JsonSchema))] fn deposit(&mut self, amount: u64) { self.balance += amount }
/// # }
/// use casty_http::{Api, Auth, Routes, Show};
///
/// #[tokio::main]
/// async fn main() -> std::process::ExitCode {
///     casty_http::run(NodeConfig::new("0.0.0.0:8001"), async |app| {
///         let accounts = app.node().entities::<Account>("account").start().await?;
///         app.admin().show_state(&accounts, Show::all())?;
///         let api = Api::new(Auth::token_file("api.tokens")?).add(Routes::new(&accounts).post::<Deposit>("deposit"));
///         app.serve(api.check()?);
///         Ok(())
///     })
///     .await
/// }
/// ```
pub fn run<'a>(
    config: NodeConfig,
    setup: impl AsyncFnOnce(&App) -> Result<(), BoxError> + 'a,
) -> impl Future<Output = ExitCode> + 'a {
    run_boxed(config, Box::new(|app| Box::pin(async move { setup(&app).await })))
}

type Setup<'a> = Box<dyn FnOnce(Rc<App>) -> LocalBoxFuture<'a, Result<(), BoxError>> + 'a>;

/// Serves a service on a server until the token is cancelled.
type Serve = Box<dyn FnOnce(Server, CancellationToken) -> BoxFuture<'static, ()> + Send>;

/// The parts of a program that [`run`] passes to its setup.
pub struct App {
    node: Node,
    admin: Admin,
    settings: Settings,
    service: Mutex<Option<Result<Serve, RouteError>>>,
}

impl App {
    /// Returns the node, which is ready.
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// Returns the service for operators.
    pub fn admin(&self) -> &Admin {
        &self.admin
    }

    /// Returns the settings, for the program's own [sections](Settings::section).
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Sets the service that listens at `http.api` after the setup: an [`Api`], or any axum router.
    ///
    /// The start fails if an `Api` has a route of [`find_text`](crate::Routes::find_text) or
    /// [`find_prefix_text`](crate::Routes::find_prefix_text) that cannot work. [`Api::check`] finds the mistakes of all routes.
    pub fn serve<S, B>(&self, service: S)
    where
        S: Service<Request<Body>, Response = Response<B>, Error = Infallible, Future: Send>
            + Clone
            + Send
            + Sync
            + 'static,
        B: http_body::Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
    {
        let error = (&service as &dyn Any).downcast_ref().and_then(Api::fatal_error);
        *self.service.lock() = Some(match error {
            Some(error) => Err(error),
            None => Ok(Box::new(|server, stop| server.serve(service, stop.cancelled_owned()).boxed())),
        });
    }
}

impl fmt::Debug for App {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("App").field("node", &self.node).finish_non_exhaustive()
    }
}

fn run_boxed(config: NodeConfig, setup: Setup<'_>) -> LocalBoxFuture<'_, ExitCode> {
    Box::pin(async move {
        install_log();
        escape_panics();
        open_files::raise_limit();
        let Err(error) = start(config, setup).await else { return ExitCode::SUCCESS };
        let mut text = error.to_string();
        // Most errors have their cause in their own text.
        for cause in std::iter::successors(error.source(), |cause| cause.source()).map(ToString::to_string) {
            if !text.contains(&cause) {
                text = format!("{text}: {cause}");
            }
        }
        for mistake in text.lines() {
            say(Level::ERROR, format_args!("error: {}", line(&mistake)));
        }
        systemd::announce(Phase::Failed(&text));
        let is_of_settings = error.is::<SettingsError>() || error.is::<FileError>();
        if is_of_settings { ExitCode::from(WRONG_SETTINGS) } else { ExitCode::FAILURE }
    })
}

async fn start(config: NodeConfig, setup: Setup<'_>) -> Result<(), BoxError> {
    // The start can wait for long.
    let mut signals = Signals::listen()?;
    #[cfg(unix)]
    signals::survive_hangups()?;
    systemd::start_heartbeats();
    let settings = Settings::load()?;
    let (config, http) = SettingsError::join(settings.node(config), settings.http())?;
    let admin_server = match &http.admin {
        Some(address) => Some(bind(&http, address).await?),
        None => None,
    };
    let recorder = admin_server.as_ref().and_then(|_| meters::install_recorder());
    systemd::announce(Phase::Opening);
    let node = tokio::select! {
        node = Node::start(config) => node?,
        () = signals.next() => return Ok(()),
    };
    let admin = Admin::new(&node);
    admin.set_ready(false);
    recorder.map(|recorder| admin.metrics(move || recorder.render()));
    let app = Rc::new(App { node, admin, settings, service: Mutex::default() });
    let mut process = Process { app: app.clone(), http, admin: None, api: None, is_ready: false };
    let ended = tokio::select! {
        biased;
        why = app.node.ended() => Err(why.into()),
        () = signals.next() => {
            tracing::info!(target: "casty_http::run", "shutting down; signal again to stop at once");
            Ok(())
        }
        Err(error) = process.operate(admin_server, setup) => Err(error),
        never = report_invalid_files(&app.node) => match never {},
    };
    app.node.monitor().announce_stop();
    systemd::announce(Phase::Stopping);
    tokio::select! {
        () = process.stop(ended.is_ok()) => ended,
        () = signals.next() => ended.and(Err("stopped at once after a second signal; requests may have failed".into())),
    }
}

/// Tells the operators while a file with tokens or certificates is not valid. The process would refuse it at its next start.
async fn report_invalid_files(node: &Node) -> Infallible {
    let monitor = node.monitor();
    loop {
        tokio::time::sleep(watched::READ_PERIOD).await;
        if let Ok(checked) = spawn_blocking(watched::check_all).await {
            monitor.set_start_fault(checked.err().map(|error| error.to_string()).as_deref());
        }
    }
}

async fn bind(http: &HttpSettings, address: &str) -> Result<Server, BoxError> {
    let server = Server::bind(address).await?;
    Ok(match http.cert_file.as_ref().zip(http.key_file.as_ref()) {
        Some((cert_file, key_file)) => server.tls(cert_file, key_file)?,
        None => server,
    })
}

/// A server that runs.
struct Listening {
    stop: CancellationToken,
    task: JoinHandle<()>,
}

impl Listening {
    fn start(server: Server, serve: Serve) -> Self {
        let stop = CancellationToken::new();
        Self { task: tokio::spawn(serve(server, stop.clone())), stop }
    }

    /// Closes the port, and waits for the requests. If the future is dropped, it can be called again.
    async fn finish(listening: &mut Option<Self>) {
        if let Some(Self { stop, task }) = listening {
            stop.cancel();
            drop(task.await);
            *listening = None;
        }
    }
}

/// A process whose node has started.
struct Process {
    app: Rc<App>,
    http: HttpSettings,
    admin: Option<Listening>,
    api: Option<Listening>,
    /// Whether a load balancer may send requests here.
    is_ready: bool,
}

impl Process {
    /// Opens the services, and leaves the cluster if an operator asks for that.
    async fn operate(&mut self, admin_server: Option<Server>, setup: Setup<'_>) -> Result<Infallible, BoxError> {
        let app = self.app.clone();
        app.admin.metrics_need_token(self.http.metrics_need_token);
        if let Some(path) = &self.http.tokens_file {
            app.admin.token_file(path)?;
        }
        if let Some(folder) = &self.http.backup_dir {
            app.admin.backups(folder, self.http.backup_keep);
        }
        match admin_server {
            Some(server) => self.open_admin(server.report_to(app.node.monitor()))?,
            None => {
                tracing::info!(
                    target: "casty_http::run",
                    "there are no probes, metrics or console; set `http.admin` or CASTY_HTTP_ADMIN for them"
                )
            }
        }
        systemd::wait_until_ready(&app.node).await?;
        systemd::announce(Phase::SettingUp);
        setup(app.clone()).await?;
        app.settings.check_unread()?;
        // The state machines that the setup has started count now.
        systemd::wait_until_ready(&app.node).await?;
        self.open_api().await?;
        let monitor = app.node.monitor();
        let (asked, _agrees_again) = (monitor.asked_to_leave(), monitor.asked_to_leave());
        self.is_ready = true;
        app.admin.set_ready(true);
        systemd::announce(Phase::Ready);
        tracing::info!(target: "casty_http::run", "ready");
        asked.await;
        tracing::info!(target: "casty_http::run", "an operator has asked this node to leave the cluster");
        systemd::announce(Phase::Leaving);
        self.withdraw(true).await;
        Self::finish_api(&mut self.api, app.node.hand_over()).await;
        while let Err(error) = app.node.leave().await {
            tracing::error!(
                target: "casty_http::run",
                error = %line(&error),
                "cannot leave the cluster yet; trying again"
            );
        }
        tracing::info!(
            target: "casty_http::run",
            "this node has left the cluster; stop its process for good, because a restart would join again"
        );
        systemd::announce(Phase::Left);
        std::future::pending().await
    }

    fn open_admin(&mut self, server: Server) -> Result<(), BoxError> {
        let server = server.connections_max(open_files::share_of_server().min(ADMIN_CONNECTIONS_MAX));
        let (admin, address) = (self.app.admin.clone(), server.local_addr());
        tracing::info!(target: "casty_http::run", %address, "listening for operators");
        if self.http.tokens_file.is_none() && std::io::stderr().is_terminal() {
            let random: [u8; 16] = generate(&SystemRandom::new())
                .map_err(|_| "cannot create a token: there are no random numbers")?
                .expose();
            let token = format!("{:032x}", u128::from_le_bytes(random));
            admin.admit_link(&token);
            let local = SocketAddr::from((Ipv4Addr::LOCALHOST, address.port()));
            let address = if address.ip().is_unspecified() { local } else { address };
            let scheme = if self.http.cert_file.is_some() { "https" } else { "http" };
            say(Level::INFO, format_args!("Console: {scheme}://{address}/#token={token}"));
        }
        self.admin = Some(Listening::start(
            server,
            Box::new(|server, stop| server.serve(admin, stop.cancelled_owned()).boxed()),
        ));
        Ok(())
    }

    async fn open_api(&mut self) -> Result<(), BoxError> {
        let service = self.app.service.lock().take().transpose()?;
        match (&self.http.api, service) {
            (Some(address), Some(serve)) => {
                let mut server = bind(&self.http, address).await?.report_to(self.app.node.monitor());
                if let Some(connections) = self.http.connections_max {
                    server = server.connections_max(connections.get());
                }
                tracing::info!(target: "casty_http::run", address = %server.local_addr(), "listening for calls");
                self.api = Some(Listening::start(server, serve));
            }
            (Some(_), None) => {
                tracing::warn!(
                    target: "casty_http::run",
                    "`http.api` is set, but the program has no service; call `App::serve` in its setup"
                )
            }
            (None, Some(_)) => {
                tracing::info!(
                    target: "casty_http::run",
                    "this node takes no calls over HTTP; set `http.api` or CASTY_HTTP_API for them"
                )
            }
            (None, None) => {}
        }
        Ok(())
    }

    /// Fails the readiness probe. If the node still works, it waits until load balancers have noticed that.
    async fn withdraw(&mut self, works: bool) {
        self.app.admin.set_ready(false);
        if self.is_ready && works {
            tokio::time::sleep(self.http.shutdown_delay).await;
        }
        self.is_ready = false;
    }

    /// Finishes the program's requests, without letting long ones delay the handover.
    async fn finish_api(api: &mut Option<Listening>, hand_over: impl Future<Output = ()>) {
        if tokio::time::timeout(HANDOVER_DELAY, Listening::finish(api)).await.is_err() {
            tokio::join!(Listening::finish(api), hand_over);
        }
    }

    async fn stop(&mut self, works: bool) {
        self.withdraw(works).await;
        let admin = Listening::finish(&mut self.admin).shared();
        // A backup that an operator has started needs its leaders.
        let hand_over = admin.clone().then(|()| self.app.node.hand_over());
        tokio::join!(Self::finish_api(&mut self.api, hand_over), admin);
        self.app.node.shutdown().await;
    }
}
