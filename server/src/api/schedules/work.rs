//! Submits the work of a schedule through the same code as an ordinary API request. The *work* is a job, a patch (an
//! upgrade of installed packages), or a sync (which installs the latest version of some software on hosts that lag).

use std::collections::BTreeSet;
use std::sync::Arc;

use control::engine::Answer;
use control::model::job::JobId;
use control::model::update::NewUpdate;
use gossip_node::http::Problem;

use crate::api::access::Account;
use crate::api::components::choose_visible_hosts;
use crate::api::{App, sync};
use crate::schedules::{ScheduledWork, SyncOptions};
use crate::store::Store;
use crate::store::readers::ReadKind;

impl ScheduledWork {
    /// Returns the clusters of the hosts that this work would select if `account` submitted it now.
    pub(crate) async fn clusters(&self, app: &Arc<App>, account: &Account) -> Result<BTreeSet<String>, Problem> {
        let mut choices = match self {
            Self::Job(spec) => spec.job.stage.iter().map(|stage| stage.on.clone()).collect(),
            Self::Patch(patch) => vec![NewUpdate::from((**patch).clone()).on],
            Self::Sync(sync) => vec![sync.on.clone()],
        };
        app.restrict_to_operable(account, choices.iter_mut().collect()).await?;

        // Each `ReadKind` has its own share of the database's connections.
        let hosts = app.read_in(ReadKind::List, Store::hosts).await?;
        let mut chosen = BTreeSet::new();
        for on in &choices {
            let invalid = |problem: Problem| Problem::new(400, "not valid", problem.detail).at("on");
            chosen.extend(choose_visible_hosts(account, &hosts, Some(on)).map_err(invalid)?);
        }

        Ok(hosts
            .into_iter()
            .filter(|host| chosen.contains(&host.name))
            .map(|host| host.cluster)
            .collect())
    }

    /// Submits the work as a request of `account`, and returns its job, if one was started. Without an idempotency key,
    /// this is a dry run.
    pub(crate) async fn submit(
        self,
        app: &Arc<App>,
        account: Account,
        key: Option<&str>,
    ) -> Result<Option<JobId>, Problem> {
        let dry_run = key.is_none();
        match self {
            Self::Job(spec) => {
                let (answer, _) = app.submit_job(account, spec, key, dry_run).await?;
                Ok(if let Answer::Job(id) = answer { Some(id) } else { None })
            }
            Self::Patch(patch) => Ok(app.start_update(account, (*patch).into(), key, dry_run).await?.id()),
            Self::Sync(SyncOptions {
                component,
                on,
                canary,
                parallel,
                skip_absent,
                skip_newer,
                ignore_services,
            }) => {
                let request = sync::SyncRequest {
                    on,
                    canary,
                    parallel,
                    skip_absent,
                    skip_newer,
                    ignore_services,
                };
                let synced = app.sync_component(account, component, request, key, dry_run).await?;
                Ok(synced.update.and_then(|started| started.id()))
            }
        }
    }
}
