//! Prints services, their settings and their operations for `hearsay service`.
//!
//! The structs here are the parts of the API's responses that are printed.
//!
//! An operation's `kind` is its subcommand. For example, `grow` adds members, `shrink` takes members out, and `promote`
//! makes a replica the primary.

use std::collections::BTreeSet;
use std::fmt;

use hearsay_control::model::job::JobId;
use hearsay_control::model::secret::SecretReferences;
use hearsay_control::model::time::Time;
use hearsay_control::model::update;
use hearsay_control::services::stack::Settings;
use hearsay_control::services::{Changes, Debt, State, Wanted};
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::admin::secret::describe_references;
use crate::client::{Client, parse};
use crate::error::Error;
use crate::output::{self, escape};

/// A service and the state of its members.
#[derive(Deserialize)]
pub(super) struct ServiceStatus {
    pub(super) name: String,
    pub(super) cluster: String,
    stack: String,
    stack_version: String,
    /// True if this version of the stack has run only against stand-ins for the real software.
    untested: bool,
    /// Whether the service is meant to be running or stopped.
    wanted: Wanted,
    settings_version: u32,
    /// True if the service needs a restart, because a service that it uses has changed or a member runs outdated files.
    stale: bool,
    /// The ways in which the service may lose or expose data, each with its remedy.
    #[serde(default, rename = "unsafe")]
    hazards: Vec<String>,
    /// True if the server has generated the service's password.
    #[serde(default)]
    has_password: bool,
    members: Vec<Member>,
    /// The latest operation.
    pub(super) operation: Option<Operation>,
}

/// Prints a warning for each service that still has a member on `host`, which has been removed. If the services cannot
/// be read, it prints nothing.
pub(in crate::admin) async fn warn_of_members(client: &Client, host: &str) {
    let services: Vec<ServiceStatus> = client.get_json("/api/services").await.unwrap_or_default();
    let has_member_there = |service: &&ServiceStatus| service.members.iter().any(|member| member.host == host);
    for ServiceStatus { name, .. } in services.iter().filter(has_member_there) {
        output::warn(format_args!(
            "warning: {host} is still a member of {name}, and may still run it. Stop it on the machine, and run \
             `hearsay service shrink {name} --on {host}`"
        ));
    }
}

#[derive(Deserialize)]
struct Member {
    host: String,
    role: String,
    state: State,
    detail: String,
    settings_version: Option<u32>,
    /// True if the member runs outdated files.
    stale: bool,
    /// True while a `grow` has added the member but the service has not accepted it yet.
    #[serde(default)]
    joining: bool,
    /// True from `stop --on` until `start --on`.
    #[serde(default)]
    kept_down: bool,
}

#[derive(Deserialize)]
pub(super) struct Operation {
    pub(super) id: JobId,
    service: String,
    kind: String,
    pub(super) state: update::State,
    pub(super) reason: Option<String>,
    author: String,
    settings_version: u32,
    changes: Changes,
    /// The hosts that the operation has left out.
    skipped: Vec<String>,
    /// The hosts to which a `start`, `stop` or `restart` was limited.
    #[serde(default)]
    on: Vec<String>,
    /// The hosts that the operation has left out because their members are kept down.
    #[serde(default)]
    kept_down: Vec<String>,
    #[serde(default)]
    notes: Vec<String>,
    /// The members that the operation may have changed, and that a rollback has not restored yet.
    unrestored: Vec<Debt>,
    /// True if the rollback cannot be expected to end soon, because a host is absent or a member cannot be spared.
    pub(super) deferred: bool,
    pub(super) jobs: Vec<JobId>,
    pub(super) created_at: Time,
    /// True if the request's idempotency key had been used before, so that nothing new was started.
    #[serde(default)]
    pub(super) replayed: bool,
}

/// One numbered version of a service's settings.
#[derive(Deserialize)]
struct SettingsVersion {
    version: u32,
    stack: String,
    stack_version: String,
    package: Option<String>,
    env_file: Option<String>,
    #[serde(default)]
    secrets: SecretReferences,
    settings: Settings,
    defaults: Settings,
}

/// The result of a dry run: what an operation would change.
#[derive(Deserialize)]
pub(super) struct OperationPreview {
    settings_version: u32,
    changes: Changes,
    members: Vec<PlannedMember>,
    diffs: Vec<FileDiff>,
    #[serde(default)]
    on: Vec<String>,
    #[serde(default)]
    kept_down: Vec<String>,
}

/// A member in the result of a dry run.
#[derive(Deserialize)]
struct PlannedMember {
    changed: bool,
}

