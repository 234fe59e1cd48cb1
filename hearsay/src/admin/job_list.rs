//! `hearsay job ls`: lists the jobs of the control server, the newest first.

use super::pages;
use super::view::Job;
use crate::client::{Client, encode, parse};
use crate::error::Error;
use crate::output;

#[derive(Debug, clap::Args)]
pub(crate) struct JobListArguments {
    /// State of the job: pending, running, successful, failed or canceled.
    #[arg(long, value_parser = parse_state)]
    state: Option<&'static str>,
    /// Host that has a task of the job. The list then has that host's own result.
    #[arg(long)]
    host: Option<String>,
    /// Words in the name of the job, or in the paths and packages that it writes, in any letter case.
    #[arg(long, value_name = "WORDS")]
    search: Option<String>,
    /// Schedule that has started the job.
    #[arg(long, value_name = "NAME")]
    schedule: Option<String>,
    /// Most jobs. 0: all.
    #[arg(long, default_value_t = pages::DEFAULT_LIMIT, value_name = "NUMBER")]
    limit: usize,
}

/// Parses the value of `--state`, in any letter case and with either spelling of "cancelled", into the API's name.
fn parse_state(text: &str) -> Result<&'static str, &'static str> {
    let name = text.to_ascii_uppercase().replace("CANCELLED", "CANCELED");
    let state = ["PENDING", "RUNNING", "SUCCESSFUL", "FAILED", "CANCELED"]
        .into_iter()
        .find(|&state| state == name);
    state.ok_or("write pending, running, successful, failed or canceled")
}

impl JobListArguments {
    pub(super) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let filters = [
            ("state", self.state),
            ("host", self.host.as_deref()),
            ("search", self.search.as_deref()),
            ("schedule", self.schedule.as_deref()),
        ];
        let parameter = |(name, value): (&str, Option<&str>)| Some(format!("{name}={}&", encode(value?)));
        let query = String::from_iter(filters.into_iter().filter_map(parameter));

        // This query parameter asks for the next page: the jobs below a given number.
        let cursor_name = "after";
        let (jobs, has_more) =
            pages::fetch_newest(client, &format!("/api/jobs?{query}"), cursor_name, self.limit).await?;

        if json {
            jobs.iter().try_for_each(output::print)?;
        } else {
            let state = self
                .host
                .map_or_else(|| "STATE".to_owned(), |host| format!("STATE (ON {host})"));
            let head = ["JOB", &state, "BY", "SUBMITTED (UTC)", "TOOK", "NAME"].map(str::to_owned);
            let rows = jobs.iter().map(|job| parse(job.get()).map(job_row));
            let rows = std::iter::once(Ok(head)).chain(rows).collect::<Result<Vec<_>, _>>()?;
            output::print(output::table(&rows))?;
        }

        if has_more {
            output::warn(format_args!(
                "these are the newest {} jobs: --limit 0 lists all",
                jobs.len()
            ));
        }
        Ok(())
    }
}

fn job_row(job: Job) -> [String; 6] {
    let host_state = job.host_state.map_or_default(|state| format!(" ({})", state.name()));
    let submitted = job.created_at.to_string().replace(" UTC", "");
    let took = job.duration_text().unwrap_or_else(|| "-".to_owned());
    [
        job.id.to_string(),
        job.state.name().to_owned() + &host_state,
        job.started_by.unwrap_or(job.author),
        submitted,
        took,
        output::escape(&job.name),
    ]
}
