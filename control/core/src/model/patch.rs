//! Patches, which upgrade the packages that each host already has installed.
//!
//! A patch is an [update](super::update) whose release has the kind [`Kind::Patch`] and the name [`NAME`].

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, bail};
use serde::{Deserialize, Serialize};

use super::digest::Digest;
use super::duration;
use super::field::FieldError;
use super::job::JobId;
use super::release::{Kind, Release, check_units, check_word};
use super::report::Staleness;
use super::select::{Select, fits};
use super::spec::Parallel;
use super::time::Time;
use super::update::NewUpdate;
#[cfg(feature = "schema")]
use crate::schema::{DurationText, omit_none, plain_enum};

/// The component name under which hosts and the server store patches. No real component can have this name.
pub const NAME: &str = "_patches";

/// The maximum number of packages that a patch changes on one host, and of a host's pending upgrades. Both lists must
/// fit into the facts that the host sends to the server.
pub const PACKAGES_MAX: usize = 1500;

/// The maximum number of names or patterns in each list of a request.
const PATTERNS_MAX: usize = 200;

/// The maximum length of a package's name with its version, in bytes.
const PATTERN_BYTES_MAX: usize = 200;

/// Default time limit for each of preparing, installing and restoring.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(1800);

/// The packages that a patch upgrades, and the units that it restarts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline, transform = omit_none))]
#[serde(default)]
pub struct Choice {
    /// Names, patterns with `*`, or `NAME=VERSION`. Without any, all packages are chosen.
    pub packages: Vec<String>,
    /// True if only packages with a security update are chosen.
    pub security: bool,
    /// Names or patterns of packages that must not change.
    pub exclude: Vec<String>,
    /// The systemd units to restart on hosts where they run. A unit is restarted if packages have changed, or if it is
    /// stale, which means that it still uses replaced files.
    pub restart: Vec<String>,
    /// True if units with stale libraries are restarted.
    pub restart_stale: bool,
    /// True if hosts do not refresh their package lists first.
    pub no_refresh: bool,
    /// The package manager. Without a value, each host uses its system's own.
    pub manager: Option<Manager>,
    /// Says when a host reboots after its installation. Without a value, no host reboots.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reboot: Option<RebootRule>,
    /// The earlier patches whose versions are installed, instead of the newest ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub like: Option<Like>,
    /// The versions that those patches have installed. The server fills this in when the patch starts.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[cfg_attr(feature = "schema", schemars(with = "crate::schema::TestedVersions"))]
    pub tested: TestedVersions,
}

/// The version of each package by the package's name, for each operating system, such as `debian 12`.
pub type TestedVersions = BTreeMap<String, BTreeMap<String, String>>;

/// The hosts that a patch reboots. It then waits for their units and members of services.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(transform = plain_enum))]
#[serde(rename_all = "lowercase")]
pub enum RebootRule {
    /// Those that need a reboot after the installation.
    Needed,
    /// All its hosts.
    Always,
}

/// The earlier patches that have tested the versions which a patch installs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Like {
    /// The successful patch with this number.
    Patch(JobId),
    /// All successful patches of these hosts.
    Hosts(Select),
}

/// A package manager, for hosts that have both.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline, transform = plain_enum))]
#[serde(rename_all = "lowercase")]
pub enum Manager {
    /// apt.
    Apt,
    /// dnf or yum.
    Dnf,
}

impl Choice {
    /// Returns whether the patch changes no package, and only reboots its hosts.
    #[must_use]
    pub fn is_only_reboot(&self) -> bool {
        self.reboot.is_some() && self.exclude == ["*"]
    }

