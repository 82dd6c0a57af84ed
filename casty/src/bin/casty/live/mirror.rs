//! `casty mirror` shows mirrors, waits for them, and copies or retires them.

use std::io::{self, BufRead, IsTerminal};
use std::thread;
use std::time::{Duration, Instant};

use casty::base::line;
use clap::{Args, Subcommand};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::admin::{Access, Admin, POLL_EVERY};
use super::progress::Progress;
use super::report::{CLUSTER, Cluster, Mirror};
use crate::output::{Exit, Failure, Text, confirm, count, need_terminal, or_empty, table};
use crate::times;

/// The default timeout of `wait`. The first copy of a large cluster can take hours.
const WAIT_TIMEOUT: Duration = Duration::from_secs(24 * 3_600);

/// The default timeout of an order to all groups. The node gives each of them 20 seconds, and then names the one that is missing.
const ORDER_TIMEOUT: Duration = Duration::from_secs(120);

/// How long the last line of a wait may be under way.
const ANSWER_TIME: Duration = Duration::from_secs(2);

#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    access: Access,
}

#[derive(Subcommand, Clone, Debug)]
enum Action {
    /// List the mirrors with their state and lag (the default)
    List,
    /// Print the SQL that creates this program's views in the sink, as in `casty mirror views reports | psql`
    Views(Named),
    /// Wait until the sink has all earlier writes
    Wait {
        /// The name of the mirror
        name: String,
        /// How long to wait in total [default: `--timeout` if given, or 24h]
        #[arg(long, value_name = "DURATION", value_parser = times::duration)]
        wait: Option<Duration>,
    },
    /// List the rows that the sink rejected, or that the program cannot decode
    Refused(Named),
    /// Overwrite the sink with a new copy. This also restarts a stopped or retired mirror
    Copy(Change),
    /// Stop a mirror on all nodes. The sink keeps its rows
    Retire(Change),
}

#[derive(Args, Clone, Debug)]
struct Named {
    /// The name of the mirror
    name: String,
}

#[derive(Args, Clone, Debug)]
struct Change {
    /// The name of the mirror
    name: String,
    /// Skip the confirmation prompt. Required without a terminal
    #[arg(long, short)]
    yes: bool,
}

pub(super) fn run(Options { action, access }: &Options) -> Result<Exit, Failure> {
    let admin = access.admin()?;
    let order_timeout = access.timeout.unwrap_or(ORDER_TIMEOUT);
    match action {
        None | Some(Action::List) => list(&admin),
        Some(Action::Views(Named { name })) => views(&admin, name),
        Some(Action::Wait { name, wait: limit }) => {
            wait(&admin, name, limit.or(access.timeout).unwrap_or(WAIT_TIMEOUT))
        }
        Some(Action::Refused(Named { name })) => refused(&admin, name, order_timeout),
        Some(Action::Copy(change)) => copy(&admin, change, order_timeout),
        Some(Action::Retire(change)) => retire(&admin, change, order_timeout),
    }
}

fn list(admin: &Admin) -> Result<Exit, Failure> {
    let answer = admin.with_progress(|| admin.get::<Cluster>(CLUSTER.0, CLUSTER.1))?;
    let Cluster { health, mirrors, .. } = &answer.value;
    // A node outside of its cluster reports no mirrors, also if there are some.
    if mirrors.is_empty() && matches!(health.exit(), Exit::Unavailable | Exit::Unknown) {
        return Err(health.exit().because(format_args!("cannot list the mirrors: {}", health.sentence())));
    }
    let mut lines: Vec<_> = mirrors.iter().map(Mirror::sentence).collect();
    if lines.is_empty() {
        lines.push("The cluster has no mirror.".to_owned());
    }
    let report: Value = serde_json::from_str(&answer.json).map_err(|error| admin.strange(error))?;
    let json = json!({ "mirrors": report.get("mirrors").unwrap_or(&json!([])) });
    admin.print(&json.to_string(), lines.join("\n") + "\n")?;
    Ok(if mirrors.iter().any(Mirror::has_trouble) { Exit::Refused } else { Exit::Ok })
}

fn views(admin: &Admin, name: &str) -> Result<Exit, Failure> {
    #[derive(Deserialize)]
    struct Views {
        sql: String,
    }

    let answer = admin.with_progress(|| admin.get::<Views>("mirror/views", &[("name", name)]))?;
    let mut sql = answer.value.sql;
    // A database needs each character of a name, but a terminal would obey some of them.
    if io::stdout().is_terminal() {
        // `line` would shorten a long line, so it gets single characters.
        sql = sql.chars().map(|char| if char == '\n' { char.to_string() } else { line(&char).to_string() }).collect();
    }
    admin.print(&answer.json, sql)?;
    Ok(Exit::Ok)
}

