//! Defines and validates a *release*: one version of a component, with everything that a host needs to install and
//! check it.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use serde::{Deserialize, Serialize};

use super::digest::Digest;
use super::field::{Blame as _, FieldError};
use super::patch::{self, Choice, RebootRule};
use super::version::is_newer;
use super::{duration, text};
#[cfg(feature = "schema")]
use crate::schema::{DurationText, omit_none, plain_enum};

/// The maximum length of a version, in bytes.
pub(super) const VERSION_BYTES_MAX: usize = 128;

/// The maximum length of the name of a systemd unit or a container image, in bytes.
const UNIT_BYTES_MAX: usize = 255;

/// The maximum length of a health check's command, in bytes.
const CHECK_BYTES_MAX: usize = 4096;

/// The maximum number of systemd units in one list, such as `services`.
const SERVICES_MAX: usize = 64;

/// The maximum total size of a container's arguments, in bytes.
const ARGUMENTS_BYTES_MAX: usize = 16 * 1024;

/// The maximum number of package files in `previous` and `more_previous` together.
const PREVIOUS_FILES_MAX: usize = 200;

/// The maximum length of `into`, the folder in which an archive is installed, in bytes.
const FOLDER_PATH_BYTES_MAX: usize = 1024;

/// The maximum number of paths in `shared`.
const SHARED_PATHS_MAX: usize = 32;

/// The upper limit for each of `ready`, `soak`, `every` and `timeout`.
const DURATION_MAX: Duration = Duration::from_secs(86_400);

/// The way in which a component is installed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline, transform = plain_enum))]
#[serde(rename_all = "lowercase")]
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
    /// Upgrades of installed packages. Only the API's routes for patches use this kind.
    Patch,
    /// A folder that states packages, files and units. Only the API's routes for configurations start this kind.
    Configuration,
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
            Self::Configuration => "configuration",
        }
    }
}

/// A version of a component.
///
/// A field whose description begins with kinds, such as "Archives:", applies only to those kinds. "Packages" stands for
/// apt and dnf.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(transform = omit_none))]
pub struct Release {
    /// Name of the component, which is also that of its package or container.
    #[cfg_attr(feature = "schema", schemars(example = &"web", length(max = text::NAME_MAX)))]
    pub name: String,
    /// The version. For a package, this is the package's own version. A patch has a word for its choice: `all`,
    /// `security` or `selected`. A configuration has its commit.
    #[cfg_attr(feature = "schema", schemars(length(max = VERSION_BYTES_MAX), example = &"2.0"))]
    pub version: String,
    /// Kind.
    pub kind: Kind,
    /// The archive, module, package file, saved image, or the encrypted folder of a configuration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub artifact: Option<Digest>,
    /// Packages and patches: the package file of the version that is installed now. Hosts use it for a rollback if they
    /// find that version nowhere else.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous: Option<Digest>,
    /// Packages and patches: like `previous`, for further installed packages that the update changes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub more_previous: Vec<Digest>,
    /// Debian packages and patches: true if a host rebuilds the file of an installed version from its own files, when
    /// it finds that file nowhere.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub repack: bool,
    /// Debian packages and patches: true if needrestart, which apt may run, restarts no daemon.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_needrestart: bool,
    /// Archives: the folder in which versions are unpacked below `releases`, and the link `current` points to one of
    /// them. Such an archive needs no hook scripts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub into: Option<String>,
    /// Archives: true if a single top-level folder in the archive is kept, instead of being stripped, when the archive
    /// is unpacked below `into`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep_top: bool,
    /// Archives: the paths within a release below `into` that are links into the folder `shared`, so that their content
    /// lasts across versions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shared: Vec<String>,
    /// Archives: true if the files below `into` must get the owners that the archive names, and false if they belong to
    /// the agent's user. Without a value they get those owners, unless these are only the account of the packer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep_owners: Option<bool>,
    /// Archives: true if the new version may start without the files that programs have written into the old release.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub leave_files: bool,
    /// Archives: true if symbolic links may lead anywhere.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub outside_links: bool,
    /// Patches: the packages to upgrade, and the units to restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub patch: Option<Choice>,
    /// Containers: true if the component's images that no rollback needs are removed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub prune: bool,
    /// Containers: true if each host uses the image that it has, instead of pulling it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_pull: bool,
    /// True if each host keeps its former services, check and shared paths, and the options of its container. A patch
    /// has no value, and neither has an update that release 0.1.4 started without this option.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inherit: Option<bool>,
    /// True if preparing fails on a host that has a newer version.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_downgrade: bool,
    /// With `no_downgrade`: true if a host that has a newer version is skipped, instead of failing the update.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_newer: bool,
    /// Containers: the image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// Containers: options of `docker run`. Any elements after `--` are the container's command.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub arguments: Vec<String>,
    /// Drivers and packages: the kernel module. A driver without one has the component's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub module: Option<String>,
    /// The systemd units that are stopped for the installation, and must be active after it.
    pub services: Vec<String>,
    /// Shell command that succeeds while the component is healthy.
    pub check: Option<String>,
    /// Time after the installation within which the health check must pass.
    #[serde(with = "duration")]
    #[cfg_attr(feature = "schema", schemars(with = "DurationText"))]
    pub ready: Duration,
    /// Time for which the health check must then keep passing. It runs every second.
    #[serde(with = "duration")]
    #[cfg_attr(feature = "schema", schemars(with = "DurationText"))]
    pub soak: Duration,
    /// The interval at which the agent checks the component's health after the update.
    #[serde(with = "duration")]
    #[cfg_attr(feature = "schema", schemars(with = "DurationText"))]
    pub every: Duration,
    /// Time limit for each of preparing, installing and restoring.
    #[serde(with = "duration")]
    #[cfg_attr(feature = "schema", schemars(with = "DurationText"))]
    pub timeout: Duration,
    /// True if nothing is rolled back after a failure.
    pub no_rollback: bool,
    /// True if the release is installed again on hosts that already have it, and may be installed over an inconsistent
    /// component, whose version is uncertain because an installation or a restore did not finish.
    pub force: bool,
}

