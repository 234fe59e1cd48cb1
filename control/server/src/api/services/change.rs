//! The API routes that begin an operation on a service, such as `add`, `set` or `restart`.
//!
//! Each route builds a draft of the changed service, renders its configuration files, and hands the result to the
//! fleet, which runs the operation as a job. A dry run returns a preview instead of beginning the operation.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::{self, FromRequest as _, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{MethodRouter, post, put};
use axum::{Extension, Json};
use hearsay_control::engine::Answer;
use hearsay_control::fleet::Begin;
use hearsay_control::model::account::Role;
use hearsay_control::model::digest::Digest;
use hearsay_control::model::duration;
use hearsay_control::model::select::Select;
#[cfg(test)]
use hearsay_control::schema::{DurationText, ServiceSettings, no_default};
use hearsay_control::services::draft::{Draft, Request};
use hearsay_control::services::member::Bundle;
use hearsay_control::services::stack::Settings;
use hearsay_control::services::{Changes, Deployment, Kind, OldData, member_key};
use hearsay_web::{Body, Parameters, Problem};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::{ServicePath, VisibleRows};
use crate::api::AppState;
use crate::api::jobs::{DryRunQuery, idempotency_key};
use crate::clock::wall_time;
use crate::driver::{DriverMessage, services};
use crate::files::{disk_problem, run_blocking};
use crate::secret;
use crate::service::access::Account;
use crate::service::services::new_password_name;
use crate::service::{App, internal_error, refusal_to_problem};
use crate::stacks::render::{FileDiff, diff_bundles};
use crate::stacks::{builtin, digest};
use crate::store::Store;
use crate::store::secrets::obstacle_in_cluster;

/// The request body of any operation. Each kind of operation allows only some of the fields.
#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct OperationBody {
    /// The name of the new service.
    name: Option<String>,
    /// Chooses only among its hosts.
    cluster: Option<String>,
    /// NAME for the latest version, or NAME=VERSION.
    stack: Option<String>,
    /// For a new service, the hosts for the roles that `roles` does not name. Otherwise, only the members on these
    /// hosts.
    on: Option<Select>,
    /// Hosts by role, each as `on` of a job.
    roles: BTreeMap<String, Select>,
    /// Optional roles that the service does not get by default.
    without: Vec<String>,
    /// A service for each stack that this one needs.
    uses: Vec<String>,
    #[cfg_attr(test, schemars(with = "ServiceSettings", transform = no_default))]
    settings: Settings,
    /// SHA-256 of an artifact with the software.
    package: Option<Digest>,
    /// A file with secrets on each host. An empty path removes it.
    env_file: Option<String>,
    /// Variables of the scripts, each with the name of a secret. null removes one, and the others stay.
    secrets: BTreeMap<String, Option<String>>,
    /// The settings version that comes back.
    version: Option<u32>,
    /// The host of the member that takes over.
    host: Option<String>,
    /// The host that leaves.
    old: Option<String>,
    /// The host that joins.
    new: Option<String>,
    /// Time within which a member must be healthy, or safe to stop. Default: 1m.
    #[serde(with = "duration::option")]
    #[cfg_attr(test, schemars(with = "Option<DurationText>"))]
    ready: Option<Duration>,
    /// Time for which a started member must stay healthy. Default: 10s.
    #[serde(with = "duration::option")]
    #[cfg_attr(test, schemars(with = "Option<DurationText>"))]
    soak: Option<Duration>,
    /// Time limit for install.sh and for init.sh. Default: 10m.
    #[serde(with = "duration::option")]
    #[cfg_attr(test, schemars(with = "Option<DurationText>"))]
    timeout: Option<Duration>,
    /// Ignores safe.sh, unhealthy dependencies and a waiting rollback. A start lets members with lost storage copy from
    /// the others.
    force: bool,
    /// Accepts the loss of data that a refusal has named.
    accept_loss: bool,
    old_data: Option<OldData>,
    /// Leaves out hosts that are not connected.
    skip_absent: bool,
}

