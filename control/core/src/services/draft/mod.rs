//! Turns a user's request into a draft, which describes a service as it should be after the requested operation.
//!
//! A [`Draft`] depends only on saved rows, so the server can build and render it outside the fleet's thread. The fleet
//! refuses the draft if the service has changed since.

mod context;
mod keep_down;
mod members;
mod membership;

pub use members::Placement;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail, ensure};
use serde_json::Value;

use super::stack::{CONF, SETTINGS_MAX, Settings, Stack};
use super::{Changes, Deployment, Kind, Manner, Member, OldData, Recipe, Report, Service, State, Version, Wanted};
use crate::engine::{Problem, Refusal, refuse};
use crate::model::digest::Digest;
use crate::model::field::{Blame as _, FieldError};
use crate::model::host::Host;
use crate::model::time::Time;
use crate::model::{secret, text};
use members::Roster;
use membership::MembershipEdit;

/// The maximum length of the path of a file with secrets, in bytes.
const PATH_BYTES_MAX: usize = 4096;

/// The maximum number of named secrets of a service.
const SECRETS_MAX: usize = 100;

/// A user's request for an operation. Each kind of operation reads only the fields that concern it.
#[derive(Debug, Clone, Default)]
pub struct Request {
    /// The account that makes the request.
    pub author: String,
    /// Time of the request.
    pub at: Time,
    /// The time limits and flags of the operation.
    pub manner: Manner,
    /// The stack, which describes the software. For an existing service, this is another version of its stack.
    pub stack: Option<Stack>,
    /// The archive with the software, which is stored at the server.
    pub package: Option<Digest>,
    /// The path of a file with secrets on each host. An empty path removes this setting.
    pub env_file: Option<String>,
    /// The variables that get a named secret, each with the secret's name. `None` removes a variable.
    pub secrets: BTreeMap<String, Option<String>>,
    /// The settings to change. The value `null` returns a setting to its default.
    pub settings: Settings,
    /// For `revert`: the content of the earlier version.
    pub earlier: Option<Recipe>,
    /// For `add`, `grow`, `shrink`, `start`, `stop` and `restart`: the hosts.
    pub placement: Placement,
    /// For `promote` and `replace`: the host that takes over.
    pub host: Option<String>,
    /// For `replace`: the host that leaves.
    pub old: Option<String>,
    /// For `add`: the names of the services that the new service uses.
    pub uses: Vec<String>,
}

/// A service as it should be after an operation.
#[derive(Debug, Clone)]
pub struct Draft {
    /// Kind of the operation.
    pub kind: Kind,
    /// The account that makes the request.
    pub author: String,
    /// The time limits and flags of the operation.
    pub manner: Manner,
    /// Cluster of the service.
    pub cluster: String,
    /// Name of the service.
    pub name: String,
    /// The service as it was, if it existed.
    pub based_on: Option<Service>,
    /// All members that the service has after the operation.
    pub members: Vec<Member>,
    /// The ids of the members that the request names in order to add, promote, start, stop or restart them.
    pub(crate) named_ids: Vec<u32>,
    /// The members that the operation takes out of the service.
    pub(crate) leaving: Vec<Member>,
    /// True if a member has another address than before.
    pub(crate) has_changed_address: bool,
    /// The services that this service uses, by the name of their stack.
    pub uses: BTreeMap<String, Service>,
    /// The settings version, which may be the current one.
    pub version: Version,
    /// The service's deployment, if the operation keeps it. Otherwise the stack's templates have to be rendered.
    pub kept: Option<Deployment>,
}

/// Returns the refusal of an invalid request, with the field that the error blames.
fn invalid_request(error: impl Into<anyhow::Error>) -> Refusal {
    let error = error.into();
    let field = FieldError::field_of(&error).map(str::to_owned);
    Refusal { field, ..refuse(Problem::Invalid, error) }
}

