//! Runs the `docker` command for updates of containers, and parses what it prints. Requests to the engine's HTTP API
//! also go through that command.

use std::io::{self, Write as _};
use std::process::Command;
use std::thread;

use anyhow::{Context, Result, anyhow};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::Value;

use crate::steps::kind::StepContext;
use crate::steps::shell::{OutputMode, Shell, tool_command};

/// The parts of the output of `docker container inspect` that updates need.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(in crate::steps) struct Container {
    pub(super) id: String,
    name: String,
    /// The id of the container's image.
    pub(super) image: String,
    pub(super) restart_count: u64,
    state: ContainerState,
    config: ContainerConfig,
    host_config: HostConfig,
    /// The complete JSON that Docker has printed for this container.
    #[serde(skip)]
    pub(super) whole: Value,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ContainerState {
    status: String,
    exit_code: i64,
    health: Option<ContainerHealth>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ContainerHealth {
    status: String,
    log: Option<Vec<HealthProbe>>,
}

/// One run of a container's `HEALTHCHECK`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct HealthProbe {
    output: String,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ContainerConfig {
    image: String,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct HostConfig {
    auto_remove: bool,
    restart_policy: RestartPolicy,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RestartPolicy {
    name: String,
    maximum_retry_count: u64,
}

impl Container {
    /// Returns the container with exactly this name or id.
    pub(in crate::steps) fn find(shell: &mut Shell, wanted: &str) -> Result<Option<Self>> {
        let ended = shell.execute(
            "docker",
            &mut docker(&["container", "inspect", wanted]),
            OutputMode::Captured,
        )?;
        if !ended.status.success() && ended.stderr.to_lowercase().contains("no such container") {
            return Ok(None);
        }

        let found = Self::parse(&ended.into_result("docker inspect")?)?;
        // The match is checked, because Docker also takes a name such as `db` for the prefix of an id.
        Ok(found
            .into_iter()
            .find(|container| container.name() == wanted || container.id == wanted))
    }

    /// Returns all containers, ordered by id.
    pub(super) fn all(shell: &mut Shell) -> Result<Vec<Self>> {
        let ids = run_docker(shell, &mut docker(&["ps", "--all", "--quiet", "--no-trunc"]))?;
        let mut ids = Vec::from_iter(ids.lines());
        ids.sort_unstable();

        let mut containers = Vec::new();
        for batch in ids.chunks(100) {
            // The exit status is ignored: the command fails if a container has been removed since, but still prints the
            // others.
            let ended = shell.execute(
                "docker",
                docker(&["container", "inspect"]).args(batch),
                OutputMode::Captured,
            )?;
            containers.extend(Self::parse(&ended.stdout)?);
        }
        Ok(containers)
    }

    fn parse(text: &str) -> Result<Vec<Self>> {
        let read = |whole: Value| Self::deserialize(&whole).map(|container| Self { whole, ..container });
        let containers =
            serde_json::from_str::<Vec<Value>>(text).and_then(|containers| containers.into_iter().map(read).collect());
        containers.context("cannot read the output of docker inspect")
    }

    pub(in crate::steps) fn is_paused(&self) -> bool {
        self.state.status == "paused"
    }

    pub(super) fn name(&self) -> &str {
        self.name.trim_start_matches('/')
    }

    pub(super) fn image_name(&self) -> &str {
        &self.config.image
    }

    /// Returns whether the container was started with `--rm`, so that stopping it deletes it.
    pub(super) fn is_auto_removed(&self) -> bool {
        self.host_config.auto_remove
    }

    pub(super) fn is_started(&self) -> bool {
        matches!(&*self.state.status, "running" | "restarting" | "paused")
    }

    /// Returns the container's restart policy in the form that `--restart` takes.
    pub(super) fn restart_policy(&self) -> String {
        match &self.host_config.restart_policy {
            RestartPolicy { name, .. } if name.is_empty() => "no".to_owned(),
            RestartPolicy { name, maximum_retry_count: 0 } => name.clone(),
            RestartPolicy { name, maximum_retry_count } => format!("{name}:{maximum_retry_count}"),
        }
    }

    /// Fails unless the container is running and, if it has a `HEALTHCHECK`, healthy.
    pub(super) fn check_health(&self) -> Result<()> {
        match (&*self.state.status, &self.state.health) {
            ("exited" | "restarting", _) => Err(anyhow!("the container exited with code {}", self.state.exit_code)),
            ("running", Some(ContainerHealth { status, log })) if !matches!(&**status, "healthy" | "none" | "") => {
                let last_probe = log.iter().flatten().last();
                let last_line = last_probe.and_then(|probe| probe.output.trim().lines().last());
                let detail = last_line.map_or_default(|line| format!(": {line}"));
                Err(anyhow!("the container is {status}{detail}"))
            }
            ("running", _) => Ok(()),
            (status, _) => Err(anyhow!("the container is {status}")),
        }
    }
}

pub(in crate::steps) fn docker(arguments: &[&str]) -> Command {
    tool_command("docker", arguments)
}

/// Runs a Docker command, and returns its trimmed output. The error is Docker's message, without the usage hints.
pub(in crate::steps) fn run_docker(shell: &mut Shell, command: &mut Command) -> Result<String> {
    let name = format!("docker {}", command.get_args().next().unwrap_or_default().display());
    let mut ended = shell.execute(&name, command, OutputMode::Captured)?;

    let is_cause = |line: &&str| !line.contains("--help'") && !line.starts_with("Usage:");
    ended.stderr = ended.stderr.lines().filter(is_cause).collect::<Vec<_>>().join("\n");
    Ok(ended.into_result(&name)?.trim().to_owned())
}

/// Sends a POST request to the engine's API, and returns the JSON of the response.
pub(super) fn post(context: &mut StepContext, path: &str, body: &Value) -> Result<Value> {
    let response = send_request(context, "POST", path, &body.to_string())?;

    let content = response
        .split_once("\r\n\r\n")
        .and_then(|(_, content)| serde_json::from_str(content).ok());
    let content: Value = content.unwrap_or_default();

    if status_code(&response).starts_with('2') {
        return Ok(content);
    }
    let message = content["message"].as_str().or(response.lines().next());
    Err(anyhow!("Docker refuses: {}", message.unwrap_or_default()))
}

/// Returns whether a path exists in a container, including its volumes. The container need not be running.
pub(super) fn has_path(context: &mut StepContext, id: &str, path: &str) -> Result<bool> {
    let url = format!("/containers/{id}/archive?path={}", percent_encode(path));
    let response = send_request(context, "HEAD", &url, "")?;

    match status_code(&response) {
        "200" => Ok(true),
        "404" => Ok(false),
        _ => Err(anyhow!(
            "Docker cannot look for {path}: {}",
            response.lines().next().unwrap_or_default()
        )),
    }
}

/// Encodes a text as one segment or value of a URL.
pub(super) fn percent_encode(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

/// Sends an HTTP request through `docker system dial-stdio`, which knows where the engine is. Returns the whole
/// response, with its headers.
///
/// An HTTP library needs a connection, whereas a step's shell takes a command's whole input and returns its whole
/// output. With HTTP/1.0, the engine sends no chunks and ends the connection.
///
/// The command's input stays open until the command exits, which it does when the engine has responded. At the end of
/// its input, it would close its half of the connection, and an engine with the containerd image store would then
/// cancel the request.
fn send_request(context: &mut StepContext, method: &str, path: &str, body: &str) -> Result<String> {
    let head = format!("{method} {path} HTTP/1.0\r\nHost: docker\r\nContent-Type: application/json\r\n");
    let request = format!("{head}Content-Length: {}\r\n\r\n{body}", body.len());

    let (input, writer) = io::pipe().context("cannot write a request for Docker")?;
    context.shell.set_next_input(input);

    thread::scope(|scope| {
        // A thread writes the request, because it may not fit into the pipe. A write error is ignored, because a
        // command that does not read its input reports the failure itself.
        scope.spawn(|| (&writer).write_all(request.as_bytes()));
        run_docker(&mut context.shell, &mut docker(&["system", "dial-stdio"]))
    })
}

/// Returns the status code of an HTTP response.
fn status_code(response: &str) -> &str {
    response.split_whitespace().nth(1).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn container(state: &Value) -> Container {
        let policy = json!({ "Name": "on-failure", "MaximumRetryCount": 7 });
        let json = json!({
            "Id": "1", "Name": "/api", "Image": "sha256:2", "RestartCount": 0, "State": state,
            "Config": { "Image": "api:1" }, "HostConfig": { "AutoRemove": false, "RestartPolicy": policy },
        });
        serde_json::from_value(json).unwrap()
    }

    #[test]
    fn a_container_must_run_and_pass_its_own_check() {
        let judge = |status: &str, health: Value| {
            container(&json!({ "Status": status, "ExitCode": 3, "Health": health }))
                .check_health()
                .err()
                .map_or_default(|error| format!("{error:#}"))
        };

        assert_eq!(judge("running", Value::Null), "");
        assert_eq!(judge("running", json!({ "Status": "healthy", "Log": [] })), "");
        assert_eq!(
            judge("running", json!({ "Status": "starting", "Log": null })),
            "the container is starting"
        );
        let failing = json!({ "Status": "unhealthy", "Log": [{ "Output": "a\nno database\n" }] });
        assert_eq!(judge("running", failing), "the container is unhealthy: no database");
        assert_eq!(judge("restarting", Value::Null), "the container exited with code 3");

        assert_eq!(
            container(&json!({ "Status": "paused", "ExitCode": 0 })).restart_policy(),
            "on-failure:7"
        );
    }
}
