//! Reads the operations and settings of services, and generates their passwords.

use std::sync::Arc;

use hearsay_control::model::account::Role;
use hearsay_control::model::job::JobId;
use hearsay_control::model::time::Time;
use hearsay_control::model::update;
use hearsay_control::services::draft::Draft;
use hearsay_control::services::{Changes, Debt, Kind, Manner, Operation, Service, Version};
use hearsay_web::Problem;
use serde::Serialize;

use super::access::Account;
use super::{App, internal_error};
use crate::clock::wall_time;
use crate::driver::DriverMessage;
use crate::driver::secrets::SecretRequest;
use crate::secret;
use crate::store::secrets::{SecretChange, SecretRow};

/// An operation on a service.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "ServiceOperation"))]
pub(crate) struct OperationView {
    id: JobId,
    cluster: String,
    service: String,
    /// The kind of the operation. This list may grow, so accept unknown values.
    kind: Kind,
    /// The state. An operation is never `INCOMPLETE` or `ROLLBACK_INCOMPLETE`.
    state: update::State,
    reason: Option<String>,
    author: String,
    settings_version: u32,
    /// The old and the new value by name.
    #[cfg_attr(test, schemars(with = "hearsay_control::schema::ChangeTable"))]
    changes: Changes,
    /// The operation's time limits and options.
    #[serde(flatten)]
    manner: Manner,
    /// The hosts that were left out because they were absent or removed.
    skipped: Vec<String>,
    /// The hosts to which a `start`, `stop` or `restart` was limited.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    on: Vec<String>,
    /// The hosts that were left out because their members are kept down.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    kept_down: Vec<String>,
    /// Remarks for its user, such as the writes that a promotion may have lost.
    notes: Vec<String>,
    /// The members that must be restored if the operation fails, and have not been.
    unrestored: Vec<Debt>,
    /// True if the rollback cannot be expected to end soon.
    deferred: bool,
    /// The operation's own job, followed by its latest rollback jobs.
    jobs: Vec<JobId>,
    created_at: Time,
    ended_at: Option<Time>,
    /// True if the request repeated an idempotency key, and so returned an existing operation.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) replayed: bool,
}

impl From<Operation> for OperationView {
    fn from(row: Operation) -> Self {
        let Operation {
            id,
            cluster,
            service,
            kind,
            state,
            reason,
            author,
            manner,
            skipped,
            deferred,
            ..
        } = row;
        Self {
            id,
            cluster,
            service,
            kind,
            state,
            reason,
            author,
            // The target is what the members should have after the operation.
            settings_version: row.target.version.number,
            changes: row.changes,
            manner,
            skipped,
            on: row.on,
            kept_down: row.kept_down,
            notes: row.notes,
            unrestored: if state == update::State::Running {
                Vec::new()
            } else {
                row.debts
            },
            deferred,
            jobs: [id].into_iter().chain(row.rollbacks).collect(),
            created_at: row.created_at,
            ended_at: row.ended_at,
            replayed: false,
        }
    }
}

impl App {
    /// Generates the password that a draft needs. A secret that a removed service has left is used again, since the
    /// clients of its data know that one.
    pub(crate) async fn generate_password(self: &Arc<Self>, draft: &Draft) -> Result<(), Problem> {
        let Some(name) = new_password_name(draft).cloned() else {
            return Ok(());
        };
        let wanted = name.clone();
        if self.read(move |store| store.secret(&wanted)).await?.is_some() {
            return Ok(());
        }

        // Hexadecimal digits need no quoting in a URL, a shell or a configuration file.
        let value = format!(
            "{:032x}",
            u128::from_le_bytes(secret::generate().map_err(internal_error)?)
        );
        let row = SecretRow {
            name,
            clusters: [draft.cluster.clone()].into(),
            updated_at: wall_time(),
            updated_by: draft.author.clone(),
            is_readable: true,
        };
        let request = SecretRequest {
            who: draft.author.clone(),
            change: SecretChange::Put { row, value },
            checked_clusters: None,
        };
        self.ask_driver(|reply| DriverMessage::Secret(request, reply))
            .await
            .map(drop)
    }

    /// Returns an operation. An operation in a cluster that the account may not see is reported as not found.
    pub(crate) async fn operation_view(
        self: &Arc<Self>,
        account: &Account,
        id: JobId,
    ) -> Result<OperationView, Problem> {
        let row = self.read(move |store| store.operation(id)).await?;
        let row = row.filter(|row| account.require_role(Role::Viewer, &row.cluster).is_ok());
        let detail = format!("job {id} is no operation of a service: `hearsay service history NAME` lists them");
        row.map(OperationView::from)
            .ok_or_else(|| Problem::new(404, "not found", detail))
    }

    /// Returns a settings version of a service.
    pub(crate) async fn settings_version(self: &Arc<Self>, service: &Service, number: u32) -> Result<Version, Problem> {
        let cluster = service.cluster.clone();
        let name = service.name.clone();
        let detail = format!(
            "{name} has the settings versions 1 to {}, and no {number}",
            service.last_version
        );
        let versions = self.read(move |store| store.settings_versions(&cluster, &name)).await?;
        let found = versions.into_iter().find(|version| version.number == number);
        found.ok_or_else(|| Problem::new(404, "not found", detail).at("version"))
    }
}

/// Returns the name of the secret with the generated password, if the draft is the first to refer to it.
///
/// A secret that goes missing later is not generated again, because that would lock the service's clients out.
pub(crate) fn new_password_name(draft: &Draft) -> Option<&String> {
    let Draft { cluster, name, .. } = draft;
    let former = draft.based_on.as_ref().filter(|service| service.established);
    let had_one = former.is_some_and(|service| service.version().recipe.generated_password(cluster, name).is_some());
    let (_, secret) = draft
        .version
        .recipe
        .generated_password(cluster, name)
        .filter(|_| !had_one)?;
    Some(secret)
}
