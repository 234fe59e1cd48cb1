//! The Rust example of `docs/agent.md` runs and prints what that page says.

use std::process::Command;

#[test]
fn the_example_prints_the_member_and_its_event() {
    // Cargo builds the examples before it runs all tests of a package.
    let folder = std::env::current_exe().unwrap();
    let program = folder.ancestors().nth(2).unwrap().join("examples").join("hello");
    let out = Command::new(&program).output().unwrap_or_else(|error| panic!("{}: {error}", program.display()));
    let text = String::from_utf8(out.stdout).unwrap();
    let lines: Vec<&str> = text.lines().map(|line| line.get(8..).unwrap_or(line)).collect();
    assert_eq!(lines, ["  127.0.0.9:7400  member.alive  127.0.0.9:7400", "  127.0.0.9:7400  event  hello from Rust"]);
    assert!(out.status.success());
}

#[test]
fn the_manual_shows_the_example_as_it_is() {
    let (_, program) = include_str!("../examples/hello.rs").split_once("\n\n").unwrap();
    assert!(include_str!("../../docs/agent.md").contains(&format!("```rust\n{program}```")));
}
