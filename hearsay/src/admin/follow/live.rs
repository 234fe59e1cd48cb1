//! Prints the output of a job as it comes.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal as _};

use super::lines::Lines;
use super::stream::Frame;
use crate::admin::view::{Job, Stage};
use crate::error::Error;
use crate::output;

/// Longest command in the heading of a stage, in characters.
const HEADING_MAX: usize = 60;

#[derive(Debug)]
pub(in crate::admin) struct Live {
    /// Width of the host names before the lines. Without it only the output is printed.
    width: Option<usize>,
    /// True if the bytes are copied as they are.
    is_raw: bool,
    stages: usize,
    lines: BTreeMap<String, Lines>,
}

impl Live {
    /// Prints all hosts of a job, each line after the name of its host.
    pub(in crate::admin) fn of_job(job: &Job) -> Self {
        let width = job.tasks().map(|(_, task)| task.host.len()).max();
        Self { width, is_raw: false, stages: job.stages.len(), lines: BTreeMap::new() }
    }

    /// Prints only the output of one task: unchanged, unless a terminal gets it.
    pub(in crate::admin) fn of_task() -> Self {
        Self { width: None, is_raw: !io::stdout().is_terminal(), stages: 1, lines: BTreeMap::new() }
    }

    pub(in crate::admin) fn print(&mut self, frame: &Frame) -> Result<(), Error> {
        let mut out = String::new();
        match frame {
            Frame::Job(_) => {}
            Frame::Stage(stage) => out = self.finish_lines() + &heading(stage, self.stages),
            Frame::Output { data, .. } if self.is_raw => return output::write(data),
            Frame::Output { host, data } => {
                let prefix = self.prefix(host);
                self.lines.entry(host.clone()).or_default().push(data, &prefix, &mut out);
            }
            Frame::Gap { host, bytes } => {
                self.finish_line(host, &mut out);
                let start = if self.is_raw { "\n".to_owned() } else { self.prefix(host) };
                out += &format!("{start}[{bytes} bytes are missing]\n");
            }
            Frame::Task(task) if task.state.is_open() => {}
            Frame::Task(task) => {
                self.finish_line(&task.host, &mut out);
                if let Some(failure) = task.failure().filter(|_| self.width.is_some()) {
                    out += &format!("{}{}\n", self.prefix(&task.host), output::escape(&failure));
                }
            }
        }
        output::write(out.as_bytes())
    }

    /// Prints the lines that have no end yet.
    pub(in crate::admin) fn finish(mut self) -> Result<(), Error> {
        output::write(self.finish_lines().as_bytes())
    }

    fn finish_lines(&mut self) -> String {
        let mut out = String::new();
        for (host, mut lines) in std::mem::take(&mut self.lines) {
            lines.finish(&self.prefix(&host), &mut out);
        }
        out
    }

    fn finish_line(&mut self, host: &str, out: &mut String) {
        if let Some(mut lines) = self.lines.remove(host) {
            lines.finish(&self.prefix(host), out);
        }
    }

    fn prefix(&self, host: &str) -> String {
        self.width.map(|width| format!("{host:width$}  ")).unwrap_or_default()
    }
}

/// Returns the line before the output of a stage. The only stage of a job has none.
pub(super) fn heading(stage: &Stage, stages: usize) -> String {
    if stages < 2 {
        return String::new();
    }
    let title = stage.name.clone().unwrap_or_else(|| {
        let command = stage.command().split_whitespace().collect::<Vec<_>>().join(" ");
        let cut = command.char_indices().nth(HEADING_MAX).map(|(end, _)| format!("{}…", &command[..end]));
        cut.unwrap_or(command)
    });
    format!("--- stage {} of {stages}: {}\n", stage.number, output::escape(&title))
}
