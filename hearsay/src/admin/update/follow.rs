//! Follows an update or a patch to its end by polling the server.
//!
//! The module prints the progress of each host, and cancels the update on a signal. The exit code reports whether the
//! hosts ended up with the wanted version.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Display;
use std::pin::pin;
use std::time::{Duration, Instant};

use hearsay_control::model::job::{self, JobId};
use hearsay_control::model::release::Release;
use hearsay_control::model::update::{HostState, SavedUpdate, State, Update, UpdateHost};
use tokio::time::{sleep, timeout};

use super::show::{host_count_text, summary};
use super::{UpdateFamily, notes};
use crate::admin::follow::stream::READ_TIMEOUT;
use crate::admin::follow::{IdReuseGuard, Interrupts, send_with_retry};
use crate::admin::patch::PackageUpgrades;
use crate::admin::view::Job;
use crate::client::{Client, encode, parse};
use crate::error::Error;
use crate::output::{self, escape};

/// The limits of the polling interval. Between them, the interval is a fiftieth of the time waited so far.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(50);
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// The maximum number of logs that are printed after a failure.
const LOGS_MAX: usize = 3;
/// The maximum number of lines that are printed from the end of a log.
const LOG_TAIL_LINES: usize = 15;
/// The number of bytes before the end of a log at which reading starts.
const LOG_TAIL_BYTES: u64 = 8 << 10;

/// The version that the hosts must have for the command to succeed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum UpdateGoal {
    /// The version that the update installs.
    NewVersion,
    /// The version from before the update. This is the goal of `cancel` and `rollback`.
    RolledBack,
}