/// The change to one file, which is the same on all of `hosts`.
#[derive(Deserialize)]
struct FileDiff {
    role: String,
    file: String,
    hosts: Vec<String>,
    diff: String,
}

fn table<const N: usize>(head: [&str; N], rows: impl Iterator<Item = [String; N]>) -> String {
    output::table(&std::iter::once(head.map(String::from)).chain(rows).collect::<Vec<_>>())
}

/// Returns one line for each changed setting, and for each host that joins, leaves or changes its role.
fn describe_changes(changes: &Changes) -> Vec<String> {
    let line = |(name, [old, new]): (&String, &[serde_json::Value; 2])| {
        // The entry `member.HOST` holds the old and the new role of a host. Any other entry is a setting.
        let host = name.strip_prefix("member.");
        match (host, old.as_str(), new.as_str()) {
            (Some(host), None, Some(role)) => format!("{host} joins as {role}"),
            (Some(host), Some(old), Some(new)) => match (roles_only_in(old, new), roles_only_in(new, old)) {
                (lost, gained) if gained.is_empty() => format!("{host} leaves as {lost}"),
                (lost, gained) if lost.is_empty() => format!("{host} joins as {gained}"),
                (_, gained) => format!("{host} becomes {gained}"),
            },
            (Some(host), ..) => format!("{host} leaves"),
            _ => escape(&format!("{name} {old} -> {new}")),
        }
    };
    changes.iter().map(line).collect()
}

/// Returns the roles of one list that another lacks. All lists are separated by commas.
fn roles_only_in(roles: &str, others: &str) -> String {
    let is_missing = |role: &&str| !others.split(", ").any(|other| other == *role);
    Vec::from_iter(roles.split(", ").filter(is_missing)).join(", ")
}

/// Returns the line that names the hosts whose members are kept down, or `None` if there are none.
fn kept_down_line(service: &str, hosts: &[String]) -> Option<String> {
    let hosts = hosts.join(",");
    (!hosts.is_empty()).then(|| format!("kept down until `hearsay service start {service} --on {hosts}`"))
}

impl Operation {
    /// Returns a reminder of the members that the operation has left down, if there are any.
    pub(super) fn kept_down_reminder(&self) -> Option<String> {
        let has_stopped = self.kind == "stop" && self.state == update::State::Successful;
        kept_down_line(&self.service, if has_stopped { &self.on } else { &self.kept_down })
    }

    /// Returns one line with the operation's state, followed by the reason for that state or by the result.
    pub(super) fn summary(&self) -> String {
        let Self { id, service, kind, settings_version, .. } = self;
        let detail = match (&self.reason, kind.as_str()) {
            (Some(reason), _) => format!(": {}", escape(reason)),
            (None, "stop") if !self.on.is_empty() => format!(": {} kept down", self.on.join(", ")),
            (None, "stop" | "remove") => String::new(),
            (None, "shrink" | "replace" | "promote") if !self.changes.is_empty() => {
                format!(": {}", describe_changes(&self.changes).join(", "))
            }
            (None, _) => format!(": settings version {settings_version}"),
        };
        format!("{kind} {service} {} (job {id}){detail}", self.state.name())
    }

    /// Returns the lines that tell the user what is left to do after the operation: members that are not rolled back,
    /// advice on how to continue, skipped hosts, and the operation's notes.
    pub(super) fn follow_up_lines(&self) -> Vec<String> {
        let describe_unrestored = |Debt { host, role, reason, .. }: &Debt| {
            format!(
                "{role} on {host} is not rolled back: {}",
                escape(reason.as_deref().unwrap_or("waiting"))
            )
        };
        let name = &self.service;
        let skipped = self.skipped.join(", ");

        // `Inconsistent` means that the version of some hosts is uncertain.
        let advice = match self.state {
            update::State::RollingBack => Some("the server rolls the rest back as soon as it can".to_owned()),
            update::State::Inconsistent if self.kind == "promote" => Some(format!(
                "see `hearsay service status {name}`, then repeat the promotion"
            )),
            update::State::Failed if matches!(&*self.kind, "grow" | "replace") => Some(format!(
                "repeat it, or take new members out with `hearsay service shrink {name} --on HOSTS`"
            )),
            update::State::Failed if self.kind == "promote" && !self.notes.is_empty() => {
                Some("the promotion has taken effect: the same command completes it".to_owned())
            }
            update::State::Failed if self.kind == "stop" && !self.on.is_empty() => Some(format!(
                "if a member did stop, it is kept down: see `hearsay service status {name}`"
            )),
            update::State::Failed if matches!(&*self.kind, "shrink" | "promote") => {
                Some("the same command continues".to_owned())
            }
            update::State::Inconsistent => {
                Some(format!("repair those hosts, then run `hearsay service restart {name}`"))
            }
            _ => None,
        };

        let skipped = (!skipped.is_empty()).then(|| format!("left out, and unchanged: {skipped}"));
        self.unrestored
            .iter()
            .map(describe_unrestored)
            .chain(advice)
            .chain(skipped)
            .chain(self.notes.iter().map(|note| escape(note)))
            .collect()
    }
}

