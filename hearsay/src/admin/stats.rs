//! Implements `hearsay stats`, which prints the number, failures and median duration of the tasks that the server has
//! recorded.

use std::time::Duration;

use serde::Deserialize;

use crate::client::{Client, encode, parse};
use crate::error::Error;
use crate::output;

#[derive(Debug, clap::Args)]
pub(crate) struct StatsArguments {
    /// What to count: tasks by host, author or action.
    #[arg(long, default_value = "host")]
    by: String,
    /// Only those that ended in this time. Default: all that the server has.
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
}

/// The figures for the tasks of one host, author or action.
#[derive(Debug, Deserialize)]
struct TaskStatistics {
    name: String,
    count: u64,
    failures: u64,
    median_ms: Option<u64>,
}

impl StatsArguments {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let since = self.since.map_or_default(|since| format!("&since={}", encode(&since)));
        let by = encode(&self.by.to_lowercase());
        let text = client.get(&format!("/api/statistics?by={by}{since}")).await?;
        if json {
            return output::print_json(&text);
        }

        let statistics: Vec<TaskStatistics> = parse(&text)?;
        let row = |TaskStatistics { name, count, failures, median_ms }: TaskStatistics| {
            let median = median_ms.map(|median| format!("{:.1} s", Duration::from_millis(median).as_secs_f64()));
            [
                name,
                count.to_string(),
                failures.to_string(),
                median.unwrap_or_default(),
            ]
        };
        let head = [
            self.by.to_uppercase(),
            "TASKS".to_owned(),
            "FAILED".to_owned(),
            "MEDIAN".to_owned(),
        ];
        let rows: Vec<_> = std::iter::once(head).chain(statistics.into_iter().map(row)).collect();
        output::print(output::table(&rows))
    }
}
