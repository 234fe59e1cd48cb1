//! Saves the script of an `exec` task as a temporary file for its interpreter. In the path, `ORDER` is a hash of the
//! task's folder:
//!
//! ```text
//! /dev/shm/hearsay-script-ORDER-RANDOM/deploy.sh
//! ```
//!
//! The file is read and never executed, so a `noexec` mount does not matter. It needs a real path, because interpreters
//! such as Node.js cannot load a file without one.

use std::ffi::OsString;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow};
use rustix::process::geteuid;

use super::account::Account;
use super::names;

/// The folders for scripts, in order of preference. The first is in memory, so it works when the disk is full, and a
/// power failure clears it.
const SCRIPT_FOLDERS: [&str; 2] = ["/dev/shm", "/tmp"];

/// The longest file name, in bytes.
const NAME_BYTES_MAX: usize = 255;

/// A saved script that only its user can read. Dropping this value deletes the script.
#[derive(Debug)]
pub(super) struct SavedScript {
    folder: PathBuf,
    /// The command that runs the script: the interpreter, its argument if it has one, and the file.
    pub(super) argv: Vec<OsString>,
}

impl SavedScript {
    /// Saves a script so that `user` can read it. `order_folder` is the task's folder.
    pub(super) fn save(name: &str, text: &str, user: Option<&Account>, order_folder: &Path) -> Result<Self> {
        let text = hearsay_base::text::strip_bom(text);
        let interpreter = interpreter(text).with_context(|| format!("{name}:1"))?;
        let file = file_name(name);

        let save = |parent: &str| {
            let folder = Path::new(parent).join(folder_prefix(order_folder) + &names::random()?);
            DirBuilder::new().mode(0o700).create(&folder)?;
            let path = folder.join(file);
            let argv = interpreter
                .iter()
                .map(OsString::from)
                .chain([path.clone().into()])
                .collect();
            // The value is created before the file, so that the folder is removed if writing fails.
            let script = Self { folder, argv };

            let mut file = File::options().write(true).create_new(true).mode(0o500).open(path)?;
            file.write_all(text.as_bytes())?;
            if let Some(user) = user {
                fchown(&file, Some(user.uid()), None)?;
                fs::set_permissions(&script.folder, Permissions::from_mode(0o711))?;
            }
            io::Result::Ok(script)
        };

        let [first, second] = SCRIPT_FOLDERS;
        save(first).or_else(|_| save(second)).map_err(|error| {
            anyhow!("cannot save the script in {first} or {second}: {error}. Make room in one of them")
        })
    }
}

impl Drop for SavedScript {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.folder);
    }
}

/// Removes the script of a task whose process has died. `order_folder` is the task's folder.
pub(super) fn remove_abandoned(order_folder: &Path) -> Result<()> {
    let prefix = folder_prefix(order_folder);
    let is_abandoned = |entry: &fs::DirEntry| {
        entry.file_name().to_string_lossy().starts_with(&prefix)
            && entry
                .metadata()
                .is_ok_and(|folder| folder.is_dir() && folder.uid() == geteuid().as_raw())
    };

    let entries = SCRIPT_FOLDERS
        .iter()
        .filter_map(|parent| fs::read_dir(parent).ok())
        .flatten()
        .flatten();
    entries
        .filter(is_abandoned)
        .map(|entry| entry.path())
        .try_for_each(|folder| {
            fs::remove_dir_all(&folder).with_context(|| format!("cannot remove {}", folder.display()))
        })
}

/// Returns the last component of a script's name, or `script` if that is not usable as a file name.
pub(super) fn file_name(name: &str) -> &str {
    Path::new(name)
        .file_name()
        .and_then(|name| name.to_str())
        .filter(|name| name.len() <= NAME_BYTES_MAX)
        .unwrap_or("script")
}

/// Returns the prefix of the name of a task's script folder, by which `remove_abandoned` finds it again.
fn folder_prefix(order_folder: &Path) -> String {
    format!(
        "hearsay-script-{}-",
        names::digest(order_folder.as_os_str().as_encoded_bytes())
    )
}

/// Returns the interpreter of a script, and its argument if it has one. The default is `/bin/sh`.
///
/// As in Linux, everything after the interpreter on the `#!` line is one argument (execve(2)). Unlike Linux, this also
/// finds `#!` after blank lines and indentation, because `#!/bin/bash -e` would otherwise be ignored silently.
pub(super) fn interpreter(text: &str) -> Result<Vec<&str>> {
    const BLANKS: [char; 2] = [' ', '\t'];
    let first_line = text
        .trim_start_matches([' ', '\t', '\n'])
        .split('\n')
        .next()
        .unwrap_or_default();
    if first_line.contains('\r') {
        return Err(anyhow!(
            "the line has a carriage return: save the script with Unix line ends"
        ));
    }

    let Some(line) = first_line.strip_prefix("#!").map(|line| line.trim_matches(BLANKS)) else {
        return Ok(vec!["/bin/sh"]);
    };
    match line.split_once(BLANKS) {
        Some((program, argument)) => Ok(vec![program, argument.trim_start_matches(BLANKS)]),
        None if line.is_empty() => Err(anyhow!("`#!` names no interpreter: write one, such as #!/bin/sh")),
        None => Ok(vec![line]),
    }
}

#[cfg(test)]
mod tests {
    use super::interpreter;

    #[test]
    fn the_first_line_names_the_interpreter() {
        assert_eq!(interpreter("").unwrap(), vec!["/bin/sh"]);
        assert_eq!(interpreter("true\n#!/bin/bash").unwrap(), vec!["/bin/sh"]);
        assert_eq!(
            interpreter("\n  #!/bin/bash -e\n  false").unwrap(),
            vec!["/bin/bash", "-e"]
        );
        assert_eq!(interpreter("#! /bin/bash \ntrue").unwrap(), vec!["/bin/bash"]);
        assert_eq!(
            interpreter("#!/usr/bin/env \t-S perl -w \n").unwrap(),
            vec!["/usr/bin/env", "-S perl -w"]
        );

        assert!(interpreter("#!\n").is_err_and(|error| format!("{error:#}").contains("no interpreter")));
        assert!(interpreter("#!/bin/sh\r\n").is_err_and(|error| format!("{error:#}").contains("Unix line ends")));
    }
}