impl ServiceStatus {
    fn count_members(&self, state: State) -> usize {
        self.members.iter().filter(|member| member.state == state).count()
    }

    /// Returns the word for the service's wanted state, and the state that all members should then have.
    fn wanted_state(&self) -> (&'static str, State) {
        if self.wanted == Wanted::Stopped {
            ("stopped", State::Stopped)
        } else {
            ("running", State::Healthy)
        }
    }

    /// Returns the hosts whose members are kept down, sorted and without repetitions.
    fn kept_down_hosts(&self) -> Vec<String> {
        let members = self.members.iter().filter(|member| member.kept_down);
        Vec::from_iter(members.map(|member| member.host.clone()).collect::<BTreeSet<_>>())
    }

    /// Fails unless each member is in the state that users have asked for.
    fn check_members(&self) -> Result<(), Error> {
        let (_, wanted_state) = self.wanted_state();
        let (down, others): (Vec<&Member>, Vec<&Member>) = self.members.iter().partition(|member| member.kept_down);

        for (members, wanted) in [(others, wanted_state), (down, State::Stopped)] {
            let count = members.iter().filter(|member| member.state != wanted).count();
            if count > 0 {
                let all = self.members.len();
                return Err(Error::Failed(format!(
                    "not {}: {count} of {all} members",
                    wanted.name()
                )));
            }
        }
        Ok(())
    }

    /// Returns the entries of the column NOTES in `service ls`.
    fn notes(&self) -> Vec<String> {
        let unfinished = self
            .operation
            .iter()
            .filter(|operation| operation.state != update::State::Successful);
        let down_hosts = self.kept_down_hosts();
        let kept_down = format!("{} kept down", down_hosts.join(","));
        let notes = [
            (!down_hosts.is_empty(), kept_down.as_str()),
            (self.stale, "stale"),
            (!self.hazards.is_empty(), "unsafe"),
            (self.untested, "untested stack"),
        ];
        let notes = notes
            .into_iter()
            .filter(|(applies, _)| *applies)
            .map(|(_, note)| note.to_owned());
        unfinished
            .map(|operation| format!("{} {}", operation.kind, operation.state.name()))
            .chain(notes)
            .collect()
    }
}

pub(super) async fn print_list(client: &Client, cluster: Option<&str>, json: bool) -> Result<(), Error> {
    let mut services = Vec::new();
    for text in client.get_json::<Vec<Box<RawValue>>>("/api/services").await? {
        let service: ServiceStatus = parse(text.get())?;
        if cluster.is_none_or(|cluster| service.cluster == cluster) {
            services.push((service, text));
        }
    }

    if json {
        return services.iter().try_for_each(|(_, text)| output::print(text));
    }

    let row = |(service, _): &(ServiceStatus, _)| {
        let (wanted, _) = service.wanted_state();
        [
            service.name.clone(),
            service.cluster.clone(),
            format!("{} {}", service.stack, service.stack_version),
            wanted.to_owned(),
            format!("{}/{}", service.count_members(State::Healthy), service.members.len()),
            service.settings_version.to_string(),
            service.notes().join(", "),
        ]
    };
    let head = ["SERVICE", "CLUSTER", "STACK", "WANTED", "HEALTHY", "SETTINGS", "NOTES"];
    output::print(table(head, services.iter().map(row)))
}