/// Follows an update, given as the JSON `text` that the server has returned, and fails unless it reaches `goal`.
///
/// A signal cancels the update only if `interrupts` is given.
pub(super) async fn run(
    client: &Client,
    text: String,
    goal: UpdateGoal,
    json: bool,
    interrupts: Option<Interrupts>,
) -> Result<(), Error> {
    let Update { id, release, .. } = parse::<SavedUpdate>(&text)?.update;
    let noun = release.noun();
    let path = UpdateFamily::from_release(&release).api_path();

    let mut work = pin!(poll_until_settled(client, text, json));
    // This future cancels the update at the first signal, and completes only at the second.
    let interrupted = async {
        let Some(mut interrupts) = interrupts else {
            return std::future::pending().await;
        };
        interrupts.next().await;
        output::warn(format_args!(
            "cancelling {noun} {id}. Ctrl-C again stops waiting for its rollback"
        ));

        let cancelled = async {
            if let Err(error) = send_with_retry(client, "POST", &format!("{path}/{id}/cancel")).await {
                output::warn(error);
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = cancelled => {}
            () = interrupts.next() => {}
        }
    };

    let watched = tokio::select! {
        watched = &mut work => watched,
        () = interrupted => Err(Error::Reported),
    };
    let (saved, text) = watched.inspect_err(|_| {
        output::warn(format_args!(
            "{noun} {id} continues on the server: hearsay {noun} show {id} --follow"
        ));
    })?;

    // Hosts that got the release from `hearsay update sync` keep it even if this update was rolled back.
    for warning in notes::synced_copy_warnings(&text) {
        if json {
            output::warn(warning);
        } else {
            print_line(warning);
        }
    }
    print_outcome(client, &saved, json.then_some(text), goal).await
}

/// Prints a line and ignores errors. A closed standard output must not stop the command, because its exit code reports
/// how the update ended.
fn print_line(line: impl Display) {
    let _ = output::print(line);
}

/// Polls the update and prints its progress until it is settled: it has ended, or only waits for hosts that cannot be
/// restored now. Returns the update and its JSON text.
///
/// With `is_quiet`, only warnings are printed, and they go to standard error.
async fn poll_until_settled(client: &Client, mut text: String, is_quiet: bool) -> Result<(SavedUpdate, String), Error> {
    let started_at = Instant::now();
    let mut saved = parse::<SavedUpdate>(&text)?;
    let id = saved.update.id;
    let release = &saved.update.release;
    let path = format!("{}/{id}", UpdateFamily::from_release(release).api_path());

    if !is_quiet && saved.update.state == State::Running {
        let noun = release.noun();
        let title = release.title();
        let hosts = host_count_text(&saved.hosts);
        print_line(format_args!(
            "{noun} {id}: {title} on {hosts}. Logs: hearsay job follow {id}"
        ));
        let job = Job::fetch(client, id)
            .await
            .ok()
            .filter(|job| job.state == job::State::Pending);
        if let Some(reason) = job.and_then(|job| job.reason) {
            print_line(escape(&reason));
        }
    }

    let mut printed = BTreeMap::new();
    let mut has_failed = false;
    let mut has_listed_packages = saved.update.state != State::Running;
    // The warnings of an update that is no longer running count as printed, so that a rollback does not repeat them.
    let mut warned = BTreeSet::new();
    if has_listed_packages {
        new_warnings(&saved, &mut warned);
    }

    let mut reuse_guard = IdReuseGuard::default();
    loop {
        // A server that was restored from a backup may have given the same number to another update.
        reuse_guard.check(
            saved.update.created_at,
            format_args!("{} {id}", saved.update.release.noun()),
        )?;

        // A host is `Untouched` until it is told to install, and `Skipped` if it takes no part for lack of a
        // connection.
        let has_prepared = saved
            .hosts
            .iter()
            .any(|row| !matches!(row.state, HostState::Untouched | HostState::Skipped));
        if has_prepared && !has_listed_packages {
            has_listed_packages = true;
            if !is_quiet && !saved.update.packages.is_empty() {
                print_line(parse::<PackageUpgrades>(&text)?.format_table());
            }
            if !is_quiet {
                notes::change_lines(&saved.hosts).into_iter().for_each(print_line);
            }
        }

        // Hosts mostly have the same warnings, but finish preparing at different times. Waiting lets equal warnings be
        // printed as one line.
        if has_prepared || saved.is_settled() {
            for warning in new_warnings(&saved, &mut warned) {
                if is_quiet {
                    output::warn(warning);
                } else {
                    print_line(warning);
                }
            }
        }

        if !is_quiet {
            // While the hosts of services are asked, the rollback may still be refused.
            let is_due = !has_failed && saved.update.rollback_check.is_none();
            if let Some(reason) = saved.update.reason.as_ref().filter(|_| is_due) {
                let activity = if saved.update.state == State::RollingBack {
                    "rolling back"
                } else {
                    "stopping"
                };
                if saved.update.state.is_open() {
                    print_line(format_args!("{activity}: {}", escape(reason)));
                }
                has_failed = true;
            }
            // After a refused rollback the hosts are `updated` again, which must not look like an installation.
            if saved.update.rollback_refusal.is_none() {
                print_changes(&saved, &mut printed);
            }
        }

        if saved.is_settled() {
            return Ok((saved, text));
        }

        sleep((started_at.elapsed() / 50).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX)).await;
        text = send_with_retry(client, "GET", &path).await?;
        saved = parse(&text)?;
    }
}

/// Returns the hosts' warnings that are not yet in `warned`, grouped by their text, and adds them to `warned`.
fn new_warnings(saved: &SavedUpdate, warned: &mut BTreeSet<(String, String)>) -> Vec<String> {
    let warnings = saved.hosts.iter().flat_map(|row| {
        notes::warning_lines(&row.notes)
            .into_iter()
            .map(|line| (&*row.host, line))
    });
    notes::group_by_line(warnings.filter(|(host, line)| warned.insert(((*host).to_owned(), line.clone()))))
}

/// Prints a line for each host whose description has changed. `printed` holds the last description of each host.
fn print_changes(saved: &SavedUpdate, printed: &mut BTreeMap<String, String>) {
    let width = saved.hosts.iter().map(|row| row.host.len()).max().unwrap_or(0);

    // One poll can show both the end of a host's turn and the start of the next. In the order of their names, the two
    // turns could seem to overlap.
    let mut rows: Vec<&UpdateHost> = saved.hosts.iter().collect();
    rows.sort_by_key(|row| row.state == HostState::Touched);

    for row in rows {
        if let Some(line) =
            describe_host(row, &saved.update.release).filter(|line| printed.get(&row.host) != Some(line))
        {
            print_line(format_args!("{:width$}  {}", row.host, escape(&line)));
            printed.insert(row.host.clone(), line);
        }
    }
}