fn wait(admin: &Admin, name: &str, timeout: Duration) -> Result<Exit, Failure> {
    let started = Instant::now();
    let left = || timeout.saturating_sub(started.elapsed());
    let ask = |patience: Duration| {
        let timeout_ms = patience.as_millis().clamp(1, u64::MAX.into()).to_string();
        let query = [("name", name), ("timeout_ms", &timeout_ms)];
        admin.download("mirror/wait", Some(&query), patience.saturating_add(ANSWER_TIME))
    };
    let progress = admin.progress();
    // The first request is not repeated, so a wrong URL ends the command at once.
    let mut result = follow(admin, &mut ask(timeout)?, &progress);
    // The node may restart. A later request covers all writes that an earlier one has covered.
    while let Err(Failure { exit: Exit::Unknown | Exit::Unavailable, text }) = &result
        && left() > POLL_EVERY
    {
        progress.set(format!("asking again after: {text}"));
        thread::sleep(POLL_EVERY);
        result = ask(left()).and_then(|mut answer| follow(admin, &mut answer, &progress));
    }
    drop(progress);
    result?;
    admin.print(r#"{"is_caught_up":true}"#, format!("The mirror {} has all earlier writes.\n", line(&name)))?;
    Ok(Exit::Ok)
}

/// Reads the answer to a wait. It succeeds only with the line that says that the mirror has caught up.
fn follow(admin: &Admin, answer: &mut dyn BufRead, progress: &Progress) -> Result<(), Failure> {
    #[derive(Deserialize)]
    struct Line {
        mirror: Option<Mirror>,
        end: Option<IgnoredAny>,
    }

    loop {
        let Line { mirror, end } = admin.next_line(answer)?.value;
        if end.is_some() {
            return Ok(());
        }
        if let Some(mirror) = mirror {
            progress.set(mirror.sentence());
        }
    }
}

fn refused(admin: &Admin, name: &str, timeout: Duration) -> Result<Exit, Failure> {
    #[derive(Deserialize)]
    struct Refused {
        rows: Vec<Row>,
    }

    #[derive(Deserialize)]
    struct Row {
        r#type: Text,
        id: Text,
        entry: Option<Text>,
        cause: Text,
    }

    let answer = admin.get_slow::<Refused>("mirror/refused", &[("name", name)], timeout)?;
    let rows = &answer.value.rows;
    let name = line(&name);
    if rows.is_empty() {
        admin.print(&answer.json, format!("The mirror {name} has no refused rows.\n"))?;
        return Ok(Exit::Ok);
    }
    let cells =
        |row: &Row| [row.r#type.to_string(), row.id.to_string(), or_empty(row.entry.as_ref()), row.cause.to_string()];
    let text = format!(
        "{}\n{} listed. Mend the cause, and try again with `casty mirror wait {name}`.\n",
        table(["TYPE", "ID", "ENTRY", "CAUSE"], rows.iter().map(cells)),
        count(rows.len() as u64, "row"),
    );
    admin.print(&answer.json, text)?;
    Ok(Exit::Refused)
}

fn copy(admin: &Admin, change: &Change, timeout: Duration) -> Result<Exit, Failure> {
    let name = line(&change.name);
    if !change.yes {
        need_terminal()?;
        confirm(format_args!(
            "The copy overwrites the sink, and deletes the rows that the cluster lacks.\n\
             After a restore of the cluster, only the sink may have the lost writes. Copy the mirror {name}?"
        ))?;
    }
    let answer = admin.post_slow::<IgnoredAny>("mirror/copy", &json!({ "name": change.name }), timeout)?;
    admin.print(
        &answer.json,
        format!("The mirror {name} gets a new copy. `casty mirror wait {name}` waits for it.\n"),
    )?;
    Ok(Exit::Ok)
}

fn retire(admin: &Admin, change: &Change, timeout: Duration) -> Result<Exit, Failure> {
    let name = line(&change.name);
    if !change.yes {
        need_terminal()?;
        confirm(format_args!(
            "The sink gets no more changes and no deletes, and only a new copy continues it. Retire the mirror {name}?"
        ))?;
    }
    let answer = admin.post_slow::<IgnoredAny>("mirror/retire", &json!({ "name": change.name }), timeout)?;
    admin.print(&answer.json, format!("The mirror {name} is retired. The sink keeps its rows.\n"))?;
    Ok(Exit::Ok)
}
