//! Helpers for the tests that open released data. Each package includes this file by its path.

#![allow(dead_code, reason = "each package uses a part")]

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

/// The folders with the data of the laboratory, one per release.
pub(crate) const LABS: [&str; 5] = ["ac33f68", "5318529/lab", "a4a1164/lab", "7f75236/lab", "76bf420/lab"];

/// The folders of `LABS` that also have a node's snapshot and a chaos plan. Later releases have not changed these
/// formats.
pub(crate) const EARLY_LABS: [&str; 3] = ["ac33f68", "5318529/lab", "a4a1164/lab"];

/// Returns the folder `released`.
pub(crate) fn root() -> PathBuf {
    let mut candidates = Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .map(|folder| folder.join("checks/released"));
    candidates
        .find(|folder| folder.is_dir())
        .expect("the tests run in a checkout")
}

/// Returns a private copy of a folder in `released`, with its archives unpacked.
pub(crate) fn unpack(folder: &str) -> TempDir {
    let copy = tempfile::tempdir().unwrap();
    let script = r#"cp -R "$0/." . && gzip -dr . && tar xof plans.tar && chmod 600 node/keys"#;
    let status = Command::new("sh")
        .args(["-c", script])
        .arg(root().join(folder))
        .current_dir(&copy)
        .status();
    assert!(status.unwrap().success(), "cannot unpack {folder}");
    copy
}

/// Returns the entries of a folder, which must have some.
pub(crate) fn entries(folder: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<PathBuf> = fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    assert!(!paths.is_empty(), "{} is empty", folder.display());
    paths.sort();
    paths
}

/// Runs a program in a folder and checks its exit code. Returns standard output followed by standard error.
#[track_caller]
pub(crate) fn run(program: &str, folder: impl AsRef<Path>, arguments: &str, code: i32) -> String {
    let output = Command::new(program)
        .args(arguments.split_whitespace())
        .current_dir(&folder)
        .output()
        .unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{program} {arguments}\n{text}");
    text
}

#[track_caller]
pub(crate) fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in:\n{text}");
}

/// Returns the rest of each line that begins with `first_word`, in the list of what the last release documented.
pub(crate) fn documented(first_word: &str) -> BTreeSet<String> {
    let text = fs::read_to_string(root().join("76bf420/documented.txt")).unwrap();
    let lines = text
        .lines()
        .filter_map(|line| line.split_once(' '))
        .filter(|(word, _)| *word == first_word);
    let lines: BTreeSet<String> = lines.map(|(_, rest)| rest.to_owned()).collect();
    assert!(!lines.is_empty(), "the release documented no {first_word}");
    lines
}

/// Checks that the help of a program offers each documented command, flag and variable, except the `removed` commands.
pub(crate) fn assert_documented_is_offered(program: &str, removed: &[&str]) {
    let name = Path::new(program).file_name().unwrap().to_str().unwrap();
    let mut helps = BTreeMap::new();
    let mut missing = documented(name);
    missing.retain(|line| {
        let (command, flag) = line.split_at(line.find("--").unwrap_or(line.len()));
        let command = command.trim();
        if removed
            .iter()
            .any(|name| format!("{command} ").starts_with(&format!("{name} ")))
        {
            return false;
        }
        let help = helps
            .entry(command.to_owned())
            .or_insert_with(|| run(program, ".", &format!("{command} -h"), 0));
        // A description that mentions a flag is indented further than the flag's own line.
        let options = help
            .lines()
            .filter(|line| line.starts_with("  -") || line.starts_with("      --"));
        let mut flags = options.filter_map(|line| line.split([' ', '[', '=']).find(|word| word.starts_with("--")));
        !(help.contains(&format!("Usage: {name} {command}")) && (flag.is_empty() || flags.any(|found| found == flag)))
    });
    let is_named = |variable: &str| {
        helps
            .values()
            .flat_map(|help| help.split("[env:").skip(1))
            .any(|rest| rest.trim_start().split(['=', ']']).next() == Some(variable))
    };
    let is_gone = |line: &String| {
        line.split_once(' ')
            .is_some_and(|(owner, it)| owner == name && !is_named(it))
    };
    missing.extend(documented("env").into_iter().filter(is_gone));
    assert!(
        missing.is_empty(),
        "{name} no longer offers {missing:#?}: see docs/compatibility.md"
    );
}
