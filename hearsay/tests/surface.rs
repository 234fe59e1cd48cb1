//! Every released command, flag and route of `hearsay` is still offered.

#[path = "../../released/support.rs"]
mod released;

#[test]
#[cfg(all(feature = "postgres", feature = "tasks"))]
fn commands_and_flags_are_still_offered() {
    released::assert_surface(env!("CARGO_BIN_EXE_hearsay"), &[]);
}

/// The tests of `gossip-node` and `server` check that each route of their OpenAPI file is served.
#[test]
fn routes_are_still_offered() {
    for route in released::surface("route") {
        let (file, method, path) = match route.split(' ').collect::<Vec<_>>()[..] {
            ["gossip-node", method, path] => ("../gossip-node/src/http/openapi.json", method, path),
            ["server", method, path] => ("../server/src/api/openapi.json", method, path),
            _ => panic!("{route} belongs to no known API"),
        };
        let api: serde_json::Value = serde_json::from_slice(&std::fs::read(file).unwrap()).unwrap();
        assert!(api["paths"][path][method.to_lowercase()].is_object(), "{route} is gone: see docs/compatibility.md");
    }
}
