//! Runs the example programs and checks their output.

#[cfg(target_os = "linux")]
#[path = "hello/cache.rs"]
mod cache;

use std::path::PathBuf;
use std::process::Command;

/// Returns the path of an example program.
fn example_program(example: &str) -> PathBuf {
    // Cargo builds the examples before it runs all tests of a package.
    let test_binary = std::env::current_exe().unwrap();
    let builds = test_binary
        .ancestors()
        .find(|folder| folder.ends_with("build"))
        .unwrap();
    builds.with_file_name("examples").join(example)
}

/// Runs an example program and returns its standard output.
fn run_example(example: &str) -> String {
    let program = example_program(example);
    let output = Command::new(&program)
        .output()
        .unwrap_or_else(|error| panic!("{}: {error}", program.display()));
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn the_example_prints_the_member_and_its_event() {
    let text = run_example("hello");
    // Cut off the time of day.
    let lines: Vec<&str> = text.lines().map(|line| line.get(8..).unwrap_or(line)).collect();
    assert_eq!(
        lines,
        [
            "  127.0.0.9:7400  member.alive  127.0.0.9:7400",
            "  127.0.0.9:7400  event  hello from Rust"
        ]
    );
}
