//! Reads the results that are to be merged, and checks that together they contain every run of their plan exactly once.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead as _, BufReader, Read as _};
use std::ops::Range;
use std::path::{Path, PathBuf};

use gossip_plan::file;
use gossip_plan::{Backend, Part};
use serde::Deserialize;

use super::{MergeError, differences};
use crate::folder::RECORDS;
use crate::manifest::Manifest;
use crate::read::{LINE_LENGTH_MAX, ReadError, manifest_of};
use crate::record::MASTER;
use crate::trace;

/// The result of one part.
#[derive(Debug)]
pub(super) struct PartResult {
    /// The path that the caller gave.
    pub(super) given_path: PathBuf,
    /// The path of the part's log.
    pub(super) log: PathBuf,
    pub(super) manifest: Manifest,
    /// The location of each run's lines in the log, by the index of the run.
    pub(super) runs: BTreeMap<u32, RunLocation>,
}

/// The location and the state of one run in a log.
#[derive(Debug, Default)]
pub(super) struct RunLocation {
    /// The byte ranges of the log that hold the run's lines.
    pub(super) byte_ranges: Vec<Range<u64>>,
    /// The earliest and the latest timestamp among the run's records from the master, which ran the experiment.
    pub(super) master_span_ns: Option<(u64, u64)>,
    /// True if the run's latest attempt ended with a record that marks it as complete.
    is_complete: bool,
}

/// The fields of a record that are needed to index a log.
#[derive(Deserialize)]
struct RecordOutline {
    run: u32,
    node: String,
    at_ns: u64,
    what: String,
    #[serde(default)]
    complete: bool,
}

/// Reads and indexes the parts at `paths`, and returns them sorted by part number. Fails with a list of all problems
/// unless they form one complete sweep.
pub(super) fn read_parts(paths: &[PathBuf]) -> Result<Vec<PartResult>, MergeError> {
    let mut sources = Vec::<PartResult>::new();
    let mut seen = BTreeSet::new();
    let mut problems = Vec::new();

    for path in paths {
        let log = if path.is_dir() {
            path.join(RECORDS)
        } else {
            path.clone()
        };
        let manifest = manifest_of(&log)?;
        // A shell pattern such as `results/*` finds one part a second time, through the link `latest`.
        if !seen.insert(log.canonicalize().unwrap_or_else(|_| log.clone())) {
            continue;
        }
        match manifest.part {
            Some(_) => sources.push(PartResult {
                given_path: path.clone(),
                log,
                manifest,
                runs: BTreeMap::new(),
            }),
            None => problems.push(format!(
                "{} is a whole result, not a part: leave it out",
                path.display()
            )),
        }
    }

    sources.sort_by_key(PartResult::part);
    problems.extend(drop_foreign(&mut sources));
    problems.extend(numbering_problems(&sources));

    for source in &mut sources {
        let to_read_error = |cause| ReadError::Io {
            file: source.given_path.display().to_string(),
            cause,
        };
        source.runs = index_runs(&source.log, to_read_error)?;
        problems.extend(source.content_problem().map_err(to_read_error)?);
    }

    if sources.is_empty() && problems.is_empty() {
        problems.push("there are none: name the result folders of all parts".to_owned());
    }
    if problems.is_empty() {
        Ok(sources)
    } else {
        Err(MergeError::Parts(problems))
    }
}

/// Keeps the parts of the sweep to which most of `sources` belong. Removes all other parts, and returns a message for
/// each.
fn drop_foreign(sources: &mut Vec<PartResult>) -> Vec<String> {
    let mut sweeps: Vec<Vec<PartResult>> = Vec::new();
    for source in sources.drain(..) {
        match sweeps.iter_mut().find(|sweep| source.differences(&sweep[0]).is_empty()) {
            Some(sweep) => sweep.push(source),
            None => sweeps.push(vec![source]),
        }
    }

    sweeps.sort_by_key(|sweep| std::cmp::Reverse(sweep.len()));
    let mut sweeps = sweeps.into_iter();
    *sources = sweeps.next().unwrap_or_default();

    let describe_foreign = |other: PartResult| {
        let reasons = other.differences(&sources[0]).join("; ");
        format!(
            "{} belongs to another sweep than {}: it has {reasons}",
            other.given_path.display(),
            sources[0].given_path.display()
        )
    };
    sweeps.flatten().map(describe_foreign).collect()
}

