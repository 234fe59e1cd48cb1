//! Opens the result folder of an experiment, in which the master stores its records and logs. The folder is either new,
//! or belongs to an unfinished experiment that `--resume` continues.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::SystemTime;

use gossip_plan::{Backend as BackendKind, Plan};
use gossip_records::circumstances;
use gossip_records::folder::{INPUTS, PLAN, RECORDS};
use gossip_records::manifest::Manifest;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use super::{Choice, LaunchError, LaunchJob, find_build, print_note};
use crate::backend::BackendError;
use crate::experiment::sweep::Sweep;
use crate::store::{self, Store, StoreError};

const MASTER_LOG: &str = "master.log";

/// An open result folder, and the runs that it still lacks.
pub(super) struct ResultFolder {
    pub(super) path: PathBuf,
    pub(super) store: Store,
    /// The folder that contains the plan.
    pub(super) plan_folder: PathBuf,
    /// The folder in which the nodes record their inputs, or `None` if they record nothing.
    pub(super) inputs: Option<PathBuf>,
    /// The runs that remain to be conducted.
    pub(super) sweep: Sweep,
    /// The lock that keeps a second master from resuming this result.
    pub(super) _lock: File,
}

impl ResultFolder {
    /// Opens the folder and its logs. If the master does not start the nodes itself (`--await-nodes`), `awaited` is
    /// their description for the manifest.
    pub(super) fn open(job: &LaunchJob<'_>, kind: BackendKind, awaited: Option<String>) -> Result<Self, LaunchError> {
        let request = job.request;
        let fail = |cause| StoreError { path: request.plan.clone(), cause };
        let plan_folder = std::path::absolute(&request.plan).map_err(fail)?.with_file_name("");

        let (path, lock, store, finished_runs) = if let Some(path) = &job.request.resume {
            let lock = lock_result(path)?;
            let (store, finished_runs) = Store::resume(path)?;
            print_note(&format!(
                "resuming {}: {} runs are finished",
                path.display(),
                finished_runs.len()
            ));
            (path.clone(), lock, store, finished_runs)
        } else {
            let started = SystemTime::now();
            let plan_text = gossip_plan::file::read_text(&request.plan).map_err(fail)?;
            let part = job
                .part
                .map_or_default(|part| format!("-part-{}-of-{}", part.number(), part.count()));
            let name = format!("{}-{kind}-{}{part}", job.plan.name, circumstances::stamp(started));
            let path = store::create_folder(&request.out, &name, &plan_text)?;

            let manifest = Manifest {
                part: job.part,
                awaited,
                node_program: job.node_program.clone(),
                ..circumstances::describe(name, &job.plan, kind, find_build(request), started)
            };

            let lock = lock_result(&path)?;
            let store = Store::create(&path, &manifest)?;
            (path, lock, store, BTreeSet::new())
        };

        init_logging(&path.join(MASTER_LOG))?;
        tracing::info!(plan = %request.plan.display(), seed = job.plan.seed, backend = %kind, "begin");
        let inputs = job
            .plan
            .record
            .inputs
            .then(|| create_inputs_folder(&path))
            .transpose()?;

        let mut runs = job.plan.runs();
        runs.retain(|run| job.part.is_none_or(|part| part.takes(run.index)) && !finished_runs.contains(&run.index));
        let mut sweep = Sweep::new(job.plan.clone(), runs);
        sweep.retries_failed_runs = job.plan.repeat > 1 || job.part.is_some() || job.request.resume.is_some();

        Ok(Self {
            path,
            store,
            plan_folder,
            inputs,
            sweep,
            _lock: lock,
        })
    }
}

