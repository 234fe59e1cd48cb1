//! Builds the Docker images for the laboratory's master and for its nodes. Each image gets an executable of this
//! machine, together with the shared libraries that the executable needs.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context as _, anyhow};
use tokio::process::Command;

use super::api::Engine;
use super::engine;
use super::host::Launch;
use crate::backend::BackendError;

const DOCKERFILE_NODE: &str = include_str!("../../../../docker/Dockerfile.node");
const DOCKERFILE_MASTER: &str = include_str!("../../../../docker/Dockerfile.master");

/// The folder for the agent (the node's executable) and its libraries, when they are added to an application's image.
const AGENT_FOLDER: &str = "/.hearsay";

pub(super) async fn build_master(engine: &Engine, launch: &Launch) -> Result<(), BackendError> {
    build_image(
        engine,
        launch,
        "master",
        "gossip-master",
        &launch.master_program,
        |_| DOCKERFILE_MASTER.to_owned(),
    )
    .await
}

/// Builds the image of the nodes. It contains only the agent, or the agent on top of the image `base`.
pub(super) async fn build_node(engine: &Engine, launch: &Launch, base: Option<&str>) -> Result<(), BackendError> {
    let dockerfile =
        |libraries: &[String]| base.map_or(DOCKERFILE_NODE.to_owned(), |base| dockerfile_on_base(base, libraries));
    build_image(engine, launch, "node", "hearsay-node", &launch.node_program, dockerfile).await
}

/// Returns a Dockerfile that adds the agent to the image `base`. The agent runs with its own dynamic loader and
/// libraries, so the image may have a different C library, or none.
fn dockerfile_on_base(base: &str, libraries: &[String]) -> String {
    let in_agent_folder = |path: &str| format!("{AGENT_FOLDER}{path}");
    let is_loader = |path: &&String| path.rsplit('/').next().is_some_and(|name| name.starts_with("ld"));

    let folders: Vec<String> = libraries
        .iter()
        .filter_map(|path| Some(in_agent_folder(path.rsplit_once('/')?.0)))
        .collect();
    let loader = libraries
        .iter()
        .find(is_loader)
        .map(|path| [in_agent_folder(path), "--library-path".into(), folders.join(":")]);
    let command: Vec<String> = loader
        .into_iter()
        .flatten()
        .chain([in_agent_folder("/hearsay-node")])
        .collect();

    format!(
        "FROM {base}\nCOPY root {AGENT_FOLDER}\nENTRYPOINT {}\n",
        serde_json::json!(command)
    )
}

/// Builds the instance's image of this `kind` (`master` or `node`). The image contains `program` under the file name
/// `name`, and the program's shared libraries under the same paths as on this machine. `dockerfile` receives the paths
/// of the libraries, and returns the text of the Dockerfile.
async fn build_image(
    engine: &Engine,
    launch: &Launch,
    kind: &str,
    name: &str,
    program: &Path,
    dockerfile: impl Fn(&[String]) -> String,
) -> Result<(), BackendError> {
    let tag = engine::image(&launch.instance, kind);
    let fail = |why: anyhow::Error| BackendError::new(format!("build image {tag}"), why);

    // The context is sent to the engine as a whole, so it holds only what the image needs.
    let context = launch.scratch.join(kind);
    let libraries = shared_libraries(program).await.map_err(fail)?;
    let fill_context = || -> std::io::Result<()> {
        let root = context.join("root");
        fs::create_dir_all(&root)?;
        fs::copy(program, root.join(name))?;
        for library in &libraries {
            let copy = root.join(library.trim_start_matches('/'));
            fs::create_dir_all(copy.parent().unwrap_or(&root))?;
            fs::copy(library, copy)?;
        }
        fs::write(context.join("Dockerfile"), dockerfile(&libraries))
    };
    fill_context()
        .with_context(|| context.display().to_string())
        .map_err(fail)?;

    let labels = engine::labels(&launch.instance);
    let labels: Vec<String> = labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let folder = context.to_string_lossy().into_owned();
    let mut arguments = vec!["build", "--quiet", "--network", "none", "--tag", &tag];
    arguments.extend(labels.iter().flat_map(|label| ["--label", label.as_str()]));
    arguments.push(&folder);
    run_docker_cli(engine, &arguments).await.map_err(fail)?;

    let _ = fs::remove_dir_all(&context);
    Ok(())
}

/// Runs the `docker` command against `engine`. Returns its standard output, or its error output if it fails.
pub(super) async fn run_docker_cli(engine: &Engine, arguments: &[&str]) -> anyhow::Result<String> {
    let output = Command::new("docker")
        .args(arguments)
        .env("DOCKER_HOST", format!("unix://{}", engine.socket()))
        .env_remove("DOCKER_CONTEXT")
        // A builder other than the default one would keep the image in its own store, where the engine cannot run it.
        .env_remove("BUILDX_BUILDER")
        .stdin(Stdio::null())
        .process_group(0)
        .kill_on_drop(true)
        .output()
        .await
        .context("docker")?;

    if output.status.success() {
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    } else {
        Err(anyhow!("{}", String::from_utf8_lossy(&output.stderr).trim()))
    }
}

/// Returns the paths of a program's loader and shared libraries. A program that is linked statically has none.
async fn shared_libraries(program: &Path) -> anyhow::Result<Vec<String>> {
    let output = Command::new("ldd").arg(program).output().await.context("ldd")?;
    let text = String::from_utf8_lossy(&output.stdout);
    Ok(text
        .split_whitespace()
        .filter(|word| word.starts_with('/'))
        .map(str::to_owned)
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_libraries_of_a_program_are_files() {
        let program = std::env::current_exe().expect("this test is a program");
        let found = shared_libraries(&program).await.expect("ldd runs");
        assert!(found.iter().any(|path| path.contains("/libc.so")), "{found:?}");
        assert!(found.iter().all(|path| Path::new(path).is_file()), "{found:?}");
    }
}