impl Draft {
    /// Drafts a new service, or continues a service that was not added completely. `hosts` are the hosts among which
    /// the user may choose.
    ///
    /// # Errors
    /// The request is not valid, or the name is taken.
    pub fn add(name: &str, request: &Request, hosts: &[Host], services: &[Service]) -> Result<Self, Refusal> {
        text::check_name("the service", name)
            .and_then(|()| request.manner.check())
            .map_err(invalid_request)?;
        let stack = request
            .stack
            .clone()
            .ok_or_else(|| invalid_request(FieldError::about("stack", "is missing")))?;
        let (cluster, mut members) = request
            .placement
            .initial_members(&stack.manifest, hosts)
            .map_err(invalid_request)?;

        let former = services
            .iter()
            .find(|service| service.cluster == cluster && service.name == name);
        if let Some(former) = former {
            // A service is `established` once it was added completely. Until then, `add` may be repeated with the same
            // stack and members.
            let hosts_and_roles = |members: &[Member]| {
                members
                    .iter()
                    .map(|member| (member.host.clone(), member.role.clone()))
                    .collect()
            };
            let old: Vec<_> = hosts_and_roles(&former.members);
            let new: Vec<_> = hosts_and_roles(&members);
            if former.established || former.stack() != stack.manifest.name || old != new {
                let difference = if former.established {
                    ""
                } else {
                    ", with another stack or other hosts"
                };
                let remedy = "change it with `hearsay service set`, remove it, or choose another name";
                return Err(refuse(
                    Problem::Conflict,
                    format!("{cluster} has a service {name} already{difference}: {remedy}"),
                ));
            }

            for (member, former_member) in members.iter_mut().zip(&former.members) {
                member.initialised = former_member.initialised && request.manner.old_data != Some(OldData::SetAside);
            }
        }

        let uses = find_uses(&stack, &request.uses, &cluster, services).map_err(invalid_request)?;
        let blank_recipe = Recipe {
            stack,
            package: None,
            env_file: None,
            secrets: BTreeMap::new(),
            chosen: Settings::new(),
        };
        let recipe = edit_recipe(blank_recipe, request)?.with_password(&cluster, name);

        Ok(Self {
            kind: Kind::Add,
            author: request.author.clone(),
            manner: request.manner,
            cluster,
            name: name.to_owned(),
            based_on: former.cloned(),
            members,
            named_ids: Vec::new(),
            leaving: Vec::new(),
            has_changed_address: false,
            uses,
            version: version_for_recipe(recipe, former, request),
            kept: None,
        })
    }

    /// Drafts an operation on an existing service, of any kind except `add`.
    ///
    /// # Errors
    /// The request is not valid, or does not fit the service's state.
    pub fn change(
        kind: Kind,
        service: &Service,
        request: &Request,
        hosts: &[Host],
        services: &[Service],
    ) -> Result<Self, Refusal> {
        request.manner.check().map_err(invalid_request)?;
        let names_hosts = request.placement.on.is_some();
        check_state(kind, service, names_hosts)?;

        let hosts: Vec<Host> = hosts
            .iter()
            .filter(|host| host.cluster == service.cluster)
            .cloned()
            .collect();
        let current = &service.version().recipe;
        let recipe = match kind {
            Kind::Set | Kind::Revert => {
                let mut recipe = request.earlier.as_ref().unwrap_or(current).clone();
                if request.env_file.is_some() && recipe.env_file.is_none() {
                    // A named secret would override the password in the user's file.
                    recipe.drop_generated_password(&service.cluster, &service.name);
                }
                edit_recipe(recipe, request)?.with_password(&service.cluster, &service.name)
            }
            _ => current.clone(),
        };

        let mut change = MembershipEdit {
            service,
            request,
            hosts: &hosts,
            roster: Roster::from_service(service),
            named_ids: Vec::new(),
            leaving: Vec::new(),
        };
        if names_hosts && matches!(kind, Kind::Stop | Kind::Start) {
            change.choose_to_stop_or_start(kind).map_err(invalid_request)?;
        }

        let manifest = &recipe.stack.manifest;
        let is_resumed = kind == Kind::Start && service.wanted == Wanted::Running;
        // The closure says whether a member takes over the current address of its host.
        let has_moved = change.roster.refresh_addresses(&hosts, |member, host| match kind {
            Kind::Stop | Kind::Remove | Kind::Shrink | Kind::Replace | Kind::Promote => false,
            // Format 2 of a stack's manifest is the one in which the optional scripts of its roles run.
            Kind::Grow => manifest.format < Some(2) || member.joining,
            Kind::Start if member.kept_down || (names_hosts && !change.named_ids.contains(&member.id)) => false,
            // A member that keeps running keeps its address.
            _ if is_resumed => {
                let is_connected = true;
                Report::of(Some(host), is_connected, &service.name, member.folder()).state != State::Healthy
            }
            _ => true,
        });
        // A `start` of a running service keeps the rendered files unless an address has changed, so that starting one
        // member again does not leave the running members with outdated files.
        let keeps_deployment = matches!(kind, Kind::Stop | Kind::Remove) || (is_resumed && !has_moved);

        change.apply(kind).map_err(invalid_request)?;
        change.respect_kept_down(kind).map_err(invalid_request)?;
        let MembershipEdit {
            roster: Roster { members, .. },
            named_ids: named,
            leaving,
            ..
        } = change;
        members::check_roles(manifest, &members).map_err(invalid_request)?;

        let used: Vec<String> = service.uses.values().cloned().collect();
        let uses = find_uses(&recipe.stack, &used, &service.cluster, services).map_err(invalid_request)?;

        Ok(Self {
            kind,
            author: request.author.clone(),
            manner: request.manner,
            cluster: service.cluster.clone(),
            name: service.name.clone(),
            based_on: Some(service.clone()),
            members,
            named_ids: named,
            leaving,
            has_changed_address: has_moved,
            uses,
            version: version_for_recipe(recipe, Some(service), request),
            kept: keeps_deployment.then(|| service.deployment.clone()),
        })
    }

