//! The API routes that read services, their settings and their operations, and the metrics about their health.

use std::sync::{Arc, PoisonError};

use axum::extract::State;
use axum::{Extension, Json};
use hearsay_control::model::digest::Digest;
use hearsay_control::model::host::Host;
use hearsay_control::model::secret::SecretReferences;
use hearsay_control::model::time::Time;
#[cfg(test)]
use hearsay_control::schema::ServiceSettings;
use hearsay_control::services::stack::Settings;
use hearsay_control::services::{self, Member, Report, Service, UnknownPromotion, Version, Wanted};
use hearsay_web::{Parameters, Problem, Segment};
use serde::{Deserialize, Serialize};

use super::{ServicePath, VisibleRows};
use crate::api::AppState;
use crate::api::metrics::Metrics;
use crate::service::access::Account;
use crate::service::jobs::parse_job_id;
use crate::service::services::OperationView;
use crate::service::{App, list_limit};
use crate::stacks::render::find_hazards;
use crate::store::Store;
use crate::store::readers::ReadKind;

/// The status of a service.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Service"))]
pub(crate) struct ServiceStatus {
    name: String,
    cluster: String,
    stack: String,
    stack_version: String,
    /// True if this version of the stack has run only against stand-ins for the real software.
    untested: bool,
    wanted: Wanted,
    settings_version: u32,
    /// True if a restart would change the files of a member.
    stale: bool,
    /// The ways in which the service may lose or expose data, each with its remedy.
    #[serde(rename = "unsafe")]
    hazards: Vec<String>,
    /// True if the server has generated the service's password.
    has_password: bool,
    /// False until all members have been healthy once.
    established: bool,
    /// The names of the services that this service depends on.
    uses: Vec<String>,
    members: Vec<MemberView>,
    /// The latest operation.
    operation: Option<OperationView>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
struct MemberView {
    host: String,
    role: String,
    id: u32,
    address: String,
    state: services::State,
    detail: String,
    settings_version: Option<u32>,
    stale: bool,
    /// True if the `grow` operation that adds the member has not succeeded.
    joining: bool,
    /// True from `stop --on` until `start --on`.
    kept_down: bool,
    /// The path of the member's data, relative to the agent's folder.
    storage: String,
    /// The number that templates add to the member's ports.
    offset: u32,
}

/// One numbered version of a service's settings.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "ServiceVersion"))]
pub(crate) struct SettingsView {
    version: u32,
    stack: String,
    stack_version: String,
    package: Option<Digest>,
    env_file: Option<String>,
    /// The name of the secret that each of these variables gets.
    secrets: SecretReferences,
    #[cfg_attr(test, schemars(with = "ServiceSettings"))]
    settings: Settings,
    #[cfg_attr(test, schemars(with = "ServiceSettings"))]
    defaults: Settings,
    author: String,
    created_at: Time,
}

/// The query parameter that selects a settings version. The default is the current version.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct SettingsVersionQuery {
    /// Default: the current one.
    version: Option<u32>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct HistoryQuery {
    /// Number of the last operation of the page before.
    after: Option<u64>,
    /// Longest list: 100 by default, and 1000 at most.
    limit: Option<u64>,
}

impl From<&Version> for SettingsView {
    fn from(Version { number, recipe, author, created_at, .. }: &Version) -> Self {
        Self {
            version: *number,
            stack: recipe.stack.manifest.name.clone(),
            stack_version: recipe.stack.manifest.version.clone(),
            package: recipe.package.clone(),
            env_file: recipe.env_file.clone(),
            secrets: recipe.secrets.clone(),
            settings: recipe.settings(),
            defaults: recipe.stack.manifest.settings.clone(),
            author: author.clone(),
            created_at: *created_at,
        }
    }
}

impl VisibleRows {
    fn host_of(&self, service: &Service, member: &Member) -> Option<&Host> {
        let mut hosts = self.hosts.iter();
        hosts.find(|row| row.name == member.host && row.cluster == service.cluster)
    }

    fn member_report(&self, app: &App, service: &Service, member: &Member) -> Report {
        let is_connected = app
            .shared
            .connected
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .contains(&member.host);
        Report::of(
            self.host_of(service, member),
            is_connected,
            &service.name,
            member.folder(),
        )
    }

    /// Builds the view of a member from its host's latest report.
    fn member_view(&self, app: &App, service: &Service, member: &Member) -> MemberView {
        let Member { host, role, id, address, joining, kept_down, .. } = member.clone();
        let report = self.member_report(app, service, member);
        // A restart would not help a member that is kept down, which gets its current files when it starts.
        let stale = self.host_of(service, member).is_some() && !kept_down && service.differs(member, &report);

        // A member that a settings version has left unchanged counts as having that version too.
        let settings_version = match report.settings_version {
            Some(_) if !stale => Some(service.version().number),
            reported => reported,
        };

        let Report { state, detail, .. } = report;
        let offset = service.offset(member);
        let storage = format!("services/{}/{}/storage", service.name, member.folder());
        MemberView {
            host,
            role,
            id,
            address,
            state,
            detail,
            settings_version,
            stale,
            joining,
            kept_down,
            storage,
            offset,
        }
    }

