//! Turns the folder of a configuration into what each of its hosts gets. Nothing here does IO.
//!
//! `declaration` reads one TOML file, and `resolver` joins all of them for a host and renders its templates.

mod declaration;
mod resolver;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail, ensure};
use hearsay_control::model::configuration::{CONTENT_BYTES_MAX, Content, FOLDER_FILES_MAX};
use hearsay_control::model::host::Host;
use hearsay_control::model::select::Select;
pub(crate) use resolver::{Inventory, Resolver};
use serde::{Deserialize, Serialize};

/// The version of the JSON of a [`Folder`].
const FORMAT_VERSION: u32 = 1;

/// A folder as it was applied. The server keeps it as an encrypted artifact, to bring further hosts up to date.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Folder {
    format: u32,
    /// The files, by their paths in the folder.
    files: BTreeMap<String, Content>,
    /// The clusters that its author could operate, or `None` for all. No other host exists for its templates.
    clusters: Option<BTreeSet<String>>,
    /// The hosts to which its author has limited it, if any.
    on: Option<Select>,
    /// True if it has been applied. A term that matches no host is then no typing error, since hosts come and go.
    #[serde(skip)]
    is_applied: bool,
}

impl Folder {
    pub(crate) fn new(
        files: BTreeMap<String, Content>,
        clusters: Option<BTreeSet<String>>,
        on: Option<Select>,
    ) -> Result<Self> {
        let bytes: usize = files.values().map(|content| content.0.len()).sum();
        ensure!(
            files.len() <= FOLDER_FILES_MAX && bytes <= CONTENT_BYTES_MAX,
            "the folder has {} files with {bytes} bytes, and may have {FOLDER_FILES_MAX} with {CONTENT_BYTES_MAX}: \
             install large files with `hearsay update --archive`",
            files.len()
        );
        Ok(Self {
            format: FORMAT_VERSION,
            files,
            clusters,
            on,
            is_applied: false,
        })
    }

    pub(crate) fn from_json(json: &str) -> Result<Self> {
        #[derive(Deserialize)]
        struct Versioned {
            format: u32,
        }

        if serde_json::from_str::<Versioned>(json)?.format > FORMAT_VERSION {
            bail!("a newer version of Hearsay has stored it");
        }
        Ok(Self { is_applied: true, ..serde_json::from_str(json)? })
    }

    fn sees(&self, host: &Host) -> bool {
        self.clusters
            .as_ref()
            .is_none_or(|clusters| clusters.contains(&host.cluster))
    }

    /// Returns the hosts that the folder may change, whether or not it declares anything for them.
    pub(crate) fn scope(&self, hosts: &[Host]) -> Result<BTreeSet<String>> {
        match &self.on {
            Some(on) => Ok(self.choose(on, hosts)?.into_iter().collect()),
            None => Ok(hosts
                .iter()
                .filter(|host| self.sees(host))
                .map(|host| host.name.clone())
                .collect()),
        }
    }

    fn choose(&self, on: &Select, hosts: &[Host]) -> Result<Vec<String>> {
        let seen = hosts.iter().filter(|host| self.sees(host));
        if self.is_applied {
            Ok(on.choose_remaining(seen))
        } else {
            on.choose(seen)
        }
    }
}
