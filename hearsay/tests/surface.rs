//! Every released command, flag and variable of `hearsay`, and every route of any program, is still offered.

#[path = "../../released/support.rs"]
mod released;

use std::fs;
use std::path::Path;

#[test]
#[cfg(all(feature = "postgres", feature = "tasks"))]
fn commands_and_flags_are_still_offered() {
    released::assert_surface(env!("CARGO_BIN_EXE_hearsay"), &[]);
}

/// Returns the contents of the files below a folder of the workspace whose path there is accepted.
fn texts(path: &Path, accept: &dyn Fn(&str) -> bool) -> Vec<String> {
    if path.is_dir() {
        return fs::read_dir(path).unwrap().flat_map(|entry| texts(&entry.unwrap().path(), accept)).collect();
    }
    Vec::from_iter(accept(path.to_str().unwrap()).then(|| fs::read_to_string(path).unwrap()))
}

/// Checks each line `KIND PACKAGE REST` against the accepted files in a folder of its package.
fn assert_offered(kind: &str, folder: &str, accept: fn(&str) -> bool, offers: fn(&str, &str) -> bool) {
    for line in released::surface(kind) {
        let (package, rest) = line.split_once(' ').unwrap();
        let texts = texts(&Path::new("..").join(package).join(folder), &accept);
        assert!(texts.iter().any(|text| offers(text, rest)), "{line} is gone: see docs/compatibility.md");
    }
}

/// The tests of each package check that the routes of its OpenAPI files are served.
#[test]
fn routes_are_still_offered() {
    assert_offered(
        "route",
        "src",
        |path| path.contains("/openapi") && path.ends_with(".json"),
        |text, route| {
            let (method, path) = route.split_once(' ').unwrap();
            serde_json::from_str::<serde_json::Value>(text).unwrap()["paths"][path][method.to_lowercase()].is_object()
        },
    );
}

#[test]
fn routes_without_an_openapi_file_still_have_a_handler() {
    assert_offered(
        "handler",
        // The sources of the package and of its internal crates, such as `hearsay/host`.
        "",
        |path| path.contains("/src/") && path.ends_with(".rs"),
        |text, route| {
            let (method, path) = route.split_once(' ').unwrap();
            let mut calls = text.split(".route(").filter_map(|rest| rest.lines().next());
            calls.any(|call| call.starts_with(&format!("{path:?}")) && call.contains(&(method.to_lowercase() + "(")))
        },
    );
}

/// `tests/generated.rs` of each package checks that its code is that of its definition.
#[test]
fn grpc_methods_are_still_offered() {
    assert_offered(
        "rpc",
        "proto",
        |path| path.ends_with(".proto"),
        |text, method| {
            text.lines()
                .filter_map(|line| line.trim().strip_prefix("rpc "))
                .any(|rest| rest.split([' ', '(']).next() == Some(method))
        },
    );
}
