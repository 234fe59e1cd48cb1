//! Wraps the calls to the container engine's HTTP API (Docker) that the master needs: it creates, starts, kills and
//! removes containers and their network.
//!
//! Everything that is created carries the label of its instance.

use std::collections::HashMap;
use std::io::Write;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};

use super::api::{ApiError, ContainerOutput, Engine, escape_query_value};
use super::endpoint::{self, EngineEndpoint};
use super::run_two_at_once;
use crate::backend::{BackendError, Instance, Subnet};
use crate::clean::Leftovers;

/// The label that marks every container, network and image that the master creates.
const LABEL: &str = "hearsay";
/// The label whose value is the name of the instance.
const INSTANCE_LABEL: &str = "hearsay.instance";

/// The time limit for the engine's first response.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// The advice that is added to the error if no engine answers.
const NO_ENGINE_HINT: &str =
    "is Docker installed and running, and may this user speak to it? On Debian: apt-get install docker.io";

/// The description of a container that is to be created.
#[derive(Debug)]
pub struct Spec<'a> {
    /// The container's name, which is also its host name.
    pub name: &'a str,
    /// The name of the image to run.
    pub image: &'a str,
    /// Arguments for the image's program.
    pub arguments: Vec<String>,
    /// The container's address on the instance's network.
    pub ip: Ipv4Addr,
    /// The folders and files of the host to mount, each as `host:container[:ro]`.
    pub binds: Vec<String>,
    /// Environment variables as `NAME=value`.
    pub environment: Vec<String>,
    /// True if the container's output is a terminal.
    pub tty: bool,
    /// The number of both the user and the group that the container runs as.
    pub user: u32,
    /// The Linux capabilities that the container keeps. All others are dropped.
    pub capabilities: &'a [&'a str],
    /// The working directory. A container that has one runs a user's application beside the node, so it also gets a
    /// writable `/tmp`.
    pub workdir: Option<&'a str>,
}

/// Connects to the engine that `DOCKER_HOST` or the current Docker context names, and checks that it answers.
///
/// # Errors
/// If no engine answers.
pub async fn connect() -> Result<Engine, BackendError> {
    let unusable = |why| BackendError::new("choose a container engine", why);
    let address = EngineEndpoint::find().await.map_err(unusable)?;
    // This first client asks for no particular version of the API.
    let engine = Engine::new(address.socket().map_err(unusable)?, None);

    let fail = |why: String| BackendError::new(format!("reach a container engine at {}", engine.socket()), why);
    match tokio::time::timeout(CONNECT_TIMEOUT, engine.call("GET", "/version", &Value::Null)).await {
        Ok(Ok(version)) => Ok(Engine::new(
            engine.socket(),
            endpoint::choose_api_version(&version).as_deref(),
        )),
        Ok(Err(why)) => Err(fail(format!("{why} ({NO_ENGINE_HINT})"))),
        Err(_) => Err(fail(format!("it did not answer within {CONNECT_TIMEOUT:?}"))),
    }
}

/// Checks that the engine can create a macvlan network on an interface of this machine.
pub(super) async fn check_macvlan(engine: &Engine) -> Result<(), BackendError> {
    let fail = |why: String| BackendError::new(format!("use the container engine at {}", engine.socket()), why);
    let info = engine
        .call("GET", "/info", &Value::Null)
        .await
        .map_err(|why| fail(why.to_string()))?;
    match endpoint::unsupported_reason(&info) {
        Some(why) => Err(fail(why.to_owned())),
        None => Ok(()),
    }
}

/// Returns the name of one of the instance's images (`node` or `master`).
#[must_use]
pub fn image(instance: &Instance, kind: &str) -> String {
    format!("hearsay-{kind}:{}", instance.as_str())
}

/// Returns the labels of everything that belongs to the instance.
#[must_use]
pub fn labels(instance: &Instance) -> HashMap<String, String> {
    HashMap::from([
        (LABEL.to_owned(), "1".to_owned()),
        (INSTANCE_LABEL.to_owned(), instance.as_str().to_owned()),
    ])
}

/// Returns the query parameter that selects the objects of the instance that also match all filters in `more`.
fn filter_query(instance: &Instance, more: &[(&str, &str)]) -> String {
    let mut filters = json!({ "label": [format!("{INSTANCE_LABEL}={}", instance.as_str())] });
    for (key, value) in more {
        filters[*key] = json!([value]);
    }
    format!("filters={}", escape_query_value(&filters.to_string()))
}