    /// Returns the hosts to which a `start`, `stop` or `restart` is limited. The list is empty for any other operation.
    #[must_use]
    pub fn named_hosts(&self) -> Vec<String> {
        let is_limited = matches!(self.kind, Kind::Start | Kind::Stop | Kind::Restart);
        self.hosts_where(|member| is_limited && self.named_ids.contains(&member.id))
    }

    /// Returns the hosts whose members the operation would start or change if they were not kept down.
    #[must_use]
    pub fn kept_down_hosts(&self) -> Vec<String> {
        let concerns_all = !matches!(self.kind, Kind::Stop | Kind::Remove) && self.named_hosts().is_empty();
        self.hosts_where(|member| concerns_all && member.kept_down)
    }

    /// Returns the hosts of the selected members, sorted and without repetitions.
    fn hosts_where(&self, is_selected: impl Fn(&&Member) -> bool) -> Vec<String> {
        let selected = self.members.iter().filter(is_selected);
        Vec::from_iter(selected.map(|member| member.host.clone()).collect::<BTreeSet<_>>())
    }

    /// Returns whether the operation is a `stop` or `rm` of the whole service.
    pub(crate) fn stops_service(&self) -> bool {
        matches!(self.kind, Kind::Stop | Kind::Remove) && self.named_ids.is_empty()
    }

    /// Returns what the draft changes: the differences from the current settings version, and the roles of each host
    /// whose roles change.
    #[must_use]
    pub fn changes(&self) -> Changes {
        let Some(old) = &self.based_on else {
            return Changes::new();
        };

        // Each host has two lists of roles: side 0 is before the operation, and side 1 is after it.
        let mut roles = BTreeMap::<&str, [Vec<&str>; 2]>::new();
        for (side, members) in [&old.members, &self.members].into_iter().enumerate() {
            for member in members {
                roles.entry(&member.host).or_default()[side].push(&member.role);
            }
        }

        let show = |roles: Vec<&str>| {
            if roles.is_empty() {
                Value::Null
            } else {
                roles.join(", ").into()
            }
        };
        let changed = roles.into_iter().filter(|(_, [old, new])| old != new);
        let members = changed.map(|(host, sides)| (format!("member.{host}"), sides.map(show)));
        members
            .chain(old.version().recipe.changes(&self.version.recipe))
            .collect()
    }

    /// Returns the deployment with the rendered files in the artifact `config`. `fingerprints` has a hash of the files
    /// and the software of each member. The revision of a used service changes with what its dependents see of it.
    #[must_use]
    pub fn deployment(&self, config: Digest, fingerprints: BTreeMap<String, String>) -> Deployment {
        let revisions = self
            .uses
            .values()
            .map(|used| (used.name.clone(), used.revision))
            .collect();
        Deployment {
            version: self.version.clone(),
            config,
            fingerprints,
            revisions,
        }
    }
}

/// Refuses an operation that does not fit the service's state, because the service is stopped or was not added
/// completely. `names_hosts` is true if the request has `--on`.
fn check_state(kind: Kind, service: &Service, names_hosts: bool) -> Result<(), Refusal> {
    let name = &service.name;
    let detail = match kind {
        Kind::Start | Kind::Stop if !names_hosts => return Ok(()),
        Kind::Remove => return Ok(()),
        _ if !service.established => {
            format!("{name} was not added completely: repeat `hearsay service add`, with other settings if need be")
        }
        Kind::Restart | Kind::Grow | Kind::Replace if service.wanted == Wanted::Stopped => {
            format!("{name} is stopped: start it with `hearsay service start {name}`")
        }
        _ => return Ok(()),
    };
    Err(refuse(Problem::Conflict, detail))
}

