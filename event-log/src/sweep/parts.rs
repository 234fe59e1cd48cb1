//! Reads the parts of a sweep, and checks that together they have every run once.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead as _, BufReader, Read as _};
use std::ops::Range;
use std::path::{Path, PathBuf};

use serde::Deserialize;

use super::{MergeError, differences};
use crate::folder::RECORDS;
use crate::manifest::ExtendedManifest;
use crate::plan::{Backend, Part};
use crate::read::{LINE_LENGTH_MAX, ReadError, extended_manifest_of};
use crate::record::MASTER;
use crate::{file, trace};

/// The result of one part.
#[derive(Debug)]
pub(super) struct Source {
    /// The path that the caller gave.
    pub(super) name: PathBuf,
    pub(super) log: PathBuf,
    pub(super) manifest: ExtendedManifest,
    pub(super) runs: BTreeMap<u32, Lines>,
}

/// The lines of one run in a log.
#[derive(Debug, Default)]
pub(super) struct Lines {
    pub(super) bytes: Vec<Range<u64>>,
    /// The least and the greatest stamp of the master.
    pub(super) stamps: Option<(u64, u64)>,
    is_complete: bool,
}

/// The fields of a record that locate it.
#[derive(Deserialize)]
struct Outline {
    run: u32,
    node: String,
    at_ns: u64,
    what: String,
    #[serde(default)]
    complete: bool,
}

/// Returns the parts in their order.
pub(super) fn read(paths: &[PathBuf]) -> Result<Vec<Source>, MergeError> {
    let (mut sources, mut seen, mut problems) = (Vec::<Source>::new(), BTreeSet::new(), Vec::new());
    for path in paths {
        let log = if path.is_dir() { path.join(RECORDS) } else { path.clone() };
        let manifest = extended_manifest_of(&log)?;
        // A pattern such as `results/*` also finds a part through the link `latest`.
        if !seen.insert(log.canonicalize().unwrap_or_else(|_| log.clone())) {
            continue;
        }
        match manifest.part {
            Some(_) => sources.push(Source { name: path.clone(), log, manifest, runs: BTreeMap::new() }),
            None => problems.push(format!("{} is a whole result, not a part: leave it out", path.display())),
        }
    }
    sources.sort_by_key(Source::part);
    problems.extend(drop_foreign(&mut sources));
    problems.extend(gaps(&sources));
    for source in &mut sources {
        let io = |source_error| ReadError::Io { file: source.name.display().to_string(), source: source_error };
        source.runs = index(&source.log, io)?;
        problems.extend(source.unfinished().map_err(io)?);
    }
    if sources.is_empty() && problems.is_empty() {
        problems.push("there are none: name the result folders of all parts".to_owned());
    }
    if problems.is_empty() { Ok(sources) } else { Err(MergeError::Parts(problems)) }
}

/// Removes and names the parts of other sweeps than the one that most belong to.
fn drop_foreign(sources: &mut Vec<Source>) -> Vec<String> {
    let mut sweeps: Vec<Vec<Source>> = Vec::new();
    for source in sources.drain(..) {
        match sweeps.iter_mut().find(|sweep| source.differences(&sweep[0]).is_empty()) {
            Some(sweep) => sweep.push(source),
            None => sweeps.push(vec![source]),
        }
    }
    sweeps.sort_by_key(|sweep| std::cmp::Reverse(sweep.len()));
    let mut sweeps = sweeps.into_iter();
    *sources = sweeps.next().unwrap_or_default();
    let foreign = |other: Source| {
        let why = other.differences(&sources[0]).join("; ");
        format!("{} belongs to another sweep than {}: it has {why}", other.name.display(), sources[0].name.display())
    };
    sweeps.flatten().map(foreign).collect()
}

