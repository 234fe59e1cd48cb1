//! A version of a component, with all that a host needs to install and check it.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::digest::Digest;
use super::patch::{self, Choice};
use super::{duration, text};

/// Longest version, in bytes.
const VERSION_MAX: usize = 128;

/// Longest name of a unit or an image, in bytes.
const UNIT_MAX: usize = 255;

/// Longest health check, in bytes.
const CHECK_MAX: usize = 4096;

/// Most services.
const SERVICES_MAX: usize = 64;

/// Most bytes of all arguments of a container.
const ARGUMENTS_MAX: usize = 16 * 1024;

/// Most files of installed packages.
const PREVIOUS_MAX: usize = 200;

/// Longest folder of an archive, in bytes.
const FOLDER_MAX: usize = 1024;

/// Level of the options that this version implements. An agent reports it as `updates` in its facts.
pub const LEVEL: u64 = 2;

/// Longest of the times.
const TIME_MAX: Duration = Duration::from_secs(86_400);

/// The way in which a component is installed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Kind {
    /// An archive.
    Archive,
    /// A Debian package.
    Apt,
    /// An RPM package, through dnf or yum.
    Dnf,
    /// A Docker container.
    Container,
    /// A kernel module.
    Driver,
    /// Upgrades of installed packages. Only the routes of patches have this kind.
    Patch,
}

impl Kind {
    /// Returns its name in the API.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Archive => "archive",
            Self::Apt => "apt",
            Self::Dnf => "dnf",
            Self::Container => "container",
            Self::Driver => "driver",
            Self::Patch => "patch",
        }
    }
}

/// A version of a component.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Release {
    /// Name of the component, which is also that of its package or container.
    pub name: String,
    /// Version. For a package it is the package's.
    pub version: String,
    /// Kind.
    pub kind: Kind,
    /// The archive, module, package file or saved image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub artifact: Option<Digest>,
    /// Packages: the file of the installed version, for hosts that find it nowhere else.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous: Option<Digest>,
    /// Packages: the files of further installed packages that change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub more_previous: Vec<Digest>,
    /// Archives: the folder with `releases` and `current`. Such an archive needs no hooks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub into: Option<String>,
    /// Archives: true if a folder that contains all other entries is kept below `into`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep_top: bool,
    /// Archives: true if symbolic links may lead anywhere.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub outside_links: bool,
    /// Patches: the packages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub patch: Option<Choice>,
    /// Containers: true if the component's images that no rollback needs are removed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub prune: bool,
    /// True if each host keeps its former services and check, and the options of its container.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub inherit: bool,
    /// True if preparing fails on a host that has a newer version.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_downgrade: bool,
    /// Containers: the image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// Containers: options of `docker run`. After an element `--` the container's command follows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub arguments: Vec<String>,
    /// Drivers and packages: the kernel module. A driver without one has the component's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub module: Option<String>,
    /// Units of systemd that are stopped for the installation, and must be active after it.
    pub services: Vec<String>,
    /// Shell command that succeeds while the component is healthy.
    pub check: Option<String>,
    /// Time after the installation within which the health check must pass.
    #[serde(with = "duration")]
    pub ready: Duration,
    /// Time for which it must then pass every second.
    #[serde(with = "duration")]
    pub soak: Duration,
    /// Interval of the health tracker.
    #[serde(with = "duration")]
    pub every: Duration,
    /// Time limit for each of preparing, installing and restoring.
    #[serde(with = "duration")]
    pub timeout: Duration,
    /// True if a failure leaves every host as it is.
    pub no_rollback: bool,
    /// True if it may be installed over an inconsistent component.
    pub force: bool,
}

impl Release {
    /// Returns whether it is the package of Hearsay itself.
    #[doc(hidden)]
    #[must_use]
    pub fn is_hearsay(&self) -> bool {
        self.name == "hearsay" && matches!(self.kind, Kind::Apt | Kind::Dnf)
    }

    /// Returns whether it is a [patch].
    #[must_use]
    pub fn is_patch(&self) -> bool {
        self.kind == Kind::Patch
    }