/// Creates a container, without starting it.
///
/// # Errors
/// [`BackendError`] if the request to the engine fails.
pub async fn create(engine: &Engine, instance: &Instance, spec: Spec<'_>) -> Result<(), BackendError> {
    let mut body = json!({
        "Image": spec.image,
        "Hostname": spec.name,
        "Cmd": spec.arguments,
        "Env": spec.environment,
        "Labels": labels(instance),
        "Tty": spec.tty,
        "User": format!("{0}:{0}", spec.user),
        "AttachStdout": true,
        "AttachStderr": true,
        "HostConfig": {
            "NetworkMode": instance.as_str(),
            "Binds": spec.binds,
            "CapDrop": ["ALL"],
            "CapAdd": spec.capabilities,
            "SecurityOpt": ["no-new-privileges"],
            "ReadonlyRootfs": true,
            // The engine keeps the output of a container until it is fetched. The limit is enough for any normal run.
            "LogConfig": { "Type": "json-file", "Config": { "max-size": "8m" } },
        },
        "NetworkingConfig": {
            "EndpointsConfig": { instance.as_str(): { "IPAMConfig": { "IPv4Address": spec.ip } } },
        },
    });

    if let Some(workdir) = spec.workdir {
        body["WorkingDir"] = workdir.into();
        body["HostConfig"]["Tmpfs"] = json!({ "/tmp": "mode=1777" });
    }

    let fail = |why| BackendError::new(format!("create container {}", spec.name), why);
    engine
        .call("POST", &format!("/containers/create?name={}", spec.name), &body)
        .await
        .map_err(fail)?;
    Ok(())
}

/// Starts a container.
///
/// # Errors
/// [`BackendError`] if the request to the engine fails.
pub async fn start(engine: &Engine, container: &str) -> Result<(), BackendError> {
    let fail = |why| BackendError::new(format!("start container {container}"), why);
    engine
        .call("POST", &format!("/containers/{container}/start"), &Value::Null)
        .await
        .map_err(fail)?;
    Ok(())
}

/// Ignores the errors which say that a container does not exist, is not running, or is already being removed.
fn ignore_gone(result: Result<Value, ApiError>) -> Result<(), ApiError> {
    match result {
        Ok(_) | Err(ApiError::Refused { status: 404 | 409, .. }) => Ok(()),
        Err(why) => Err(why),
    }
}

/// Sends a signal to a container. It is not an error if the container has already exited.
///
/// # Errors
/// [`BackendError`] if the request to the engine fails.
pub async fn kill(engine: &Engine, container: &str, signal: &str) -> Result<(), BackendError> {
    let path = format!("/containers/{container}/kill?signal={signal}");
    let result = ignore_gone(engine.call("POST", &path, &Value::Null).await);
    result.map_err(|why| BackendError::new(format!("send {signal} to container {container}"), why))
}

