//! The variables of the agent that choose its Docker engine and its proxy.
//!
//! They are for the tools that steps run. Commands, hooks and the scripts of stacks do not get them: a proxy would
//! capture their health checks, and its address may have a password. So on their way through the runner and the step
//! they have a prefix, and a step removes those variables from all that it starts.

use std::env::var_os;
use std::ffi::OsString;

const PREFIX: &str = "HEARSAY_TOOL_";

const DOCKER: &[&str] = &[
    "DOCKER_API_VERSION",
    "DOCKER_CERT_PATH",
    "DOCKER_CONFIG",
    "DOCKER_CONTEXT",
    "DOCKER_HOST",
    "DOCKER_TLS",
    "DOCKER_TLS_VERIFY",
];

const PROXY: &[&str] = &[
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

/// Returns the variables, with their prefix, for a runner or a step that this process starts.
pub(super) fn forward() -> impl Iterator<Item = (String, OsString)> {
    DOCKER.iter().chain(PROXY).filter_map(|name| {
        let forwarded = forwarded_name(name);
        let value = var_os(&forwarded).or_else(|| var_os(name))?;
        Some((forwarded, value))
    })
}

/// Returns the names with which a step has got them.
pub(super) fn forwarded_names() -> impl Iterator<Item = String> {
    DOCKER.iter().chain(PROXY).map(|name| forwarded_name(name))
}

/// Returns the variables for a program that a step runs.
pub(super) fn of_program(program: &str) -> impl Iterator<Item = (&'static str, OsString)> + use<> {
    let names = match program {
        // The engine pulls the images, with a proxy of its own.
        "docker" => DOCKER,
        "apt-get" | "dnf" | "yum" => PROXY,
        _ => &[],
    };
    names.iter().filter_map(|&name| Some((name, var_os(forwarded_name(name))?)))
}

fn forwarded_name(name: &str) -> String {
    format!("{PREFIX}{name}")
}