/// The result of a dry run.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "ServicePreview"))]
pub(crate) struct OperationPreview {
    settings_version: u32,
    /// The old and the new value by name.
    #[cfg_attr(test, schemars(with = "hearsay_control::schema::ChangeTable"))]
    changes: Changes,
    members: Vec<PlannedMember>,
    diffs: Vec<FileDiff>,
    /// The hosts to which a `start`, `stop` or `restart` is limited.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    on: Vec<String>,
    /// The hosts whose members are kept down, and so would change only at their own start.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    kept_down: Vec<String>,
}

/// A member that the service would have after the operation.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
struct PlannedMember {
    host: String,
    role: String,
    /// True if the member would get different files or software than in the service's current deployment.
    changed: bool,
}

/// The context of one request for an operation: its sender and its options.
struct OperationCall {
    app: Arc<App>,
    account: Account,
    /// True for a dry run.
    dry_run: bool,
    /// The idempotency key and the hash of the request. A dry run has none.
    key: Option<(String, String)>,
}

/// `POST /api/services`
pub(super) async fn add(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Parameters(DryRunQuery { dry_run }): Parameters<DryRunQuery>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Response, Problem> {
    account.require_role_somewhere(Role::Operator)?;
    OperationCall::new(app, account, dry_run, &headers, ("add", &body))?
        .run(Kind::Add, None, body)
        .await
}

/// Returns the route for one kind of operation on an existing service.
pub(super) fn route(kind: Kind) -> MethodRouter<Arc<App>> {
    let handler = async move |State(app): AppState,
                              Extension(account): Extension<Account>,
                              name: ServicePath,
                              Parameters(DryRunQuery { dry_run }): Parameters<DryRunQuery>,
                              headers: HeaderMap,
                              body: Bytes| {
        let ServicePath(cluster, service) = &name;
        let route = format!("{} {cluster}/{service}", kind.name());
        OperationCall::new(app, account, dry_run, &headers, (&route, &body))?
            .run(kind, Some(name), body)
            .await
    };

    if kind == Kind::Set { put(handler) } else { post(handler) }
}

impl OperationBody {
    /// Returns the fields that a kind of operation has.
    pub(crate) fn allowed_fields(kind: Kind) -> Vec<&'static str> {
        let specific_fields: &[&str] = match kind {
            Kind::Add => &[
                "name", "cluster", "stack", "on", "roles", "without", "uses", "settings", "package", "env_file",
                "secrets", "old_data",
            ],
            Kind::Set => &["stack", "settings", "package", "env_file", "secrets"],
            Kind::Revert => &["version"],
            Kind::Grow => &["roles", "old_data"],
            Kind::Shrink => &["on", "roles"],
            Kind::Replace => &["old", "new", "old_data"],
            Kind::Promote => &["host"],
            Kind::Start => &["on", "old_data"],
            Kind::Stop | Kind::Restart => &["on"],
            _ => &[],
        };
        let common_fields = ["ready", "soak", "timeout", "force", "accept_loss", "skip_absent"];
        [specific_fields, &common_fields].concat()
    }

    /// Parses a request body, which may be empty. Rejects any field that this kind of operation does not have.
    async fn parse(kind: Kind, body: Bytes) -> Result<Self, Problem> {
        if body.trim_ascii().is_empty() {
            return Ok(Self::default());
        }

        let request = || extract::Request::new(body.clone().into());
        let Body(keys) = Body::<Map<String, Value>>::from_request(request(), &()).await?;

        let allowed_fields = Self::allowed_fields(kind);
        if let Some(key) = keys.keys().find(|key| !allowed_fields.contains(&key.as_str())) {
            let detail = format!(
                "`{}` has no field {key:?}, only {}",
                kind.name(),
                allowed_fields.join(", ")
            );
            return Err(Problem::new(400, "not valid", detail).at(key));
        }

        Body::from_request(request(), &()).await.map(|Body(fields)| fields)
    }
}

impl OperationCall {
    fn new(
        app: Arc<App>,
        account: Account,
        dry_run: bool,
        headers: &HeaderMap,
        (route, body): (&str, &[u8]),
    ) -> Result<Self, Problem> {
        let hash = || secret::hash(&format!("{route} {}", String::from_utf8_lossy(body)));
        let key = idempotency_key(headers)?
            .filter(|_| !dry_run)
            .map(|key| (key.to_owned(), hash()));
        Ok(Self { app, account, dry_run, key })
    }