/// Waits until a container has exited, and kills it if it is still running after `limit`.
///
/// # Errors
/// [`BackendError`] if a request to the engine fails.
pub(crate) async fn await_end(engine: &Engine, container: &str, limit: Duration) -> Result<(), BackendError> {
    let deadline = tokio::time::Instant::now() + limit;
    while exit_code(engine, container).await?.is_none() {
        if tokio::time::Instant::now() >= deadline {
            return kill(engine, container, "SIGKILL").await;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}

/// Returns the exit code of a container, or `None` while it runs.
///
/// # Errors
/// [`BackendError`] if the request to the engine fails.
pub(crate) async fn exit_code(engine: &Engine, container: &str) -> Result<Option<i64>, BackendError> {
    let fail = |why| BackendError::new(format!("look at container {container}"), why);
    let details = engine
        .call("GET", &format!("/containers/{container}/json"), &Value::Null)
        .await
        .map_err(fail)?;
    let state = &details["State"];
    Ok(if state["Running"] == true {
        None
    } else {
        Some(state["ExitCode"].as_i64().unwrap_or(0))
    })
}

/// Returns the name and the engine's status text of each container of the instance that has exited.
///
/// # Errors
/// [`BackendError`] if the request to the engine fails.
pub async fn ended(engine: &Engine, instance: &Instance) -> Result<Vec<(String, String)>, BackendError> {
    let containers = list_containers(engine, &filter_query(instance, &[("status", "exited")])).await?;
    Ok(containers.into_iter().map(|(_, name, status)| (name, status)).collect())
}

/// Returns the id, the name and the status text of each container that matches the filters.
async fn list_containers(engine: &Engine, filters: &str) -> Result<Vec<(String, String, String)>, BackendError> {
    let fail = |why| BackendError::new("list containers", why);
    let containers = engine
        .call("GET", &format!("/containers/json?all=1&{filters}"), &Value::Null)
        .await
        .map_err(fail)?;

    // The engine puts a slash before the name of a container.
    let text = |value: &Value| value.as_str().unwrap_or_default().trim_start_matches('/').to_owned();
    let describe = |container: &Value| {
        (
            text(&container["Id"]),
            text(&container["Names"][0]),
            text(&container["Status"]),
        )
    };
    Ok(containers.as_array().into_iter().flatten().map(describe).collect())
}

/// Returns a stream of the container's output, from now until the container exits.
///
/// # Errors
/// [`BackendError`] if the request to the engine fails.
pub(super) async fn attach(engine: &Engine, container: &str, tty: bool) -> Result<ContainerOutput, BackendError> {
    let path = format!("/containers/{container}/attach?stream=1&stdout=1&stderr=1");
    let fail = |why| BackendError::new(format!("attach to container {container}"), why);
    let stream = engine.open_stream("POST", &path, &Value::Null).await.map_err(fail)?;
    Ok(ContainerOutput::new(stream, tty))
}

/// Sets the size of a container's terminal. Does nothing if the container has no terminal.
pub(super) async fn resize_terminal(engine: &Engine, container: &str, rows: u16, columns: u16) {
    let path = format!("/containers/{container}/resize?h={rows}&w={columns}");
    let _ = engine.call("POST", &path, &Value::Null).await;
}

/// Appends the output of a container to `path`.
///
/// # Errors
/// [`BackendError`] if the output cannot be fetched or the file cannot be written.
pub(crate) async fn save_log(engine: &Engine, container: &str, path: &Path) -> Result<(), BackendError> {
    let request = format!("/containers/{container}/logs?stdout=1&stderr=1");
    let copy = async {
        let has_terminal = false;
        let mut output = ContainerOutput::new(engine.open_stream("GET", &request, &Value::Null).await?, has_terminal);
        let mut file = std::fs::File::options().create(true).append(true).open(path)?;

        loop {
            let (_, chunk) = output.next_chunk().await?;
            if chunk.is_empty() {
                return Ok::<(), ApiError>(());
            }
            file.write_all(&chunk)?;
        }
    };

    let what = || format!("save the output of container {container} to {}", path.display());
    copy.await.map_err(|why| BackendError::new(what(), why))
}

/// Removes a container, whether it is running or not. It is not an error if the container does not exist.
///
/// # Errors
/// [`BackendError`] if the request to the engine fails.
pub async fn remove(engine: &Engine, container: &str) -> Result<(), BackendError> {
    let path = format!("/containers/{container}?force=1&v=1");
    let result = ignore_gone(engine.call("DELETE", &path, &Value::Null).await);
    result.map_err(|why| BackendError::new(format!("remove container {container}"), why))
}

/// Creates the instance's macvlan network on the interface `parent`.
///
/// # Errors
/// [`BackendError`] if the request to the engine fails, for example because the subnet or the parent is in use.
pub(crate) async fn create_network(
    engine: &Engine,
    instance: &Instance,
    subnet: Subnet,
    parent: &str,
    mode: &str,
) -> Result<(), BackendError> {
    let body = json!({
        "Name": instance.as_str(),
        "Driver": "macvlan",
        "IPAM": { "Config": [{ "Subnet": subnet.to_string(), "Gateway": subnet.gateway().to_string() }] },
        "Options": { "parent": parent, "macvlan_mode": mode },
        "Labels": labels(instance),
    });

    let fail = |why| {
        let hint = "is the subnet or the parent in use by another network? See --subnet and --parent";
        let what = format!("create network {} ({subnet} on {parent})", instance.as_str());
        BackendError::new(what, format!("{why} ({hint})"))
    };
    engine.call("POST", "/networks/create", &body).await.map_err(fail)?;
    Ok(())
}

/// Removes images of the instance that a newer build has replaced.
pub(crate) async fn prune_images(engine: &Engine, instance: &Instance) {
    let path = format!("/images/prune?{}", filter_query(instance, &[("dangling", "true")]));
    if let Err(error) = engine.call("POST", &path, &Value::Null).await {
        tracing::warn!(%error, "cannot remove replaced images");
    }
}

/// Removes the containers and the network of the instance, and counts them in `found`. Does nothing if no engine
/// answers.
///
/// # Errors
/// [`BackendError`] if something cannot be listed or removed.
pub async fn sweep(instance: &Instance, found: &mut Leftovers) -> Result<(), BackendError> {
    let Ok(engine) = connect().await else { return Ok(()) };

    // The master's container is removed first, because it keeps starting nodes for as long as it runs.
    let mut masters = list_containers(&engine, &filter_query(instance, &[])).await?;
    masters.retain(|(_, name, _)| *name == master_name(instance));
    for (id, _, _) in &masters {
        remove(&engine, id).await?;
    }

    let nodes = list_containers(&engine, &filter_query(instance, &[])).await?;
    found.add(masters.len(), "master container");
    found.add(nodes.len(), "node container");
    run_two_at_once(&nodes, async |(id, _, _)| remove(&engine, id).await).await?;

    let fail = |why| BackendError::new("list networks", why);
    let path = format!("/networks?{}", filter_query(instance, &[]));
    let networks = engine.call("GET", &path, &Value::Null).await.map_err(fail)?;
    let networks: Vec<&str> = networks
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|network| network["Id"].as_str())
        .collect();
    found.add(networks.len(), "network");
    // Rarely, Docker 20.10 refuses this because the network "has active endpoints", although its containers are gone
    // (moby issue 42119). Only a restart of the engine helps. Until then another instance can run, on another parent.
    for id in networks {
        let fail = |why| BackendError::new(format!("remove network {}", instance.as_str()), why);
        engine
            .call("DELETE", &format!("/networks/{id}"), &Value::Null)
            .await
            .map_err(fail)?;
    }

    Ok(())
}

/// Returns the name of the master's container.
#[must_use]
pub(crate) fn master_name(instance: &Instance) -> String {
    format!("{}-master", instance.as_str())
}
