//! Configurations, which state the packages, files and units that hosts have. Each of these is a *thing*.
//!
//! Users write a configuration as a folder. The server renders it into one [`Manifest`] for each host, and an update of
//! the kind `configuration` makes the hosts match. A thing that later stops matching has *drifted*.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use super::digest::Digest;
use super::text;
use super::time::Time;

/// The most things that one configuration may manage on a host.
pub const THINGS_MAX: usize = 5000;

/// The largest total size of the files in a folder, and of those that one host gets, in bytes.
pub const CONTENT_BYTES_MAX: usize = 8 << 20;

/// The most files in a folder.
pub const FOLDER_FILES_MAX: usize = 10_000;

/// The most drifted things of one configuration that a host names. Its facts must fit into one message.
const DRIFTS_MAX: usize = 100;

/// The longest name of a thing, and the longest description of its change, that a host reports, in bytes.
const TEXT_BYTES_MAX: usize = 300;

/// The things that a configuration manages on one host. Hosts store it, so its JSON is a format.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Manifest {
    /// The packages, by name.
    pub packages: BTreeMap<String, WantedPackage>,
    /// The files, by path.
    pub files: BTreeMap<String, WantedFile>,
    /// The systemd units, by name.
    pub units: BTreeMap<String, WantedUnit>,
    /// Shell commands that succeed while the host is healthy.
    pub health: BTreeSet<String>,
}

/// The state that a package should have.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum WantedPackage {
    /// It is installed in any version.
    Present,
    /// It is installed in this version.
    Version(String),
    /// It is not installed.
    Absent,
}

/// The state that a file should have, and what follows a change of it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct WantedFile {
    /// The SHA-256 of its content, or `None` if it should be absent.
    pub content: Option<Digest>,
    /// Its permission bits. Without a value, an existing file keeps its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mode: Option<u32>,
    /// `USER`, `USER:GROUP` or `:GROUP`. An existing file keeps the part that is not named.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// True if its content has named secrets.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_secrets: bool,
    /// A shell command that must succeed once all files are in place.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub check: Option<String>,
    /// The units that read it, and how they learn of a change.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub readers: BTreeMap<String, Refresh>,
}

/// The way in which a running unit takes up changed files. Of two ways for one unit, the greater applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Refresh {
    /// It is reloaded, or restarted if it cannot reload.
    Reload,
    /// It is restarted.
    Restart,
}

/// The state that a unit should have. A part without a value is not managed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct WantedUnit {
    /// True if it runs, and false if it is stopped.
    pub running: Option<bool>,
    /// True if it starts with the machine, and false if it does not.
    pub enabled: Option<bool>,
}

impl Manifest {
    /// Returns the number of things.
    #[must_use]
    pub fn thing_count(&self) -> usize {
        self.packages.len() + self.files.len() + self.units.len()
    }

    /// Returns the kind and the name of each thing, such as `file /etc/motd`.
    #[must_use]
    pub fn things(&self) -> BTreeSet<String> {
        let packages = self.packages.keys().map(|name| format!("package {name}"));
        let files = self.files.keys().map(|path| format!("file {path}"));
        let units = self.units.keys().map(|name| format!("unit {name}"));
        packages.chain(files).chain(units).collect()
    }

    /// Returns the units that should run, or those that should be stopped.
    #[must_use]
    pub fn units_with_running(&self, running: bool) -> BTreeSet<String> {
        let units = self.units.iter().filter(|(_, unit)| unit.running == Some(running));
        units.map(|(name, _)| name.clone()).collect()
    }

    /// Returns whether it manages and checks nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.thing_count() == 0 && self.health.is_empty()
    }

    /// Returns the units that are managed, or that read a managed file.
    #[must_use]
    pub fn named_units(&self) -> BTreeSet<String> {
        let readers = self.files.values().flat_map(|file| file.readers.keys());
        self.units.keys().chain(readers).cloned().collect()
    }

    /// Returns a thing that both manifests manage, and of which they want different states.
    #[must_use]
    pub fn conflict_with(&self, other: &Self) -> Option<String> {
        fn differing<'a, T: PartialEq>(ours: &'a BTreeMap<String, T>, theirs: &BTreeMap<String, T>) -> Option<&'a str> {
            let differs = |(name, state): &(&String, &T)| theirs.get(*name).is_some_and(|other| other != *state);
            ours.iter().find(differs).map(|(name, _)| &**name)
        }

        let package = differing(&self.packages, &other.packages).map(|name| format!("package {name}"));
        package
            .or_else(|| differing(&self.files, &other.files).map(|path| format!("file {path}")))
            .or_else(|| differing(&self.units, &other.units).map(|name| format!("unit {name}")))
    }
}

/// The bytes of a file, which many hosts may share. Its JSON is base64.
#[derive(Clone, PartialEq, Eq)]
pub struct Content(pub Arc<[u8]>);

impl Serialize for Content {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&STANDARD.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Content {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes = STANDARD.decode(String::deserialize(deserializer)?);
        Ok(Self(bytes.map_err(|_| de::Error::custom("this is not base64"))?.into()))
    }
}

impl fmt::Debug for Content {
    /// Leaves out the bytes, which may be secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

/// All that one host needs to match its manifest. It is the standard input of the step that compares or prepares.
///
/// It has the values of secrets, so the server keeps it only in memory.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    /// The manifest.
    pub manifest: Manifest,
    /// A text that changes with the manifest, and reveals nothing of it. The host repeats it in its facts.
    pub fingerprint: String,
    /// The contents of the manifest's files.
    pub contents: BTreeMap<Digest, Content>,
    /// The template or source in the folder that a file comes from, by the file's path.
    pub origins: BTreeMap<String, String>,
    /// The values of the secrets in these contents, which the host masks in its logs.
    pub secrets: BTreeSet<String>,
}

impl fmt::Debug for Delivery {
    /// Leaves out the secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Delivery").field(&self.fingerprint).finish()
    }
}

/// The deliveries of a job, by host.
pub type Deliveries = BTreeMap<String, Arc<Delivery>>;

/// A thing that is not as the manifest says.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Difference {
    /// The kind and the name of the thing, such as `file /etc/motd`.
    pub thing: String,
    /// The way in which it differs, such as `content differs`.
    pub change: String,
    /// A unified diff of a file's content, if that may be shown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub diff: Option<String>,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.thing, self.change)
    }
}

/// A managed thing that has changed since its configuration was applied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub struct Drift {
    /// The kind and the name of the thing, such as `file /etc/motd`.
    pub thing: String,
    /// The way in which it differs, such as `content differs`.
    pub change: String,
    /// The time at which a file was changed, or else at which the host noticed the change.
    pub since: Time,
}

impl Drift {
    /// Truncates a list and its texts to their limits. If entries are dropped, the last one says how many.
    #[must_use]
    pub fn cleaned(mut drifts: Vec<Self>) -> Vec<Self> {
        if drifts.len() > DRIFTS_MAX {
            let dropped = drifts.split_off(DRIFTS_MAX - 1);
            drifts.push(Self {
                thing: "further things".to_owned(),
                change: format!("{} differ, which `hearsay plan` names", dropped.len()),
                since: dropped.iter().map(|drift| drift.since).min().unwrap_or_default(),
            });
        }

        for drift in &mut drifts {
            drift.thing = text::clean(&drift.thing, TEXT_BYTES_MAX);
            drift.change = text::clean(&drift.change, TEXT_BYTES_MAX);
        }
        drifts
    }
}

impl fmt::Display for Drift {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}, since {}", self.thing, self.change, self.since)
    }
}
