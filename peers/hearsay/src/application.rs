//! The application of a node: a program beside the agent, which uses the agent's API as it would in production.

use std::ffi::OsString;
use std::fmt::Display;
use std::fs::DirBuilder;
use std::future::pending;
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;
use std::process::Stdio;

use event_log::control::extended::ExtendedReport;
use event_log::token;
use gossip_node::Agent;
use tokio::process::{Child, Command};
use tokio::sync::mpsc;
use tracing::info;

use crate::laboratory::Laboratory;
use crate::node::NodeError;

/// Waits until the agent has ended for any reason, which closes the input. Then removes the folder of the API's socket,
/// if there is one, and kills the process group of the application, to which this script belongs.
const GUARD: &str = r#"read -r _; rm -rf -- "$@"; kill -KILL 0"#;

/// Variable with the name of the node in the plan. Variables that begin with `HEARSAY_` are settings of `hearsay`.
pub(crate) const NODE_VARIABLE: &str = "LAB_NODE";

/// The reports to the master, if there is one.
pub(crate) type Master = Option<mpsc::Sender<ExtendedReport>>;

/// A running application. It is killed when this is dropped, and when the agent's process ends.
#[derive(Debug)]
pub(crate) struct Application {
    name: String,
    program: Option<Child>,
    _guard: Option<Child>,
    _api: api::Server,
}

impl Application {
    /// Serves the API and starts the application.
    pub(crate) async fn start(
        agent: &Agent,
        laboratory: &Laboratory,
        master: Master,
        node: &str,
        command: &[OsString],
    ) -> Result<Option<Self>, NodeError> {
        let Some((program, arguments)) = command.split_first() else { return Ok(None) };
        let name = program.to_string_lossy().into_owned();
        // The number of this life is random, so nobody else has a folder of this name.
        let folder = std::env::temp_dir().join(format!("hearsay-{:016x}", laboratory.lock().life));
        let guard = guard(Some(&folder)).map_err(|error| failed("sh", error))?;
        let made = DirBuilder::new().mode(0o700).create(&folder);
        made.map_err(|error| failed(&name, format_args!("{}: {error}: set TMPDIR", folder.display())))?;
        let socket = folder.join("agent.sock");
        let api = api::serve(agent, laboratory, master, &socket).await.map_err(|error| failed(&name, error))?;
        let mut command = Command::new(program);
        command
            .args(arguments)
            .env("HEARSAY_API", socket)
            .env(NODE_VARIABLE, node)
            .env_remove(token::VARIABLE)
            .stdin(Stdio::null());
        let program = join_group(&mut command, guard.as_ref()).spawn().map_err(|error| {
            failed(&name, format_args!("it cannot be started: {}", crate::start_failure::explain(program, &error)))
        })?;
        info!(application = name, "started");
        Ok(Some(Self { name, program: Some(program), _guard: guard, _api: api }))
    }
}

/// Starts the process that runs [`GUARD`], if one is needed.
pub(crate) fn guard(folder: Option<&Path>) -> io::Result<Option<Child>> {
    let mut guard = Command::new("sh");
    guard.args(["-c", GUARD, "guard"]).args(folder).env_remove(token::VARIABLE).stdin(Stdio::piped()).process_group(0);
    // A container ends with its process 1, and its image may have no shell.
    (std::process::id() != 1).then(|| guard.spawn()).transpose()
}

/// Puts a command into the process group of a guard.
pub(crate) fn join_group<'a>(command: &'a mut Command, guard: Option<&Child>) -> &'a mut Command {
    command.process_group(guard.and_then(Child::id).map_or(0, u32::cast_signed))
}

/// Waits until the application fails. One that ends without an error has done its work.
pub(crate) async fn failure(application: &mut Option<Application>) -> NodeError {
    if let Some(Application { name, program, .. }) = application
        && let Some(running) = program
    {
        match running.wait().await {
            Ok(status) if status.success() => info!(application = name, "ended"),
            Ok(status) => return failed(name, format_args!("it ended early with {status}: see its output above")),
            Err(error) => return failed(name, error),
        }
        *program = None;
    }
    pending().await
}

fn failed(name: &str, reason: impl Display) -> NodeError {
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
        _: super::Master,
        _: &Path,
    ) -> Result<Server, &'static str> {
        Err("this program has no API: build it with --features hearsay-node/application, as experiments/run.sh does")
    }
}
