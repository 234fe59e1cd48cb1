//! Submits the work of a schedule through the same code as an ordinary API request.

use std::sync::Arc;

use hearsay_control::engine::Answer;
use hearsay_control::model::job::JobId;
use hearsay_web::Problem;

use crate::schedules::{ScheduledWork, SyncOptions};
use crate::service::App;
use crate::service::access::Account;
use crate::service::sync::SyncRequest;

impl ScheduledWork {
    /// Submits the work as a request of `account`, and returns its job, if one was started. Without an idempotency key,
    /// this is a dry run. A plain job waits for the jobs in `follows`.
    pub(crate) async fn submit(
        self,
        app: &Arc<App>,
        account: Account,
        key: Option<&str>,
        follows: Vec<JobId>,
    ) -> Result<Option<JobId>, Problem> {
        let dry_run = key.is_none();
        match self {
            Self::Job(spec) => {
                let (answer, _) = app.submit_job(account, spec, key, follows, dry_run).await?;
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
                let request = SyncRequest {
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
