//! `hearsay batch run --dry-run`: prints the command for each item of a batch, and the hosts that would run them,
//! without starting anything.

use std::io::{self, IsTerminal as _};

use hearsay_control::model::action::{Action, Exec};
use hearsay_control::model::batch::{self, NewBatch};
use hearsay_control::model::job::{NewJob, NewStage};
use serde::Deserialize;
use serde_json::json;

use super::show;
use crate::admin::submit;
use crate::admin::view::shell_quote;
use crate::client::{Client, parse};
use crate::error::Error;
use crate::output;

/// The server's response to a dry run of a job.
#[derive(Deserialize)]
struct JobPlan {
    /// The chosen hosts of each stage.
    hosts: Vec<Vec<String>>,
}

/// Prints the command of each item. `list` is the text of the file of items, or `None` if the items are numbers.
pub(super) async fn print(client: &Client, batch: &NewBatch, list: Option<&str>, json: bool) -> Result<(), Error> {
    let response = submit::fetch_plan(client, &equivalent_job(batch)).await?;
    let JobPlan { hosts } = parse(&response)?;

    let listed = list
        .unwrap_or_default()
        .lines()
        .filter_map(batch::item_of_line)
        .map(str::to_owned);
    let numbered = (0..batch.count.unwrap_or(0)).map(|number| number.to_string());
    let items = listed.chain(numbered);

    let template = batch.template();
    let is_terminal = io::stdout().is_terminal();
    let mut count = 0;
    for item in items {
        // On a host, the slot tells apart the items that run at the same time.
        let slot = 1;
        let command = template.fill(&item, count, slot);
        if json {
            output::print(json!({ "number": count, "item": item, "command": command }))?;
        } else {
            let line = command
                .iter()
                .map(|word| shell_quote(word))
                .collect::<Vec<_>>()
                .join(" ");
            output::print(if is_terminal { output::escape(&line) } else { line })?;
        }
        count += 1;
    }

    output::prompt(format_args!(
        "dry run: {count} items on {}\n",
        show::describe_hosts(&hosts.concat())
    ));
    Ok(())
}

/// Returns a job that needs the same hosts, rights and options as the batch. The dry run asks the server about this
/// job, because the items stay on this machine.
fn equivalent_job(batch: &NewBatch) -> NewJob {
    let exec = Exec {
        command: batch.command.clone(),
        env_file: batch.env_file.clone(),
    };
    let mut stage = NewStage::new(batch.on.clone(), Action::Exec(exec));
    stage.options = batch.options.clone();
    // This option, which keeps standard error out of the log of a successful command, is valid only in a batch.
    stage.options.stdout_only = false;

    NewJob { stage: vec![stage], ..NewJob::default() }
}
