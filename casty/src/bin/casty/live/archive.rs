//! `casty archive` lists, makes, verifies and drops restore points.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use casty::archive::{ArchiveError, At, Point, PointId, TimelineId, TimelineReport, Verification, WrittenEntity};
use clap::{Args, Subcommand};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::admin::{Access, Admin};
use super::names::{Scope, ScopeArgs};
use super::put_back::written_id;
use super::report::{self, CLUSTER, Cluster};
use crate::archive::Reading;
use crate::output::{self, Exit, Failure, Text, confirm, count_of, need_terminal, note, print};
use crate::recover::runtime;
use crate::times;

pub(super) const VERSIONS_STAY: &str = "The bucket of the archive may have versioning, and then KEEPS the bytes of deleted objects. \
    Delete its noncurrent versions, or let a rule of the bucket expire them.\n";

#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    #[command(subcommand)]
    action: Action,
    /// How long to wait for the result
    #[arg(long, global = true, value_name = "DURATION", default_value = "24h", value_parser = times::duration)]
    wait: Duration,
    #[command(flatten)]
    access: Access,
}

#[derive(Subcommand, Clone, Debug)]
enum Action {
    /// Show the timelines, and the times that each can restore
    List {
        /// A directory or `s3://BUCKET/FOLDER`, to read it without a cluster [env: CASTY_ARCHIVE]
        address: Option<OsString>,
        #[command(flatten)]
        reading: Reading,
    },
    /// Check the archive's objects and test a restore. With a URL, report the result to the cluster
    Verify {
        /// A directory or `s3://BUCKET/FOLDER` [env: CASTY_ARCHIVE]
        address: Option<OsString>,
        /// A directory with room for one backup [default: the temporary directory]
        #[arg(long, value_name = "DIR", value_parser = crate::place::folder())]
        scratch: Option<PathBuf>,
        /// Read older objects only if the restore needs them, as in `--since 36h`. After a failed verification, all are read
        #[arg(long, aliases = ["from", "last"], value_name = "TIME", value_parser = times::past)]
        since: Option<SystemTime>,
        #[command(flatten)]
        reading: Reading,
    },
    /// Create a restore point now
    Point {
        /// Also write a base backup, so that the restore point does not depend on earlier objects
        #[arg(long)]
        base: bool,
    },
    /// List the entities written in a period, with the number of writes, the first and last time, and `deleted`
    #[command(override_usage = "casty archive written [OPTIONS] <TYPE[/ID]> [ID] --since <TIME|POINT>")]
    Written {
        #[command(flatten)]
        scope: ScopeArgs,
        /// The entity type, as an option
        #[arg(long = "type", value_name = "TYPE", required_unless_present = "name")]
        entity_type: Option<String>,
        /// Start at this time or restore point
        #[arg(long = "since", visible_alias = "from", alias = "last", value_name = "TIME|POINT", value_parser = times::point)]
        from: At,
        /// End at this time or restore point [default: now]
        #[arg(long = "until", visible_alias = "to", value_name = "TIME|POINT", value_parser = times::point)]
        to: Option<At>,
    },
    /// Permanently delete old restore points, or an earlier timeline
    #[command(override_usage = "casty archive drop [OPTIONS] --before <DATETIME|POINT>
       casty archive drop [OPTIONS] <TIMELINE>")]
    Drop {
        /// The id of a timeline whose cluster no longer runs
        #[arg(required_unless_present = "before")]
        timeline: Option<TimelineId>,
        /// Keep only what is needed to restore this moment and later ones: a time with its zone, such as
        /// 2026-12-30T14:04Z, or the id of a restore point. Durations are not accepted
        #[arg(long, value_name = "DATETIME|POINT", value_parser = times::absolute_point, conflicts_with = "timeline")]
        before: Option<At>,
        /// Skip the confirmation prompt. Required without a terminal
        #[arg(long, short)]
        yes: bool,
    },
    /// Stop expecting restore points after you remove `archive` from the settings. Deletes nothing
    Retire,
}

