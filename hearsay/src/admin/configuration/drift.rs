//! Implements `hearsay drift`, which lists the managed things that have changed, and the hosts that are behind.

use std::collections::BTreeSet;
use std::path::Path;

use hearsay_control::model::configuration::Drift;
use hearsay_control::model::job::JobId;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::admin::follow::collect::read_outcomes;
use crate::admin::follow::stream::StreamFilter;
use crate::admin::target::expand_host_files;
use crate::admin::update::notes::group_by_line;
use crate::client::{Client, encode, parse};
use crate::error::Error;
use crate::output::{self, escape};

#[derive(Debug, clap::Args)]
pub(crate) struct DriftArguments {
    /// Only these hosts, as for `hearsay exec`: all, web-*, label=value, @FILE, !NAME.
    #[arg(long, value_name = "HOSTS")]
    on: Option<String>,
}

#[derive(Deserialize)]
struct StartedSearch {
    job: Option<JobId>,
}

#[derive(Serialize, Deserialize)]
struct DriftReport {
    drifted: Vec<DriftedThing>,
    behind: Vec<LaggingHost>,
    problems: Vec<String>,
}

#[derive(Serialize, Deserialize)]
struct DriftedThing {
    host: String,
    configuration: String,
    #[serde(flatten)]
    drift: Drift,
}

#[derive(Serialize, Deserialize)]
struct LaggingHost {
    host: String,
    configuration: String,
    version: String,
    reason: String,
}

impl DriftArguments {
    pub(in crate::admin) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let on = self.on.map(|on| expand_host_files(&on, Path::new(""))).transpose()?;
        let failures = search(client, on.as_deref()).await?;

        let query = on.map_or_default(|on| format!("?on={}", encode(&on)));
        let mut report: DriftReport = client.get_json(&format!("/api/drift{query}")).await?;
        report.problems.extend(failures);

        let printed = if json {
            output::print(json!(report))
        } else {
            report.print()
        };
        report.problems.iter().for_each(|problem| output::warn(escape(problem)));
        if !report.drifted.is_empty() || !report.behind.is_empty() {
            Err(Error::Differs)
        } else if report.problems.is_empty() {
            printed
        } else {
            Err(Error::Reported)
        }
    }
}

/// Lets the hosts that the account may operate search now. Returns a line for each that has failed.
async fn search(client: &Client, on: Option<&str>) -> Result<Vec<String>, Error> {
    let response = client
        .send("POST", "/api/drift/check", &json!({ "on": on }).to_string())
        .await?;
    let Some(job) = parse::<StartedSearch>(&response)?.job else {
        return Ok(Vec::new());
    };

    let stages = read_outcomes(client, job, &StreamFilter { follow: true, ..StreamFilter::default() }).await?;
    let tasks = stages
        .iter()
        .flat_map(|(_, outcomes)| outcomes)
        .map(|outcome| &outcome.task);
    Ok(tasks
        .filter_map(|task| Some(format!("{} could not search: {}", task.host, task.failure_text()?)))
        .collect())
}

impl DriftReport {
    fn print(&self) -> Result<(), Error> {
        if !self.drifted.is_empty() {
            let head = ["HOST", "CONFIGURATION", "THING", "CHANGE", "SINCE (UTC)"].map(String::from);
            let cells = |DriftedThing { host, configuration, drift }: &DriftedThing| {
                let since = drift.since.to_string().replace(" UTC", "");
                [
                    host.clone(),
                    configuration.clone(),
                    escape(&drift.thing),
                    escape(&drift.change),
                    since,
                ]
            };
            let rows = Vec::from_iter(std::iter::once(head).chain(self.drifted.iter().map(cells)));
            output::print(output::table(&rows))?;
        }

        let lines = self
            .behind
            .iter()
            .map(|LaggingHost { host, configuration, version, reason }| {
                (&**host, format!("behind {configuration} {version}: {reason}"))
            });
        group_by_line(lines).iter().try_for_each(output::print)?;

        let drifted = BTreeSet::from_iter(self.drifted.iter().map(|row| &row.host)).len();
        let behind = BTreeSet::from_iter(self.behind.iter().map(|row| &row.host)).len();
        match (drifted, behind) {
            // Without all hosts, an empty list does not show that nothing has drifted.
            (0, 0) if !self.problems.is_empty() => Ok(()),
            (0, 0) => output::print("nothing has drifted"),
            _ => output::print(format_args!("hosts: {drifted} drifted, {behind} behind")),
        }
    }
}
