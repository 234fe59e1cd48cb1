//! Retries a job. If a schedule has started the job, its retry counts as a run of that schedule.

use std::sync::Arc;

use hearsay_control::engine::Answer;
use hearsay_control::model::account::Role;
use hearsay_control::model::job::JobId;
use hearsay_web::Problem;

use crate::driver::DriverMessage;
use crate::schedules::Schedule;
use crate::service::App;
use crate::service::access::Account;

impl App {
    /// Retries a job. The retry of a schedule's job counts as a run, so it is refused while another run has not ended.
    pub(crate) async fn retry_job(self: &Arc<Self>, account: Account, job: JobId) -> Result<Answer, Problem> {
        // A host may have moved to a cluster in which the account has no rights.
        for cluster in self.read(move |store| store.present_clusters_of_job(job)).await? {
            account.require_role(Role::Operator, &cluster)?;
        }

        let app = Arc::clone(self);
        let retry = async move {
            let schedule = app.read(move |store| store.schedule_of_job(job)).await?;
            if let Some(schedule) = &schedule {
                app.refuse_overlapping_retry(schedule, job).await?;
            }

            app.ask_driver(|reply| DriverMessage::Retry(account.name, job, schedule.map(Box::new), reply))
                .await
        };
        Arc::clone(self).change_schedules(retry).await
    }

    async fn refuse_overlapping_retry(self: &Arc<Self>, schedule: &Schedule, job: JobId) -> Result<(), Problem> {
        // If the open run is this job itself or its retry, leave the refusal to the engine, which has a more precise
        // message.
        let latest = self.read(move |store| store.latest_attempt(job)).await?;
        let open = self.open_runs(schedule).await?;
        match open.first() {
            Some(first) if !open.contains(&latest) => {
                let detail = format!("job {first} of the same schedule has not ended: wait, or cancel it");
                Err(Problem::new(409, "conflict", detail))
            }
            _ => Ok(()),
        }
    }
}
