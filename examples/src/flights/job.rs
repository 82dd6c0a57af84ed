//! Runs the whole job, from the command line to the exit status.

use std::ffi::OsString;
use std::future::Future;
use std::io::{IsTerminal, Write};
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use indicatif::{ProgressBar, ProgressStyle};
use tracing_subscriber::EnvFilter;

use super::cluster::Cluster;
use super::compare;
use super::error::FlightsError;
use super::fleet::Fleet;
use super::kills::{self, Kill, Moment};
use super::node;
use super::options::{Job, Options, Role};
use super::outputs::Outputs;
use super::plant::{self, Sending};
use super::report::{Figures, Rejoined, say};
use super::rows::{self, Flight};
use super::stream::{self, Streamed};
use super::summary::Summaries;
use super::totals::{self, AllTotals};

/// Runs the program with these arguments, the first of which is the program's name.
///
/// Exit status: 0 if all totals are equal and no row was lost, duplicated or out of order. 1 if a row was, if totals
/// differ, or if the cluster failed. 2 if an option or the input is invalid.
pub fn main_with(args: impl IntoIterator<Item = OsString>) -> ExitCode {
    parse_and_run(args.into_iter().collect())
}

/// Does the work of [`main_with`]. It is not generic, so it is compiled once, and while casty is still being optimised.
fn parse_and_run(args: Vec<OsString>) -> ExitCode {
    let options = match Options::try_parse_from(args) {
        Ok(options) => options,
        Err(error) => {
            let _ = error.print();
            return ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(2));
        }
    };
    let result = match options.role {
        Some(Role::Node(options)) => block_on(node::run(&options)).map(|()| ExitCode::SUCCESS),
        None => block_on(run(&options.job)),
    };
    result.unwrap_or_else(|error| {
        say(&format!("error: {error}"));
        ExitCode::from(error.exit_status())
    })
}

/// The time between two frames of the spinner.
const SPINNER_TICK: Duration = Duration::from_millis(100);

/// The number of aircraft that are listed when totals differ.
const DIFFERENCES_SHOWN: usize = 5;

fn block_on<T>(work: impl Future<Output = Result<T, FlightsError>>) -> Result<T, FlightsError> {
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("warn,openraft=error"));
    let log = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr);
    log.with_ansi(std::io::stderr().is_terminal()).init();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().map_err(FlightsError::Runtime)?;
    runtime.block_on(work)
}

async fn run(job: &Job) -> Result<ExitCode, FlightsError> {
    job.check()?;
    let work = Work::prepare(job)?;
    let outputs = Outputs::open(job)?;

    let spinner = bar("starting", 0);
    let mut cluster = Cluster::start(job).await?;
    spinner.finish_and_clear();
    let results = work.run(&mut cluster).await;
    if results.is_err() {
        cluster.stderr_tail().iter().for_each(|(node, log)| say(&format!("{node}{log}")));
    }
    cluster.stop().await;
    let Results { streamed, rejoined, summaries } = results?;

    let figures = Figures::new(&streamed, rejoined, &summaries);
    print_table(&figures, &streamed.kills)?;
    outputs.write(&figures, &summaries)?;
    Ok(report_result(&figures, &compare::differences(&work.expected, &summaries)))
}

/// The results of a run.
struct Results {
    streamed: Streamed,
    rejoined: Option<Rejoined>,
    summaries: Summaries,
}

/// The messages to send and the expected totals.
struct Work {
    flights: Vec<Flight>,
    expected: AllTotals,
    sendings: Vec<Sending>,
    moments: Vec<Moment>,
    window: usize,
}

impl Work {
    fn prepare(job: &Job) -> Result<Self, FlightsError> {
        let flights = rows::read(&job.input())?;
        let mut sendings = plant::sendings(&flights);
        for fault in &job.plant {
            fault.apply(&flights, &mut sendings)?;
        }
        let moments = kills::moments(sendings.len(), usize::from(job.kills));
        Ok(Self { expected: totals::fold(&flights), flights, sendings, moments, window: job.window as usize })
    }

    async fn run(&self, cluster: &mut Cluster) -> Result<Results, FlightsError> {
        let progress = bar("streaming", self.sendings.len());
        let (flights, sendings) = (&self.flights, &self.sendings);
        let streamed = stream::stream(cluster, flights, sendings, &self.moments, self.window, &progress).await?;
        progress.finish_and_clear();
        let spinner = bar("replacing", 0);
        cluster.wait_for_replacements().await?;
        let rejoined = cluster.rejoined().await;
        spinner.finish_and_clear();
        let progress = bar("reading back", self.expected.len());
        let summaries = stream::read_back(cluster, &self.expected, self.window, &progress).await?;
        progress.finish_and_clear();
        cluster.check()?;
        Ok(Results { streamed, rejoined, summaries })
    }
}

fn print_table(figures: &Figures, kills: &[Kill]) -> Result<(), FlightsError> {
    let written = writeln!(std::io::stdout(), "{}", figures.table(kills));
    written.map_err(|source| FlightsError::Write { file: "the table to standard output".into(), source })
}

fn report_result(figures: &Figures, differences: &[String]) -> ExitCode {
    if differences.is_empty() && figures.is_clean() {
        return ExitCode::SUCCESS;
    }
    let Figures { lost, duplicated, out_of_order, .. } = figures;
    say(&format!("failed: {lost} lost, {duplicated} duplicated, {out_of_order} out of order"));
    if differences.is_empty() {
        say("the totals of all aircraft are equal nevertheless");
        return ExitCode::FAILURE;
    }
    say(&format!("the totals of {} aircraft differ from the sequential fold:", differences.len()));
    differences.iter().take(DIFFERENCES_SHOWN).for_each(|difference| say(&format!("  {difference}")));
    if differences.len() > DIFFERENCES_SHOWN {
        say(&format!("  and {} more", differences.len() - DIFFERENCES_SHOWN));
    }
    ExitCode::FAILURE
}

/// Returns a progress bar on stderr, which is hidden if stderr is not a terminal. Returns a spinner if `length` is 0.
fn bar(what: &'static str, length: usize) -> ProgressBar {
    if length == 0 {
        let spinner = ProgressBar::new_spinner().with_message(what);
        spinner.enable_steady_tick(SPINNER_TICK);
        return spinner;
    }
    let bar = ProgressBar::new(length as u64);
    let template = "{msg:<14} {wide_bar} {human_pos}/{human_len}  {per_sec}";
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style);
    }
    bar.with_message(what)
}