    /// Begins the operation, or previews it in a dry run. `name` is `None` when a service is being added.
    async fn run(self, kind: Kind, name: Option<ServicePath>, body: Bytes) -> Result<Response, Problem> {
        let fields = OperationBody::parse(kind, body).await?;
        if let Some(response) = self.replay().await? {
            return Ok(response);
        }

        let draft = self.build_draft(kind, name, fields).await?;
        self.account.require_role(Role::Operator, &draft.cluster)?;
        if self.dry_run {
            return Ok(Json(self.preview(draft).await?).into_response());
        }

        // `kept` is the service's current deployment, if the operation leaves it as it is.
        let (draft, deployment) = match draft.kept.clone() {
            Some(kept) => (draft, kept),
            None => self.store_deployment(draft).await?,
        };

        self.app.generate_password(&draft).await?;

        // A ticket is a random name for the operation.
        let ticket = u128::from_le_bytes(secret::generate().map_err(internal_error)?) as u64;
        let mut begin = Box::new(Begin::new(draft, deployment, ticket.into()));
        begin.key = self.key;
        let Answer::Job(id) = self
            .app
            .ask_driver(|reply| DriverMessage::Service(services::ServiceCommand::Begin(begin), reply))
            .await?
        else {
            return Err(internal_error("the operation has no number"));
        };

        let operation = self.app.operation_view(&self.account, id).await?;
        Ok((StatusCode::ACCEPTED, Json(operation)).into_response())
    }

    /// Returns the existing operation if the request repeats an idempotency key, and `None` if the request is new.
    ///
    /// This must precede drafting, because a repeated request may no longer be valid for the service that it has
    /// already changed.
    async fn replay(&self) -> Result<Option<Response>, Problem> {
        let Some((key, hash)) = self.key.clone() else {
            return Ok(None);
        };
        let author = self.account.name.clone();
        let Some((id, stored_hash)) = self
            .app
            .read(move |store| store.job_by_request_key(&author, &key))
            .await?
        else {
            return Ok(None);
        };

        if stored_hash != hash {
            let detail = format!("the key belongs to job {id}, which is another one: use a new key");
            return Err(Problem::new(409, "conflict", detail).at("Idempotency-Key"));
        }

        let mut operation = self.app.operation_view(&self.account, id).await?;
        operation.replayed = true;
        Ok(Some((StatusCode::ACCEPTED, Json(operation)).into_response()))
    }

    /// Validates the request and builds the draft of the new or changed service.
    async fn build_draft(
        &self,
        kind: Kind,
        name: Option<ServicePath>,
        fields: OperationBody,
    ) -> Result<Draft, Problem> {
        let Self { app, account, .. } = self;
        let missing = |field| Problem::new(400, "not valid", format!("`{field}` is missing")).at(field);
        let mut rows = VisibleRows::read(app, account).await?;

        let mut request = Request::default();
        request.author.clone_from(&account.name);
        request.at = wall_time();
        request.package = fields.package;
        request.env_file = fields.env_file;
        request.secrets = fields.secrets;
        request.settings = fields.settings;
        request.uses = fields.uses;
        request.placement.on = fields.on;
        request.placement.roles = fields.roles;
        request.placement.without = fields.without;
        request.host = fields.host.or(fields.new);
        request.old = fields.old;

        let manner = &mut request.manner;
        manner.force = fields.force;
        manner.accept_loss = fields.accept_loss;
        manner.old_data = fields.old_data;
        manner.skip_absent = fields.skip_absent;
        manner.ready = fields.ready.unwrap_or(manner.ready);
        manner.soak = fields.soak.unwrap_or(manner.soak);
        manner.timeout = fields.timeout.unwrap_or(manner.timeout);

        if let Some(stack) = &fields.stack {
            request.stack = Some(app.require_stack(stack).await?);
        }
        if let Some(package) = &request.package {
            app.check_artifact(account, package, "package").await?;
        }

        let Some(name) = name else {
            rows.hosts
                .retain(|host| fields.cluster.as_ref().is_none_or(|cluster| host.cluster == *cluster));
            let name = fields.name.ok_or_else(|| missing("name"))?;
            return Draft::add(&name, &request, &rows.hosts, &rows.services).map_err(refusal_to_problem);
        };

        let service = rows.find_service(&name)?;
        account.require_role(Role::Operator, &service.cluster)?;
        if kind == Kind::Revert {
            let number = fields.version.ok_or_else(|| missing("version"))?;
            request.earlier = Some(app.settings_version(service, number).await?.recipe);
        }

        Draft::change(kind, service, &request, &rows.hosts, &rows.services).map_err(refusal_to_problem)
    }

