//! `casty recover` creates a new cluster from the data of a lost one, or continues lost groups of a running cluster.

use std::fmt::Display;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use casty::admin::{
    GroupRecovery, Recover, RecoverError, RecoverGroupError, RecoveredCluster, RecoveredGroup, recover_group,
    recover_lost_groups,
};
use casty::archive::At;
use casty::cluster::{Client, ClientConfig, GroupId, Tls};
use casty::storage::StoreError;
use clap::Args;
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::archive::Reading;
use crate::output::{count, note, say, say_json, show};
use crate::times;

#[derive(Args, Clone, Debug)]
#[command(override_usage = "casty recover [OPTIONS] --into <DIR> <SOURCE>...
       casty recover [OPTIONS] --running <HOST:PORT> [GROUP]...")]
pub(crate) struct Options {
    /// A backup, an archive, the data directories of stopped nodes, or files they set aside (`casty.redb.given-up-*`).
    /// With `--running`: group numbers or `meta`, which must come first [default: all lost groups]
    #[arg(required_unless_present = "running", value_name = "SOURCE|GROUP")]
    from: Vec<PathBuf>,
    /// The data directory to create. Without `--node`, the new node takes the name of an old one
    #[arg(long, visible_alias = "out", value_name = "DIR", value_parser = crate::place::folder(), required_unless_present = "running", conflicts_with = "running")]
    into: Option<PathBuf>,
    /// Give the new cluster another name, for a copy that runs beside the original
    #[arg(long = "as", value_name = "NAME", conflicts_with = "running")]
    name: Option<String>,
    /// The `node_id` of the new cluster's first node, so that all nodes can have new names
    #[arg(long, value_name = "NAME", conflicts_with = "running")]
    node: Option<String>,
    /// Pause all reminders, posts and flows until `casty resume`, so that you can reconcile them with other systems
    #[arg(long, conflicts_with = "running")]
    paused: bool,
    /// The address of a running node that still has its data
    #[arg(long, value_name = "HOST:PORT")]
    running: Option<String>,
    /// Restore an archive (a directory or `s3://BUCKET/FOLDER`) to this time or restore point
    #[arg(long, value_name = "TIME|POINT", value_parser = times::point, conflicts_with_all = ["running", "cluster"])]
    at: Option<At>,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    access: Access,
    #[command(flatten)]
    reading: Reading,
}

/// How to connect to the running cluster.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Connection (with --running)")]
struct Access {
    /// The name of the running cluster
    #[arg(long, value_name = "NAME", default_value = "casty", requires = "running")]
    cluster: String,
    /// The file that contains the cluster secret. Only a trailing newline is ignored
    #[arg(long, visible_alias = "secret-file", value_name = "FILE", requires = "running")]
    secret: Option<PathBuf>,
    /// The CA certificate, if the nodes use certificates
    #[arg(long, visible_alias = "ca-file", value_name = "FILE", requires = "cert")]
    ca: Option<PathBuf>,
    /// A node certificate
    #[arg(long, visible_alias = "cert-file", value_name = "FILE", requires = "key", requires = "ca")]
    cert: Option<PathBuf>,
    /// The certificate's private key
    #[arg(long, visible_alias = "key-file", value_name = "FILE", requires = "cert")]
    key: Option<PathBuf>,
    /// The name in the node certificates, if it differs from the host in `--running`
    #[arg(long, value_name = "NAME", requires = "cert")]
    server_name: Option<String>,
    /// Connect to nodes that use neither a secret nor certificates
    #[arg(long, requires = "running", conflicts_with_all = ["secret", "cert"])]
    insecure: bool,
}

impl Options {
    /// Prints a line for the operator. With `--json`, it goes to stderr, so that stdout has only the report.
    fn tell(&self, text: impl Display) {
        if self.json {
            note(text);
        } else {
            say(text);
        }
    }
}

/// Runs the command. The exit code is 2 if nothing could be recovered. Possibly lost writes are reported, but are not a failure.
pub(crate) fn run(options: &Options) -> ExitCode {
    let done = match (&options.running, &options.into) {
        (Some(address), _) => continue_groups(address, options),
        (None, Some(into)) => create(options, into),
        (None, None) => Err("set the folder of the new cluster with `--into`".to_owned()),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            note(why);
            ExitCode::from(2)
        }
    }
}

