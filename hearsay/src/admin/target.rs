//! Defines the flags that choose the hosts of a job and set its pace, which commands such as `hearsay put` and `hearsay
//! reboot` share.
//!
//! This module also expands the term `@FILE` of `--on`, which stands for the terms in a local file.

use std::path::Path;
use std::time::Duration;

use hearsay_control::model::action::Action;
use hearsay_control::model::duration;
use hearsay_control::model::job::{NewJob, NewStage};
use hearsay_control::model::options::HostOptions;
use hearsay_control::model::select::Select;
use hearsay_control::model::spec::Parallel;

use super::import::inventory::is_yaml;
use super::input;
use crate::error::Error;

/// The maximum length, in characters, of the name that a job gets from its command.
const JOB_NAME_CHARS_MAX: usize = 60;

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Hosts")]
pub(crate) struct TargetFlags {
    /// Hosts, separated by commas: all, web-*, h[1-3], label=value, cluster=NAME or @FILE. &TERM restricts the choice,
    /// and !TERM excludes hosts: 'role=web,&env=test,!h3'.
    ///
    /// The terms without & or ! form a union, which is `all` if there are none. The others narrow it, wherever they
    /// stand. With `&env=test|env=dev`, a host must match either. Ranges include their end: `h[01:10]`, `h[1,4-6]`,
    /// `db-[a-c]`. An @FILE has terms between line ends, blanks, commas or semicolons, and # begins a comment.
    ///
    /// A term that matches no host is an error, also after !, because a mistyped exclusion would widen the choice.
    #[arg(long, value_name = "HOSTS")]
    #[allow(rustdoc::broken_intra_doc_links, reason = "this is the help text")]
    on: String,
    /// Number of hosts that do it at once, or a percentage such as 25%, which is rounded down to at least one. 0: all.
    #[arg(long, default_value = "0", value_name = "NUMBER")]
    parallel: Parallel,
    /// Number of hosts that may fail while the job still succeeds. See also --keep-going.
    ///
    /// Those hosts still run the later stages. With --keep-going they do not, and the job fails, but stops only after
    /// more failures than this in a stage.
    #[arg(long, default_value_t = 0, value_name = "NUMBER")]
    tolerate: u32,
    /// Run on all hosts although some fail. The job then fails, and `job retry` takes those hosts.
    #[arg(long)]
    keep_going: bool,
    /// Time that it may take on a host. Default: 1h, and 10m for a restart.
    #[arg(long, value_parser = duration::parse, value_name = "TIME")]
    timeout: Option<Duration>,
    /// Time to wait for a host that is not connected. Default: 30s.
    #[arg(long, value_parser = duration::parse, value_name = "TIME")]
    wait: Option<Duration>,
}

impl TargetFlags {
    /// Returns a job with one stage, which performs `action` on the chosen hosts. `options` has that action's options.
    pub(super) fn into_job(self, name: &str, action: Action, options: HostOptions) -> Result<NewJob, Error> {
        let Self { on, parallel, tolerate, keep_going, timeout, wait } = self;
        let current_folder = Path::new("");
        let on = Select::try_from(expand_host_files(&on, current_folder)?).map_err(Error::usage)?;

        let defaults = NewStage::new(on, action);
        let stage = NewStage {
            parallel,
            tolerate,
            wait,
            timeout: timeout.unwrap_or(defaults.timeout),
            options,
            ..defaults
        };

        let name = name.chars().take(JOB_NAME_CHARS_MAX).collect();
        // With `exclusive: None`, the action decides whether the job waits for earlier exclusive jobs on its hosts.
        Ok(NewJob {
            name,
            keep_going,
            stage: vec![stage],
            ..NewJob::default()
        })
    }
}

