//! The data that an agent keeps about each member of a service on its host: the releases that the member runs with, its
//! record, and the verdict of its health checks. The server also uses these types to pack the rendered files for the
//! hosts.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use serde::{Deserialize, Serialize};

use crate::model::digest::Digest;
use crate::model::step::Ticket;
use crate::model::{duration, text};
use crate::services::report::DETAIL_BYTES_MAX;
use crate::services::{Member, Recipe, Report, Script, State, StopSignal, Version};

/// The newest format version of a [`Record`] and of a [`Bundle`]. Earlier versions only lack optional fields, and are
/// read too.
pub const FORMAT: u32 = 4;

/// Number of consecutive failed checks after which a running member is unhealthy.
const UNHEALTHY_FAILURES: u32 = 2;

/// The number of consecutive failed checks after which a member is unhealthy, if it has passed no check since its
/// start.
const UNHEALTHY_FAILURES_AT_START: u32 = 12;

/// The shortest time between two regular health checks.
const CHECK_INTERVAL_MIN: Duration = Duration::from_secs(5);

/// The longest time between two regular health checks.
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(60);

/// Everything that a member runs with: its rendered files, its software and its secrets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Release {
    /// A hash of the rendered files, the stack, the package, the path of the env file, `named_secrets` and `role`. It
    /// does not cover `settings_version` or the content of the secrets.
    pub fingerprint: Digest,
    /// Number of the settings version.
    pub settings_version: u32,
    /// The artifact with the stack's folder.
    pub stack: Digest,
    /// The stack's version.
    pub stack_version: String,
    /// The artifact with the software, if the service has a package.
    pub package: Option<Digest>,
    /// The path of the file with secrets on the host.
    pub env_file: Option<String>,
    /// Further environment variables of the scripts, each with the name of a secret at the server.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub named_secrets: BTreeMap<String, String>,
    /// The user that runs the role's scripts, except `install.sh`.
    pub user: Option<String>,
    /// The member's role, if its folder is named after another role, as after a promotion.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,
    /// The optional scripts of the role.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scripts: Vec<Script>,
    /// Time limit for `check.sh`.
    #[serde(default, with = "duration::option", skip_serializing_if = "Option::is_none")]
    pub check_timeout: Option<Duration>,
    /// The signal that stops the member's main process, if the role has chosen one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stop_signal: Option<StopSignal>,
    /// True if `user` also applies in a demo.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub user_in_demo: bool,
    /// True if the stack's folder of shared scripts supplies the files that the role's folder lacks.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shared_scripts: bool,
    /// The member's id within its service. Stacks of format 1 do not set it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) id: Option<u32>,
    /// A hash of everything that the files depend on, except the other members and this member's role. Releases with
    /// the same basis can replace each other without a restart. Stacks of format 1 do not set it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) basis: Option<Digest>,
    /// The name of the host's copy of the secrets for this release. The host sets it, not the server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secrets: Option<String>,
}

/// The rendered files of all members of a service. The server stores a bundle as one artifact, which the hosts
/// download.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bundle {
    /// The format version, at most [`FORMAT`].
    pub format: u32,
    /// The members, ordered by id.
    pub members: Vec<Rendered>,
}

/// The rendered files of one member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rendered {
    /// The name of the member's host.
    pub host: String,
    /// The role in which the member joined, which is also the name of its folder.
    pub role: String,
    /// The rest of what the member runs with.
    pub release: Release,
    /// The content of each file, by its relative path.
    pub files: BTreeMap<String, String>,
}

/// The saved state of a member on its host. If the member's process is running, it was started with `current` or has
/// reloaded it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The format version, at most [`FORMAT`].
    pub format: u32,
    /// The release that was prepared last, with the artifact that it came from.
    pub prepared: Option<(Digest, Release)>,
    /// The release that was started last.
    pub current: Option<Release>,
    /// True from a start until a stop.
    pub is_started: bool,
    /// Number of starts.
    pub starts: u64,
    /// True from the beginning of `init.sh` until its success.
    pub is_initialising: bool,
    /// True once the storage is initialised.
    pub is_initialised: bool,
    /// True if a step has seen data in the storage since its initialisation.
    pub has_data: bool,
    /// The last change that has begun.
    pub change: Option<ReleaseChange>,
    /// The last operation that was rolled back. A step of that operation which arrives late must change nothing.
    pub undone: Option<Ticket>,
    /// The release with which the process was started, if it has since reloaded another release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) launched: Option<Release>,
    /// The last operation in which the member's health checks timed out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) slow: Option<Ticket>,
    /// True while the member may accept other secrets besides its own.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_rotating: bool,
    /// The id under which the member has passed `join.sh`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) joined: Option<u32>,
    /// A promotion that may have changed the member's role. While this is set, only an operation may start the member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) hold: Option<Hold>,
}