pub(super) fn run(Options { action, wait, access }: &Options) -> Result<Exit, Failure> {
    let or_variable = |address: &Option<OsString>| {
        address.clone().or_else(|| std::env::var_os("CASTY_ARCHIVE").filter(|it| !it.is_empty()))
    };
    match action {
        Action::List { address, reading } => return list(or_variable(address), reading, access, *wait),
        Action::Verify { address, scratch, since, reading } => {
            let address = or_variable(address)
                .ok_or_else(|| Exit::Usage.because("cannot find the archive; name it, or set `CASTY_ARCHIVE`"))?;
            verify(&address, &scratch.clone().unwrap_or_else(std::env::temp_dir), *since, reading, access, *wait)?;
        }
        Action::Point { base } => {
            let admin = access.admin()?;
            let answer = admin.post_slow::<Point>("archive/point", &json!({ "base": base }), *wait)?;
            admin.print(
                &answer.json,
                format!("The archive has the point {}{}.\n", answer.value, if *base { ", with a base" } else { "" }),
            )?;
        }
        Action::Written { scope, entity_type, from, to } => {
            let admin = access.admin()?;
            let scope = scope.resolve(&admin, entity_type.as_deref(), None)?;
            written(&admin, &scope, *from, to.unwrap_or(At::Latest), *wait)?;
        }
        Action::Drop { timeline, before, yes } => drop_points(&access.admin()?, *timeline, *before, *yes, *wait)?,
        Action::Retire => {
            let admin = access.admin()?;
            let answer = admin.post::<IgnoredAny>("archive/retire", &json!({}))?;
            admin.print(&answer.json, "The cluster no longer expects an archive. Its objects stay.\n".to_owned())?;
        }
    }
    Ok(Exit::Ok)
}

fn block_on<T>(work: impl Future<Output = T>) -> Result<T, Failure> {
    Ok(runtime().map_err(|why| Exit::Unknown.because(why))?.block_on(work))
}

fn failure(error: ArchiveError) -> Failure {
    match error {
        ArchiveError::Unavailable { .. } => Exit::Unavailable.because(error),
        ArchiveError::Invalid { .. } => Exit::Usage.because(error),
        // The timelines have a line each, and their names are escaped.
        _ => Failure { exit: Exit::Refused, text: error.to_string() },
    }
}

fn show(access: &Access, value: &impl Serialize, text: &str) -> Result<(), Failure> {
    let text = if access.json { &output::json(&json!(value).to_string(), false) } else { text };
    print(format_args!("{text}\n")).map(drop)
}

fn list(address: Option<OsString>, reading: &Reading, access: &Access, wait: Duration) -> Result<Exit, Failure> {
    #[derive(Deserialize, Serialize)]
    struct Listed {
        timelines: Vec<TimelineReport>,
    }

    let mut listed: Listed = if let Some(address) = address {
        Listed { timelines: block_on(reading.open(&address)?.list())?.map_err(failure)? }
    } else {
        let admin = access.admin()?;
        let answer = admin.with_progress(|| admin.download("archive/timelines", Some(&[]), wait))?;
        serde_json::from_reader(answer).map_err(|error| admin.strange(error))?
    };
    listed.timelines.retain(|timeline| reading.timeline.is_none_or(|only| timeline.id == only));
    if listed.timelines.is_empty() {
        return Err(Exit::Refused
            .because("cannot find a timeline; check that the address is the setting `archive` of the nodes"));
    }
    show(access, &listed, &listed.timelines.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))?;
    Ok(Exit::Ok)
}

fn verify(
    address: &OsString,
    scratch: &Path,
    since: Option<SystemTime>,
    reading: &Reading,
    access: &Access,
    wait: Duration,
) -> Result<(), Failure> {
    // A cluster that is down has the greatest need of its archive, so its failure is reported last.
    let status = access.has_url().then(|| status_of(access)).transpose();
    let own = status
        .as_ref()
        .ok()
        .and_then(Option::as_ref)
        .filter(|own| reading.timeline.is_none_or(|chosen| chosen == own.timeline));
    let mut archive = reading.open(address)?;
    if let Some(own) = own {
        archive = archive.timeline(own.timeline);
    }
    let mut since = since.unwrap_or(UNIX_EPOCH);
    if let Some(own) = own {
        // A success must not hide an earlier failure from the status, nor the nights without a verification.
        since = since.min(UNIX_EPOCH + Duration::from_millis(own.verified_ms.unwrap_or(0)));
    }
    let verified = block_on(archive.verify_since(scratch, since))?;
    drop(archive);
    let is_verdict = match &verified {
        Ok(_) | Err(ArchiveError::Missing { .. } | ArchiveError::Damaged { .. } | ArchiveError::Clones { .. }) => true,
        Err(ArchiveError::NoPoint { before: None, .. } | ArchiveError::NoBase { .. }) => {
            own.is_some_and(|own| own.last.is_some())
        }
        // These say more about this machine than about the archive.
        Err(_) => false,
    };
    let mut verified = verified.map_err(failure);
    if let (Some(own), Ok(found)) = (own, &verified)
        && let Some(point) = lacking(own, found, access, wait)?
    {
        verified = Err(Exit::Refused.because(format_args!(
            "cannot restore the point {point}, which the status names; check that this is the archive of the nodes, and that nothing deletes its objects"
        )));
    }
    let body = json!({ "failure": verified.as_ref().err().map(|failure| &failure.text) });
    let told = (own.is_some() && is_verdict).then(|| access.admin()?.post::<IgnoredAny>("archive/verified", &body));
    let verified = verified?;
    show(access, &verified, &verified.to_string())?;
    let untold =
        |Failure { exit, text }| Failure { exit, text: format!("cannot tell the result to the status: {text}") };
    status.and(told.transpose()).map(drop).map_err(untold)
}

