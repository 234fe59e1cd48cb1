//! Implements `gossip-sim rerun`: repeats a simulated experiment from its result folder alone, and compares the new
//! records with the stored ones. The plan comes from the manifest.

use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};

use gossip_plan::Backend;
use gossip_records::circumstances::Build;
use gossip_records::folder::{PLAN, RECORDS};
use gossip_records::manifest::Manifest;
use gossip_records::program::NODE_VERSION;
use gossip_records::read::ReadError;
use thiserror::Error;

use super::{Finished, Show, SimError, Sweep};

/// Reason why a result cannot be repeated or compared.
#[derive(Debug, Error)]
pub enum RerunError {
    /// The log cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The records cannot be compared.
    #[error("{}: {cause}", path.display())]
    Io {
        /// The log.
        path: PathBuf,
        /// The reason.
        cause: std::io::Error,
    },
    /// The result comes from real nodes. The fields are its name and its backend.
    #[error("{0} is a result of real nodes ({1}): only a simulated one can be run again")]
    Real(String, Backend),
    /// The result with this name is not complete.
    #[error("{0} was not finished: there is nothing to compare with")]
    Unfinished(String),
    /// The run failed.
    #[error(transparent)]
    Run(#[from] SimError),
}

/// Returns the path of the log if `result` is a result folder, and otherwise `result` itself.
pub(super) fn log_path(result: &Path) -> PathBuf {
    if result.is_dir() {
        result.join(RECORDS)
    } else {
        result.to_path_buf()
    }
}

/// The outcome of repeating an experiment.
#[derive(Debug)]
pub struct Rerun {
    /// Circumstances that may explain a difference, such as another version of the program.
    pub warnings: Vec<String>,
    /// The new result.
    pub finished: Finished,
    /// The hash of the old records, computed from the file rather than taken from its manifest.
    pub expected: String,
    /// The first line that differs, as (line number, old text, new text).
    pub difference: Option<(usize, String, String)>,
    /// True if another release made the result.
    pub is_of_other_release: bool,
}

impl Rerun {
    /// Returns whether the records are equal.
    #[must_use]
    pub fn is_same(&self) -> bool {
        self.finished.manifest.trace_hash.as_deref() == Some(self.expected.as_str())
    }
}

/// Repeats the experiment that the manifest of `result` describes, and writes a new result folder in `out`. If its
/// nodes ran a program, `program_folder` has the program's files.
///
/// # Errors
/// Returns a [`RerunError`] if the result is unreadable, unfinished or not from the simulator, or if the new run fails.
pub fn rerun(
    result: &Path,
    program_folder: Option<&Path>,
    out: &Path,
    build: Build,
    threads: usize,
    show: Show,
) -> Result<Rerun, RerunError> {
    let path = log_path(result);
    let manifest = gossip_records::read::manifest_of(&path)?;
    let mut plan = manifest.plan.clone();

    if manifest.backend != Backend::Sim {
        return Err(RerunError::Real(manifest.name, manifest.backend));
    }
    let Some(stated_hash) = manifest.trace_hash.clone() else {
        return Err(RerunError::Unfinished(manifest.name));
    };

    if let Some(removed) = plan.retired.iter().find(|key| key.is_removed) {
        return Err(ReadError::Line {
            file: path.display().to_string(),
            line: 1,
            message: removed.message(),
        }
        .into());
    }

    let mut warnings = build_warnings(&manifest, &build);
    if let Some(folder) = program_folder {
        let hashes = plan.hash_program_files(folder);
        let stored_hashes = plan.program_files.iter();
        let changed = stored_hashes.filter(|(name, hash)| hashes.get(*name) != Some(hash));
        warnings.extend(changed.map(|(name, _)| format!("it was made with another version of {name}")));
        plan.folder = Some(folder.to_owned());
    }

    let io_error = |cause| RerunError::Io { path: path.clone(), cause };
    let plan_text = gossip_plan::file::read_text(&path.with_file_name(PLAN)).unwrap_or_default();
    let (expected, _) = gossip_records::trace::hash_of(&path).map_err(io_error)?;
    if expected != stated_hash {
        warnings.push(format!(
            "its records were altered: their hash is {expected}, and the manifest states {stated_hash}"
        ));
    }

    // The new records must have the node version of the old ones to get the same hash.
    let recorded_version = first_node_version(&path).map_err(io_error)?;
    let node_version = recorded_version.as_deref().unwrap_or(&manifest.version);

    let sweep = Sweep {
        threads,
        show,
        part: manifest.part,
        node_version,
        ..Sweep::new(&plan, build)
    };
    let finished = sweep.start(out, &plan_text)?;

    let same = finished.manifest.trace_hash.as_deref() == Some(expected.as_str());
    let difference = if same {
        None
    } else {
        first_difference(&path, &finished.folder.join(RECORDS)).map_err(io_error)?
    };
    let is_of_other_release = manifest.version != env!("CARGO_PKG_VERSION");
    Ok(Rerun {
        warnings,
        finished,
        expected,
        difference,
        is_of_other_release,
    })
}

/// Returns the version number that the first node of a log states. It differs from the manifest's if the log is
/// itself a repetition of an older result.
fn first_node_version(log: &Path) -> std::io::Result<Option<String>> {
    for line in BufReader::new(gossip_plan::file::open(log)?).split(b'\n').skip(1) {
        let record: serde_json::Value = serde_json::from_slice(&line?).unwrap_or_default();
        // The nodes of a program state no version of Hearsay.
        if let Some(version) = record["version"].as_str().filter(|version| *version != NODE_VERSION) {
            return Ok(Some(version.to_owned()));
        }
    }
    Ok(None)
}

/// Returns a warning for each way in which this build may differ from the build that made the result.
fn build_warnings(manifest: &Manifest, build: &Build) -> Vec<String> {
    let mut warnings = Vec::new();
    if manifest.version != env!("CARGO_PKG_VERSION") {
        warnings.push(format!(
            "it was made by version {}, this is {}",
            manifest.version,
            env!("CARGO_PKG_VERSION")
        ));
    }
    if manifest.commit != build.commit {
        warnings.push(format!(
            "it was made by commit {}, this is {}",
            manifest.commit, build.commit
        ));
    }
    if manifest.dirty || build.dirty {
        warnings.push("one of the two builds had local changes: a commit does not say what was in them".to_owned());
    }
    warnings
}

/// Returns the first line after the manifest in which two logs differ, as (line number, old text, new text).
fn first_difference(old: &Path, new: &Path) -> std::io::Result<Option<(usize, String, String)>> {
    let lines = |path: &Path| Ok::<_, std::io::Error>(BufReader::new(gossip_plan::file::open(path)?).lines().skip(1));
    let mut old = lines(old)?;
    let mut new = lines(new)?;

    for number in 2.. {
        let old_line = old.next().transpose()?;
        let new_line = new.next().transpose()?;
        if old_line.is_none() && new_line.is_none() {
            break;
        }
        if old_line != new_line {
            let text = |line: Option<String>| line.unwrap_or_else(|| "nothing".to_owned());
            return Ok(Some((number, text(old_line), text(new_line))));
        }
    }
    Ok(None)
}