fn create(options: &Options, into: &Path) -> Result<(), String> {
    let archive = match (options.at, &options.from[..]) {
        (Some(at), [address]) => Some((options.reading.open(address.as_os_str()).map_err(|failure| failure.text)?, at)),
        (Some(_), _) => return Err("cannot restore several archives; name one".to_owned()),
        (None, from) if options.reading.timeline.is_some() || from.iter().any(|it| it.starts_with("s3:")) => {
            return Err("cannot restore an archive without a time; add `--at TIME` or `--at latest`".to_owned());
        }
        (None, _) => None,
    };
    let mut recover = match archive.clone() {
        Some((archive, at)) => Recover::from_archive(archive, at, into),
        None => Recover::new(options.from.clone(), into),
    };
    if let Some(name) = &options.name {
        recover = recover.cluster_name(name);
    }
    if let Some(node) = &options.node {
        recover = recover.node_id(node.as_str());
    }
    if options.paused {
        recover = recover.paused();
    }
    let recovered = runtime()?.block_on(recover.into_future()).map_err(|error| match error {
        RecoverError::Store(StoreError::Missing { .. }) => {
            format!("{error}\nan archive needs `--at TIME` or `--at latest`")
        }
        error => error.to_string(),
    })?;

    if options.json {
        say_json(&cluster_json(&recovered, into));
    } else {
        show(&recovered);
    }
    options.tell(format_args!(
        "start {} with the folder {}, and not as an observer; give all other nodes empty folders",
        recovered.recovery.node,
        into.display()
    ));
    options.tell("set `join_only` on all nodes, so that the empty ones found no second cluster");
    if options.name.is_some() {
        options.tell("let its nodes hold their reminders, so that they do not repeat the work of the original");
    }
    if !options.paused {
        note(
            "warning: this cluster repeats lost work as soon as it starts, and idempotency keys cannot prevent every \
             double or missed payment; to reconcile first, restore into an empty folder with `--paused`",
        );
    }
    if let Some(((archive, _), point)) = archive.zip(recovered.point) {
        if options.name.is_some() {
            options.tell("remove `archive` from its settings, or the archive gets a second copy of all data");
        }
        // An empty cluster that was founded by mistake, or a copy, may be the only one with this time.
        let timelines = runtime()?.block_on(archive.list()).unwrap_or_default();
        if timelines.len() > 1 && matches!(options.at, Some(At::Time(_))) {
            note("warning: only one of these timelines has this time; check that it is the right one:");
            for timeline in timelines {
                note(timeline);
            }
        }
        // The folder is ready, whatever the later points are like.
        match runtime()?.block_on(archive.deletes_after(point)) {
            Ok(0) => {}
            Ok(deletes) => options.tell(format_args!(
                "this has undone {} of entities; repeat the erasures among them, which `casty archive written --from {}` lists",
                count(deletes, "later delete"),
                point.id
            )),
            Err(error) => note(format_args!("warning: later deletes may be undone, and were not counted: {error}")),
        }
    }
    Ok(())
}

fn continue_groups(address: &str, options: &Options) -> Result<(), String> {
    let groups = options.from.iter().map(|name| group(name)).collect::<Result<Vec<_>, _>>()?;
    let config = options.access.apply(ClientConfig::new([address]))?;
    runtime()?.block_on(async {
        let client = Client::connect(config)
            .await
            .map_err(|error| format!("{error}\n`--cluster` must be the `cluster_name` of the nodes"))?;

        let mut report = GroupsReport { options, recovered: Vec::new(), skipped: Vec::new() };
        let result = if groups.is_empty() {
            continue_lost_groups(&client, &mut report).await
        } else {
            continue_named_groups(&client, &groups, &mut report).await
        };
        // The groups that were recovered before a failure may have lost writes, so they are reported in any case.
        if options.json {
            say_json(&json!({ "groups": report.recovered, "skipped": report.skipped }));
        }
        result.map_err(|error| error.to_string())?;

        client.shutdown().await;
        Ok(())
    })
}