/// Returns messages about the parts that are missing or given twice. `sources` must be sorted by part.
fn numbering_problems(sources: &[PartResult]) -> Vec<String> {
    let Some(count) = sources.first().map(|source| source.part().count()) else {
        return Vec::new();
    };
    let repeated = sources
        .windows(2)
        .filter(|pair| pair[0].part() == pair[1].part())
        .map(|pair| {
            let [one, other] = [&pair[0], &pair[1]].map(|source| source.given_path.display());
            format!(
                "part {} is there twice, as {one} and {other}: leave one out",
                pair[0].part()
            )
        });

    // Pair each part number with the next, with 0 and `count + 1` as the outer bounds.
    let numbers = || sources.iter().map(|source| u64::from(source.part().number()));
    let neighbours = [0]
        .into_iter()
        .chain(numbers())
        .zip(numbers().chain([u64::from(count) + 1]));
    // The missing numbers are written as `sbatch --array` takes them, such as `3,5-7`.
    let missing: Vec<String> = neighbours
        .filter(|(before, after)| before + 1 < *after)
        .map(|(before, after)| {
            if before + 2 == after {
                (before + 1).to_string()
            } else {
                format!("{}-{}", before + 1, after - 1)
            }
        })
        .collect();
    let missing = (!missing.is_empty()).then(|| {
        format!(
            "missing parts: {} of {count}; run each with --part N/{count}",
            missing.join(",")
        )
    });

    repeated.chain(missing).collect()
}

/// Scans a log for the byte ranges and the state of each run.
fn index_runs(
    log: &Path,
    to_read_error: impl Fn(io::Error) -> ReadError,
) -> Result<BTreeMap<u32, RunLocation>, ReadError> {
    let mut input = BufReader::with_capacity(1 << 18, file::open(log).map_err(&to_read_error)?);
    let mut runs = BTreeMap::<u32, RunLocation>::new();
    let mut buffer = Vec::new();
    // Skip the first line, which is the manifest.
    let mut start = input.skip_until(b'\n').map_err(&to_read_error)? as u64;

    for line in 2.. {
        buffer.clear();
        let len = input
            .by_ref()
            .take(LINE_LENGTH_MAX as u64)
            .read_until(b'\n', &mut buffer)
            .map_err(&to_read_error)?;
        if buffer.last() != Some(&b'\n') {
            break;
        }

        let outline: RecordOutline = serde_json::from_slice(&buffer).map_err(|error| ReadError::Line {
            file: log.display().to_string(),
            line,
            message: error.to_string(),
        })?;

        let run = runs.entry(outline.run).or_default();
        let end = start + len as u64;
        match run.byte_ranges.last_mut() {
            Some(bytes) if bytes.end == start => bytes.end = end,
            _ => run.byte_ranges.push(start..end),
        }
        start = end;

        if outline.node == MASTER {
            let (first, last) = run.master_span_ns.unwrap_or((u64::MAX, 0));
            run.master_span_ns = Some((first.min(outline.at_ns), last.max(outline.at_ns)));
            // `run_started` has no field `complete`, so a new attempt resets the flag.
            if matches!(outline.what.as_str(), "run_started" | "run_ended") {
                run.is_complete = outline.complete;
            }
        }
    }

    Ok(runs)
}

impl PartResult {
    pub(super) fn part(&self) -> Part {
        self.manifest.part.expect("whole results are set aside")
    }

    /// Lists the differences that show that two parts belong to different sweeps.
    fn differences(&self, other: &Self) -> Vec<String> {
        let mut found = differences(&self.manifest, &other.manifest);
        let ours = self.part().count();
        let theirs = other.part().count();
        if ours != theirs {
            found.push(format!("{ours} parts instead of {theirs}"));
        }
        found
    }

    /// Returns a message if the part has incomplete runs, or if its records do not match their hash. Returns `None` if
    /// it can be merged.
    fn content_problem(&self) -> io::Result<Option<String>> {
        let manifest = &self.manifest;
        let name = self.given_path.display();
        let expected_runs = self.manifest.runs();
        let complete_runs = expected_runs
            .iter()
            .filter(|run| self.runs.get(&run.index).is_some_and(|location| location.is_complete))
            .count();
        if complete_runs < expected_runs.len() || (manifest.backend == Backend::Sim && manifest.trace_hash.is_none()) {
            let runs = format!("{complete_runs} of its {} runs are complete", expected_runs.len());
            return Ok(Some(format!(
                "part {} is unfinished, {runs}: continue it with --resume {name}",
                self.part()
            )));
        }

        Ok(match &manifest.trace_hash {
            Some(hash) if *hash != trace::hash_of(&self.log)?.0 => Some(format!(
                "the records of {name} do not have their hash: copy or run part {} again",
                self.part()
            )),
            _ => None,
        })
    }
}