/// A member's part in a promotion that is under way.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Hold {
    /// The ticket that identifies the promotion's operation.
    pub(super) ticket: Ticket,
    /// True if the member passed a health check when the hold began.
    pub(super) was_healthy: bool,
}

/// A change of release that has begun on a member, with what is needed to roll it back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleaseChange {
    /// The ticket that identifies the operation.
    pub ticket: Ticket,
    /// The release before the change, or `None` if the member had never started.
    pub from: Option<Release>,
    /// True if the member was healthy before the change. If so, a rollback must make it healthy again.
    pub was_healthy: bool,
    /// True once the new release has stayed healthy.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_passed: bool,
}

/// The outcome of a member's latest checks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verdict {
    /// The value of `Record::starts` at the time of the checks. A verdict about an earlier start does not count.
    start: u64,
    /// True until a check has passed, or the member counts as unhealthy.
    is_starting: bool,
    /// The number of consecutive failed checks.
    failures: u32,
    /// The first line of a check that passed, or the reason why the member is unhealthy.
    detail: String,
}

impl Rendered {
    /// Combines a member's rendered files with the release that describes them.
    ///
    /// `uses` is the value of the template variable `uses`, which describes the other services that this one uses.
    /// `hash` must compute SHA-256.
    #[must_use]
    pub fn new(
        member: &Member,
        version: &Version,
        uses: &serde_json::Value,
        files: BTreeMap<String, String>,
        hash: impl Fn(&[u8]) -> Digest,
    ) -> Self {
        let recipe = &version.recipe;
        let manifest = &recipe.stack.manifest;
        let declared_role = manifest.role(&member.role).ok();

        // The stack's version and the role's options need not be hashed, because the stack's artifact contains them.
        let inputs = serde_json::json!([recipe.stack.artifact, recipe.package, recipe.env_file, files]);
        let mut release = Release {
            fingerprint: hash(&hashed_bytes(&inputs, recipe)),
            settings_version: version.number,
            stack: recipe.stack.artifact.clone(),
            stack_version: manifest.version.clone(),
            package: recipe.package.clone(),
            env_file: recipe.env_file.clone(),
            named_secrets: recipe.secrets.clone(),
            user: declared_role.and_then(|role| role.user.clone()),
            role: None,
            scripts: declared_role.map_or_default(|role| role.scripts.clone()),
            check_timeout: declared_role.and_then(|role| role.check_timeout),
            stop_signal: declared_role.and_then(|role| role.stop_signal),
            user_in_demo: declared_role.is_some_and(|role| role.user_in_demo),
            shared_scripts: declared_role.is_some_and(|role| role.shared_scripts),
            id: None,
            basis: None,
            secrets: None,
        };

        // A member's folder keeps the name of the role in which it joined, so the two differ after a promotion.
        if member.folder() != member.role {
            release.fingerprint = hash(format!("{} {}", release.fingerprint, member.role).as_bytes());
            release.role = Some(member.role.clone());
        }

        if manifest.format >= Some(2) {
            let software = (&recipe.stack.artifact, &recipe.package, &recipe.env_file);
            // `member.offset` is the number that templates add to the member's ports.
            let inputs = serde_json::json!([software, recipe.settings(), uses, member.address, member.offset]);
            release.id = Some(member.id);
            release.basis = Some(hash(&hashed_bytes(&inputs, recipe)));
        }

        Self {
            host: member.host.clone(),
            role: member.folder().to_owned(),
            release,
            files,
        }
    }
}

/// Returns the bytes from which a hash of `inputs` and of the recipe's named secrets is computed. Without such secrets,
/// the hash is the same as in earlier releases, so that an upgrade of the server restarts no member.
fn hashed_bytes(inputs: &serde_json::Value, recipe: &Recipe) -> Vec<u8> {
    if recipe.secrets.is_empty() {
        inputs.to_string().into_bytes()
    } else {
        serde_json::json!([inputs, recipe.secrets]).to_string().into_bytes()
    }
}

impl Release {
    /// Returns whether the member's role has this optional script.
    #[must_use]
    pub fn has_script(&self, script: Script) -> bool {
        self.scripts.contains(&script)
    }
}

impl Bundle {
    /// Returns the bundle of these members.
    ///
    /// It has the lowest format version that suffices. The version is part of the bundle's digest, so another one
    /// would make an unchanged service count as changed, and the services that use it would ask for a restart.
    #[must_use]
    pub fn new(members: Vec<Rendered>) -> Self {
        let needed_format = |Rendered { release, .. }: &Rendered| {
            let has_field_of_3 = release.stop_signal.is_some()
                || release.user_in_demo
                || release.shared_scripts
                || !release.named_secrets.is_empty();
            if release.scripts.iter().any(|script| script.format() == 4) {
                4
            } else if has_field_of_3 {
                3
            } else {
                1
            }
        };
        let format = members.iter().map(needed_format).max().unwrap_or(1);
        Self { format, members }
    }
}

