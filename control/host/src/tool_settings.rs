//! Passes the agent's environment variables for Docker and for proxies on to the system tools that the steps of updates
//! run.
//!
//! Commands, hooks and the scripts of stacks must not get these variables: a proxy would capture their health checks,
//! and its address may contain a password. So the variables travel under a prefixed name through the runner and the
//! step. The step removes the prefixed variables from everything that it starts, and sets the real ones only for the
//! tools that need them.

use std::env::var_os;
use std::ffi::OsString;

const FORWARD_PREFIX: &str = "HEARSAY_TOOL_";

const DOCKER_VARIABLES: &[&str] = &[
    "DOCKER_API_VERSION",
    "DOCKER_CERT_PATH",
    "DOCKER_CONFIG",
    "DOCKER_CONTEXT",
    "DOCKER_HOST",
    "DOCKER_TLS",
    "DOCKER_TLS_VERIFY",
];

const PROXY_VARIABLES: &[&str] = &[
    "all_proxy",
    "ftp_proxy",
    "http_proxy",
    "https_proxy",
    "no_proxy",
    "ALL_PROXY",
    "FTP_PROXY",
    "HTTP_PROXY",
    "HTTPS_PROXY",
    "NO_PROXY",
];

/// Returns the variables under their prefixed names, for a runner or a step that this process starts.
pub(super) fn forwarded_variables() -> impl Iterator<Item = (String, OsString)> {
    DOCKER_VARIABLES.iter().chain(PROXY_VARIABLES).filter_map(|name| {
        let forwarded = forwarded_name(name);
        let value = var_os(&forwarded).or_else(|| var_os(name))?;
        Some((forwarded, value))
    })
}

/// Returns the prefixed names under which a step receives the variables.
pub(super) fn forwarded_names() -> impl Iterator<Item = String> {
    DOCKER_VARIABLES
        .iter()
        .chain(PROXY_VARIABLES)
        .map(|name| forwarded_name(name))
}

/// Returns the variables that a program needs, under their real names.
pub(super) fn for_program(program: &str) -> impl Iterator<Item = (&'static str, OsString)> + use<> {
    let names = match program {
        // Docker's client needs no proxy, because the engine pulls the images and has a proxy setting of its own.
        "docker" => DOCKER_VARIABLES,
        "apt-get" | "dnf" | "yum" => PROXY_VARIABLES,
        _ => &[],
    };
    names
        .iter()
        .filter_map(|&name| Some((name, var_os(forwarded_name(name))?)))
}

fn forwarded_name(name: &str) -> String {
    format!("{FORWARD_PREFIX}{name}")
}