/// Prepares `job` to resume the unfinished `result`, and returns the backend of that result.
///
/// Options that the user did not repeat are taken from the result's manifest. Any remaining difference between the job
/// and the result is an error.
pub(super) fn prepare_resume(job: &mut LaunchJob<'_>, result: &Path) -> Result<Choice, BackendError> {
    let fail = |why: String| BackendError::new(format!("resume {}", result.display()), why);
    let stored = gossip_records::read::manifest_of(&result.join(RECORDS)).map_err(|why| fail(why.to_string()))?;
    let request = job.request;

    job.plan.seed = request.seed.unwrap_or(stored.seed);
    job.plan.record.inputs |= stored.plan.record.inputs;
    job.plan.place = job.request.place.unwrap_or(stored.plan.place);
    job.part = job.part.or(stored.part);

    let build = find_build(request);
    let part = stored
        .part
        .map_or("all runs".to_owned(), |part| format!("--part {part}"));
    let backend = stored
        .awaited
        .as_ref()
        .map_or_else(|| format!("--backend {}", stored.backend), |_| "--await-nodes".into());
    let is_same_backend = job.request.await_nodes.is_some() == stored.awaited.is_some()
        && stored.backend != BackendKind::Sim
        && [Choice::Auto, Choice::Fixed(stored.backend)].contains(&request.backend);

    // Each result folder holds a copy of its plan. A plan may name an application or a program.
    let is_copy = request.plan.canonicalize().ok() == result.join(PLAN).canonicalize().ok();
    if is_copy && job.runs_in_plan_folder() {
        return Err(fail(
            "an application or program runs in the folder of its plan: name the original plan, not the copy".to_owned(),
        ));
    }

    // These are the hashes of the files that are named in the command lines of the plan's Maelstrom programs.
    let files = &stored.plan.program_files;
    let changed_file = files
        .iter()
        .find(|(name, hash)| job.plan.program_files.get(*name) != Some(hash));
    let differences = [
        (!is_same_backend, backend),
        (
            stored.schema != gossip_records::SCHEMA,
            format!("release {}, whose runs are drawn differently", stored.version),
        ),
        (
            build.commit != stored.commit,
            format!("commit {}, and this is {}", stored.commit, build.commit),
        ),
        (
            build.differs_in_code(&stored.build()),
            "another build of the nodes, with other local changes".to_owned(),
        ),
        (job.plan.seed != stored.seed, format!("--seed {}", stored.seed)),
        (job.part != stored.part, part),
        (
            job.node_program != stored.node_program,
            "another --node-binary".to_owned(),
        ),
        (
            job.plan.place != stored.plan.place,
            format!("--place {}", stored.plan.place),
        ),
        (
            changed_file.is_some(),
            format!("another version of {}", changed_file.map_or("", |(name, _)| name)),
        ),
        (
            Plan { folder: None, ..job.plan.clone() } != stored.plan,
            format!("another plan, of which {} is a copy", result.join(PLAN).display()),
        ),
    ];

    if let Some((_, made_with)) = differences.into_iter().find(|(differs, _)| *differs) {
        return Err(fail(format!(
            "it was made with {made_with}: use the same, or begin a new result"
        )));
    }
    Ok(Choice::Fixed(stored.backend))
}

/// Locks a result against other masters, by locking its log file. The lock lasts until the returned file is dropped.
fn lock_result(result: &Path) -> Result<File, StoreError> {
    let path = result.join(MASTER_LOG);
    let locked = File::options()
        .create(true)
        .append(true)
        .open(&path)
        .and_then(|file| match file.try_lock() {
            Err(std::fs::TryLockError::WouldBlock) => {
                Err(std::io::Error::other("another master is writing this result"))
            }
            // Other errors are ignored, because some network file systems have no locks.
            _ => Ok(file),
        });
    locked.map_err(|cause| StoreError { path, cause })
}

/// Creates the folder for the recordings of the nodes' inputs, and returns its absolute path. Containers mount the
/// folder under the same path.
fn create_inputs_folder(result: &Path) -> Result<PathBuf, StoreError> {
    let path = result.join(INPUTS);
    let made = std::fs::create_dir_all(&path).and_then(|()| path.canonicalize());
    made.map_err(|cause| StoreError { path, cause })
}

/// Sends this process's `tracing` output to the file at `path`. The variable `HEARSAY_LOG` can set the filter.
fn init_logging(path: &Path) -> Result<(), StoreError> {
    let fail = |cause| StoreError { path: path.to_owned(), cause };
    let file = File::options().append(true).open(path).map_err(fail)?;

    let requested = std::env::var("HEARSAY_LOG")
        .ok()
        .and_then(|filter| filter.parse::<Targets>().ok());
    let filter = requested.unwrap_or_else(|| Targets::new().with_default(LevelFilter::INFO));

    let subscriber = tracing_subscriber::fmt()
        .log_internal_errors(false)
        .with_max_level(LevelFilter::TRACE);
    let subscriber = subscriber.with_writer(Mutex::new(file)).finish();
    // The error is ignored, because tests run many masters in one process. The first master's log then stays in use.
    let _ = subscriber.with(filter).try_init();
    Ok(())
}
