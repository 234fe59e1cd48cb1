//! The `docker` command.

use std::process::Command;

use serde::Deserialize;

use super::shell::{Mode, Shell, tool};

/// The parts of `docker container inspect` that matter here.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Container {
    pub(super) id: String,
    name: String,
    /// Id of its image.
    pub(super) image: String,
    pub(super) restart_count: u64,
    state: State,
    config: Config,
    host_config: HostConfig,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct State {
    status: String,
    exit_code: i64,
    health: Option<Health>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Health {
    status: String,
    log: Option<Vec<Probe>>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Probe {
    output: String,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Config {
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
    pub(super) fn find(shell: &mut Shell, wanted: &str) -> Result<Option<Self>, String> {
        let ended = shell.execute("docker", &mut docker(&["container", "inspect", wanted]), Mode::Asked)?;
        if !ended.status.success() && ended.error.to_lowercase().contains("no such container") {
            return Ok(None);
        }
        let found: Vec<Self> = serde_json::from_str(&ended.success("docker inspect")?)
            .map_err(|error| format!("cannot read the answer of docker inspect: {error}"))?;
        // Docker also takes a name such as `db` for the start of an id.
        Ok(found.into_iter().find(|container| container.name() == wanted || container.id == wanted))
    }

    pub(super) fn name(&self) -> &str {
        self.name.trim_start_matches('/')
    }

    pub(super) fn image_name(&self) -> &str {
        &self.config.image
    }

    pub(super) fn is_temporary(&self) -> bool {
        self.host_config.auto_remove
    }

    pub(super) fn is_started(&self) -> bool {
        matches!(&*self.state.status, "running" | "restarting" | "paused")
    }

    /// Returns its restart policy as `--restart` takes it.
    pub(super) fn policy(&self) -> String {
        match &self.host_config.restart_policy {
            RestartPolicy { name, .. } if name.is_empty() => "no".to_owned(),
            RestartPolicy { name, maximum_retry_count: 0 } => name.clone(),
            RestartPolicy { name, maximum_retry_count } => format!("{name}:{maximum_retry_count}"),
        }
    }

    /// Requires it to run, and to be healthy if it has a `HEALTHCHECK`.
    pub(super) fn judge(&self) -> Result<(), String> {
        match (&*self.state.status, &self.state.health) {
            ("exited" | "restarting", _) => Err(format!("the container exited with code {}", self.state.exit_code)),
            ("running", Some(Health { status, log })) if !matches!(&**status, "healthy" | "none" | "") => {
                let last = log.iter().flatten().last().and_then(|probe| probe.output.trim().lines().last());
                Err(format!("the container is {status}{}", last.map(|line| format!(": {line}")).unwrap_or_default()))
            }
            ("running", _) => Ok(()),
            (status, _) => Err(format!("the container is {status}")),
        }
    }
}

pub(super) fn docker(arguments: &[&str]) -> Command {
    tool("docker", arguments)
}

/// Runs a command of Docker, and returns its output. The error is Docker's message, without its hint at `--help`.
pub(super) fn ask(shell: &mut Shell, command: &mut Command) -> Result<String, String> {
    let name = format!("docker {}", command.get_args().next().unwrap_or_default().display());
    let mut ended = shell.execute(&name, command, Mode::Asked)?;
    let is_cause = |line: &&str| !line.contains("--help'") && !line.starts_with("Usage:");
    ended.error = ended.error.lines().filter(is_cause).collect::<Vec<_>>().join("\n");
    Ok(ended.success(&name)?.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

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
            container(&json!({ "Status": status, "ExitCode": 3, "Health": health })).judge().err().unwrap_or_default()
        };
        assert_eq!(judge("running", Value::Null), "");
        assert_eq!(judge("running", json!({ "Status": "healthy", "Log": [] })), "");
        assert_eq!(judge("running", json!({ "Status": "starting", "Log": null })), "the container is starting");
        let failing = json!({ "Status": "unhealthy", "Log": [{ "Output": "a\nno database\n" }] });
        assert_eq!(judge("running", failing), "the container is unhealthy: no database");
        assert_eq!(judge("restarting", Value::Null), "the container exited with code 3");
        assert_eq!(container(&json!({ "Status": "paused", "ExitCode": 0 })).policy(), "on-failure:7");
    }
}
