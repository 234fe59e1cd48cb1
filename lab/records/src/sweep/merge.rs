//! Merges the results of an experiment that was run in parts (`--part`) into one result, for `gossip-analysis merge`.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read, Seek as _, SeekFrom};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use gossip_plan::Backend;
use gossip_plan::file;
use thiserror::Error;

use super::create_folder;
use super::parts::{self, PartResult};
use crate::folder::{PLAN, RECORDS, StoreError};
use crate::manifest::{Machine, Manifest, Simulation};
use crate::read::ReadError;
use crate::record::{Line, MASTER, Record, RecordBody};
use crate::trace::{Assembly, write_line};

/// The minimum time between two runs of different parts in the merged log, in nanoseconds. It leaves the nodes of a run
/// enough time to stop.
const RUN_GAP_NS: u64 = 60_000_000_000;

/// Reason why parts cannot be merged.
#[derive(Debug, Error)]
pub enum MergeError {
    /// A part cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The result cannot be written.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// Parts are missing, repeated, unfinished, or belong to another sweep. Each text names one problem and its remedy.
    #[error("these parts do not make one result:\n  {}", .0.join("\n  "))]
    Parts(Vec<String>),
}

/// Merges the result folders of all parts of a sweep, given in any order, into a new result folder in `out`. Returns
/// the path of that folder.
///
/// Simulated parts yield exactly the same records as a simulation that was not split. Parts from real nodes have
/// unrelated clocks, so all timestamps of a run are moved forward by the same amount until no two runs overlap.
/// Recorded inputs stay in the folders of the parts. No log is ever loaded into memory as a whole.
///
/// # Errors
/// [`MergeError`]. Nothing is written unless the parts are complete.
pub fn merge(parts: &[PathBuf], out: &Path) -> Result<PathBuf, MergeError> {
    let sources = parts::read_parts(parts)?;
    let mut manifest = merged_manifest(&sources);

    let plan_text = file::read_text(&sources[0].log.with_file_name(PLAN)).unwrap_or_default();
    let folder = create_folder(out, &mut manifest, &plan_text, SystemTime::now())?;

    let path = folder.join(RECORDS);
    write_merged_log(&sources, manifest, &path).map_err(|cause| StoreError { path, cause })?;
    Ok(folder)
}

/// Returns the manifest of the first part, adjusted so that it holds for all parts together.
fn merged_manifest(sources: &[PartResult]) -> Manifest {
    let mut manifest = sources[0].manifest.clone();
    manifest.part = None;
    manifest.trace_hash = None;
    manifest.simulation = None;

    for part in sources.iter().map(|source| &source.manifest) {
        manifest.dirty |= part.dirty;
        manifest.clock_error_ns = manifest.clock_error_ns.max(part.clock_error_ns);
    }
    manifest
}

/// Writes the merged log to `path`, with the runs in the order of the plan.
fn write_merged_log(sources: &[PartResult], mut manifest: Manifest, path: &Path) -> io::Result<()> {
    let mut log = Assembly::create(path, &manifest)?;
    let is_simulated = manifest.backend == Backend::Sim;
    let mut timeline = Timeline {
        machine: &sources[0].manifest.machine,
        end_ns: None,
        shift_ns: 0,
        next_master_number: 0,
    };

    for run in manifest.runs() {
        // The runs are dealt to the parts in turn, and `sources` is sorted by part.
        let source = &sources[run.index as usize % sources.len()];
        if is_simulated {
            for bytes in &source.runs[&run.index].byte_ranges {
                log.append(open_range(&source.log, bytes)?)?;
            }
        } else {
            timeline.append_run(&mut log, source, run.index)?;
        }
    }

    if is_simulated {
        let mut total = Simulation {
            records: log.records(),
            virtual_ns: 0,
            steps: 0,
            wall_ns: 0,
            threads: 0,
        };
        for part in sources.iter().filter_map(|source| source.manifest.simulation) {
            total.virtual_ns = total.virtual_ns.saturating_add(part.virtual_ns);
            total.steps = total.steps.saturating_add(part.steps);
            total.wall_ns = total.wall_ns.saturating_add(part.wall_ns);
            total.threads = total.threads.max(part.threads);
        }
        manifest.trace_hash = Some(log.hash());
        manifest.simulation = Some(total);
    }

    log.finish(&manifest)
}

/// Opens a log for reading only the given range of bytes.
fn open_range(log: &Path, bytes: &Range<u64>) -> io::Result<io::Take<File>> {
    let mut file = file::open(log)?;
    file.seek(SeekFrom::Start(bytes.start))?;
    Ok(file.take(bytes.end - bytes.start))
}

/// Puts the runs of real nodes on one time axis, and renumbers the master's records.
struct Timeline<'a> {
    /// The machine that the merged manifest names.
    machine: &'a Machine,
    /// The master's latest timestamp so far, on the merged time axis.
    end_ns: Option<u64>,
    /// The amount that is added to the timestamps of the current run.
    shift_ns: u64,
    /// The number of the master's next record.
    next_master_number: u64,
}

impl Timeline<'_> {
    /// Appends one run of `source` to the merged log, with shifted timestamps. A run from another kind of machine gets
    /// a warning.
    fn append_run(&mut self, log: &mut Assembly, source: &PartResult, run: u32) -> io::Result<()> {
        let location = &source.runs[&run];
        let (first_ns, last_ns) = location.master_span_ns.expect("the master ended the run");

        // If the sweep has only one part, its runs are already in order and need no shift.
        if let Some(end_ns) = self.end_ns.filter(|_| source.part().count() > 1) {
            self.shift_ns = end_ns.saturating_add(RUN_GAP_NS).saturating_sub(first_ns);
        }
        self.end_ns = Some(last_ns.saturating_add(self.shift_ns));

        let mut buffer = Vec::new();
        let Machine { cpu, cores, .. } = &source.manifest.machine;
        if (cpu, cores) != (&self.machine.cpu, &self.machine.cores) {
            let text = format!(
                "this run is from part {}, made on another machine: {cpu}, {cores} cores",
                source.part()
            );
            let record = Record {
                number: 0,
                at_ns: first_ns,
                what: RecordBody::Warning { text },
            };
            self.write_shifted(&mut buffer, Line { run, node: MASTER.to_owned(), record })?;
        }

        for bytes in &location.byte_ranges {
            for line in BufReader::new(open_range(&source.log, bytes)?).lines() {
                let line = serde_json::from_str(&line?);
                let line = line.map_err(|error| io::Error::other(format!("{}: {error}", source.log.display())))?;
                self.write_shifted(&mut buffer, line)?;
                if buffer.len() >= 1 << 18 {
                    log.append(&std::mem::take(&mut buffer)[..])?;
                }
            }
        }
        log.append(&buffer[..])
    }

    /// Shifts the timestamp of a line, renumbers it if it is the master's, and writes it to `buffer`.
    fn write_shifted(&mut self, buffer: &mut Vec<u8>, mut line: Line) -> io::Result<()> {
        line.record.at_ns = line.record.at_ns.saturating_add(self.shift_ns);
        if line.node == MASTER {
            line.record.number = self.next_master_number;
            self.next_master_number += 1;
        }
        write_line(buffer, &line)
    }
}