/// Replaces each `@FILE` in a choice of hosts by the terms in that file. Relative paths are resolved against `folder`.
pub(super) fn expand_host_files(on: &str, folder: &Path) -> Result<String, Error> {
    let mut terms = Vec::new();
    for term in on.split(',') {
        let (operator, path) = match term.split_once('@') {
            Some((operator, path)) if ["", "!", "&"].contains(&operator.trim()) => (operator.trim(), path.trim()),
            _ => {
                terms.push(term.to_owned());
                continue;
            }
        };

        let path = folder.join(path);
        let listed = read_host_file(&path)?;
        if !operator.is_empty() && listed.iter().any(|term| term.starts_with(['!', '&'])) {
            return Err(Error::Usage(format!(
                "{} follows `{operator}`, so it cannot have `!` or `&`",
                path.display()
            )));
        }

        // A choice that has only `!` and `&` terms starts from all hosts, but an empty list must never select them all.
        if operator != "!" && listed.iter().all(|term| term.starts_with(['!', '&'])) {
            return Err(Error::Usage(format!(
                "{} names no host: write one on each line",
                path.display()
            )));
        }

        match operator {
            "&" => terms.push(format!("&{}", listed.join("|"))),
            _ => terms.extend(listed.into_iter().map(|term| format!("{operator}{term}"))),
        }
    }

    // No term is left if the choice only excludes empty lists.
    Ok(if terms.is_empty() {
        "all".to_owned()
    } else {
        terms.join(",")
    })
}

/// Reads the terms in a file. They are separated by line ends, spaces, commas or semicolons, and `#` begins a comment.
fn read_host_file(path: &Path) -> Result<Vec<String>, Error> {
    let text = input::read_text(path, input::FILE_BYTES_MAX)?;
    if is_yaml(&text) || text.lines().any(is_inventory_line) {
        let path = path.display();
        return Err(Error::Usage(format!(
            "{path} is an Ansible inventory, not a list of hosts: run `hearsay host import {path}`, and choose a group \
             with --on GROUP=true"
        )));
    }

    let mut terms = Vec::new();
    for (line, number) in text.lines().zip(1..) {
        let line = line.split('#').next().unwrap_or_default();
        // A separator inside a range such as `h[2,3]` does not end the term.
        let mut is_in_range = false;
        let is_separator = |character: char| {
            is_in_range = character == '[' || (is_in_range && character != ']');
            !is_in_range && (character.is_whitespace() || ",;".contains(character))
        };

        let invalid = |detail| Error::Usage(format!("{}:{number}: {detail}", path.display()));
        if line.trim_start().starts_with(';') && line.contains(char::is_alphanumeric) {
            return Err(invalid(
                "`;` separates hosts here: begin a comment with `#`, or remove the `;`".to_owned(),
            ));
        }
        for term in line
            .split(is_separator)
            .map(|term| term.trim_matches('"'))
            .filter(|term| !term.is_empty())
        {
            Select::try_from(term.to_owned()).map_err(|error| invalid(format!("{error:#}")))?;
            terms.push(term.to_owned());
        }
    }
    Ok(terms)
}

/// Returns whether a line looks like part of an Ansible inventory: an INI section header, or a host with Ansible's
/// variables.
fn is_inventory_line(line: &str) -> bool {
    let line = line.split('#').next().unwrap_or_default().trim();
    // A line in brackets may also be a range of hosts, such as `[1-3]`.
    let is_section = |name: &str| name.starts_with(char::is_alphabetic) && Select::try_from(line.to_owned()).is_err();
    let is_variable = |word: &str| {
        ["ansible_host=", "ansible_port=", "ansible_user="]
            .iter()
            .any(|prefix| word.starts_with(prefix))
    };

    line.strip_prefix('[')
        .and_then(|line| line.strip_suffix(']'))
        .is_some_and(is_section)
        || line.split_whitespace().skip(1).any(is_variable)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_read_and_an_empty_one_never_means_all_hosts() {
        let folder = tempfile::tempdir().unwrap();
        for (name, text) in [
            ("a", "\u{feff}h1 # first\r\n\r\nh[2,3]; \"h4\",\r\n"),
            ("none", "# nobody\n"),
            ("b", "h[\n"),
        ] {
            std::fs::write(folder.path().join(name), text).unwrap();
        }

        let read = |on| expand_host_files(on, folder.path()).map_err(|error| error.to_string());
        assert_eq!(read("@a,!h[1,2]").unwrap(), "h1,h[2,3],h4,!h[1,2]");
        assert_eq!(read("role=web, !@a").unwrap(), "role=web,!h1,!h[2,3],!h4");
        assert_eq!(read("role=web,&@a").unwrap(), "role=web,&h1|h[2,3]|h4");
        assert_eq!(read("h1,!@none").unwrap(), "h1");
        assert!(read("@none,!h1").unwrap_err().contains("names no host"));
        assert!(read("@b").unwrap_err().contains("b:1: `h[` has an invalid range"));
    }
}
