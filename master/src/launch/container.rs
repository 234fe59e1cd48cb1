//! The two halves of an experiment on Docker. The master on the host starts a second master in a container, and that
//! second master runs the plan.

use std::path::Path;

use gossip_plan::{Backend as BackendKind, Plan};
use gossip_records::circumstances::{COMMIT_VARIABLE, DIRTY_VARIABLE};

use super::folder::ResultFolder;
use super::{
    INTERRUPTED, LaunchError, LaunchJob, conduct_experiment, find_agent, find_build, node_program, print_note,
};
use crate::backend::BackendError;
use crate::backend::docker::Containers;
use crate::backend::docker::host::{self, Ending, REFLECTOR_SOCKET};
use crate::backend::process::StateFolder;
use crate::experiment::sweep::ReflectorLink;
use crate::reflector::ReflectorClient;
use crate::signals::Signals;

/// The variable in which the master on the host passes the checksum of the nodes' program to the one in the container.
pub(super) const CHECKSUM_VARIABLE: &str = "HEARSAY_NODE_CRC32";

/// Runs the host's half: passes the request on as the command line of the master's container, and waits for that
/// container to exit.
pub(super) async fn run_host(
    job: &LaunchJob<'_>,
    state: &StateFolder,
    signals: &mut Signals,
) -> Result<(), LaunchError> {
    let request = job.request;
    let plan = &job.plan;
    let system_error = |what| move |error| LaunchError::System(what, error);

    let resume = job
        .request
        .resume
        .as_deref()
        .map(Path::canonicalize)
        .transpose()
        .map_err(system_error("find the result"))?;
    let out = resume.as_deref().and_then(Path::parent).unwrap_or(&request.out);
    std::fs::create_dir_all(out).map_err(system_error("create the folder of results"))?;
    let out = out.canonicalize().map_err(system_error("find the folder of results"))?;
    let plan_path = request.plan.canonicalize().map_err(system_error("find the plan"))?;
    let files = Plan::inputs(&plan_path).map_err(|why| BackendError::new("find the plan's files", why))?;

    let build = find_build(request);
    let path_text = |path: &Path| path.to_string_lossy().into_owned();
    let user = rustix::process::geteuid().as_raw();
    let group = rustix::process::getegid().as_raw();
    let mut flags = vec![
        ("--backend", "docker".to_owned()),
        ("--out", path_text(&out)),
        ("--seed", plan.seed.to_string()),
        ("--instance", request.instance.as_str().to_owned()),
        ("--subnet", request.subnet.to_string()),
        ("--owner", format!("{user}:{group}")),
        // This says whether faults are injected in the nodes or in the network, unless a fault states its own place.
        ("--place", job.plan.place.to_string()),
    ];
    if let Some(folder) = &resume {
        flags.push(("--resume", path_text(folder)));
    }
    if let Some(part) = job.part {
        flags.push(("--part", part.to_string()));
    }

    let mut arguments = vec!["run".to_owned(), path_text(&plan_path), "--inside".to_owned()];
    arguments.extend(flags.into_iter().flat_map(|(flag, value)| [flag.to_owned(), value]));
    if plan.record.inputs {
        arguments.push("--record-inputs".to_owned());
    }

    let launch = host::Launch {
        instance: request.instance.clone(),
        subnet: request.subnet,
        // This is the network interface that carries the nodes' network, if the user has chosen one.
        parent: request.parent.clone(),
        node_program: find_agent(&request.node_program)?,
        master_program: std::env::current_exe().map_err(system_error("find the master's own program"))?,
        out,
        plan: plan_path,
        scratch: state.scratch()?,
        size_max: job.size_max(),
        uses_reflector: plan.uses_reflector(),
        image: plan.image.clone(),
        files,
        arguments,
        environment: vec![
            format!("{COMMIT_VARIABLE}={}", build.commit),
            format!("{DIRTY_VARIABLE}={}", build.dirty),
            format!("{CHECKSUM_VARIABLE}={}", serde_json::json!(build.executable_crc32)),
            format!(
                "{}={}",
                node_program::DESCRIPTION_VARIABLE,
                serde_json::json!(job.node_program)
            ),
            format!("TERM={}", std::env::var("TERM").unwrap_or_default()),
        ],
    };

    match host::run(&launch, signals, &print_note).await? {
        Ending::Exit(0) => Ok(()),
        Ending::Exit(INTERRUPTED) => Err(LaunchError::Interrupted("a signal")),
        Ending::Exit(code) => Err(LaunchError::Container(code)),
        Ending::Interrupted(name) => Err(LaunchError::Interrupted(name)),
        Ending::Unprepared(reason) => Err(LaunchError::Unprepared(reason)),
    }
}

/// Runs the container's half: conducts the experiment, and then hands the result over to the user, even after an error.
pub(super) async fn run_inside(job: &LaunchJob<'_>, signals: &mut Signals) -> Result<(), LaunchError> {
    let request = job.request;
    let awaited_nodes = None;
    let mut folder = ResultFolder::open(job, BackendKind::Docker, awaited_nodes)?;
    let path = folder.path.clone();
    let result = match connect_backend(job, &mut folder).await {
        Ok(backend) => conduct_experiment(backend, folder, signals).await,
        Err(error) => Err(error.into()),
    };

    if let Some(owner) = request.owner {
        let latest = Some(request.out.join("latest")).filter(|latest| latest.is_symlink());
        let handed_over = [Some(path), latest]
            .iter()
            .flatten()
            .try_for_each(|path| chown_recursively(path, owner));
        handed_over.map_err(|error| LaunchError::System("give the result to its owner", error))?;
    }

    result
}

/// Connects to the container engine, and to the reflector if the plan needs it.
async fn connect_backend(job: &LaunchJob<'_>, folder: &mut ResultFolder) -> Result<Containers, BackendError> {
    let request = job.request;
    if job.plan.uses_reflector() {
        let client = ReflectorClient::connect(Path::new(REFLECTOR_SOCKET)).await?;
        folder.sweep.reflector = Some(ReflectorLink::new(client, request.subnet.gateway()));
    }

    // Nodes that start a user's program run as the owner of the result, or else as root, to read the plan's folder.
    let application_user = job
        .runs_in_plan_folder()
        .then(|| request.owner.map_or(0, |(user, _)| user));
    let backend = Containers::connect(&request.instance, request.subnet, folder.path.join("nodes")).await?;
    backend
        .with_application(application_user)
        .with_folder(folder.inputs.clone())
}

/// Changes the owner of `path`, recursively, to the user who started the experiment. This is needed because the
/// master's container runs as root.
fn chown_recursively(path: &Path, (user, group): (u32, u32)) -> std::io::Result<()> {
    if std::fs::symlink_metadata(path)?.is_dir() {
        for entry in std::fs::read_dir(path)? {
            chown_recursively(&entry?.path(), (user, group))?;
        }
    }
    std::os::unix::fs::lchown(path, Some(user), Some(group))
}