fn status_of(access: &Access) -> Result<report::Archive, Failure> {
    let archive = access.admin()?.get::<Cluster>(CLUSTER.0, CLUSTER.1)?.value.archive;
    archive.ok_or_else(|| Exit::Refused.because("the cluster has no archive"))
}

/// Returns a point that the status has promised, and that lies outside the verified ones. No object shows that the last points are
/// missing, or the first base after a gap.
fn lacking(
    status: &report::Archive,
    verified: &Verification,
    access: &Access,
    wait: Duration,
) -> Result<Option<PointId>, Failure> {
    if let Some(last) = status.last
        && last.id > verified.point.id
    {
        return Ok(Some(last.id));
    }
    if lost_beginning(status, verified).is_none() {
        return Ok(None);
    }
    // That point may have been dropped meanwhile, or just before.
    let fresh = access.admin()?.post_slow::<report::Archive>("archive/report", &json!({}), wait)?;
    Ok(lost_beginning(&fresh.value, verified))
}

fn lost_beginning(status: &report::Archive, verified: &Verification) -> Option<PointId> {
    let is_restored = |id: &PointId| verified.timeline.ranges.iter().any(|(from, to)| (from.id..=to.id).contains(id));
    let mut beginnings = status.beginnings.iter().copied().chain(status.first.map(|first| first.id));
    beginnings.find(|id| *id <= verified.point.id && !is_restored(id))
}

fn written(admin: &Admin, scope: &Scope, from: At, to: At, wait: Duration) -> Result<(), Failure> {
    #[derive(Deserialize)]
    #[serde(rename_all = "lowercase")]
    enum Line {
        Entity(WrittenEntity),
        End { after: Point, through: Point },
    }

    let name = scope.entity_type.as_deref().unwrap_or_default();
    let _progress = admin.progress();
    let mut answer = admin.download(
        "archive/written",
        Some(&[("type", name), ("from", &from.to_string()), ("to", &to.to_string())]),
        wait,
    )?;

    let mut entities = 0;
    loop {
        let text = match admin.next_line(&mut answer)?.value {
            Line::Entity(entity) if scope.id.as_ref().is_some_and(|id| *id != entity.id) => continue,
            Line::Entity(entity) if admin.prints_json => output::json(&json!(entity).to_string(), false),
            Line::Entity(WrittenEntity { id, writes, first, last, is_deleted, .. }) => {
                let [first, last] = [first, last].map(|point| At::Time(point.time()));
                format!("{}\t{writes}\t{first}\t{last}{}", written_id(&id), if is_deleted { "\tdeleted" } else { "" })
            }
            Line::End { after, through } => {
                note(format_args!(
                    "{} written after the point {after}, up to {through}.",
                    count_of(entities, "entity was", "entities were")
                ));
                break;
            }
        };
        entities += 1;
        if !print(text + "\n")? {
            break;
        }
    }
    Ok(())
}

fn drop_points(
    admin: &Admin,
    timeline: Option<TimelineId>,
    before: Option<At>,
    yes: bool,
    wait: Duration,
) -> Result<(), Failure> {
    #[derive(Deserialize)]
    struct Dropped {
        first: Option<Point>,
        other_clusters: Vec<Text>,
        #[serde(default)]
        may_keep_versions: bool,
    }

    let (body, lost) = match before {
        Some(at) => (json!({ "before": at }), format!("the times before the base of {at}")),
        None => (json!({ "timeline": timeline }), "any time of that timeline".to_owned()),
    };
    if !yes {
        need_terminal()?;
        confirm(format_args!("Afterwards, nobody can restore {lost}. Delete the objects?"))?;
    }
    let answer = admin.post_slow::<Dropped>("archive/drop", &body, wait)?;
    let mut text = match answer.value.first {
        Some(first) => format!("The timeline now begins with the point {first}.\n"),
        None => "The timeline is deleted.\n".to_owned(),
    };
    for name in &answer.value.other_clusters {
        text += &format!(
            "The archive also has the cluster {name}, whose data STAYS. If that is a copy of this cluster, stop it, and delete its folder in the archive.\n"
        );
    }
    if answer.value.may_keep_versions {
        text += VERSIONS_STAY;
    }
    admin.print(&answer.json, text)
}