async fn continue_named_groups(
    client: &Client,
    groups: &[GroupId],
    report: &mut GroupsReport<'_>,
) -> Result<(), RecoverGroupError> {
    for group in groups {
        match recover_group(client, *group).await {
            Ok(recovery) => report.add(&recovery),
            Err(error @ RecoverGroupError::NotLost { .. }) => report.skip(*group, &error),
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

async fn continue_lost_groups(client: &Client, report: &mut GroupsReport<'_>) -> Result<(), RecoverGroupError> {
    note("looking for groups without a majority");
    let results = recover_lost_groups(client).await;
    if results.is_empty() {
        report.options.tell("no group needs a recovery: each has a reachable majority");
    }
    for result in results {
        match result {
            Ok(recovery) => report.add(&recovery),
            // The other groups continue. `casty status` names the state machine.
            Err(error @ RecoverGroupError::NoReplica { group, .. }) => report.skip(group, &error),
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Prints what happens to each group of a running cluster, and collects it for `--json`.
struct GroupsReport<'a> {
    options: &'a Options,
    recovered: Vec<Value>,
    skipped: Vec<Value>,
}

impl GroupsReport<'_> {
    fn add(&mut self, recovery: &GroupRecovery) {
        self.options.tell(recovery);
        self.recovered.push(json!({
            "group": recovery.group.0,
            "node": recovery.node,
            "from": recovery.from.map(|(term, index)| json!({ "term": term, "index": index })),
            "found": recovery.found,
            "replicas": recovery.replicas,
            "removed": recovery.removed,
        }));
    }

    fn skip(&mut self, group: GroupId, reason: &RecoverGroupError) {
        self.options.tell(reason);
        self.skipped.push(json!({ "group": group.0, "reason": reason.to_string() }));
    }
}

fn cluster_json(recovered: &RecoveredCluster, into: &Path) -> Value {
    json!({
        "cluster": recovered.recovery.cluster,
        "node": recovered.recovery.node,
        "path": into.to_string_lossy(),
        "point": recovered.point,
        "groups": recovered.recovery.groups.iter().map(group_json).collect::<Value>(),
        "machines": recovered.machines,
        "lost_machines": recovered.lost_machines,
        "paused": recovered.paused,
    })
}

fn group_json(group: &RecoveredGroup) -> Value {
    let from = group.from.as_ref();
    json!({
        "group": group.group.0,
        "from": from.map(|(file, term, index)| json!({ "file": file.to_string_lossy(), "term": term, "index": index })),
        "found": group.found,
        "replicas": group.replicas,
        "is_complete": group.complete,
    })
}

fn group(name: &Path) -> Result<GroupId, String> {
    let number = name.to_str().and_then(|name| if name == "meta" { Some(0) } else { name.parse().ok() });
    let why = || {
        format!(
            "cannot recover the group `{}`: expected a number, or `meta`",
            name.display().to_string().escape_debug()
        )
    };
    number.map(GroupId).ok_or_else(why)
}

impl Access {
    fn apply(&self, config: ClientConfig) -> Result<ClientConfig, String> {
        if self.secret.is_none() && self.cert.is_none() && !self.insecure {
            return Err("cannot connect without access; set `--secret`, or `--ca`, `--cert` and `--key`, or `--insecure`, as the nodes do".to_owned());
        }
        let mut config = config.cluster_name(&self.cluster);
        if let Some(file) = &self.secret {
            let read = fs::read(file).map_err(|error| format!("cannot read `{}`: {error}", file.display()))?;
            let secret = read.strip_suffix(b"\n").unwrap_or(&read);
            config = config.secret(secret.strip_suffix(b"\r").unwrap_or(secret));
        }
        if let (Some(ca), Some(cert), Some(key)) = (&self.ca, &self.cert, &self.key) {
            config = config.tls(self.server_name.iter().fold(Tls::from_pem(ca, cert, key), Tls::server_name));
        }
        Ok(if self.insecure { config.tls(Tls::insecure()) } else { config })
    }
}

pub(crate) fn runtime() -> Result<Runtime, String> {
    let built = tokio::runtime::Builder::new_current_thread().enable_all().build();
    built.map_err(|error| format!("cannot start the runtime: {error}"))
}
