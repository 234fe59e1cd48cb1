//! Helps to start a user's program in an experiment: it guards the program's processes, and explains why a start
//! failed.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The maximum number of bytes of a `#!` line that Linux reads.
const INTERPRETER_LINE_MAX: u64 = 256;

/// The script waits until its standard input is closed. It then removes the folders that its arguments name, and kills
/// its own process group. It ignores SIGHUP, which the kernel sends to an orphaned group with a stopped process.
const GUARD_SCRIPT: &str = r#"trap '' HUP; read -r _; rm -rf -- "$@"; kill -KILL 0"#;

/// Returns the command for a *guard*: a process that leads a new process group, and kills that group as soon as the
/// caller's process ends, for whatever reason. It also removes `folder` then.
#[must_use]
pub fn guard_command(folder: Option<&Path>) -> Command {
    let mut guard = Command::new("sh");
    guard
        .args(["-c", GUARD_SCRIPT, "guard"])
        .args(folder)
        .env_remove(crate::token::VARIABLE)
        .stdin(Stdio::piped())
        .process_group(0);
    guard
}

/// Returns the cause and the remedy of the failure to start `program` in `folder`. It inspects the file, because the
/// system reports a missing interpreter as if the script itself were missing.
#[must_use]
pub fn explain_failure(program: &OsStr, folder: &Path, error: &io::Error) -> String {
    let Some(file) = find_program(program, folder) else {
        return format!("{error}: name a program of PATH, or a file as ./NAME");
    };
    let name = file.display();

    match (error.kind(), read_interpreter(&file)) {
        (io::ErrorKind::PermissionDenied, _) => format!("{error}: allow its execution with chmod +x {name}"),
        (_, Some(interpreter)) if interpreter.ends_with('\r') => {
            format!("the #! line of {name} ends with a carriage return: save the file with Unix line ends")
        }
        (_, Some(interpreter)) => format!(
            "the #! line of {name} names the interpreter {interpreter}, which cannot be run here: install it, or \
             correct that line"
        ),
        (io::ErrorKind::NotFound, None) => {
            format!("{name} exists, but the loader that it was linked for does not: build it for this system")
        }
        (_, None) => format!("{error}: begin {name} with a #! line, or name its interpreter before it"),
    }
}

/// Finds the file of a program as the system does: a name with a slash is a path, and any other name is searched in
/// `PATH`.
pub(super) fn find_program(program: &OsStr, folder: &Path) -> Option<PathBuf> {
    if program.as_encoded_bytes().contains(&b'/') {
        return Some(folder.join(program)).filter(|path| path.is_file());
    }
    let folders = std::env::var_os("PATH")?;
    std::env::split_paths(&folders)
        .map(|folder| folder.join(program))
        .find(|path| path.is_file())
}

/// Returns the interpreter that the file's `#!` line names.
fn read_interpreter(file: &Path) -> Option<String> {
    let mut start = Vec::new();
    File::open(file)
        .ok()?
        .take(INTERPRETER_LINE_MAX)
        .read_to_end(&mut start)
        .ok()?;

    let start = String::from_utf8_lossy(&start);
    let line = start.strip_prefix("#!")?.split('\n').next()?;
    line.split([' ', '\t']).find(|word| !word.is_empty()).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn the_interpreter_or_the_permission_is_named() {
        let folder = tempfile::tempdir().unwrap();
        let script = folder.path().join("node.js");
        let failure = |text: &str, mode: u32| {
            std::fs::write(&script, text).unwrap();
            std::fs::set_permissions(&script, std::fs::Permissions::from_mode(mode)).unwrap();
            let error = std::process::Command::new(&script).status().unwrap_err();
            explain_failure(script.as_os_str(), Path::new(""), &error)
        };

        for (text, mode, advice) in [
            ("#!/bin/sh\n", 0o644, "chmod +x"),
            (
                "#! /nowhere/node --flag\n",
                0o755,
                "the interpreter /nowhere/node, which",
            ),
            ("#!/bin/sh\r\n", 0o755, "Unix line ends"),
        ] {
            let explanation = failure(text, mode);
            assert!(explanation.contains(advice), "{explanation}");
        }
        let missing = explain_failure("./missing".as_ref(), folder.path(), &io::ErrorKind::NotFound.into());
        assert!(missing.contains("./NAME"));
    }
}