/// Prints the service at the API path `path`, and fails unless all its members are in the wanted state.
pub(super) async fn print_status(client: &Client, path: &str, json: bool) -> Result<(), Error> {
    let text = client.get(path).await?;
    let service: ServiceStatus = parse(&text)?;
    let ServiceStatus { name, stack, stack_version, settings_version, .. } = &service;
    let (wanted, _) = service.wanted_state();

    let untested = if service.untested { " (untested)" } else { "" };
    let mut lines = vec![format!(
        "{name}: {stack} {stack_version}{untested}, {wanted}, settings version {settings_version}"
    )];
    if let Some(operation) = service
        .operation
        .as_ref()
        .filter(|operation| operation.state != update::State::Successful)
    {
        lines.push(format!("last operation: {}", operation.summary()));
        lines.extend(operation.follow_up_lines());
    }
    if service.stale {
        lines.push(format!(
            "stale: `hearsay service restart {name}` gives all members their current files"
        ));
    }
    lines.extend(kept_down_line(name, &service.kept_down_hosts()));
    lines.extend(
        service
            .hazards
            .iter()
            .map(|hazard| format!("unsafe: {}", escape(hazard))),
    );
    if service.has_password {
        lines.push(format!("password: `hearsay service password {name}` prints it"));
    }

    let row = |member: &Member| {
        let version = member.settings_version.map_or_default(|version| version.to_string());
        let version = format!("{version}{}", if member.stale { " (stale)" } else { "" });
        let role = format!("{}{}", member.role, if member.joining { " (joining)" } else { "" });
        let state = format!(
            "{}{}",
            member.state.name(),
            if member.kept_down { " (kept down)" } else { "" }
        );
        [member.host.clone(), role, state, version, escape(&member.detail)]
    };
    lines.push(table(
        ["HOST", "ROLE", "STATE", "SETTINGS", "DETAIL"],
        service.members.iter().map(row),
    ));

    let printed = output::print(if json { text } else { lines.join("\n") });
    service.check_members().and(printed)
}

/// Prints one version of a service's settings, by default the current one.
pub(super) async fn print_settings(client: &Client, path: &str, version: Option<u32>, json: bool) -> Result<(), Error> {
    let query = version.map_or_default(|version| format!("?version={version}"));
    let text = client.get(&format!("{path}/settings{query}")).await?;
    if json {
        return output::print(text);
    }

    let SettingsVersion {
        version,
        stack,
        stack_version,
        package,
        env_file,
        secrets,
        settings,
        defaults,
    } = parse(&text)?;
    let package_and_secrets = [
        ("package", package),
        ("secrets in", env_file),
        ("secrets", describe_references(&secrets)),
    ];
    let package_and_secrets = package_and_secrets
        .into_iter()
        .filter_map(|(name, value)| Some(format!(", {name} {}", escape(&value?))));
    let row = |(name, value): (&String, &serde_json::Value)| {
        let default = defaults
            .get(name)
            .filter(|default| *default != value)
            .map(ToString::to_string);
        [
            name.clone(),
            escape(&value.to_string()),
            escape(&default.unwrap_or_default()),
        ]
    };
    let package_and_secrets = package_and_secrets.collect::<String>();
    let rows = table(["SETTING", "VALUE", "DEFAULT"], settings.iter().map(row));
    output::print(format_args!(
        "settings version {version}: {stack} {stack_version}{package_and_secrets}\n{rows}"
    ))
}

/// Prints up to 1000 operations of a service.
pub(super) async fn print_history(client: &Client, path: &str, json: bool) -> Result<(), Error> {
    let text = client.get(&format!("{path}/history?limit=1000")).await?;
    if json {
        return output::print_json(&text);
    }

    let row = |operation: Operation| {
        let hosts = (!operation.on.is_empty()).then(|| format!("on {}", operation.on.join(", ")));
        let detail: Vec<String> = hosts
            .into_iter()
            .chain(describe_changes(&operation.changes))
            .chain(operation.reason.as_deref().map(escape))
            .collect();
        [
            operation.id.to_string(),
            operation.kind,
            operation.state.name().to_owned(),
            operation.settings_version.to_string(),
            operation.author,
            operation.created_at.to_string(),
            detail.join("; "),
        ]
    };
    let head = ["JOB", "KIND", "STATE", "SETTINGS", "BY", "STARTED", "DETAIL"];
    output::print(table(head, parse::<Vec<Operation>>(&text)?.into_iter().map(row)))
}

impl fmt::Display for OperationPreview {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for line in describe_changes(&self.changes) {
            writeln!(f, "{line}")?;
        }
        for FileDiff { role, file, hosts, diff } in &self.diffs {
            writeln!(f, "--- {} of {role} on {}", escape(file), hosts.join(", "))?;
            for line in diff.lines() {
                writeln!(f, "{}", escape(&line.replace('\t', "    ")))?;
            }
        }

        if !self.on.is_empty() {
            writeln!(f, "only the members on {}", self.on.join(", "))?;
        }
        if !self.kept_down.is_empty() {
            writeln!(
                f,
                "kept down, and changed only at their start: {}",
                self.kept_down.join(", ")
            )?;
        }

        let changed = self.members.iter().filter(|member| member.changed).count();
        let all = self.members.len();
        write!(
            f,
            "dry run: settings version {} would change {changed} of {all} members",
            self.settings_version
        )
    }
}
