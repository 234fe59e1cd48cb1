//! Starts and supervises the *application* of a node in an experiment: a user's program that runs beside the gossip
//! agent, and uses the agent's API as it would in production.

use std::ffi::OsString;
use std::fmt::Display;
use std::fs::DirBuilder;
use std::future::pending;
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;
use std::process::Stdio;

use gossip_node::Agent;
use gossip_records::control::Report;
use gossip_records::program::start::{explain_failure, guard_command};
use gossip_records::token;
use tokio::process::{Child, Command};
use tokio::sync::mpsc;
use tracing::info;

use crate::laboratory::Laboratory;
use crate::node::NodeError;

/// The environment variable that gives the application the node's name in the experiment's plan. It lacks the prefix
/// `HEARSAY_`, because variables with that prefix are settings of `hearsay`.
pub(crate) const NODE_VARIABLE: &str = "LAB_NODE";

/// The channel for reports to the master. `None` if the node has no master.
pub(crate) type MasterSender = Option<mpsc::Sender<Report>>;

/// A running application. It is killed when this is dropped, and when the agent's process ends.
#[derive(Debug)]
pub(crate) struct Application {
    name: String,
    /// The application's process. `None` once it has exited successfully.
    process: Option<Child>,
    /// The guard process. Dropping it closes its standard input, which makes it kill the application.
    _guard: Option<Child>,
    _api: api::Server,
}

impl Application {
    /// Serves the API on a private Unix socket, and starts `command` as the application. Returns `None` if `command` is
    /// empty. The application does not inherit `token::VARIABLE`.
    pub(crate) async fn start(
        agent: &Agent,
        laboratory: &Laboratory,
        master: MasterSender,
        node: &str,
        command: &[OsString],
    ) -> Result<Option<Self>, NodeError> {
        let Some((program, arguments)) = command.split_first() else {
            return Ok(None);
        };
        let name = program.to_string_lossy().into_owned();

        // `life` is random, so no other process uses a folder of this name.
        let folder = std::env::temp_dir().join(format!("hearsay-{:016x}", laboratory.lock().life));
        let guard = spawn_guard(Some(&folder)).map_err(|error| application_error("sh", error))?;
        let created = DirBuilder::new().mode(0o700).create(&folder);
        created.map_err(|error| application_error(&name, format_args!("{}: {error}: set TMPDIR", folder.display())))?;

        let socket = folder.join("agent.sock");
        let api = api::serve(agent, laboratory, master, &socket)
            .await
            .map_err(|error| application_error(&name, error))?;

        let mut command = Command::new(program);
        command
            .args(arguments)
            .env("HEARSAY_API", socket)
            .env(NODE_VARIABLE, node)
            .env_remove(token::VARIABLE)
            .stdin(Stdio::null());
        let process = join_group(&mut command, guard.as_ref()).spawn().map_err(|error| {
            let cause = explain_failure(program, Path::new(""), &error);
            application_error(&name, format_args!("it cannot be started: {cause}"))
        })?;

        info!(application = name, "started");
        Ok(Some(Self {
            name,
            process: Some(process),
            _guard: guard,
            _api: api,
        }))
    }
}

/// Starts a guard that kills its process group and removes `folder` when this process ends. Returns `None` if no guard
/// is needed.
pub(crate) fn spawn_guard(folder: Option<&Path>) -> io::Result<Option<Child>> {
    let mut guard = Command::from(guard_command(folder));
    // Process 1 of a container needs no guard, because the whole container ends with it. Its image may not even have a
    // shell.
    (std::process::id() != 1).then(|| guard.spawn()).transpose()
}

/// Makes a command run in the guard's process group, or in a new group if there is no guard.
pub(crate) fn join_group<'a>(command: &'a mut Command, guard: Option<&Child>) -> &'a mut Command {
    command.process_group(guard.and_then(Child::id).map_or(0, u32::cast_signed))
}

/// Waits until the application fails, and returns the error. It never returns if there is no application, or if the
/// application exits successfully, since it has then done its work.
pub(crate) async fn wait_for_failure(application: &mut Option<Application>) -> NodeError {
    if let Some(Application { name, process, .. }) = application
        && let Some(running) = process
    {
        match running.wait().await {
            Ok(status) if status.success() => info!(application = name, "ended"),
            Ok(status) => {
                return application_error(name, format_args!("it ended early with {status}: see its output above"));
            }
            Err(error) => return application_error(name, error),
        }
        *process = None;
    }
    pending().await
}

fn application_error(name: &str, reason: impl Display) -> NodeError {
    NodeError::Application { name: name.to_owned(), reason: reason.to_string() }
}

#[cfg(feature = "application")]
use crate::api;

/// Takes the place of the API in a program that was built without it.
#[cfg(not(feature = "application"))]
mod api {
    use std::path::Path;

    #[derive(Debug)]
    pub(super) struct Server;

    pub(super) async fn serve(
        _: &super::Agent,
        _: &super::Laboratory,
        _: super::MasterSender,
        _: &Path,
    ) -> Result<Server, &'static str> {
        Err("this program has no API: build it with --features hearsay-node/application, as experiments/run.sh does")
    }
}