    /// Returns the word for its updates in commands and events.
    #[must_use]
    pub fn noun(&self) -> &'static str {
        if self.is_patch() { "patch" } else { "update" }
    }

    /// Returns its name and version for people, such as `web 2.0` or `security patches`.
    #[must_use]
    pub fn title(&self) -> String {
        title(&self.name, &self.version)
    }

    /// Returns `previous` and `more_previous`.
    pub fn previous_files(&self) -> impl Iterator<Item = &Digest> {
        self.previous.iter().chain(&self.more_previous)
    }

    /// Sets `previous` and `more_previous`.
    pub fn set_previous_files(&mut self, files: Vec<Digest>) {
        let mut files = files.into_iter();
        (self.previous, self.more_previous) = (files.next(), files.collect());
    }

    /// Adds the services of an earlier release, and takes its check unless it has one.
    pub(crate) fn inherit_checks(&mut self, earlier: &Self) {
        let services: Vec<String> = earlier.services.iter().filter(|it| !self.has_service(it)).cloned().collect();
        self.services.extend(services);
        self.check = self.check.take().or_else(|| earlier.check.clone());
    }

    pub(crate) fn has_service(&self, unit: &str) -> bool {
        self.services.iter().any(|own| own.trim_end_matches(".service") == unit.trim_end_matches(".service"))
    }

    /// Returns the fields in use that need an agent of [`LEVEL`] 2. An older one would ignore them.
    #[must_use]
    pub fn newer_fields(&self) -> Vec<&'static str> {
        let fields = [
            ("more_previous", !self.more_previous.is_empty()),
            ("into", self.into.is_some()),
            ("keep_top", self.keep_top),
            ("outside_links", self.outside_links),
            ("patch", self.patch.is_some()),
            ("prune", self.prune),
            ("inherit", self.inherit),
            ("no_downgrade", self.no_downgrade),
        ];
        fields.into_iter().filter_map(|(field, is_set)| is_set.then_some(field)).collect()
    }

    /// Returns a release with the default times and nothing else.
    #[must_use]
    pub fn new(name: &str, version: &str, kind: Kind) -> Self {
        Self {
            name: name.to_owned(),
            version: version.to_owned(),
            kind,
            artifact: None,
            previous: None,
            more_previous: Vec::new(),
            into: None,
            keep_top: false,
            outside_links: false,
            patch: None,
            prune: false,
            inherit: false,
            no_downgrade: false,
            image: None,
            arguments: Vec::new(),
            module: None,
            services: Vec::new(),
            check: None,
            ready: Duration::from_secs(60),
            soak: Duration::from_secs(10),
            every: Duration::from_secs(60),
            timeout: Duration::from_secs(600),
            no_rollback: false,
            force: false,
        }
    }

    /// Checks a release that somebody sent. Afterwards no name is an option of a program, or leaves a folder.
    ///
    /// # Errors
    /// The text names the field that is wrong.
    pub fn check(&self) -> Result<(), String> {
        if !self.is_patch() {
            check_name(&self.name)?;
        } else if self.name != patch::NAME || !self.services.is_empty() {
            return Err("`kind` is patch, which is no component: use `hearsay patch apply`".to_owned());
        }
        check_word("version", &self.version, "._+-~:^", VERSION_MAX)?;
        self.image.iter().try_for_each(|image| check_word("image", image, "._-/:@", UNIT_MAX))?;
        self.module.iter().try_for_each(|module| check_word("module", module, "_-", text::NAME_MAX))?;
        check_units("services", &self.services)?;
        if self.previous_files().count() > PREVIOUS_MAX {
            return Err(format!("`previous` has {} files, and may have {PREVIOUS_MAX}", self.previous_files().count()));
        }
        self.patch.iter().try_for_each(Choice::check)?;
        self.check_folder()?;
        if let Some(check) = &self.check {
            text::check("`check`", check, CHECK_MAX)?;
            if check.trim().is_empty() {
                return Err("`check` is empty, so it would always pass: write a command, or leave it out".to_owned());
            }
        }
        text::check("`arguments`", &self.arguments.join(" "), ARGUMENTS_MAX)?;
        self.check_times()?;
        self.check_kind()
    }

    fn check_folder(&self) -> Result<(), String> {
        let Some(folder) = &self.into else {
            return if self.keep_top { Err("`keep_top` needs `into`: remove it".to_owned()) } else { Ok(()) };
        };
        text::check("`into`", folder, FOLDER_MAX)?;
        let is_plain = |part: &str| !matches!(part, "." | "..") && !part.contains(char::is_control);
        if folder.starts_with('/') && !folder.trim_matches('/').is_empty() && folder.split('/').all(is_plain) {
            return Ok(());
        }
        Err(format!("`into` is {folder:?}: use an absolute path without `..`, such as /opt/{}", self.name))
    }

    fn check_times(&self) -> Result<(), String> {
        let times = [("ready", self.ready), ("soak", self.soak), ("every", self.every), ("timeout", self.timeout)];
        for (field, time) in times {
            if time > TIME_MAX {
                return Err(format!("`{field}` is {}, and may be 1d", duration::format(time)));
            }
            if time.is_zero() && matches!(field, "every" | "timeout") {
                return Err(format!("`{field}` is 0: use 1s or more"));
            }
        }
        Ok(())
    }

    fn check_kind(&self) -> Result<(), String> {
        let (needed, allowed): (Option<&str>, &[&str]) = match self.kind {
            Kind::Archive => (Some("artifact"), &["into", "outside_links"]),
            Kind::Apt | Kind::Dnf => (None, &["artifact", "previous", "more_previous", "module"]),
            Kind::Container => (Some("image"), &["artifact", "arguments", "prune"]),
            Kind::Driver => (Some("artifact"), &["module"]),
            Kind::Patch => (Some("patch"), &["previous", "more_previous"]),
        };
        let fields = [
            ("artifact", self.artifact.is_some()),
            ("previous", self.previous.is_some()),
            ("image", self.image.is_some()),
            ("arguments", !self.arguments.is_empty()),
            ("module", self.module.is_some()),
            ("more_previous", !self.more_previous.is_empty()),
            ("into", self.into.is_some()),
            ("outside_links", self.outside_links),
            ("patch", self.patch.is_some()),
            ("prune", self.prune),
        ];
        let kind = self.kind.name();
        for (field, is_set) in fields {
            match (is_set, needed == Some(field)) {
                (false, true) => return Err(format!("the kind {kind} needs `{field}`")),
                (true, false) if !allowed.contains(&field) => {
                    return Err(format!("the kind {kind} has no `{field}`: remove it"));
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// Checks the name of a component, which is also that of a folder.
///
/// # Errors
/// It is empty or too long, or has characters that no package name has.
pub fn check_name(name: &str) -> Result<(), String> {
    check_word("name", name, "._+-", text::NAME_MAX)
}

/// Like [`check_name`], but accepts the name of the patches too.
///
/// # Errors
/// It is neither.
#[doc(hidden)]
pub fn check_folder_name(name: &str) -> Result<(), String> {
    if name == patch::NAME { Ok(()) } else { check_name(name) }
}

pub(super) fn title(name: &str, version: &str) -> String {
    if name == patch::NAME { format!("{version} patches") } else { format!("{name} {version}") }
}

pub(super) fn check_units(field: &str, units: &[String]) -> Result<(), String> {
    if units.len() > SERVICES_MAX {
        return Err(format!("`{field}` has {} units, and may have {SERVICES_MAX}", units.len()));
    }
    units.iter().try_for_each(|unit| check_word(field, unit, "._-:@\\", UNIT_MAX))
}

/// Accepts letters, digits and `others`, with a letter or digit first.
pub(super) fn check_word(field: &str, word: &str, others: &str, max: usize) -> Result<(), String> {
    let is_word = word.len() <= max
        && word.starts_with(|first: char| first.is_ascii_alphanumeric())
        && word.chars().all(|character| character.is_ascii_alphanumeric() || others.contains(character));
    if is_word {
        return Ok(());
    }
    let shown = text::clean(word, max);
    Err(format!("`{field}` is {shown:?}: use up to {max} letters, digits and `{others}`, with a letter or digit first"))
}