/// Names the parts that are missing or repeated.
fn gaps(sources: &[Source]) -> Vec<String> {
    let Some(count) = sources.first().map(|source| source.part().count()) else { return Vec::new() };
    let twice = sources.windows(2).filter(|pair| pair[0].part() == pair[1].part()).map(|pair| {
        let [one, other] = [&pair[0], &pair[1]].map(|source| source.name.display());
        format!("part {} is there twice, as {one} and {other}: leave one out", pair[0].part())
    });
    let numbers = || sources.iter().map(|source| u64::from(source.part().number()));
    let holes = [0].into_iter().chain(numbers()).zip(numbers().chain([u64::from(count) + 1]));
    // The form of `sbatch --array`.
    let missing: Vec<String> = holes
        .filter(|(before, after)| before + 1 < *after)
        .map(
            |(before, after)| {
                if before + 2 == after { (before + 1).to_string() } else { format!("{}-{}", before + 1, after - 1) }
            },
        )
        .collect();
    let missing = (!missing.is_empty())
        .then(|| format!("missing parts: {} of {count}; run each with --part N/{count}", missing.join(",")));
    twice.chain(missing).collect()
}

/// Finds the lines of each run.
fn index(log: &Path, io: impl Fn(io::Error) -> ReadError) -> Result<BTreeMap<u32, Lines>, ReadError> {
    let mut input = BufReader::with_capacity(1 << 18, file::open(log).map_err(&io)?);
    let (mut runs, mut buffer) = (BTreeMap::<u32, Lines>::new(), Vec::new());
    let mut start = input.skip_until(b'\n').map_err(&io)? as u64;
    for line in 2.. {
        buffer.clear();
        let len = input.by_ref().take(LINE_LENGTH_MAX as u64).read_until(b'\n', &mut buffer).map_err(&io)?;
        if buffer.last() != Some(&b'\n') {
            break;
        }
        let outline: Outline = serde_json::from_slice(&buffer).map_err(|error| ReadError::Line {
            file: log.display().to_string(),
            line,
            message: error.to_string(),
        })?;
        let (run, end) = (runs.entry(outline.run).or_default(), start + len as u64);
        match run.bytes.last_mut() {
            Some(bytes) if bytes.end == start => bytes.end = end,
            _ => run.bytes.push(start..end),
        }
        start = end;
        if outline.node == MASTER {
            let (first, last) = run.stamps.unwrap_or((u64::MAX, 0));
            run.stamps = Some((first.min(outline.at_ns), last.max(outline.at_ns)));
            if matches!(outline.what.as_str(), "run_started" | "run_ended") {
                run.is_complete = outline.complete;
            }
        }
    }
    Ok(runs)
}

impl Source {
    pub(super) fn part(&self) -> Part {
        self.manifest.part.expect("whole results are set aside")
    }

    fn differences(&self, other: &Self) -> Vec<String> {
        let mut found = differences(&self.manifest, &other.manifest);
        let (ours, theirs) = (self.part().count(), other.part().count());
        found.extend((ours != theirs).then(|| format!("{ours} parts instead of {theirs}")));
        found
    }

    /// Says why the part is not finished or not whole.
    fn unfinished(&self) -> io::Result<Option<String>> {
        let (manifest, name) = (&self.manifest.manifest, self.name.display());
        let wanted = self.manifest.runs();
        let done = wanted.iter().filter(|run| self.runs.get(&run.index).is_some_and(|it| it.is_complete)).count();
        if done < wanted.len() || (manifest.backend == Backend::Sim && manifest.trace_hash.is_none()) {
            let runs = format!("{done} of its {} runs are complete", wanted.len());
            return Ok(Some(format!("part {} is unfinished, {runs}: continue it with --resume {name}", self.part())));
        }
        Ok(match &manifest.trace_hash {
            Some(hash) if *hash != trace::hash_of(&self.log)?.0 => {
                Some(format!("the records of {name} do not have their hash: copy or run part {} again", self.part()))
            }
            _ => None,
        })
    }
}