    async fn service_status(&self, app: &Arc<App>, service: &Service) -> Result<ServiceStatus, Problem> {
        let id = service.operation;
        let manifest = &service.version().recipe.stack.manifest;
        let operation = app.read(move |store| store.operation(id)).await?;

        let mut members: Vec<MemberView> = service
            .members
            .iter()
            .map(|member| self.member_view(app, service, member))
            .collect();
        // An operation changes members until it is settled.
        let is_changing = operation.as_ref().is_some_and(|operation| !operation.is_settled());
        let unknown_promotion =
            UnknownPromotion::find(service, |member| self.member_report(app, service, member)).filter(|_| !is_changing);
        let mut hazards = find_hazards(service, &self.services);
        hazards.extend(unknown_promotion.as_ref().map(UnknownPromotion::describe));

        // In either case a restart is no remedy.
        if is_changing || unknown_promotion.is_some() {
            members.iter_mut().for_each(|member| member.stale = false);
        }

        // A service is behind if a service that it uses has changed since its own files were rendered.
        let is_behind = service.wanted == Wanted::Running && self.services.iter().any(|used| service.is_behind(used));
        Ok(ServiceStatus {
            name: service.name.clone(),
            cluster: service.cluster.clone(),
            stack: manifest.name.clone(),
            stack_version: manifest.version.clone(),
            untested: manifest.untested,
            wanted: service.wanted,
            settings_version: service.version().number,
            stale: is_behind || members.iter().any(|member| member.stale),
            hazards,
            has_password: service
                .version()
                .recipe
                .generated_password(&service.cluster, &service.name)
                .is_some(),
            established: service.established,
            uses: service.uses.values().cloned().collect(),
            members,
            operation: operation.map(OperationView::from),
        })
    }
}

/// `GET /api/services`
pub(super) async fn list(
    State(app): AppState,
    Extension(account): Extension<Account>,
) -> Result<Json<Vec<ServiceStatus>>, Problem> {
    let rows = VisibleRows::read(&app, &account).await?;
    let mut statuses = Vec::new();
    for service in &rows.services {
        statuses.push(rows.service_status(&app, service).await?);
    }
    Ok(Json(statuses))
}

/// `GET /api/services/{cluster}/{name}`
pub(super) async fn show(
    State(app): AppState,
    Extension(account): Extension<Account>,
    name: ServicePath,
) -> Result<Json<ServiceStatus>, Problem> {
    let rows = VisibleRows::read(&app, &account).await?;
    rows.service_status(&app, rows.find_service(&name)?).await.map(Json)
}

/// `GET /api/services/{cluster}/{name}/settings`
pub(super) async fn settings(
    State(app): AppState,
    Extension(account): Extension<Account>,
    name: ServicePath,
    Parameters(SettingsVersionQuery { version }): Parameters<SettingsVersionQuery>,
) -> Result<Json<SettingsView>, Problem> {
    let rows = VisibleRows::read(&app, &account).await?;
    let service = rows.find_service(&name)?;
    let number = version.unwrap_or(service.version().number);
    let version = app.settings_version(service, number).await?;
    Ok(Json(SettingsView::from(&version)))
}

/// `GET /api/services/{cluster}/{name}/history`
pub(super) async fn history(
    State(app): AppState,
    Extension(account): Extension<Account>,
    name: ServicePath,
    Parameters(page): Parameters<HistoryQuery>,
) -> Result<Json<Vec<OperationView>>, Problem> {
    let service = VisibleRows::read(&app, &account).await?.find_service(&name)?.clone();
    let read = move |store: &Store| store.operations(&service, page.after, list_limit(page.limit));
    // Reads of lists may scan many rows, so they have their own share of the database's connections.
    let operations = app.read_in(ReadKind::List, read).await?;
    Ok(Json(operations.into_iter().map(OperationView::from).collect()))
}

/// `GET /api/service-operations/{id}`
pub(super) async fn show_operation(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(id): Segment,
) -> Result<Json<OperationView>, Problem> {
    app.operation_view(&account, parse_job_id(&id)?).await.map(Json)
}

/// Adds a Prometheus gauge with the health of each member that should be running.
pub(in crate::api) async fn add_metrics(
    app: &Arc<App>,
    account: &Account,
    metrics: &mut Metrics,
) -> Result<(), Problem> {
    let rows = VisibleRows::read(app, account).await?;
    let running = rows.services.iter().filter(|service| service.wanted == Wanted::Running);

    let health = running
        .flat_map(|service| service.members.iter().map(move |member| (service, member)))
        .filter(|(_, member)| !member.kept_down)
        .map(|(service, member)| {
            let MemberView { host, role, state, .. } = rows.member_view(app, service, member);
            let Service { cluster, name, .. } = service;
            let labels = [
                ("cluster", cluster.clone()),
                ("service", name.clone()),
                ("role", role),
                ("host", host),
            ];
            (labels, usize::from(state == services::State::Healthy))
        });

    metrics.add_gauges(
        "service_member_healthy",
        "1 if the host is connected and reports the member healthy",
        health,
    );
    Ok(())
}
