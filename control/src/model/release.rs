//! A version of a component, with all that a host needs to install and check it.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::digest::Digest;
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

/// Longest of the times.
const TIME_MAX: Duration = Duration::from_secs(86_400);

/// The way in which a component is installed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Kind {
    /// A tar archive with hooks.
    Archive,
    /// A Debian package.
    Apt,
    /// An RPM package, through dnf or yum.
    Dnf,
    /// A Docker container.
    Container,
    /// A kernel module.
    Driver,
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

    /// Returns a release with the default times and nothing else.
    #[must_use]
    pub fn new(name: &str, version: &str, kind: Kind) -> Self {
        Self {
            name: name.to_owned(),
            version: version.to_owned(),
            kind,
            artifact: None,
            previous: None,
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
        check_name(&self.name)?;
        check_word("version", &self.version, "._+-~:^", VERSION_MAX)?;
        self.image.iter().try_for_each(|image| check_word("image", image, "._-/:@", UNIT_MAX))?;
        self.module.iter().try_for_each(|module| check_word("module", module, "_-", text::NAME_MAX))?;
        if self.services.len() > SERVICES_MAX {
            return Err(format!("`services` has {} units, and may have {SERVICES_MAX}", self.services.len()));
        }
        self.services.iter().try_for_each(|unit| check_word("services", unit, "._-:@\\", UNIT_MAX))?;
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
            Kind::Archive => (Some("artifact"), &[]),
            Kind::Apt | Kind::Dnf => (None, &["artifact", "previous", "module"]),
            Kind::Container => (Some("image"), &["artifact", "arguments"]),
            Kind::Driver => (Some("artifact"), &["module"]),
        };
        let fields = [
            ("artifact", self.artifact.is_some()),
            ("previous", self.previous.is_some()),
            ("image", self.image.is_some()),
            ("arguments", !self.arguments.is_empty()),
            ("module", self.module.is_some()),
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

/// Accepts letters, digits and `others`, with a letter or digit first.
fn check_word(field: &str, word: &str, others: &str, max: usize) -> Result<(), String> {
    let is_word = word.len() <= max
        && word.starts_with(|first: char| first.is_ascii_alphanumeric())
        && word.chars().all(|character| character.is_ascii_alphanumeric() || others.contains(character));
    if is_word {
        return Ok(());
    }
    let shown = text::clean(word, max);
    Err(format!("`{field}` is {shown:?}: use up to {max} letters, digits and `{others}`, with a letter or digit first"))
}
