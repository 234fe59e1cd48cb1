//! The command line of `gossip-analysis`.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{anyhow, bail};
use clap::{Args, Parser, Subcommand};
use hearsay_base::terminal::print_error;

use crate::compare::Comparison;
use crate::export::Names;
use crate::load::{Experiment, folder_of, load};
use crate::peers::Peers;
use crate::plot::Titles;
use crate::report::{self, Options, comparison, terminal};
use crate::slower::{Side, Tolerance, Verdict, judge};
use crate::study::Study;
use crate::unfinished::{self, Unfinished};

/// Reads the log of an experiment and writes its report: report.html, report.md, plots/*.svg and *.png,
/// tables/*.csv, curves.csv, times.csv, departures.csv.
#[derive(Debug, Parser)]
#[command(
    name = "gossip-analysis",
    version,
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true
)]
struct AnalysisArguments {
    #[command(subcommand)]
    task: Option<AnalysisCommand>,
    #[command(flatten)]
    report: ReportArguments,
}

/// The arguments of a report.
#[derive(Debug, Args)]
pub struct ReportArguments {
    /// A result folder (its log is records.jsonl) or a log.
    #[arg(required = true)]
    result: Option<PathBuf>,
    /// Output folder [default: the result folder]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    #[command(flatten)]
    figures: FigureArguments,
    #[command(flatten)]
    csv_files: CsvArguments,
}

impl ReportArguments {
    /// Writes the report, and prints its summary.
    pub fn run(&self) -> anyhow::Result<()> {
        let result = self.result.as_ref().expect("it is required without a subcommand");
        write_report(
            result,
            self.out.as_deref(),
            self.csv_files.report_options(self.figures.titles()),
        )
    }
}

/// The arguments of `merge`.
#[derive(Debug, Args)]
pub struct MergeArguments {
    /// Result folders of the parts, or folders that contain them.
    #[arg(required = true, value_name = "PART")]
    parts: Vec<PathBuf>,
    /// Folder of results in which the new one is created.
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    #[command(flatten)]
    csv_files: CsvArguments,
}

impl MergeArguments {
    /// Joins the parts, and writes the report of the whole.
    pub fn run(&self) -> anyhow::Result<()> {
        let merged = crate::parts::merge(&self.parts, &self.out)?;
        write_report(&merged, None, self.csv_files.report_options(Titles::Shown))
    }
}

#[derive(Debug, Clone, Copy, Args)]
struct FigureArguments {
    /// Write the files of the figures without titles, for papers.
    #[arg(long)]
    no_titles: bool,
}

impl FigureArguments {
    fn titles(self) -> Titles {
        if self.no_titles { Titles::Omitted } else { Titles::Shown }
    }
}

#[derive(Debug, Clone, Copy, Args)]
struct CsvArguments {
    /// Write names into the CSV files as they are, for scripts. Otherwise a name that a spreadsheet would run as a
    /// formula, such as +retries, gets an apostrophe before it.
    #[arg(long)]
    plain_names: bool,
}

impl CsvArguments {
    fn report_options(self, titles: Titles) -> Options {
        let names = if self.plain_names { Names::Plain } else { Names::Escaped };
        Options { titles, names }
    }
}

/// The arguments of `compare`.
#[derive(Debug, Args)]
pub struct CompareArguments {
    /// A result folder or a log.
    a: PathBuf,
    /// Results to compare it with. Several results with different seeds show how much clusters of one kind
    /// differ.
    #[arg(required = true)]
    b: Vec<PathBuf>,
    /// More results of the first kind.
    #[arg(long, value_name = "RESULT")]
    beside: Vec<PathBuf>,
    /// Output folder [default: `comparison` in the folder of the last result]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Exit with 1 if B is slower than A: the whole 95 % interval of the ratio of their times is beyond this, such
    /// as 10%. Needs three clusters on each side. Any error then exits with 2.
    ///
    /// It also exits with 1 if the median event of one of B's clusters is unfinished. It exits with 2 if two clusters
    /// of a side have the same seed, a median event of A is unfinished, a result is incomplete, or a side mixes results
    /// of release 0.1.4 with newer ones.
    #[arg(long, value_name = "PERCENT", allow_hyphen_values = true)]
    fail_if_slower: Option<Tolerance>,
    /// Exit with 1 if B has any unfinished event, even if A has as many. Any error then exits with 2. By default, B
    /// fails only if it loses events that A does not.
    #[arg(long)]
    fail_if_unfinished: bool,
    /// Do not fail because B loses events.
    #[arg(long, conflicts_with = "fail_if_unfinished")]
    no_fail_if_unfinished: bool,
    #[command(flatten)]
    figures: FigureArguments,
    #[command(flatten)]
    csv_files: CsvArguments,
}