/// Returns the text that describes a host's progress, or `None` if its state is not worth a line.
fn describe_host(row: &UpdateHost, release: &Release) -> Option<String> {
    let canary = if row.canary { " (canary)" } else { "" };
    if release.is_configuration()
        && let Some(line) = describe_configured_host(row)
    {
        return Some(line);
    }

    let is_patch = release.is_patch();
    let version = if is_patch { "packages" } else { &release.version };

    // A host is `Touched` once its installation has begun, and `Owed` while it still needs a restore. `deferred` means
    // that this restore cannot run now.
    // An `Inconsistent` host has an uncertain version, and a `Removed` one was removed before the update ended.
    Some(match (row.state, &row.previous, &row.reason) {
        (HostState::Owed, _, Some(reason)) if row.deferred => format!("owes a restore: {reason}"),
        (HostState::Owed, _, Some(reason)) if row.failed_restores > 0 => format!("will try again: {reason}"),
        (HostState::Owed, _, Some(reason)) if row.notes.waits.as_ref() == Some(reason) => format!("waits: {reason}"),
        (HostState::Skipped | HostState::Inconsistent, _, Some(reason)) => format!("{}: {reason}", row.state.name()),
        (HostState::Restored, ..) if row.notes.declined => "untouched: it had not begun to install".to_owned(),
        (HostState::Updated, ..) if row.rebooted => "rebooted, and healthy".to_owned(),
        (HostState::Updated, ..) if row.reboot_job.is_some() && !row.failed => {
            let condition = if row.services.is_empty() {
                ""
            } else {
                ", as soon as its services can spare it"
            };
            format!("rebooting{condition}")
        }
        (HostState::Updated | HostState::Restored, ..) if row.unchanged && is_patch && !row.failed => {
            "unchanged".to_owned()
        }
        (HostState::Restored, ..) if row.unchanged && is_patch => "unchanged".to_owned(),
        (HostState::Updated | HostState::Restored, ..) if row.unchanged && !is_patch => {
            format!("unchanged: had {version} already")
        }
        (HostState::Restored, ..) if row.has_leftovers() => "not fully restored".to_owned(),
        (HostState::Restored, Some(previous), _) => format!("restored {previous}"),
        (HostState::Restored, None, _) => "restored: not installed".to_owned(),
        (HostState::Removed, ..) => "removed".to_owned(),
        (_, _, Some(reason)) if row.failed => format!("failed: {reason}"),
        (HostState::Touched, ..) if release.is_configuration() => {
            return (!row.unchanged).then(|| format!("changing{canary}"));
        }
        (HostState::Touched, ..) if row.unchanged => format!("checking {version}{canary}"),
        (HostState::Touched, ..) => format!("installing {version}{canary}"),
        (HostState::Updated, ..) if is_patch => "patched".to_owned(),
        (HostState::Updated, Some(previous), _) => format!("updated {previous} -> {version}"),
        (HostState::Updated, ..) => format!("installed {version}"),
        _ => return None,
    })
}

/// Returns the text for a host of a configuration that is done, which has no version to speak of.
fn describe_configured_host(row: &UpdateHost) -> Option<String> {
    let text = match row.state {
        _ if row.has_leftovers() || row.notes.declined => return None,
        HostState::Updated if row.failed => return None,
        HostState::Updated | HostState::Restored if row.unchanged => "unchanged",
        HostState::Updated => "changed",
        HostState::Restored => "restored",
        _ => return None,
    };
    Some(text.to_owned())
}