    pub(super) fn check(&self) -> Result<()> {
        for (field, list, punctuation) in [
            ("packages", &self.packages, "._+-~:^="),
            ("exclude", &self.exclude, "._+-"),
        ] {
            if list.len() > PATTERNS_MAX {
                bail!(FieldError::about(
                    field,
                    format!("has {} names, and may have {PATTERNS_MAX}: use `*`", list.len())
                ));
            }

            for pattern in list {
                let (name, version) = pattern.split_once('=').unwrap_or((pattern, "0"));
                // A name without a version may contain `*`, even at its start.
                let is_plain = !pattern.contains('=')
                    && check_word(field, &name.replace('*', "x"), punctuation, PATTERN_BYTES_MAX).is_ok();
                if !is_plain {
                    check_word(field, pattern, punctuation, PATTERN_BYTES_MAX)?;
                }

                if name.contains(':') || version.is_empty() || version.contains('=') {
                    bail!(FieldError::about(
                        field,
                        format!("has {pattern:?}: write NAME or NAME=VERSION, without an architecture")
                    ));
                }
            }
        }

        if let Some((name, version)) = self.pinned().next().filter(|_| self.like.is_some()) {
            bail!(FieldError::about(
                "packages",
                format!("has {name}={version}, and `like` chooses the versions: write only the name")
            ));
        }
        // The server has taken these from the reports of hosts, and other hosts pass them to their package manager.
        for (name, version) in self.tested.values().flatten() {
            check_word("tested", name, "._+-", PATTERN_BYTES_MAX)?;
            check_word("tested", version, "._+-~:^", PATTERN_BYTES_MAX)?;
        }

        check_units("restart", &self.restart)
    }

    /// Returns whether a package must not change.
    #[must_use]
    pub fn excludes(&self, name: &str) -> bool {
        self.exclude.iter().any(|pattern| fits(pattern, name))
    }

    /// Returns whether the names and patterns select a pending upgrade. Returns false for a package that was given as
    /// `NAME=VERSION`.
    #[must_use]
    pub fn includes(&self, upgrade: &Upgrade) -> bool {
        let is_named = self.packages.is_empty() || self.packages.iter().any(|pattern| fits(pattern, &upgrade.name));
        let is_pinned = self.pinned().any(|(name, _)| name == upgrade.name);
        is_named && !is_pinned && (upgrade.security || !self.security) && !self.excludes(&upgrade.name)
    }

    /// Returns the names and versions of the packages that were given as `NAME=VERSION`.
    pub fn pinned(&self) -> impl Iterator<Item = (&str, &str)> {
        self.packages.iter().filter_map(|package| package.split_once('='))
    }

    /// Returns the names and patterns, including the excluded ones, that match none of the `installed` packages.
    #[must_use]
    pub fn unmatched(&self, installed: &[&str]) -> Vec<&str> {
        let names = self
            .packages
            .iter()
            .map(|package| package.split('=').next().unwrap_or(package));
        let names = names.chain(self.exclude.iter().map(String::as_str));
        names
            .filter(|pattern| !installed.iter().any(|name| fits(pattern, name)))
            .collect()
    }
}

/// A change of one package.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Upgrade {
    /// Name of the package.
    pub name: String,
    /// Its architecture.
    pub architecture: String,
    /// The installed version, unless the package is newly added.
    pub old: Option<String>,
    /// The version that is to be installed.
    pub new: String,
    /// True if it contains a security update.
    pub security: bool,
    /// True if the package is held, or its upgrade would need a held package or remove one. A patch leaves it out.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub kept_back: bool,
    /// True if the distribution rolls out the upgrade in phases, and has not yet released it to this host. A patch
    /// installs it only if the package is named, or if it is a security update.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub phased: bool,
    /// Among pending upgrades: true if the host finds the file of the installed version nowhere, although a rollback
    /// needs it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub no_old_file: bool,
}

/// A package change that a patch has settled on for all hosts with one operating system.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Planned {
    /// The operating system and its release, such as `debian 12`.
    pub system: String,
    /// The change.
    #[serde(flatten)]
    pub upgrade: Upgrade,
}

/// The result of a host's last search for updates.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Pending {
    /// Time of the search, on the host's clock.
    pub checked_at: Time,
    /// True if packages have changed since the search.
    pub outdated: bool,
    /// The reason why the list may be incomplete.
    pub problem: Option<String>,
    /// The upgrades.
    pub packages: Vec<Upgrade>,
    /// True if the host has looked for the files of the installed versions. An agent of release 0.1.3 does not.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub old_files_checked: bool,
    /// The processes that still use replaced files.
    #[serde(flatten)]
    pub staleness: Staleness,
}