/// Applies a request to a recipe, which holds a service's stack, package, secrets and settings.
fn edit_recipe(mut recipe: Recipe, request: &Request) -> Result<Recipe, Refusal> {
    if let Some(stack) = &request.stack {
        let old = &recipe.stack.manifest.name;
        let new = &stack.manifest.name;
        if old != new {
            return Err(invalid_request(FieldError::new(
                "stack",
                format!("a service of {old} cannot become one of {new}: add a new service"),
            )));
        }
        recipe.stack = stack.clone();
    }

    let manifest = &recipe.stack.manifest;
    recipe.package = request.package.clone().or(recipe.package);
    if manifest.package && recipe.package.is_none() {
        return Err(invalid_request(FieldError::new(
            "package",
            format!("{} needs the software's archive: use --package FILE", manifest.name),
        )));
    }

    recipe.env_file = request
        .env_file
        .clone()
        .or(recipe.env_file)
        .filter(|path| !path.is_empty());
    if let Some(path) = &recipe.env_file {
        text::check("`env_file`", path, PATH_BYTES_MAX)
            .blame("env_file")
            .map_err(invalid_request)?;
        if !path.starts_with('/') {
            return Err(invalid_request(FieldError::about(
                "env_file",
                "is a file on each host: write its absolute path",
            )));
        }
    }

    edit_secrets(&mut recipe.secrets, &request.secrets).map_err(invalid_request)?;

    for (name, value) in &request.settings {
        let settings_error = |detail| invalid_request(FieldError::new("settings", detail));
        if !value.is_null() {
            let converted = manifest.setting(name, value).map_err(settings_error)?;
            recipe.chosen.insert(name.clone(), converted);
        } else if recipe.chosen.remove(name).is_none() && !manifest.settings.contains_key(name) {
            // Unsetting a name that was never set changes nothing, but an unknown name is still reported.
            manifest.setting(name, &"".into()).map_err(settings_error)?;
        }
    }

    // `chosen` has the settings that users have set. The templates pass those with the prefix `CONF` to the software
    // unchanged.
    if recipe.chosen.keys().filter(|name| name.starts_with(CONF)).count() > SETTINGS_MAX {
        return Err(invalid_request(FieldError::new(
            "settings",
            format!("a service may have {SETTINGS_MAX} of {CONF}NAME: unset some"),
        )));
    }

    // Settings that were chosen earlier must also be valid for the stack's new version.
    for (name, value) in &mut recipe.chosen {
        let old_value_error = |detail| {
            invalid_request(FieldError::new(
                "settings",
                format!("{detail:#}. Drop the old value with --unset {name}"),
            ))
        };
        *value = manifest.setting(name, value).map_err(old_value_error)?;
    }

    Ok(recipe)
}

/// Applies a request's `changes` to the references to named secrets.
fn edit_secrets(references: &mut BTreeMap<String, String>, changes: &BTreeMap<String, Option<String>>) -> Result<()> {
    for (variable, name) in changes {
        text::check_identifier("a variable", variable).blame("secrets")?;
        if variable.starts_with("HEARSAY_") {
            bail!(FieldError::new(
                "secrets",
                format!("{variable} begins like the variables that hosts set: choose another name")
            ));
        }

        if let Some(name) = name {
            secret::check_reference(variable, name)?;
            references.insert(variable.clone(), name.clone());
        } else {
            references.remove(variable);
        }
    }

    if references.len() > SECRETS_MAX {
        bail!(FieldError::new(
            "secrets",
            format!("a service may have {SECRETS_MAX}: remove some")
        ));
    }
    Ok(())
}

/// Returns the service's current settings version if it has this recipe, and otherwise a new version with the next
/// number.
fn version_for_recipe(recipe: Recipe, service: Option<&Service>, request: &Request) -> Version {
    match service {
        Some(service) if service.version().recipe == recipe => service.version().clone(),
        _ => Version {
            number: service.map_or(0, |service| service.last_version) + 1,
            recipe,
            author: request.author.clone(),
            created_at: request.at,
        },
    }
}

/// Finds the services in `names`, and checks that there is exactly one for each stack that `stack` needs. Returns them
/// by the name of their stack.
///
/// These services must already exist, so dependencies cannot form a cycle.
fn find_uses(
    stack: &Stack,
    names: &[String],
    cluster: &str,
    services: &[Service],
) -> Result<BTreeMap<String, Service>> {
    let stack_name = &stack.manifest.name;
    let needs = &stack.manifest.needs;
    let mut uses = BTreeMap::new();
    for name in names {
        let found = services
            .iter()
            .find(|service| service.cluster == cluster && service.name == *name && service.established);
        let shown = text::clean(name, text::NAME_MAX);
        let used = found.ok_or_else(|| {
            FieldError::new(
                "uses",
                format!("{cluster} has no complete service {shown:?}: add it first"),
            )
        })?;

        ensure!(
            needs.iter().any(|needed| needed == used.stack()),
            FieldError::new(
                "uses",
                format!(
                    "{name} has the stack {}, which {stack_name} does not need",
                    used.stack()
                )
            )
        );
        if uses.insert(used.stack().to_owned(), used.clone()).is_some() {
            bail!(FieldError::about(
                "uses",
                format!("names two services of the stack {}: choose one", used.stack())
            ));
        }
    }

    match needs.iter().find(|needed| !uses.contains_key(*needed)) {
        Some(needed) => Err(FieldError::new(
            "uses",
            format!("{stack_name} needs a service of the stack {needed}: name it with --use"),
        )
        .into()),
        None => Ok(uses),
    }
}
