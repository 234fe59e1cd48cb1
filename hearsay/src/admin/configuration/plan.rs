//! Implements `hearsay plan`, which prints how hosts differ from a folder.

use std::collections::BTreeMap;

use hearsay_control::model::configuration::Difference;
use hearsay_control::model::job::{JobId, State};
use serde::{Deserialize, Serialize};

use super::folder::FolderArguments;
use crate::admin::follow::collect::{TaskOutcome, read_outcomes};
use crate::admin::follow::stream::StreamFilter;
use crate::admin::update::notes::group_by_line;
use crate::client::{Client, parse};
use crate::error::Error;
use crate::output::{self, escape};

#[derive(Debug, clap::Args)]
pub(crate) struct PlanArguments {
    #[command(flatten)]
    folder: FolderArguments,
}

#[derive(Deserialize)]
struct StartedPlan {
    job: JobId,
    skipped: Vec<String>,
}

/// The result, which `--json` prints.
#[derive(Default, Serialize)]
struct Plan {
    name: String,
    version: String,
    groups: Vec<Group>,
    unchanged: Vec<String>,
    skipped: Vec<String>,
    /// The hosts that could not compare, each with the reason.
    failed: BTreeMap<String, String>,
}

/// The differences that exactly these hosts have.
#[derive(Serialize)]
struct Group {
    hosts: Vec<String>,
    differences: Vec<Difference>,
}

impl PlanArguments {
    pub(in crate::admin) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let request = self.folder.read()?;
        let response = client
            .send("POST", &request.route("plan"), &request.body.to_string())
            .await?;
        let StartedPlan { job, skipped } = parse(&response)?;

        let stages = read_outcomes(client, job, &StreamFilter { follow: true, ..StreamFilter::default() }).await?;
        let mut plan = Plan {
            name: request.name,
            version: request.version,
            skipped,
            ..Plan::default()
        };
        let differing = plan.add_outcomes(stages.into_iter().flat_map(|(_, outcomes)| outcomes));

        let printed = if json {
            output::print(serde_json::json!(plan))
        } else {
            plan.print(differing)
        };
        // The exit code has to tell of the hosts, even if nobody reads the output to its end.
        match plan.failed.len() {
            0 if differing == 0 => printed,
            0 => Err(Error::Differs),
            count => Err(Error::Failed(format!("{count} of the hosts could not be compared"))),
        }
    }
}

impl Plan {
    /// Sorts the hosts into the lists, and returns the number of those that differ.
    fn add_outcomes(&mut self, outcomes: impl Iterator<Item = TaskOutcome>) -> usize {
        let mut differing = 0;
        let mut hosts_of = BTreeMap::<Difference, Vec<String>>::new();
        for outcome in outcomes {
            let host = outcome.task.host.clone();
            match differences_of(&outcome) {
                Err(reason) => drop(self.failed.insert(host, reason)),
                Ok(differences) if differences.is_empty() => self.unchanged.push(host),
                Ok(differences) => {
                    differing += 1;
                    for difference in differences {
                        hosts_of.entry(difference).or_default().push(host.clone());
                    }
                }
            }
        }

        let mut groups = BTreeMap::<Vec<String>, Vec<Difference>>::new();
        for (difference, hosts) in hosts_of {
            groups.entry(hosts).or_default().push(difference);
        }
        self.groups = groups
            .into_iter()
            .map(|(hosts, differences)| Group { hosts, differences })
            .collect();
        self.groups.sort_by_key(|group| std::cmp::Reverse(group.hosts.len()));
        differing
    }

    fn print(&self, differing: usize) -> Result<(), Error> {
        for Group { hosts, differences } in &self.groups {
            output::print(hosts.join(", "))?;
            for difference in differences {
                output::print(format_args!("  {}", escape(&difference.to_string())))?;
                // The first two lines of a diff only repeat the path.
                for line in difference
                    .diff
                    .iter()
                    .flat_map(|diff| diff.split_terminator('\n').skip(2))
                {
                    let parts = Vec::from_iter(line.split('\t').map(escape));
                    output::print(format_args!("    {}", parts.join("\t")))?;
                }
            }
        }

        let failures = self
            .failed
            .iter()
            .map(|(host, reason)| (&**host, format!("failed: {reason}")));
        let skipped = self
            .skipped
            .iter()
            .map(|host| (&**host, "skipped: not connected".to_owned()));
        group_by_line(failures.chain(skipped))
            .iter()
            .try_for_each(output::print)?;

        let counts = [
            (differing, "to change"),
            (self.unchanged.len(), "unchanged"),
            (self.skipped.len(), "skipped"),
            (self.failed.len(), "failed"),
        ];
        let counts = counts.iter().filter(|(count, _)| *count > 0);
        let counts = Vec::from_iter(counts.map(|(count, state)| format!("{count} {state}")));
        output::print(format_args!("{} {}: {}", self.name, self.version, counts.join(", ")))
    }
}

/// Returns the differences that a host has printed, or the reason why they are unknown.
fn differences_of(TaskOutcome { task, output, missing_bytes }: &TaskOutcome) -> Result<Vec<Difference>, String> {
    if task.state != State::Successful {
        let reason = task.reason.clone().or_else(|| task.failure_text());
        return Err(reason.unwrap_or_else(|| task.state.name().to_owned()));
    }

    let differences = serde_json::Deserializer::from_slice(output)
        .into_iter()
        .collect::<Result<_, _>>();
    differences
        .ok()
        .filter(|_| *missing_bytes == 0)
        .ok_or_else(|| "a part of its list is missing: try again".to_owned())
}
