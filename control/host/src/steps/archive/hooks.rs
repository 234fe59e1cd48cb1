//! Validates and starts the *hooks* of an update's archive: the three programs at its top that install the software,
//! check its health and roll it back.

use std::borrow::Cow;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, anyhow, bail};
use rustix::fs::{Access, access};

use crate::steps::component::list_names;
use crate::steps::shell::is_on_path;

pub(in crate::steps) const INSTALL: &str = "install_update.sh";
pub(in crate::steps) const CHECK: &str = "health_check.sh";
pub(in crate::steps) const ROLLBACK: &str = "rollback.sh";

/// The first bytes of a compiled program.
const ELF_MAGIC: &[u8] = b"\x7fELF";

/// Returns whether a folder contains at least one hook.
pub(in crate::steps) fn has_any(folder: &Path) -> bool {
    [INSTALL, CHECK, ROLLBACK].iter().any(|name| folder.join(name).exists())
}

/// Fails if a hook of an unpacked archive is missing, or could not start.
pub(in crate::steps) fn validate_all(folder: &Path) -> Result<()> {
    for name in [INSTALL, CHECK, ROLLBACK] {
        let path = folder.join(name);
        let Some(file) = fs::metadata(&path).ok().filter(fs::Metadata::is_file) else {
            return Err(missing_hook_error(folder, name));
        };

        if file.permissions().mode() & 0o100 == 0 {
            bail!("{name} is not executable: run `chmod +x {name}`, and pack the archive again");
        }
        if access(&path, Access::EXEC_OK).is_err() {
            bail!("{name} may not run: the agent's folder needs a file system without `noexec`");
        }

        let head = read_head(&path).with_context(|| format!("cannot read {name}"))?;
        if !head.starts_with(ELF_MAGIC) {
            hearsay_base::text::check_script(name, &head).map_err(|error| anyhow!(error))?;
        }
        // The interpreter of the health check need not exist yet, because the installation may bring it.
        if name != CHECK {
            check_interpreter(name, &head)?;
        }
    }
    Ok(())
}

/// Returns the command that runs a hook in its folder. A script without `#!` is run by `sh`.
pub(in crate::steps) fn command(folder: &Path, name: &str) -> Result<Command> {
    let path = folder.join(name);
    let head = read_head(&path).with_context(|| format!("cannot read {name}"))?;
    check_interpreter(name, &head)?;

    let needs_shell = !head.starts_with(b"#!") && !head.starts_with(ELF_MAGIC);
    let mut command = Command::new(if needs_shell { Path::new("/bin/sh") } else { &path });
    command.args(needs_shell.then_some(&path)).current_dir(folder);
    Ok(command)
}

/// Returns the first 4096 bytes of a file.
fn read_head(path: &Path) -> io::Result<Vec<u8>> {
    let mut head = Vec::new();
    File::open(path)?.take(4096).read_to_end(&mut head)?;
    Ok(head)
}

fn first_line(head: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(head.split(|&byte| byte == b'\n').next().unwrap_or_default())
}

/// Fails if the `#!` line in `head` names an interpreter that this host lacks, either directly or through `env`.
fn check_interpreter(name: &str, head: &[u8]) -> Result<()> {
    let line = first_line(head);
    let mut words = line.strip_prefix("#!").unwrap_or_default().split_whitespace();

    let absent = match (words.next(), words.next()) {
        (Some(program), _) if program.starts_with('/') && !Path::new(program).exists() => program,
        (Some("/usr/bin/env"), Some(program)) if !program.contains(['-', '=', '/']) && !is_on_path(program) => program,
        _ => return Ok(()),
    };
    Err(anyhow!(
        "{name} needs {absent}, which this host does not have: install it, or change the first line"
    ))
}

/// Returns the error message for a missing hook. It points out the usual mistakes: an enclosing folder, or a name in
/// the wrong case.
fn missing_hook_error(folder: &Path, name: &str) -> anyhow::Error {
    let names = list_names(folder).unwrap_or_default();
    if let Some(top) = names.iter().find(|top| folder.join(top).join(name).is_file()) {
        return anyhow!("{name} is in the folder {top}, not at the top of the archive: use `tar -czf FILE -C {top} .`");
    }

    match names
        .iter()
        .find(|other| *other != name && other.eq_ignore_ascii_case(name))
    {
        Some(other) => anyhow!("the archive has {other}, but no {name}: rename it"),
        None => anyhow!(
            "the archive has no {name}: it needs {INSTALL}, {CHECK} and {ROLLBACK} at its top, or --into DIR to do \
             without"
        ),
    }
}