/// Prints the result of a settled update, and fails unless it has reached `goal`. With `--json`, `json` holds the text
/// to print.
async fn print_outcome(
    client: &Client,
    saved: &SavedUpdate,
    json: Option<String>,
    goal: UpdateGoal,
) -> Result<(), Error> {
    let id = saved.update.id;
    let state = saved.update.state;
    let noun = saved.update.release.noun();
    let is_unchanged = saved
        .hosts
        .iter()
        .all(|row| matches!(row.state, HostState::Untouched | HostState::Skipped));
    let is_reached = match goal {
        UpdateGoal::NewVersion => state.is_applied(),
        UpdateGoal::RolledBack => state.is_rolled_back() || (state == State::Failed && is_unchanged),
    };

    if let Some(reason) = saved.update.rollback_refusal.as_ref().filter(|_| !is_reached) {
        json.map_or(Ok(()), output::print)?;
        let reason = escape(reason);
        return Err(Error::Failed(format!(
            "{noun} {id} was not rolled back, and no host has changed: {reason}"
        )));
    }

    if json.is_none() {
        if !is_reached {
            print_logs(client, saved).await;
        }
        // These lines name packages that were not restored, restarted units, and restarts that are still needed.
        let lines = saved.hosts.iter().flat_map(|row| {
            notes::condition_lines(row, &saved.update.release)
                .into_iter()
                .map(|line| (&*row.host, line))
        });
        notes::group_by_line(lines).into_iter().for_each(print_line);
    }

    match state {
        State::RollingBack => output::warn(format_args!(
            "the server restores the remaining hosts as soon as it can: hearsay {noun} show {id}"
        )),
        State::Inconsistent => output::warn(format_args!(
            "repair the inconsistent hosts, then run `hearsay {noun} rollback {id}`, or a new {noun} with --force"
        )),
        _ => {}
    }

    let printed = output::print(json.unwrap_or_else(|| summary(saved)));
    match state {
        _ if !is_reached => Err(Error::Reported),
        State::Incomplete | State::RollbackIncomplete => Err(Error::Incomplete(format!(
            "a part of the work is left undone: `hearsay {noun} show {id}` names it"
        ))),
        _ => printed,
    }
}

/// Prints the end of the logs that explain a failure: those of the update's own job, of a failed reboot, and of the
/// last restore of each inconsistent host.
async fn print_logs(client: &Client, saved: &SavedUpdate) {
    let inconsistent = saved.hosts.iter().filter(|row| row.state == HostState::Inconsistent);
    let restores = inconsistent.filter_map(|row| row.jobs.last().copied());

    let unfinished_reboots = saved
        .hosts
        .iter()
        .filter(|row| !row.rebooted)
        .filter_map(|row| row.reboot_job);

    let mut logs_left = LOGS_MAX;
    for id in std::iter::once(saved.update.id)
        .chain(unfinished_reboots)
        .chain(restores)
        .take(LOGS_MAX)
    {
        let Ok(job) = Job::fetch(client, id).await else {
            continue;
        };
        let failed = job
            .tasks()
            .filter(|(_, task)| task.state == job::State::Failed && task.log_bytes > 0);
        // No job uses up the whole limit, so that the update's own job leaves room for the log of a failed restore.
        for (stage, task) in failed.take(logs_left.min(LOGS_MAX - 1)) {
            logs_left -= 1;
            print_line(format_args!(
                "--- hearsay job log {id} --host {} --stage {}",
                task.host, stage.number
            ));

            let offset = task.log_bytes.saturating_sub(LOG_TAIL_BYTES);
            let tail = read_log_tail(client, id, &task.host, stage.number, offset);
            for line in timeout(READ_TIMEOUT, tail).await.unwrap_or_default() {
                print_line(escape(&line));
            }
        }
    }
}

/// Returns the last lines of a task's log, which is read from byte `offset`. After an error it returns the lines read
/// so far.
async fn read_log_tail(client: &Client, id: JobId, host: &str, stage: u32, offset: u64) -> VecDeque<String> {
    let path = format!("/api/jobs/{id}/log?host={}&stage={stage}&offset={offset}", encode(host));
    let mut lines = VecDeque::new();
    let Ok(mut log) = client.get_reader(&path).await else {
        return lines;
    };

    while let Some(line) = log.read_raw_line().await.ok().filter(|line| !line.is_empty()) {
        lines.drain(..lines.len().saturating_sub(LOG_TAIL_LINES - 1));
        lines.push_back(String::from_utf8_lossy(&line).trim_end().replace('\t', "  "));
    }
    lines
}
