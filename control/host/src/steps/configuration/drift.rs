//! Notices the managed things that have changed since their configuration was applied, and saves them for the host's
//! facts. It repairs nothing.

use std::io::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use hearsay_base::atomic::AtomicFile;
use hearsay_control::installer::{Record, current, unfinished};
use hearsay_control::model::component::{Component, Health};
use hearsay_control::model::configuration::{Difference, Drift};
use hearsay_control::model::step::Ticket;
use hearsay_control::model::time::Time;
use serde::{Deserialize, Serialize};

use super::survey::{self, FILE_PREFIX};
use super::{Applied, SURVEY_TIMEOUT};
use crate::file::managed;
use crate::steps::component::ComponentFolder;
use crate::steps::kind::StepContext;
use crate::steps::{cannot, lock, reserved};

const FILE_NAME: &str = "drift";

/// The result of the last search. It is void once another update stands.
#[derive(Serialize, Deserialize)]
struct SavedDrift {
    ticket: Ticket,
    drift: Vec<Drift>,
}

/// Runs the step of `hearsay drift`, which searches all configurations.
pub(in crate::steps) fn search_all(data: &Path) -> Result<()> {
    let components = ComponentFolder::all(data).with_context(cannot("read", data))?;
    components.iter().try_for_each(search)
}

/// Searches for drift, if the component is a configuration that no step is changing.
pub(in crate::steps) fn search(component: &ComponentFolder) -> Result<()> {
    // Unreadable records make the component inconsistent, which is reported anyway.
    let records = component.records().unwrap_or_default();
    let standing = current(&records).filter(|_| unfinished(&records).is_none());
    let Some(record) = standing.filter(|record| record.release.is_configuration()) else {
        return Ok(());
    };

    let has_task = false;
    let mut context = StepContext::new(component.clone(), has_task, None)?;
    context.shell.set_time_limit(SURVEY_TIMEOUT);
    let differences = match survey::of_manifest(&mut context, &Applied::of(record)?.manifest) {
        Ok(survey) => survey.differences,
        Err(error) => vec![Difference {
            thing: "all things".to_owned(),
            change: format!("cannot be compared: {error:#}"),
            diff: None,
        }],
    };

    // A step that has begun meanwhile may be the cause of the differences.
    if lock::is_held(&component.change_lock()) || component.records()? != records {
        return Ok(());
    }

    let known = read(component, record);
    let drift_of = |Difference { thing, change, .. }| {
        let earlier = known.iter().find(|drift| drift.thing == thing);
        let since = earlier.map_or_else(|| time_of_change(&thing), |drift| drift.since);
        Drift { thing, change, since }
    };
    let mut drift = Drift::cleaned(differences.into_iter().map(drift_of).collect());
    // Cleaning renames some entries, whose times must last too.
    for entry in &mut drift {
        let earlier = known.iter().find(|drift| drift.thing == entry.thing);
        entry.since = earlier.map_or(entry.since, |drift| drift.since);
    }

    if drift == known {
        return Ok(());
    }
    write(component, &SavedDrift { ticket: record.ticket.clone(), drift })
}

/// Adds the fingerprint and the drift to the entry of a configuration in the facts. A configuration that manages
/// nothing here any more has no entry.
pub(in crate::steps) fn describe(
    component: &ComponentFolder,
    records: &[Record],
    entry: Component,
) -> Option<Component> {
    let record = current(records).filter(|record| record.release.is_configuration());
    let Some((record, applied)) = record.and_then(|record| Some((record, Applied::of(record).ok()?))) else {
        return Some(entry);
    };

    (!applied.manifest.is_empty() || entry.state == Health::Inconsistent).then(|| Component {
        fingerprint: Some(applied.fingerprint),
        drift: read(component, record),
        ..entry
    })
}

/// Returns the time at which a file was last changed. For any other thing, the host only knows that it is now.
fn time_of_change(thing: &str) -> Time {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let file = thing
        .strip_prefix(FILE_PREFIX)
        .and_then(|path| managed::metadata(Path::new(path)).ok()?);
    // Unlike the time of modification, this one includes changes of mode and owner, and no program can set it.
    let changed = file.and_then(|file| u64::try_from(file.ctime() * 1000 + file.ctime_nsec() / 1_000_000).ok());
    changed.map_or(Time(0).after(now), Time)
}

fn read(component: &ComponentFolder, record: &Record) -> Vec<Drift> {
    let saved: Option<SavedDrift> = reserved::read(&component.state_file(FILE_NAME)).ok().flatten();
    saved
        .filter(|saved| saved.ticket == record.ticket)
        .map_or_default(|saved| saved.drift)
}

fn write(component: &ComponentFolder, saved: &SavedDrift) -> Result<()> {
    let path = component.state_file(FILE_NAME);
    // The routine search and a requested one may write at the same time.
    let draft = path.with_added_extension(std::process::id().to_string());
    let write = || {
        let file = AtomicFile::with_temporary_path(draft, &path)?;
        file.file().write_all(&serde_json::to_vec(saved)?)?;
        file.commit()
    };
    write().with_context(cannot("write", &path))
}