impl Record {
    /// Returns the releases that are still in use, so the host must keep their files.
    pub fn releases(&self) -> impl Iterator<Item = &Release> {
        let from = self.change.iter().flat_map(|change| &change.from);
        self.prepared
            .iter()
            .map(|(_, release)| release)
            .chain(&self.current)
            .chain(from)
            .chain(&self.launched)
    }

    /// Records that the files of `release` are stored on the host. `config` is the artifact that they came from.
    pub fn prepare(&mut self, config: &Digest, release: Release) {
        if let Some(current) = &mut self.current
            && current.fingerprint == release.fingerprint
        {
            current.basis.clone_from(&release.basis);
        }
        self.prepared = Some((config.clone(), release));
    }

    /// Returns the member's state in the form in which the agent reports it to the server.
    #[must_use]
    pub fn report(&self, service: &str, role: &str, verdict: &Verdict) -> Report {
        let (state, detail) = match verdict {
            _ if self.is_initialising => (State::Inconsistent, "init.sh did not finish"),
            _ if !self.is_started => (State::Stopped, ""),
            Verdict { start, is_starting, .. } if *start != self.starts || *is_starting => (State::Unknown, "starting"),
            Verdict { failures: UNHEALTHY_FAILURES.., detail, .. } => (State::Unhealthy, detail.as_str()),
            Verdict { detail, .. } => (State::Healthy, detail.as_str()),
        };

        Report {
            settings_version: self.current.as_ref().map(|release| release.settings_version),
            fingerprint: self
                .current
                .as_ref()
                .map_or_default(|release| release.fingerprint.to_string()),
            ..Report::new(service, role, state, detail)
        }
    }
}

impl Verdict {
    /// Returns the verdict for a result that counts at once: a failure makes the member unhealthy without a second
    /// check.
    #[must_use]
    pub fn certain(record: &Record, health: Result<&str, &anyhow::Error>) -> Self {
        let detail = health.map_or_else(|error| format!("{error:#}"), str::to_owned);
        Self {
            start: record.starts,
            is_starting: false,
            failures: if health.is_ok() { 0 } else { UNHEALTHY_FAILURES },
            detail: text::clean(&detail, DETAIL_BYTES_MAX),
        }
    }

    /// Returns the time until the next check, given that the last one took `check`. While checks pass, the pause is ten
    /// times as long as a check, between `CHECK_INTERVAL_MIN` and `CHECK_INTERVAL_MAX`. After a failure it is
    /// `CHECK_INTERVAL_MIN`.
    #[must_use]
    pub fn pause_after(&self, check: Duration) -> Duration {
        if self.failures > 0 {
            CHECK_INTERVAL_MIN
        } else {
            (check * 10).clamp(CHECK_INTERVAL_MIN, CHECK_INTERVAL_MAX)
        }
    }

    /// Returns the verdict after one more check. A member becomes unhealthy only after `UNHEALTHY_FAILURES` failed
    /// checks in a row, or `UNHEALTHY_FAILURES_AT_START` while it is starting.
    #[must_use]
    pub fn after(&self, record: &Record, health: &Result<String>) -> Self {
        let just_started = Self {
            start: record.starts,
            is_starting: true,
            ..Self::default()
        };
        let previous = if self.start == record.starts {
            self
        } else {
            &just_started
        };

        let threshold = if previous.is_starting {
            UNHEALTHY_FAILURES_AT_START
        } else {
            UNHEALTHY_FAILURES
        };
        if health.is_err() && previous.failures + 1 < threshold {
            return Self {
                failures: previous.failures + 1,
                ..previous.clone()
            };
        }

        Self::certain(record, health.as_deref())
    }
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    #[test]
    fn a_starting_member_may_fail_more_checks_than_a_healthy_one() {
        let record = Record { is_started: true, starts: 1, ..Record::default() };
        let mut verdict = Verdict::default();
        let mut check = |passes| {
            verdict = verdict.after(
                &record,
                &if passes {
                    Ok("up".to_owned())
                } else {
                    Err(anyhow!("down"))
                },
            );
            record.report("zk", "server", &verdict).state
        };

        assert_eq!([false; 12].map(&mut check)[10..], [State::Unknown, State::Unhealthy]);

        let healthy = State::Healthy;
        let unhealthy = State::Unhealthy;
        assert_eq!(
            [true, false, true, false, false].map(check),
            [healthy, healthy, healthy, healthy, unhealthy]
        );

        let slow = Duration::from_secs(10);
        assert_eq!(
            [&verdict, &Verdict::default()].map(|it| it.pause_after(slow)),
            [CHECK_INTERVAL_MIN, CHECK_INTERVAL_MAX]
        );
    }
}
