//! Finds the container engine in the same way as the command `docker`, and checks whether the master can run
//! experiments on it.

use std::process::Stdio;

use anyhow::{Context as _, anyhow};
use serde_json::Value;
use tokio::process::Command;

use super::api::DEFAULT_SOCKET;

/// The newest version of the engine's API that the requests were written for.
const API_VERSION: (u32, u32) = (1, 44);

/// The address of an engine, and the setting that chose it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct EngineEndpoint {
    host: String,
    source: String,
}

impl EngineEndpoint {
    /// Returns the engine that `DOCKER_HOST` names, or else the engine of the current Docker context. If the command
    /// `docker` is missing, it returns the default socket.
    ///
    /// # Errors
    /// Fails if the context cannot be read.
    pub(super) async fn find() -> anyhow::Result<Self> {
        if let Some(host) = std::env::var("DOCKER_HOST").ok().filter(|host| !host.is_empty()) {
            return Ok(Self { host, source: "DOCKER_HOST".to_owned() });
        }

        let mut inspect = Command::new("docker");
        inspect.args(["context", "inspect", "--format", "{{.Name}} {{.Endpoints.docker.Host}}"]);
        let output = inspect
            .stdin(Stdio::null())
            .process_group(0)
            .kill_on_drop(true)
            .output()
            .await;
        // The command `docker` is missing in the master's own container.
        let Ok(output) = output else {
            return Ok(Self {
                host: format!("unix://{DEFAULT_SOCKET}"),
                source: "the default".to_owned(),
            });
        };

        let stdout = String::from_utf8_lossy(&output.stdout);
        match stdout.trim().split_once(' ') {
            Some((name, host)) if output.status.success() => Ok(Self {
                host: host.to_owned(),
                source: format!("the Docker context {name:?}"),
            }),
            _ => Err(anyhow!(
                "docker context inspect: {}",
                String::from_utf8_lossy(&output.stderr).trim()
            )),
        }
    }

    /// Returns the path of the engine's socket.
    ///
    /// # Errors
    /// Fails if the engine's address is not a Unix socket.
    pub(super) fn socket(&self) -> anyhow::Result<&str> {
        let Self { host, source } = self;
        let path = host
            .strip_prefix("unix://")
            .or_else(|| host.starts_with('/').then_some(host));
        path.with_context(|| {
            format!(
                "{source} names {host}, but only an engine at a unix:// socket of this machine can be used, because it \
                 gets a network interface and folders from here. Run the experiment on that machine, or use \
                 --await-nodes (docs/lab/machines.md)"
            )
        })
    }
}

/// Chooses the version of the API from the response to `GET /version`: the supported version that is closest to
/// `API_VERSION`. Returns `None` if the response names no version.
pub(super) fn choose_api_version(response: &Value) -> Option<String> {
    let version = |key: &str| -> Option<(u32, u32)> {
        let (major, minor) = response[key].as_str()?.split_once('.')?;
        Some((major.parse().ok()?, minor.parse().ok()?))
    };
    let newest = version("ApiVersion")?;
    let oldest = version("MinAPIVersion").unwrap_or_default();
    let (major, minor) = newest.min(API_VERSION).max(oldest);
    Some(format!("{major}.{minor}"))
}

/// Returns the reason why an engine cannot provide the nodes' macvlan network, or `None` if nothing speaks against it.
/// `info` is the engine's response to `GET /info`.
pub(super) fn unsupported_reason(info: &Value) -> Option<&'static str> {
    let mut options = info["SecurityOptions"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str);
    if options.any(|option| option.split(',').any(|part| part == "name=rootless")) {
        return Some(
            "it is rootless, and a rootless engine has no macvlan networks. Use the system's engine as root \
             (DOCKER_HOST=unix:///var/run/docker.sock), or --backend local or sim, which need no root",
        );
    }

    (info["OperatingSystem"] == "Docker Desktop").then_some(
        "it is Docker Desktop, which runs in a virtual machine without this machine's network interfaces. Use Docker \
         Engine (DOCKER_HOST=unix:///var/run/docker.sock), or --backend local or sim",
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_version_is_the_one_closest_to_ours_that_the_engine_has() {
        for (newest, oldest, chosen) in [
            ("1.41", "1.12", "1.41"),
            ("1.52", "1.24", "1.44"),
            ("1.100", "1.50", "1.50"),
        ] {
            assert_eq!(
                choose_api_version(&json!({ "ApiVersion": newest, "MinAPIVersion": oldest })).unwrap(),
                chosen
            );
        }
        assert_eq!(choose_api_version(&json!({})), None);
    }

    #[test]
    fn engines_without_macvlan_are_explained() {
        let usual = json!({ "SecurityOptions": ["name=seccomp,profile=default"], "OperatingSystem": "Debian" });
        assert_eq!(unsupported_reason(&usual), None);
        assert!(
            unsupported_reason(&json!({ "SecurityOptions": ["name=seccomp", "name=rootless"] }))
                .unwrap()
                .contains("rootless")
        );
        assert!(
            unsupported_reason(&json!({ "OperatingSystem": "Docker Desktop" }))
                .unwrap()
                .contains("virtual machine")
        );
    }
}