/// The parameters of the step in which a host searches for package upgrades.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Scan {
    /// True if the host does not refresh its package lists first.
    pub no_refresh: bool,
    /// The package manager. Without a value, the host uses its system's own.
    pub manager: Option<Manager>,
}

impl Scan {
    /// Time limit of the step.
    pub const TIMEOUT: Duration = Duration::from_secs(600);
}

/// A request for a patch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NewPatch {
    /// The hosts, as in a job.
    on: Select,
    /// Up to 200 names, patterns with `*`, or `NAME=VERSION`, without an architecture. A host that lacks a named
    /// package skips it. Default: all installed packages.
    #[serde(default)]
    packages: Vec<String>,
    /// Upgrade only packages that have a security update. They get their newest version. Default: false.
    #[serde(default)]
    security: bool,
    /// Up to 200 names or patterns of packages that must not change. The patch fails if a chosen package needs one of
    /// them to change.
    #[serde(default)]
    exclude: Vec<String>,
    /// Up to 64 systemd units to restart on the hosts where they run, if packages have changed there or the unit uses
    /// replaced files.
    #[serde(default)]
    restart: Vec<String>,
    /// Restart the units that use replaced files, except those that carry sessions, the network or guests. Default:
    /// true, unless `no_needrestart` is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    restart_stale: Option<bool>,
    /// Use the hosts' package lists as they are. Default: false, so that a repository which fails stops the patch.
    #[serde(default)]
    no_refresh: bool,
    /// The package manager, for hosts that have both. Default: that of each host's system.
    manager: Option<Manager>,
    /// Which hosts reboot after their installation: those where it is `needed`, or all with `always`. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    reboot: Option<RebootRule>,
    /// Install the versions that earlier patches have tested: `{"patch": 7}` or `{"hosts": "env=test"}`. Default: the
    /// newest versions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    like: Option<Like>,
    /// The SHA-256 of up to 200 uploaded files of installed packages, for hosts that find them nowhere else. A rollback
    /// needs these files.
    #[serde(default)]
    previous: Vec<Digest>,
    /// apt: rebuild the file of an installed package from the host's files, if a rollback needs it and it is found
    /// nowhere. Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    repack: bool,
    /// apt: keep needrestart from restarting daemons, during the installation and its rollback. Default: false, unless
    /// `restart_stale` is false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    no_needrestart: bool,
    /// Number of hosts that must succeed before any other host changes. They are the first by name, but the host of a
    /// service's leader comes last. Default: 1.
    #[cfg_attr(feature = "schema", schemars(extend("default" = 1)))]
    canary: Option<u32>,
    /// Number of hosts that change at once, also in a rollback: a number, 0 for all, or a percentage such as `25%`.
    /// Default: a tenth, rounded up.
    parallel: Option<Parallel>,
    /// A command for `sh -c` that succeeds within 10 s on a healthy host. Up to 4,096 bytes. Viewers of the hosts can
    /// read it.
    check: Option<String>,
    /// Time within which a changed host must pass its health check, and for which a host waits until its services can
    /// spare it. In whole seconds, up to a day. Default: `1m`.
    #[serde(default, with = "duration::option")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<DurationText>", extend("default" = "1m")))]
    ready: Option<Duration>,
    /// Time for which the health check must then pass every second. In whole seconds, up to a day. Default: `10s`.
    #[serde(default, with = "duration::option")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<DurationText>", extend("default" = "10s")))]
    soak: Option<Duration>,
    /// Time limit for each of preparing (with the download), installing and restoring on a host. `ready` and `soak` are
    /// added to it. In whole seconds, from `1s` to a day. Default: `30m`.
    #[serde(default, with = "duration::option")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<DurationText>", extend("default" = "30m")))]
    timeout: Option<Duration>,
    /// Leave out hosts that are not connected, which keep their versions. Default: false, so that such a host prevents
    /// the start.
    #[serde(default)]
    skip_absent: bool,
    /// Change the hosts of a service without taking turns, without asking whether it can spare them, and without
    /// checking its members. A quorum may be lost. Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    ignore_services: bool,
    /// A failure stops the rollout, and leaves every host as it is. No later rollback is possible either. Default:
    /// false.
    #[serde(default)]
    no_rollback: bool,
    /// Patch a host although it has an inconsistent component or an unfinished patch. It does not imply
    /// `ignore_services`. Default: false.
    #[serde(default)]
    force: bool,
}

