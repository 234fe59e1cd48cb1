//! Checks that `hearsay` still offers each command, flag and variable that the last release documented, and that each
//! program still has its documented HTTP routes and gRPC methods.

#[path = "../../checks/released/support.rs"]
mod released;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

#[test]
#[cfg(all(feature = "postgres", feature = "tasks"))]
fn commands_and_flags_are_still_offered() {
    // The empty list says that no command has been removed on purpose.
    released::assert_documented_is_offered(env!("CARGO_BIN_EXE_hearsay"), &[]);
}

/// Returns the contents of all files at or below `path` whose path `accept` approves.
fn read_files(path: &Path, accept: &dyn Fn(&str) -> bool) -> Vec<String> {
    if path.is_dir() {
        return fs::read_dir(path)
            .unwrap()
            .flat_map(|entry| read_files(&entry.unwrap().path(), accept))
            .collect();
    }

    Vec::from_iter(accept(path.to_str().unwrap()).then(|| fs::read_to_string(path).unwrap()))
}

/// Returns the folder of a package, given its name in the list of what the last release documented.
fn package_folder(package: &str) -> PathBuf {
    Path::new("..").join(if package == "server" { "control/server" } else { package })
}

/// Asserts that each documented line `KIND PACKAGE REST` of this `kind` is still offered by a file in `folder` of its
/// package. Only files whose path `accept` approves are read.
///
/// `list_offers` extracts from the text of a file everything that it offers, in the form of `REST`.
fn assert_offered(kind: &str, folder: &str, accept: fn(&str) -> bool, list_offers: fn(&str) -> Vec<String>) {
    let mut offers_by_package: BTreeMap<String, Vec<String>> = BTreeMap::new();

    for line in released::documented(kind) {
        let (package, rest) = line.split_once(' ').unwrap();
        let offers = offers_by_package.entry(package.to_owned()).or_insert_with(|| {
            let texts = read_files(&package_folder(package).join(folder), &accept);
            texts.iter().flat_map(|text| list_offers(text)).collect()
        });

        assert!(
            offers.iter().any(|offer| offer == rest),
            "{line} is gone: see docs/compatibility.md"
        );
    }
}

/// This test reads only the OpenAPI files. The tests of each package check that the routes in those files are served.
#[test]
fn routes_are_still_offered() {
    assert_offered(
        "route",
        "src",
        |path| path.contains("/openapi") && path.ends_with(".json"),
        |text| {
            let document: serde_json::Value = serde_json::from_str(text).unwrap();
            let mut routes = Vec::new();
            for (path, methods) in document["paths"].as_object().into_iter().flatten() {
                let methods = methods.as_object().unwrap().keys();
                routes.extend(methods.map(|method| format!("{} {path}", method.to_uppercase())));
            }
            routes
        },
    );
}

/// This test reads only the `.proto` files. `tests/generated.rs` of each package checks that the code matches them.
#[test]
fn grpc_methods_are_still_offered() {
    assert_offered(
        "rpc",
        "proto",
        |path| path.ends_with(".proto"),
        |text| {
            let declarations = text.lines().filter_map(|line| line.trim().strip_prefix("rpc "));
            declarations
                .filter_map(|rest| rest.split([' ', '(']).next())
                .map(str::to_owned)
                .collect()
        },
    );
}
