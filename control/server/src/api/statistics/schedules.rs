//! The Prometheus metrics of schedules, which are saved jobs, patches or syncs that run on request or at set times.

use hearsay_control::model::time::Time;
use hearsay_control::schedules::Run;
use hearsay_web::Problem;

use super::unix_seconds;
use crate::api::metrics::Metrics;
use crate::clock::wall_time;
use crate::schedules::Schedule;
use crate::service::App;
use crate::store::readers::ReadKind;
use crate::store::statistics::{EndedRun, RunFilter};
use crate::store::{self, Store};

/// The facts about one schedule from which its gauges are computed.
struct ScheduleFigures {
    schedule: Schedule,
    next_due: Option<Time>,
    last_ended: Option<EndedRun>,
    last_success: Option<Time>,
}

impl ScheduleFigures {
    fn read(store: &Store, schedule: Schedule) -> store::Result<Self> {
        let calendar = schedule.calendar().ok().flatten();
        let next_due = calendar.and_then(|calendar| schedule.progress.upcoming(wall_time(), &calendar).next());

        // A run that found nothing to do has neither a job nor an event, and counts as successful.
        let last_ended = match schedule.progress.last_run() {
            Some(Run { at, job: None }) => Some(EndedRun { started_at: at, ended_at: at, is_successful: true }),
            _ => store.last_ended_run(&schedule.id, RunFilter::Any)?,
        };
        let last_successful = match last_ended {
            Some(run) if !run.is_successful => store.last_ended_run(&schedule.id, RunFilter::Successful)?,
            run => run,
        };

        Ok(Self {
            schedule,
            next_due,
            last_ended,
            last_success: last_successful.map(|run| run.ended_at),
        })
    }
}

/// Adds the gauges of all schedules. The caller must have checked that the account may view all clusters.
pub(super) async fn add_metrics(app: &App, metrics: &mut Metrics) -> Result<(), Problem> {
    let read = |store: &Store| {
        let schedules = store.schedules()?.into_iter();
        schedules
            .map(|schedule| ScheduleFigures::read(store, schedule))
            .collect()
    };
    let all: Vec<ScheduleFigures> = app.read_in(ReadKind::List, read).await?;

    let mut add = |name: &str, about: &str, value: fn(&ScheduleFigures) -> Option<usize>| {
        let values = all
            .iter()
            .filter_map(|figures| Some(([("schedule", figures.schedule.name.clone())], value(figures)?)));
        metrics.add_gauges(name, about, values);
    };

    add("schedule_paused", "1 if the schedule is paused", |figures| {
        Some(figures.schedule.paused.into())
    });
    add(
        "schedule_next_run_timestamp_seconds",
        "When the schedule is due next",
        |figures| figures.next_due.map(unix_seconds),
    );
    add(
        "schedule_last_run_timestamp_seconds",
        "When the last finished run ended",
        |figures| figures.last_ended.map(|run| unix_seconds(run.ended_at)),
    );
    add(
        "schedule_last_run_successful",
        "1 if the last finished run succeeded",
        |figures| figures.last_ended.map(|run| run.is_successful.into()),
    );
    add(
        "schedule_last_run_duration_seconds",
        "How long the last finished run took",
        |figures| {
            let run = figures.last_ended?;
            Some(run.ended_at.since(run.started_at).as_secs() as usize)
        },
    );
    // A missing series would silence an alert on the age of the last success, just when it is needed.
    add(
        "schedule_last_success_timestamp_seconds",
        "When the last successful run of the last 90 days ended, or 0",
        |figures| Some(figures.last_success.map_or(0, unix_seconds)),
    );
    add(
        "schedule_last_skip_timestamp_seconds",
        "When a due time was last skipped",
        |figures| figures.schedule.progress.last_skip().map(|skip| unix_seconds(skip.at)),
    );
    Ok(())
}