    /// Renders the stack's templates into the configuration files of all members.
    async fn render(&self, draft: Draft) -> Result<(Draft, Bundle), Problem> {
        let (_, templates) = self
            .app
            .open_stack(&draft.version.recipe.stack.artifact, "stack")
            .await?;
        let render = move || Ok(templates.render(&draft).map(|bundle| (draft, bundle)));
        let rendered = run_blocking(render).await.map_err(|error| disk_problem(&error))?;
        rendered.map_err(|detail| Problem::new(400, "not valid", format_args!("{detail:#}")).at("stack"))
    }

    /// Renders the configuration files, and stores everything that the hosts will fetch as artifacts.
    async fn store_deployment(&self, draft: Draft) -> Result<(Draft, Deployment), Problem> {
        let (draft, bundle) = self.render(draft).await?;

        let stack = &draft.version.recipe.stack.artifact;
        if let Some(archive) = builtin::archive(stack) {
            self.app
                .store_generated_artifact(stack.clone(), archive.to_vec())
                .await?;
        }

        let content = serde_json::to_vec(&bundle).map_err(internal_error)?;
        let config = digest(&content);
        self.app.store_generated_artifact(config.clone(), content).await?;

        let members = bundle.members.iter();
        let fingerprints = members.map(|member| {
            (
                member_key(&member.host, &member.role),
                member.release.fingerprint.to_string(),
            )
        });
        let deployment = draft.deployment(config, fingerprints.collect());
        Ok((draft, deployment))
    }

    /// Compares the draft with the service's current deployment, without storing anything.
    async fn preview(&self, draft: Draft) -> Result<OperationPreview, Problem> {
        // A real operation has its secrets checked by the fleet. Those that only stop members need none.
        if !matches!(draft.kind, Kind::Stop | Kind::Remove) {
            let secrets = self.app.read(Store::secrets).await?;
            let mut references = draft.version.recipe.secrets.clone();
            references.retain(|_, name| Some(&*name) != new_password_name(&draft));
            if let Some(detail) = obstacle_in_cluster(&references, &draft.cluster, &secrets) {
                return Err(Problem::new(409, "conflict", detail).at("secrets"));
            }
        }

        // `based_on` is the service before the operation, unless it is being added.
        let path = draft
            .based_on
            .as_ref()
            .map(|service| self.app.artifacts.path(&service.deployment.config));
        let read = move || {
            path.map_or(Ok(Bundle::default()), |file| {
                Ok(serde_json::from_slice(&std::fs::read(file)?)?)
            })
        };
        let old = run_blocking(read).await.map_err(|error| disk_problem(&error))?;
        let (draft, new) = if draft.kept.is_some() {
            (draft, old.clone())
        } else {
            self.render(draft).await?
        };

        let fingerprints = draft.based_on.as_ref().map(|service| &service.deployment.fingerprints);
        let members = new.members.iter().map(|member| {
            let before =
                fingerprints.and_then(|fingerprints| fingerprints.get(&member_key(&member.host, &member.role)));
            let changed = before.is_none_or(|before| before != member.release.fingerprint.as_str());
            // After a promotion, `release.role` is the member's role, while `role` still names its folder.
            let role = member.release.role.as_ref().unwrap_or(&member.role).clone();
            PlannedMember { host: member.host.clone(), role, changed }
        });
        let members = members.collect();

        let diffs = run_blocking(move || Ok(diff_bundles(&old, &new)))
            .await
            .map_err(|error| disk_problem(&error))?;
        Ok(OperationPreview {
            settings_version: draft.version.number,
            changes: draft.changes(),
            members,
            diffs,
            on: draft.named_hosts(),
            kept_down: draft.kept_down_hosts(),
        })
    }
}