impl Release {
    /// Returns the release of a patch, with the default times.
    #[must_use]
    pub fn of_patch(choice: Choice) -> Self {
        // Released clients know only these three words.
        let version = match &choice {
            Choice { security: true, .. } => "security",
            Choice { like: Some(_), .. } => "selected",
            Choice { packages, .. } if packages.is_empty() && !choice.is_only_reboot() => "all",
            Choice { .. } => "selected",
        };
        Self {
            patch: Some(choice),
            timeout: DEFAULT_TIMEOUT,
            ..Self::new(NAME, version, Kind::Patch)
        }
    }
}

impl From<NewPatch> for NewUpdate {
    fn from(patch: NewPatch) -> Self {
        let NewPatch {
            packages,
            security,
            exclude,
            restart,
            restart_stale,
            no_refresh,
            manager,
            reboot,
            like,
            ..
        } = patch;
        // A user who turns off one of the two ways of restarting daemons wants no such restarts.
        let restart_stale = restart_stale.unwrap_or(!patch.no_needrestart);
        let no_needrestart = patch.no_needrestart || !restart_stale;

        let defaults = Release::of_patch(Choice {
            packages,
            security,
            exclude,
            restart,
            restart_stale,
            no_refresh,
            manager,
            reboot,
            like,
            tested: TestedVersions::new(),
        });
        let mut release = Release {
            repack: patch.repack,
            no_needrestart,
            check: patch.check,
            ready: patch.ready.unwrap_or(defaults.ready),
            soak: patch.soak.unwrap_or(defaults.soak),
            timeout: patch.timeout.unwrap_or(defaults.timeout),
            no_rollback: patch.no_rollback,
            force: patch.force,
            ..defaults
        };
        release.set_previous_files(patch.previous);

        let defaults = Self::new(release, patch.on);
        Self {
            canary: patch.canary.unwrap_or(defaults.canary),
            parallel: patch.parallel,
            skip_absent: patch.skip_absent,
            ignore_services: patch.ignore_services,
            ..defaults
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn choice(packages: &[&str], security: bool) -> Choice {
        let packages = packages.iter().map(ToString::to_string).collect();
        Choice {
            packages,
            security,
            exclude: vec!["*-doc".to_owned()],
            ..Choice::default()
        }
    }

    #[test]
    fn names_patterns_and_security_narrow_the_choice() {
        let chosen = |choice: Choice| {
            let pending = [
                ("libc6", true),
                ("libc-doc", true),
                ("libfoo", false),
                ("tzdata", false),
            ];
            let pending = pending.map(|(name, security)| Upgrade { name: name.into(), security, ..Upgrade::default() });
            pending
                .iter()
                .filter(|it| choice.includes(it))
                .map(|it| &*it.name)
                .collect::<Vec<_>>()
                .join(" ")
        };

        assert_eq!(chosen(choice(&[], false)), "libc6 libfoo tzdata");
        assert_eq!(chosen(choice(&[], true)), "libc6");
        assert_eq!(chosen(choice(&["lib*", "libc6=2"], false)), "libfoo");

        assert_eq!(
            choice(&["lib*", "ngnix", "vim=2"], false).unmatched(&["libc6", "nginx", "vim"]),
            ["ngnix", "*-doc"]
        );
    }

    #[test]
    fn a_name_is_never_an_option() {
        choice(&["g++", "*ssl*", "redis=5:7.0~u1"], false).check().unwrap();
        for wrong in ["-o", "", "a b", "a=", "a*=1", "a=1=2", "./a.deb", "libc6:i386"] {
            assert!(
                format!("{:#}", choice(&[wrong], false).check().unwrap_err()).starts_with("`packages`"),
                "{wrong}"
            );
        }
    }
}
