//! Prints the output of a job in groups, as `--group` asks for: hosts with the same output and the same result are
//! listed together, and their output is printed once.

use std::collections::HashMap;

use hearsay_control::model::job::State;

use super::collect::TaskOutcome;
use super::lines::LineSplitter;
use super::live::stage_heading;
use crate::admin::view::Stage;
use crate::error::Error;
use crate::output;

/// The largest number of hosts that are listed one by one. Longer lists use ranges, such as `h[1-20]`.
const LISTED_HOSTS_MAX: usize = 10;

/// Prints the groups of each stage, the largest first. `stage_count` is the number of stages of the job.
pub(in crate::admin) fn print(stages: &[(Stage, Vec<TaskOutcome>)], stage_count: usize) -> Result<(), Error> {
    for (stage, outcomes) in stages.iter().filter(|(_, outcomes)| !outcomes.is_empty()) {
        let mut out = stage_heading(stage, stage_count);
        for group in group_outcomes(outcomes) {
            let hosts: Vec<&str> = group.iter().map(|outcome| outcome.task.host.as_str()).collect();
            let unit = if hosts.len() == 1 { "host" } else { "hosts" };
            let state = state_label(group[0]).map_or_default(|state| format!("  {}", output::escape(&state)));
            let no_output_note = if group[0].output.is_empty() && state.is_empty() {
                "  no output"
            } else {
                ""
            };
            out += &format!(
                "=== {} ({} {unit}){state}{no_output_note}\n",
                format_host_list(&hosts),
                hosts.len()
            );

            let mut lines = LineSplitter::default();
            let no_prefix = "";
            lines.push(&group[0].output, no_prefix, &mut out);
            lines.finish(no_prefix, &mut out);
            output::write(std::mem::take(&mut out).as_bytes())?;
        }
    }
    Ok(())
}

/// Returns a task's failure or state as text, or `None` if the task succeeded.
fn state_label(outcome: &TaskOutcome) -> Option<String> {
    let task = &outcome.task;
    task.failure_text()
        .or_else(|| (task.state != State::Successful).then(|| task.state.name().to_owned()))
}

/// Groups the outcomes that have the same output and state, the largest group first.
fn group_outcomes(outcomes: &[TaskOutcome]) -> Vec<Vec<&TaskOutcome>> {
    let mut groups: HashMap<_, Vec<&TaskOutcome>> = HashMap::new();
    for outcome in outcomes {
        // Identical outputs share one allocation, so comparing pointers is enough. An output with a gap forms its own
        // group, because it is not known to equal another.
        let unique = (outcome.missing_bytes > 0).then_some(&outcome.task.host);
        groups
            .entry((outcome.output.as_ptr(), state_label(outcome), unique))
            .or_default()
            .push(outcome);
    }

    let mut groups: Vec<_> = groups.into_values().collect();
    groups.sort_by_key(|group| (std::cmp::Reverse(group.len()), group[0].task.host.clone()));
    groups
}

/// Returns a list of hosts in a form that `--on` accepts.
pub(in crate::admin) fn format_host_list(hosts: &[&str]) -> String {
    let mut names: Vec<NumberedName<'_>> = hosts.iter().map(|host| NumberedName::new(host)).collect();
    names.sort();

    let is_long = hosts.len() > LISTED_HOSTS_MAX;
    let families = names.chunk_by(|a, b| is_long && a.has_stem_of(b)).map(|family| {
        let ranges = family.chunk_by(NumberedName::is_followed_by).map(|run| match run {
            [first, .., last] => format!("{}-{}", first.digits, last.digits),
            _ => run[0].digits.to_owned(),
        });
        let ranges = ranges.collect::<Vec<_>>().join(",");
        let NumberedName { prefix, suffix, .. } = &family[0];
        if family.len() > 1 {
            format!("{prefix}[{ranges}]{suffix}")
        } else {
            format!("{prefix}{ranges}{suffix}")
        }
    });
    families.collect::<Vec<_>>().join(",")
}

/// A host name, split at its last number. The order of the fields sorts names with the same stem by that number.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct NumberedName<'a> {
    prefix: &'a str,
    suffix: &'a str,
    number: Option<u32>,
    /// The number as the name spells it, with any leading zeros.
    digits: &'a str,
}

impl<'a> NumberedName<'a> {
    fn new(name: &'a str) -> Self {
        let stem = name.trim_end_matches(|character: char| !character.is_ascii_digit());
        let suffix = &name[stem.len()..];
        let prefix = stem.trim_end_matches(|character: char| character.is_ascii_digit());
        let digits = &stem[prefix.len()..];
        Self {
            prefix,
            suffix,
            number: digits.parse().ok(),
            digits,
        }
    }

    /// Returns whether both names have a number, and differ in nothing else.
    fn has_stem_of(&self, other: &Self) -> bool {
        (self.prefix, self.suffix) == (other.prefix, other.suffix) && self.number.is_some() && other.number.is_some()
    }

    /// Returns whether `other` has the next number, with the same zero padding, so that a range can include both.
    fn is_followed_by(&self, other: &Self) -> bool {
        let width = if self.digits.starts_with('0') {
            self.digits.len()
        } else {
            0
        };
        self.number
            .is_some_and(|number| format!("{:0width$}", u64::from(number) + 1) == other.digits)
    }
}

#[cfg(test)]
mod tests {
    use super::format_host_list;

    #[test]
    fn many_hosts_are_written_with_ranges() {
        assert_eq!(format_host_list(&["h10", "h2", "db"]), "db,h2,h10");
        let hosts = [
            "h1", "h10", "h11", "h8", "h9", "w09.eu", "w10.eu", "w011.eu", "db", "x1", "h3",
        ];
        assert_eq!(format_host_list(&hosts), "db,h[1,3,8-11],w[09-10,011].eu,x1");
    }
}
