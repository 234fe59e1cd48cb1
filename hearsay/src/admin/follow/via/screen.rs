//! Prints the output and the failures of a job that is followed through Kafka (`--via`).

use std::collections::BTreeMap;
use std::io::{self, IsTerminal as _};

use hearsay_control::model::job::State;
use hearsay_server::kafka::Log;
use serde_json::json;

use super::track::JobNews;
use crate::admin::follow::lines::LineSplitter;
use crate::admin::follow::stream::StreamFilter;
use crate::error::Error;
use crate::output;

/// A printer for the news about one job, as text or as JSON.
pub(super) struct KafkaPrinter {
    filter: StreamFilter,
    json: bool,
    /// The width of the column of host names. It may grow, because Kafka's topics do not name the hosts in advance.
    pub(super) host_width: usize,
    /// The stage whose heading was printed last. It starts at 1, because the first stage gets no heading.
    last_stage: u32,
    /// The unfinished line of each host.
    lines: BTreeMap<String, LineSplitter>,
    /// True if part of the wanted output is missing.
    pub(super) has_gaps: bool,
}

impl KafkaPrinter {
    pub(super) fn new(filter: StreamFilter, json: bool) -> Self {
        Self {
            filter,
            json,
            host_width: 0,
            last_stage: 1,
            lines: BTreeMap::new(),
            has_gaps: false,
        }
    }

    pub(super) fn print(&mut self, news: &JobNews) -> Result<(), Error> {
        let StreamFilter { host: wanted_host, stage, .. } = &self.filter;
        let is_wanted = |host: Option<&String>| {
            wanted_host
                .as_ref()
                .zip(host)
                .is_none_or(|(wanted, host)| wanted == host)
        };
        match news {
            JobNews::Status(status) if self.json && is_wanted(status.host.as_ref()) => output::print(json!(status)),
            JobNews::Output(log, missing)
                if is_wanted(Some(&log.host)) && stage.is_none_or(|number| number == log.stage) =>
            {
                self.has_gaps |= *missing > 0;
                if self.json {
                    output::print(json!(log))
                } else {
                    self.print_output(log, *missing)
                }
            }
            JobNews::Failure(status) if !self.json && wanted_host.is_none() && stage.is_none() => {
                let prefix = self.prefix(status.host.as_deref().unwrap_or_default());
                let text = format!("{}  {}", status.state.unwrap_or(State::Failed).name(), status.detail);
                output::print(format_args!("{prefix}{}", output::escape(text.trim_end())))
            }
            _ => Ok(()),
        }
    }

    /// Prints a piece of output, after a note if `missing` bytes before it are lost. The output of a single chosen host
    /// is written unchanged, unless standard output is a terminal.
    fn print_output(&mut self, log: &Log, missing: u64) -> Result<(), Error> {
        let prefix = self.prefix(&log.host);
        let mut out = String::new();
        if self.filter.host.is_some() && !io::stdout().is_terminal() {
            if missing > 0 {
                output::print(format_args!("\n[{missing} bytes are missing]"))?;
            }
            return output::write(&log.data);
        }

        if self.filter.stage.is_none() && self.last_stage != log.stage {
            self.last_stage = log.stage;
            out = format!("--- stage {}\n", log.stage);
        }

        let lines = self.lines.entry(log.host.clone()).or_default();
        if missing > 0 {
            lines.finish(&prefix, &mut out);
            out += &format!("{prefix}[{missing} bytes are missing]\n");
        }
        lines.push(&log.data, &prefix, &mut out);
        // `last` marks the empty piece that ends the output of a task.
        if log.last {
            lines.finish(&prefix, &mut out);
        }

        output::write(out.as_bytes())
    }

    /// Prints the unfinished lines of all hosts.
    pub(super) fn finish(&mut self) -> Result<(), Error> {
        let mut out = String::new();
        for (host, mut lines) in std::mem::take(&mut self.lines) {
            lines.finish(&self.prefix(&host), &mut out);
        }
        output::write(out.as_bytes())
    }

    fn prefix(&self, host: &str) -> String {
        if self.filter.host.is_some() {
            String::new()
        } else {
            format!("{:1$}  ", output::escape(host), self.host_width)
        }
    }
}
