//! Finds and reads the files in `group_vars` and `host_vars` as Ansible does.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::File;
use std::path::{Path, PathBuf};

use hearsay_control::model::inventory::Variables;

use super::inventory::variables::{self, VariableFolders};
use super::{INVENTORY_BYTES_MAX, folder, report};
use crate::admin::input;
use crate::error::Error;

/// The ends that the name of a file may have. Of several files for one group or host, only the first is read.
const EXTENSIONS: [&str; 4] = ["", ".yml", ".yaml", ".json"];

/// The folders of variables beside an inventory. Each file is read once.
pub(super) struct FoldersOnDisk {
    parent: PathBuf,
    read: BTreeMap<(&'static str, String), Variables>,
}

impl FoldersOnDisk {
    /// Returns the folders in `source` if it is a folder, and otherwise those beside it. Standard input has none.
    pub(super) fn of_inventory(source: &Path) -> Option<Self> {
        let parent = match source {
            _ if source == "-" => None,
            _ if source.is_dir() => Some(source),
            _ => source.parent(),
        };
        Some(Self { parent: parent?.to_owned(), read: BTreeMap::new() })
    }

    fn find(&self, kind: &str, name: &str) -> Result<Vec<PathBuf>, Error> {
        // With a slash, the name of a host would lead out of the folder.
        if name.contains('/') || name.starts_with('.') {
            return Ok(Vec::new());
        }

        for extension in EXTENSIONS {
            let path = self.parent.join(kind).join(format!("{name}{extension}"));
            match path.metadata() {
                Ok(metadata) if metadata.is_dir() => return folder::list_files(&path, is_ignored),
                Ok(_) => return Ok(vec![path]),
                Err(error) if error.kind() == std::io::ErrorKind::PermissionDenied => {
                    return Err(folder::unreadable(&path, &error));
                }
                Err(_) => {}
            }
        }
        Ok(Vec::new())
    }
}

impl VariableFolders for FoldersOnDisk {
    type Error = Error;

    fn read(&mut self, kind: &'static str, name: &str) -> Result<&Variables, Error> {
        let key = (kind, name.to_owned());
        if !self.read.contains_key(&key) {
            let mut all = Variables::new();
            for path in self.find(kind, name)? {
                let bytes = input::read_limited(File::open(&path), &path, INVENTORY_BYTES_MAX, "split it")?;
                let parsed = variables::parse_file(&input::decode(&bytes, &path)?);
                let (variables, warnings) = parsed.map_err(|error| Error::Usage(report::locate(&path, error)))?;
                report::warn_about_file(&path, warnings);
                all.extend(variables);
            }
            self.read.insert(key.clone(), all);
        }
        Ok(&self.read[&key])
    }
}

/// Returns whether Ansible leaves out an entry of the folder of a group or host.
fn is_ignored(path: &Path) -> bool {
    let name = path.file_name().map_or_default(OsStr::to_string_lossy);
    let extension = name.rfind('.').map_or("", |dot| &name[dot..]);
    let is_accepted = extension.is_empty() || (EXTENSIONS.contains(&extension) && !path.is_dir());
    name.starts_with('.') || name.ends_with('~') || !is_accepted
}
