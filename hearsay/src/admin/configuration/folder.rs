//! Reads the folder of a configuration, and finds its name and its version.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use hearsay_control::model::configuration::{CONTENT_BYTES_MAX, Content, FOLDER_FILES_MAX};
use hearsay_control::model::text;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::admin::input::read_limited;
use crate::admin::target::expand_host_files;
use crate::client::encode;
use crate::error::Error;

/// The number of hexadecimal digits of a commit, or of a folder's digest, in a version.
const VERSION_DIGITS: usize = 12;

const SIZE_REMEDY: &str = "keep only declarations, templates and small files in the folder";

/// The arguments that `plan` and `apply` share.
#[derive(Debug, clap::Args)]
pub(super) struct FolderArguments {
    /// The folder. Each *.toml at its top declares packages, files and units for some hosts.
    ///
    /// All its files go to the server, except hidden ones at its top. It may have 10,000 files with 8 MiB.
    folder: PathBuf,
    /// Only these of the folder's hosts, as for `hearsay exec`. Templates still see the others.
    #[arg(long, value_name = "HOSTS")]
    on: Option<String>,
    /// Name of the configuration. Default: the name of the folder.
    #[arg(long)]
    name: Option<String>,
    /// Leave out hosts that are not connected. Otherwise they prevent the start.
    #[arg(long)]
    skip_absent: bool,
}

/// A folder as the server gets it.
pub(super) struct FolderRequest {
    pub(super) name: String,
    pub(super) version: String,
    pub(super) body: Value,
}

impl FolderRequest {
    /// Returns the route that does `verb` with this folder.
    pub(super) fn route(&self, verb: &str) -> String {
        format!("/api/configurations/{}/{verb}", encode(&self.name))
    }
}

impl FolderArguments {
    pub(super) fn read(self) -> Result<FolderRequest, Error> {
        let top = fs::canonicalize(&self.folder).map_err(|error| unreadable(&self.folder, &error))?;
        if !top.is_dir() {
            let detail = format!("{} is a file: name the folder that has it", self.folder.display());
            return Err(Error::Usage(detail));
        }

        let name = self
            .name
            .unwrap_or_else(|| top.file_name().unwrap_or_default().to_string_lossy().into_owned());
        text::check_name("the configuration", &name)
            .map_err(|error| Error::Usage(format!("{error:#}. --name gives it another name than its folder's")))?;
        let on = self.on.map(|on| expand_host_files(&on, Path::new(""))).transpose()?;

        let mut reader = FolderReader {
            top: &top,
            files: BTreeMap::new(),
            bytes: 0,
            entries: 0,
        };
        reader.add_folder(&top)?;
        let version = version_of(&top, &reader.files);
        let body = json!({ "version": version, "files": reader.files, "on": on, "skip_absent": self.skip_absent });
        Ok(FolderRequest { name, version, body })
    }
}

struct FolderReader<'a> {
    top: &'a Path,
    /// The files so far, by their paths below `top`.
    files: BTreeMap<String, Content>,
    bytes: usize,
    entries: usize,
}

impl FolderReader<'_> {
    /// Returns whether a path belongs to the configuration.
    fn has(&self, path: &Path) -> bool {
        path.strip_prefix(self.top).is_ok_and(|inner| {
            // Further down, a hidden file may be meant for the hosts, such as `files/.bashrc`.
            !inner.as_os_str().as_encoded_bytes().starts_with(b".") && inner.iter().all(|name| name != ".git")
        })
    }

    fn add_folder(&mut self, folder: &Path) -> Result<(), Error> {
        for entry in fs::read_dir(folder).map_err(|error| unreadable(folder, &error))? {
            let entry = entry.map_err(|error| unreadable(folder, &error))?;
            let path = entry.path();
            if !self.has(&path) {
                continue;
            }

            self.entries += 1;
            if self.entries > FOLDER_FILES_MAX {
                let top = self.top.display();
                return Err(Error::Usage(format!(
                    "{top} has more than {FOLDER_FILES_MAX} entries: {SIZE_REMEDY}"
                )));
            }
            self.add_entry(&path)?;
        }
        Ok(())
    }

    fn add_entry(&mut self, path: &Path) -> Result<(), Error> {
        let refuse = |problem: &str| Err(Error::Usage(format!("{} {problem}", path.display())));
        let target = fs::canonicalize(path).map_err(|error| unreadable(path, &error))?;
        // Somebody else may have written the commit, and must not get at the files of the person or machine that plans.
        if !self.has(&target) || (target.is_dir() && path.starts_with(&target) && *path != target) {
            return refuse(
                "is a link that leads out of the folder, to a hidden file, or in a circle: put a copy there",
            );
        }
        if target.is_dir() {
            return self.add_folder(path);
        }

        let name = path.strip_prefix(self.top).ok().and_then(Path::to_str);
        let Some(name) = name.filter(|_| target.is_file()) else {
            return refuse("is no regular file, or its name is not UTF-8: move it out of the folder");
        };
        let content = read_limited(File::open(path), path, CONTENT_BYTES_MAX, SIZE_REMEDY)?;
        self.bytes += content.len();
        if self.bytes > CONTENT_BYTES_MAX {
            return refuse(&format!(
                "brings the folder above {CONTENT_BYTES_MAX} bytes: {SIZE_REMEDY}"
            ));
        }

        self.files.insert(name.to_owned(), Content(content.into()));
        Ok(())
    }
}

fn unreadable(path: &Path, error: &std::io::Error) -> Error {
    Error::Usage(format!("cannot read {}: {error}", path.display()))
}

/// Returns the commit of a folder. With changes that are not committed it is `COMMIT+DIGEST`, and without git only the
/// digest of the files.
fn version_of(top: &Path, files: &BTreeMap<String, Content>) -> String {
    let git = |arguments: &[&str]| {
        let output = Command::new("git").arg("-C").arg(top).args(arguments).output().ok()?;
        String::from_utf8(output.stdout)
            .ok()
            .filter(|_| output.status.success())
    };
    let commit = git(&["rev-parse", "HEAD"]).and_then(|commit| commit.get(..VERSION_DIGITS).map(str::to_owned));

    let mut hash = Sha256::new();
    for (name, Content(bytes)) in files {
        hash.update(format!("{name}\0{}\0", bytes.len()));
        hash.update(bytes);
    }
    let digest = hex::encode(&hash.finalize()[..VERSION_DIGITS / 2]);

    // Ignored files count, since they are sent too. The last argument leaves out the hidden ones at the top.
    let status = [
        "--no-optional-locks",
        "status",
        "--porcelain",
        "--ignored",
        "--untracked-files=all",
        "--",
        ".",
        ":!.?*",
    ];
    match commit {
        Some(commit) if git(&status).is_some_and(|changes| changes.is_empty()) => commit,
        Some(commit) => format!("{commit}+{digest}"),
        None => digest,
    }
}
