//! Carries out `gossip-master run`: loads the plan, chooses a backend, and conducts the experiment into a result
//! folder.

mod container;
mod folder;
mod node_program;

use std::io::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use gossip_plan::{Backend as BackendKind, Part, Place, Plan, PlanError};
use gossip_records::circumstances::Build;
use gossip_records::manifest::NodeProgram;
use netem::spec::Span;
use thiserror::Error;

use self::folder::ResultFolder;
use crate::backend::docker::host;
use crate::backend::local::Local;
use crate::backend::netns::Netns;
use crate::backend::process::StateFolder;
use crate::backend::{Backend, BackendError, Instance, Subnet, arp};
use crate::clean;
use crate::display::Display;
use crate::experiment::conductor::{Conductor, ExperimentError, Options};
use crate::experiment::sweep::ReflectorLink;
use crate::reflector::{ReflectorClient, ReflectorServer};
use crate::signals::Signals;
use crate::standby::{self, StandbyBackend};
use crate::store::StoreError;

/// The exit code after a signal. Shells report the same code for a program that was stopped by Ctrl-C, so a script that
/// runs the master stops as well.
pub(crate) const INTERRUPTED: i64 = 130;

/// The backend that the user requested.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Choice {
    /// Docker if possible, local processes otherwise.
    Auto,
    /// Exactly this backend.
    Fixed(BackendKind),
}

/// A plan to run, with its options.
#[derive(Debug, Clone)]
pub(crate) struct Request {
    /// The plan's file.
    pub plan: PathBuf,
    /// The requested backend.
    pub backend: Choice,
    /// The folder in which the result folder is created.
    pub out: PathBuf,
    /// A seed that replaces the seed in the plan.
    pub seed: Option<u64>,
    /// True to record the nodes' inputs even if the plan does not ask for it.
    pub record_inputs: bool,
    /// The name that keeps this master's processes, containers and networks apart from those of other masters.
    pub instance: Instance,
    /// The nodes' network (docker and netns).
    pub subnet: Subnet,
    /// The interface that carries the macvlan network (docker).
    pub parent: Option<String>,
    /// The executable that the nodes run.
    pub node_program: PathBuf,
    /// The place of the faults that name none, instead of the plan's.
    pub place: Option<Place>,
    /// The unfinished result to continue.
    pub resume: Option<PathBuf>,
    /// The share of the plan's runs to conduct, or `None` for all runs.
    pub part: Option<Part>,
    /// The address at which to wait for standbys, instead of starting the nodes.
    pub await_nodes: Option<SocketAddr>,
    /// Time limit for all standbys to connect, instead of the default.
    pub await_timeout: Option<Span>,
    /// The file with the token that the standbys have too.
    pub token_file: Option<PathBuf>,
    /// True if this master runs in its own Docker container. The master on the host has then prepared everything else.
    pub inside: bool,
    /// The user and group that should own the result. It is set only in the master's container.
    pub owner: Option<(u32, u32)>,
}

/// Time limit for all standbys to connect, unless the user gives one.
const DEFAULT_AWAIT_TIMEOUT: Span = Span::from_millis(600_000);

/// A request together with its loaded plan.
struct LaunchJob<'a> {
    request: &'a Request,
    plan: Plan,
    /// The share of the plan's runs to conduct, or `None` for all runs.
    part: Option<Part>,
    /// The description of the nodes' executable, if that is not Hearsay's own node.
    node_program: Option<NodeProgram>,
}