impl Release {
    /// Returns whether the release is the package of Hearsay itself.
    #[must_use]
    pub fn is_hearsay(&self) -> bool {
        self.name == "hearsay" && matches!(self.kind, Kind::Apt | Kind::Dnf)
    }

    /// Returns whether it is a [patch].
    #[must_use]
    pub fn is_patch(&self) -> bool {
        self.kind == Kind::Patch
    }

    /// Returns whether it is a [configuration](super::configuration).
    #[must_use]
    pub fn is_configuration(&self) -> bool {
        self.kind == Kind::Configuration
    }

    /// Returns `patch` or `update`, the word that commands and events use for this release.
    #[must_use]
    pub fn noun(&self) -> &'static str {
        if self.is_patch() { "patch" } else { "update" }
    }

    /// Returns its name and version for people, such as `web 2.0` or `security patches`.
    #[must_use]
    pub fn title(&self) -> String {
        match &self.patch {
            Some(choice) if choice.is_only_reboot() => "a rolling reboot".to_owned(),
            Some(choice) if choice.like.is_some() => "tested patches".to_owned(),
            _ => title(&self.name, &self.version),
        }
    }

    /// Returns whether the release forbids downgrades, and `installed` is a newer version.
    #[must_use]
    pub fn is_behind(&self, installed: &str) -> bool {
        // A container that somebody started by hand has the name of its image as its version, so only the tag is
        // compared.
        let version = if self.kind == Kind::Container {
            installed.rsplit(':').next().unwrap_or(installed)
        } else {
            installed
        };
        self.no_downgrade && is_newer(self.kind, version, &self.version)
    }

    /// Returns whether a host with the version `installed` is skipped.
    pub(crate) fn skips(&self, installed: &str) -> bool {
        self.skip_newer && self.is_behind(installed)
    }

    /// Returns `previous` and `more_previous`.
    pub fn previous_files(&self) -> impl Iterator<Item = &Digest> {
        self.previous.iter().chain(&self.more_previous)
    }

    /// Sets `previous` and `more_previous`.
    pub fn set_previous_files(&mut self, files: Vec<Digest>) {
        let mut files = files.into_iter();
        self.previous = files.next();
        self.more_previous = files.collect();
    }

    /// Returns whether each host keeps the options of its former version.
    #[must_use]
    pub fn inherits(&self) -> bool {
        self.inherit == Some(true)
    }

    /// Adds the services and the shared paths of an earlier release to this one. Also takes over the earlier health
    /// check, unless this release has its own.
    pub(crate) fn inherit_from(&mut self, earlier: &Self) {
        let services: Vec<String> = earlier
            .services
            .iter()
            .filter(|unit| !self.has_service(unit))
            .cloned()
            .collect();
        self.services.extend(services);
        self.check = self.check.take().or_else(|| earlier.check.clone());

        // Shared paths must not overlap, so of two that do, the outer one stays.
        let is_within = |path: &String, outer: &String| Path::new(path).starts_with(outer);
        let mut shared = earlier.shared.clone();
        for path in std::mem::take(&mut self.shared) {
            if !shared.iter().any(|outer| is_within(&path, outer)) {
                shared.retain(|inner| !is_within(inner, &path));
                shared.push(path);
            }
        }
        self.shared = shared;
    }

    /// Returns whether `services` lists a unit, with or without the suffix `.service`.
    fn has_service(&self, unit: &str) -> bool {
        self.services
            .iter()
            .any(|listed| listed.trim_end_matches(".service") == unit.trim_end_matches(".service"))
    }

    /// Returns whether installing or restoring this release may stop a member of a service. Nobody can foresee what the
    /// scripts of a package or the hooks of an archive restart, so only a release that runs no script and stops no unit
    /// is harmless.
    pub(crate) fn may_stop_members(&self) -> bool {
        let runs_no_script = self.kind == Kind::Container || self.into.is_some();
        !runs_no_script || !self.services.is_empty()
    }

    /// Returns when a patch reboots its hosts, or `None` if it never does.
    #[must_use]
    pub fn reboot(&self) -> Option<RebootRule> {
        self.patch.as_ref()?.reboot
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
            repack: false,
            no_needrestart: false,
            into: None,
            keep_top: false,
            shared: Vec::new(),
            keep_owners: None,
            leave_files: false,
            outside_links: false,
            patch: None,
            prune: false,
            no_pull: false,
            inherit: None,
            no_downgrade: false,
            skip_newer: false,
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

    /// Checks a release that somebody sent. Once it has passed, none of its names can be mistaken for a program's
    /// option, or lead out of a folder.
    ///
    /// # Errors
    /// A field is invalid. The error is a [`FieldError`].
    pub fn check(&self) -> Result<()> {
        if !self.is_patch() {
            check_name(&self.name)?;
        } else if self.name != patch::NAME || !self.services.is_empty() {
            bail!(FieldError::about(
                "kind",
                "is patch, which is no component: use `hearsay patch apply`"
            ));
        }
        check_version(&self.version)?;
        if let Some(image) = &self.image {
            check_word("image", image, "._-/:@", UNIT_BYTES_MAX)?;
        }
        if let Some(module) = &self.module {
            check_word("module", module, "_-", text::NAME_MAX)?;
        }
        check_units("services", &self.services)?;

        if self.previous_files().count() > PREVIOUS_FILES_MAX {
            bail!(FieldError::about(
                "previous",
                format!(
                    "has {} files, and may have {PREVIOUS_FILES_MAX}",
                    self.previous_files().count()
                )
            ));
        }
        if let Some(choice) = &self.patch {
            choice.check()?;
        }
        self.check_folder()?;
        if self.skip_newer && !self.no_downgrade {
            bail!(FieldError::about("skip_newer", "needs `no_downgrade`: set that too"));
        }

        if let Some(check) = &self.check {
            text::check("`check`", check, CHECK_BYTES_MAX).blame("check")?;
            if check.trim().is_empty() {
                bail!(FieldError::about(
                    "check",
                    "is empty, so it would always pass: write a command, or leave it out"
                ));
            }
        }

        text::check("`arguments`", &self.arguments.join(" "), ARGUMENTS_BYTES_MAX).blame("arguments")?;
        self.check_times()?;
        self.check_kind()
    }

    /// Checks the installation folder `into`, and the options that depend on it.
    fn check_folder(&self) -> Result<()> {
        let Some(folder) = &self.into else {
            let options = [
                ("keep_top", self.keep_top),
                ("shared", !self.shared.is_empty()),
                ("keep_owners", self.keep_owners == Some(true)),
            ];
            return match options.iter().find(|(_, is_set)| *is_set) {
                Some((field, _)) => Err(FieldError::about(field, "needs `into`: remove it").into()),
                None => Ok(()),
            };
        };
        check_shared_paths(&self.shared)?;

        text::check("`into`", folder, FOLDER_PATH_BYTES_MAX).blame("into")?;
        let is_plain = |part: &str| !matches!(part, "." | "..") && !part.contains(char::is_control);
        if folder.starts_with('/') && !folder.trim_matches('/').is_empty() && folder.split('/').all(is_plain) {
            return Ok(());
        }
        Err(FieldError::about(
            "into",
            format!(
                "is {folder:?}: use an absolute path without `..`, such as /opt/{}",
                self.name
            ),
        )
        .into())
    }

    fn check_times(&self) -> Result<()> {
        let times = [
            ("ready", self.ready),
            ("soak", self.soak),
            ("every", self.every),
            ("timeout", self.timeout),
        ];
        for (field, time) in times {
            if time > DURATION_MAX {
                bail!(FieldError::about(
                    field,
                    format!("is {}, and may be 1d", duration::format(time))
                ));
            }
            if time.is_zero() && matches!(field, "every" | "timeout") {
                bail!(FieldError::about(field, "is 0: use 1s or more"));
            }
        }
        Ok(())
    }

    /// Checks that the release has the field that its kind needs, and no field that its kind does not support.
    fn check_kind(&self) -> Result<()> {
        let (needed, allowed): (Option<&str>, &[&str]) = match self.kind {
            Kind::Archive => (Some("artifact"), &["into", "outside_links", "leave_files"]),
            Kind::Apt => (
                None,
                &[
                    "artifact",
                    "previous",
                    "more_previous",
                    "module",
                    "repack",
                    "no_needrestart",
                ],
            ),
            Kind::Dnf => (None, &["artifact", "previous", "more_previous", "module"]),
            Kind::Container => (Some("image"), &["artifact", "arguments", "prune", "no_pull"]),
            Kind::Driver => (Some("artifact"), &["module"]),
            Kind::Configuration => (Some("artifact"), &["repack"]),
            Kind::Patch => (
                Some("patch"),
                &["previous", "more_previous", "repack", "no_needrestart"],
            ),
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
            ("no_pull", self.no_pull),
            ("leave_files", self.leave_files),
            ("repack", self.repack),
            ("no_needrestart", self.no_needrestart),
        ];

        let kind = self.kind.name();
        for (field, is_set) in fields {
            match (is_set, needed == Some(field)) {
                (false, true) => bail!(FieldError::new(field, format!("the kind {kind} needs `{field}`"))),
                (true, false) if !allowed.contains(&field) => {
                    bail!(FieldError::new(
                        field,
                        format!("the kind {kind} has no `{field}`: remove it")
                    ));
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// Checks the name of a component, which is also used as the name of a folder.
///
/// # Errors
/// It is empty or too long, or has characters that no package name has.
pub(crate) fn check_name(name: &str) -> Result<()> {
    check_word("name", name, "._+-", text::NAME_MAX)
}

/// Like `check_name`, but also accepts the reserved name under which patches are stored.
///
/// # Errors
/// The name is neither a valid component name nor the reserved name.
pub fn check_folder_name(name: &str) -> Result<()> {
    if name == patch::NAME { Ok(()) } else { check_name(name) }
}

/// Checks that the shared paths stay within a release, and that none contains another.
fn check_shared_paths(paths: &[String]) -> Result<()> {
    if paths.len() > SHARED_PATHS_MAX {
        bail!(FieldError::about(
            "shared",
            format!("has {} paths, and may have {SHARED_PATHS_MAX}", paths.len())
        ));
    }

    for (index, path) in paths.iter().enumerate() {
        text::check("`shared`", path, FOLDER_PATH_BYTES_MAX).blame("shared")?;
        let is_plain = |part: &str| !matches!(part, "" | "." | "..") && !part.contains(char::is_control);
        ensure!(
            path.strip_suffix('/').unwrap_or(path).split('/').all(is_plain),
            FieldError::about(
                "shared",
                format!("has {path:?}: use a path within the release without `.` and `..`, such as var/log")
            )
        );

        let overlaps = |other: &&String| Path::new(path).starts_with(other) || Path::new(other).starts_with(path);
        if let Some(other) = paths[..index].iter().find(overlaps) {
            bail!(FieldError::about(
                "shared",
                format!("has {other:?} and {path:?}, which overlap: keep one")
            ));
        }
    }
    Ok(())
}

/// Checks the name of a systemd unit, which is the value of `field`.
///
/// # Errors
/// It could be mistaken for an option or a pattern.
pub fn check_unit(field: &str, unit: &str) -> Result<()> {
    check_word(field, unit, "._-:@\\", UNIT_BYTES_MAX)
}

/// Checks the name of a package, and its version if there is one.
///
/// # Errors
/// One of them could be mistaken for an option or a pattern.
pub fn check_package(name: &str, version: Option<&str>) -> Result<()> {
    check_name(name)?;
    version.map_or(Ok(()), check_version)
}

fn check_version(version: &str) -> Result<()> {
    check_word("version", version, "._+-~:^", VERSION_BYTES_MAX)
}

pub(super) fn title(name: &str, version: &str) -> String {
    if name == patch::NAME {
        format!("{version} patches")
    } else {
        format!("{name} {version}")
    }
}

pub(super) fn check_units(field: &str, units: &[String]) -> Result<()> {
    if units.len() > SERVICES_MAX {
        bail!(FieldError::about(
            field,
            format!("has {} units, and may have {SERVICES_MAX}", units.len())
        ));
    }
    units.iter().try_for_each(|unit| check_unit(field, unit))
}

/// Checks that `word` has at most `max` bytes, begins with a letter or digit, and contains only letters, digits and the
/// characters in `punctuation`.
pub(super) fn check_word(field: &str, word: &str, punctuation: &str, max: usize) -> Result<()> {
    let is_word = word.len() <= max
        && word.starts_with(|first: char| first.is_ascii_alphanumeric())
        && word
            .chars()
            .all(|character| character.is_ascii_alphanumeric() || punctuation.contains(character));
    if is_word {
        return Ok(());
    }

    let shown = text::clean(word, max);
    Err(FieldError::about(
        field,
        format!("is {shown:?}: use up to {max} letters, digits and `{punctuation}`, with a letter or digit first"),
    )
    .into())
}