impl CompareArguments {
    /// Writes the comparison, and prints its summary or the reason for its failure.
    pub fn run(&self) -> ExitCode {
        match run_compare(self) {
            Ok(failures) if failures.is_empty() => ExitCode::SUCCESS,
            Ok(failures) => {
                print_error(&format!("the second side {}", failures.join(", and ")));
                ExitCode::FAILURE
            }
            Err(error) => {
                print_error(&error);
                // With a check, exit code 1 means that the check failed, so an error needs a different code.
                let has_check = self.fail_if_slower.is_some() || self.fail_if_unfinished;
                ExitCode::from(if has_check { 2 } else { 1 })
            }
        }
    }
}

#[derive(Debug, Subcommand)]
enum AnalysisCommand {
    /// Compares results run by run: comparison.html, comparison.md, plots.
    Compare(CompareArguments),
    /// Joins the results of the parts of a sweep (`--part 3/20`) into a new result, and writes its report.
    Merge(MergeArguments),
    /// Compares this agent with another one under the same plans: peers.html, peers.md, a plot.
    Peers {
        /// Result folders or logs of this agent.
        #[arg(required = true)]
        ours: Vec<PathBuf>,
        /// Result folders or logs of the other agent.
        #[arg(long, required = true, num_args = 1..)]
        theirs: Vec<PathBuf>,
        /// Name of the other agent.
        #[arg(long, default_value = "peer")]
        name: String,
        /// Output folder.
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
        #[command(flatten)]
        csv_files: CsvArguments,
    },
    /// Draws the figures of the findings: informed.svg, rounds.svg, cost.svg.
    Answer {
        /// Folder with containers.csv, rounds.csv and cost.csv.
        ///
        /// containers.csv is a result's curves.csv, of which the first setting is drawn. rounds.csv has the columns
        /// `strategy,loss,nodes,rounds,low,high`, and cost.csv has
        /// `strategy,loss,all_know_ms,low_ms,high_ms,datagrams`. `loss` is a probability.
        tables: PathBuf,
        /// Output folder.
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
        #[command(flatten)]
        figures: FigureArguments,
    },
    /// Tabulates the runs of `gossip-sim kernel run --json`: kernel.html, kernel.md.
    Kernel {
        /// The runs, one JSON object per line.
        runs: PathBuf,
        /// Output folder.
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
}

/// Runs the command in the arguments of this process.
pub fn main() -> ExitCode {
    let arguments = AnalysisArguments::parse();

    let outcome = match &arguments.task {
        None => arguments.report.run(),
        Some(AnalysisCommand::Compare(compare)) => return compare.run(),
        Some(AnalysisCommand::Merge(merge)) => merge.run(),
        Some(AnalysisCommand::Peers { ours, theirs, name, out, csv_files }) => {
            run_peers(ours, theirs, name, out, csv_files.report_options(Titles::Shown))
        }
        Some(AnalysisCommand::Answer { tables, out, figures }) => run_answer(tables, out, figures.titles()),
        Some(AnalysisCommand::Kernel { runs, out }) => run_kernel(runs, out),
    };

    outcome
        .inspect_err(|error| print_error(error))
        .map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

/// Prints the summary of a report, a note on each retired option that its plan used, and the path of its HTML page.
fn print_summary(study: &Study, page: &Path) -> std::io::Result<()> {
    let mut out = std::io::stdout().lock();
    write!(out, "{}", terminal::render(study))?;
    for setting in &study.experiment.plan().retired {
        writeln!(
            out,
            "This result was made with {setting}, which is retired: see docs/upgrading.md."
        )?;
    }
    writeln!(out, "report: {}", page.display())
}

fn check_complete(experiment: &Experiment) -> anyhow::Result<()> {
    match experiment.incompleteness() {
        Some(reason) => Err(anyhow!("{} is incomplete: {reason}", experiment.manifest.name)),
        None => Ok(()),
    }
}

/// Writes the report of one result into `out`, or into the result's own folder, and prints its summary. An incomplete
/// result gets its report too, and then fails.
fn write_report(result: &Path, out: Option<&Path>, options: Options) -> anyhow::Result<()> {
    let study = Study::read(result)?;
    let folder = out.map_or_else(|| folder_of(result), Path::to_path_buf);
    let page = report::write(&study, &folder, options)?;

    // The report has already been written, so a closed standard output is not a failure.
    let _ = print_summary(&study, &page);
    check_complete(&study.experiment)
}

/// Draws the figures of `docs/lab/findings.md`, and prints their paths.
fn run_answer(tables: &Path, out: &Path, titles: Titles) -> anyhow::Result<()> {
    for path in crate::answer::write(tables, out, titles)? {
        let _ = writeln!(std::io::stdout(), "{}", path.display());
    }
    Ok(())
}

fn run_kernel(runs: &Path, out: &Path) -> anyhow::Result<()> {
    let page = crate::kernel::write(runs, out)?;
    let _ = writeln!(std::io::stdout(), "report: {}", page.display());
    Ok(())
}

/// Writes the report that compares Hearsay's results with those of the agent called `name`.
fn run_peers(ours: &[PathBuf], theirs: &[PathBuf], name: &str, out: &Path, options: Options) -> anyhow::Result<()> {
    let ours = load_experiments(ours)?;
    let theirs = load_experiments(theirs)?;

    let compared = Peers::of(["hearsay".to_owned(), name.to_owned()], [&ours, &theirs]);
    let page = compared.write(out, options)?;
    let _ = writeln!(std::io::stdout().lock(), "report: {}", page.display());
    Ok(())
}

fn load_experiments(results: &[PathBuf]) -> anyhow::Result<Vec<Experiment>> {
    results.iter().map(|path| Ok(load(path)?)).collect()
}

/// Writes the comparison, and prints its summary. Returns a phrase for each requested check that the second side fails.
fn run_compare(arguments: &CompareArguments) -> anyhow::Result<Vec<String>> {
    let read = |paths: &[PathBuf]| Side::read(paths);
    let first = read(&[std::slice::from_ref(&arguments.a), &arguments.beside].concat())?;
    let second = read(&arguments.b)?;
    first.check()?;
    second.check()?;

    let verdicts = arguments
        .fail_if_slower
        .map_or(Ok(Vec::new()), |tolerance| judge(&first, &second, tolerance))?;
    let unfinished = Unfinished::all(&first, &second);
    let compared = Comparison::of([first.experiments(), second.experiments()]);

    let last_result = arguments.b.last().expect("one is required");
    let folder = arguments
        .out
        .clone()
        .unwrap_or_else(|| folder_of(last_result).join("comparison"));
    let options = arguments.csv_files.report_options(arguments.figures.titles());
    let page = comparison::write(&compared, &verdicts, &unfinished, &folder, options);
    let page = page?;

    let lines: Vec<String> = if verdicts.is_empty() {
        unfinished
            .iter()
            .filter(|counts| counts.is_any() || arguments.fail_if_unfinished)
            .map(ToString::to_string)
            .collect()
    } else {
        verdicts.iter().map(ToString::to_string).collect()
    };
    let _ = print_comparison(&compared, &lines, &page);

    if compared.runs.is_empty() && verdicts.is_empty() {
        bail!("there is no run with events that all results have");
    }

    let mut failures = Vec::new();
    if verdicts.iter().any(Verdict::is_slower) {
        failures.push("is slower than --fail-if-slower allows".to_owned());
    }
    // The candidate is the second side.
    let unfinished_count = if arguments.fail_if_unfinished {
        unfinished::in_candidate(&unfinished)?
    } else {
        0
    };
    if unfinished_count > 0 {
        failures.push(format!(
            "has unfinished events ({unfinished_count}), which --fail-if-unfinished does not allow"
        ));
    } else if let Some(worse) = unfinished
        .iter()
        .find(|row| row.is_worse() && !arguments.no_fail_if_unfinished)
    {
        failures.push(format!("loses events that the first does not ({worse})"));
    }
    Ok(failures)
}

/// Prints the notes of a comparison, the result of each run, the verdicts of the checks, and the path of the HTML page.
fn print_comparison(compared: &Comparison, verdicts: &[String], page: &Path) -> std::io::Result<()> {
    let mut out = std::io::stdout().lock();
    for note in &compared.notes {
        writeln!(out, "{note}")?;
    }
    for run in &compared.runs {
        writeln!(out, "{}: {}", run.title, comparison::verdict(compared, run))?;
    }
    for verdict in verdicts {
        writeln!(out, "{verdict}")?;
    }
    writeln!(out, "comparison: {}", page.display())
}

#[test]
fn the_reference_of_commands_is_current() {
    hearsay_reference::assert_commands_are_current(<AnalysisArguments as clap::CommandFactory>::command());
}