/// The reason why an experiment has no complete result.
#[derive(Debug, Error)]
pub enum LaunchError {
    /// The plan cannot be used.
    #[error(transparent)]
    Plan(#[from] PlanError),
    /// A backend failed.
    #[error(transparent)]
    Backend(#[from] BackendError),
    /// The result cannot be written.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The experiment was aborted.
    #[error(transparent)]
    Experiment(#[from] ExperimentError),
    /// The signal with this name interrupted the experiment.
    #[error("interrupted by {0}")]
    Interrupted(&'static str),
    /// The container engine cannot be used.
    #[error("docker: {0}")]
    Unprepared(BackendError),
    /// The master in the container has failed with this exit code, and has already printed the cause.
    #[error("the master's container ended with exit code {0}")]
    Container(i64),
    /// A system call failed. The text names the action that needed it.
    #[error("{0}: {1}")]
    System(&'static str, std::io::Error),
}

/// Runs a plan and prints the path of the result.
///
/// # Errors
/// [`LaunchError`] if the experiment does not complete. Records that were collected before the error are in the result
/// folder.
pub(crate) async fn run(request: &Request) -> Result<(), LaunchError> {
    let plan = Plan::load(&request.plan)?;
    let node_program = if request.await_nodes.is_some() {
        None
    } else {
        node_program::identify(request).await?
    };
    let mut job = LaunchJob { request, plan, part: request.part, node_program };

    job.plan.seed = request.seed.unwrap_or(job.plan.seed);
    job.plan.record.inputs |= request.record_inputs;
    job.plan.place = request.place.unwrap_or(job.plan.place);
    let backend = match &request.resume {
        Some(result) => folder::prepare_resume(&mut job, result)?,
        None => request.backend,
    };

    let mut signals = Signals::install().map_err(|error| LaunchError::System("watch for signals", error))?;
    if request.inside {
        return container::run_inside(&job, &mut signals).await;
    }

    // The master in the container has returned above, so these warnings are printed only once.
    job.plan.warn_of_formula_names(&request.plan);
    for line in job.plan.describe_edge_files() {
        let _ = std::io::stderr().write_all(format!("{line}\n").as_bytes());
    }

    if let Some(listen) = request.await_nodes {
        return run_on_standbys(&job, listen, &mut signals).await;
    }

    let kind = choose_backend(&job, backend).await?;
    job.plan.check_backend(&request.plan, kind)?;
    if let Some(program) = &job.node_program {
        node_program::check_plan_supported(&job.plan, program)?;
    }
    if request.parent.is_some() && kind == BackendKind::Docker && job.plan.uses_reflector() {
        let why = "the reflector needs the other end of the parent, and a physical interface has none: omit --parent, \
                   or write place = \"node\"";
        return Err(BackendError::new("--parent with faults in the network", why).into());
    }

    let state = StateFolder::open(&request.instance)?;
    let leftovers = clean::sweep(&request.instance, &state).await?;
    if !leftovers.0.is_empty() {
        print_note(&format!("removed what an earlier run left behind: {leftovers}"));
    }

    match kind {
        BackendKind::Docker => match container::run_host(&job, &state, &mut signals).await {
            Err(LaunchError::Unprepared(reason)) if backend == Choice::Auto && !job.needs_docker() => {
                print_note(&format!(
                    "backend: local processes after all, because docker failed: {reason}"
                ));
                run_local(&job, state, &mut signals).await
            }
            result => result,
        },
        BackendKind::Netns => run_netns(&job, state, &mut signals).await,
        BackendKind::Local => run_local(&job, state, &mut signals).await,
        BackendKind::Sim => {
            Err(BackendError::new("run in virtual time", "the simulator is a program of its own").into())
        }
    }
}

impl LaunchJob<'_> {
    /// Returns true if local processes cannot stand in for containers.
    fn needs_docker(&self) -> bool {
        self.plan.uses_reflector() || self.plan.image.is_some()
    }

    /// Returns true if the nodes start a user's application or a Maelstrom program. Both run in the folder of the plan.
    fn runs_in_plan_folder(&self) -> bool {
        !self.plan.application.is_empty() || self.plan.has_programs()
    }

    /// Returns the number of nodes in the plan's largest cluster.
    fn size_max(&self) -> u32 {
        self.plan.cluster.sizes.iter().copied().max().unwrap_or(0)
    }
}

/// Runs the experiment on processes of this machine.
async fn run_local(job: &LaunchJob<'_>, state: StateFolder, signals: &mut Signals) -> Result<(), LaunchError> {
    let program = find_agent(&job.request.node_program)?;
    // The last argument describes the nodes of standbys, which this backend does not have.
    let folder = ResultFolder::open(job, BackendKind::Local, None)?;
    let backend = Local::new(&job.request.instance, state, program, folder.path.join("nodes"));
    conduct_experiment(backend, folder, signals).await
}

/// Runs the experiment in network namespaces, and starts a reflector if the plan needs one.
async fn run_netns(job: &LaunchJob<'_>, state: StateFolder, signals: &mut Signals) -> Result<(), LaunchError> {
    let request = job.request;
    // Raise the limits of the kernel's neighbour table, if so many nodes need that.
    if let Some(note) = arp::make_room(job.size_max()).note() {
        print_note(&note);
    }

    let program = find_agent(&request.node_program)?;
    let socket = state.scratch()?.join("reflector.sock");
    let mut folder = ResultFolder::open(job, BackendKind::Netns, None)?;
    let logs = folder.path.join("nodes");
    let mut backend = Netns::set_up(&request.instance, state, request.subnet, program, logs).await?;

    if !job.plan.uses_reflector() {
        return conduct_experiment(backend, folder, signals).await;
    }

    let start_reflector = async {
        let reflector = backend.start_reflector(job.plan.seed).await?;
        if let Some(warning) = &reflector.warning {
            print_note(&format!("warning: {warning}"));
        }

        let server = ReflectorServer::listen(reflector, &socket)?;
        let client = ReflectorClient::connect(&socket).await?;
        Ok::<_, BackendError>((server, client))
    };
    match start_reflector.await {
        // The reflector runs until `_server` is dropped, at the end of this arm.
        Ok((_server, client)) => {
            folder.sweep.reflector = Some(ReflectorLink::new(client, request.subnet.gateway()));
            conduct_experiment(backend, folder, signals).await
        }
        Err(error) => {
            let _ = backend.stop_all().await;
            Err(error.into())
        }
    }
}

/// Waits at `listen` for one standby for each node, and then runs the experiment on their nodes.
async fn run_on_standbys(job: &LaunchJob<'_>, listen: SocketAddr, signals: &mut Signals) -> Result<(), LaunchError> {
    let plan = &job.plan;
    let unsupported = [
        (
            job.plan.uses_reflector(),
            "place = \"network\": the reflector works on one machine only",
        ),
        (
            !plan.application.is_empty(),
            "application: a standby runs no program that its master names",
        ),
        (
            job.plan.has_programs(),
            "program: a standby runs no program that its master names",
        ),
        (
            plan.record.inputs,
            "[record] inputs: the recordings would stay on the other machines",
        ),
    ];
    if let Some((_, why)) = unsupported.iter().find(|(is_used, _)| *is_used) {
        return Err(BackendError::new("--await-nodes cannot run this plan", why).into());
    }
    job.plan.check_backend(&job.request.plan, BackendKind::Local)?;

    let token = standby::read_shared_token(job.request.token_file.as_deref())?;
    let limit = job.request.await_timeout.unwrap_or(DEFAULT_AWAIT_TIMEOUT).get();
    let mut display = Display::new();
    let gathered = tokio::select! {
        backend = StandbyBackend::await_standbys(listen, token.clone(), job.size_max(), limit, &mut display) => {
            backend.map_err(Into::into)
        }
        name = signals.next() => Err(LaunchError::Interrupted(name)),
    };
    display.finish();
    let backend = gathered?;

    let (kind, description) = backend.describe();
    print_note(&format!("backend: {description}"));
    let mut folder = ResultFolder::open(job, kind, Some(description))?;
    folder.sweep.token = token;
    conduct_experiment(backend, folder, signals).await
}

/// Returns the commit that the executables were built from. It is taken from the Git checkout that contains the
/// master's executable, or else from the checkout that contains the plan.
fn find_build(request: &Request) -> Build {
    let program = std::env::current_exe().unwrap_or_default();
    let build = Build::find(&[&program, &request.plan]);
    if !request.inside {
        return build.with_executable(&request.node_program);
    }

    // The master's container does not have the nodes' program.
    let checksum = std::env::var(container::CHECKSUM_VARIABLE).ok();
    Build {
        executable_crc32: checksum.and_then(|text| text.parse().ok()),
        ..build
    }
}

/// Prints a line on standard error, and ignores a closed terminal.
fn print_note(text: &str) {
    let _ = writeln!(std::io::stderr(), "{text}");
}

/// Returns the absolute path of the nodes' executable, which is needed because the nodes run in other folders.
pub(crate) fn find_agent(program: &Path) -> Result<PathBuf, BackendError> {
    program.canonicalize().map_err(|why| {
        let hint = "build it with: cargo build --release -p hearsay-node, or name it with --node-binary";
        BackendError::new(
            format!("find the agent {}", program.display()),
            format!("{why}; {hint}"),
        )
    })
}

/// Returns the backend to use. If the user left the choice open, also prints which backend was chosen and why.
async fn choose_backend(job: &LaunchJob<'_>, choice: Choice) -> Result<BackendKind, LaunchError> {
    if let Choice::Fixed(kind) = choice {
        return Ok(kind);
    }

    if job.runs_in_plan_folder() && job.plan.image.is_none() {
        let kind = if job.plan.uses_reflector() {
            BackendKind::Netns
        } else {
            BackendKind::Local
        };
        let what = if job.plan.has_programs() {
            "a program"
        } else {
            "an application"
        };
        print_note(&format!(
            "backend: {kind} processes, because the plan has {what} and no image"
        ));
        return Ok(kind);
    }

    match host::feasible(job.request.parent.as_deref()).await {
        Ok(()) => {
            print_note("backend: docker (an engine answers)");
            Ok(BackendKind::Docker)
        }
        Err(reason) if job.plan.image.is_some() => Err(LaunchError::Unprepared(reason)),
        Err(reason) if job.plan.uses_reflector() => {
            print_note(&format!(
                "backend: network namespaces, because docker is not possible: {reason}"
            ));
            Ok(BackendKind::Netns)
        }
        Err(reason) => {
            print_note(&format!(
                "backend: local processes, because docker is not possible: {reason}"
            ));
            Ok(BackendKind::Local)
        }
    }
}

/// Conducts the experiment until it finishes, fails or is interrupted by a signal, and then stops all nodes.
async fn conduct_experiment<B: Backend>(
    backend: B,
    folder: ResultFolder,
    signals: &mut Signals,
) -> Result<(), LaunchError> {
    let ResultFolder { path, store, plan_folder, inputs, sweep, _lock } = folder;
    let options = Options { folder: plan_folder, inputs, ..Options::default() };
    let mut conductor = Conductor::new(backend, sweep, options, store, Display::new()).await?;

    let outcome = tokio::select! {
        result = conductor.run_plan() => result.map_err(LaunchError::from),
        name = signals.next() => Err(LaunchError::Interrupted(name)),
    };

    if let Err(error) = &outcome {
        tracing::error!(%error, "broken off");
        conductor
            .display
            .note("broken off: saving what was recorded, then stopping all nodes");
        tokio::select! {
            () = conductor.break_off() => {}
            // A second signal skips the last collection.
            _ = signals.next() => {}
        }
    }

    // Signals are ignored from here on, so that they cannot interrupt the stopping of the nodes.
    let stopped = conductor.shut_down().await;

    // A closed terminal does not change the outcome.
    let _ = writeln!(std::io::stdout(), "result: {}", path.display());
    if outcome.is_err() {
        print_note("to continue after the last complete run, repeat the command with --resume and this result");
    }

    outcome?;
    Ok(stopped?)
}
