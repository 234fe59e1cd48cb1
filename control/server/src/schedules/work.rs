//! The work that a schedule runs: a job, a patch or a sync.

use std::collections::BTreeSet;

use hearsay_control::model::digest::Digest;
use hearsay_control::model::job::NewJob;
use hearsay_control::model::patch::NewPatch;
use hearsay_control::model::select::Select;
use hearsay_control::model::spec::Parallel;
use hearsay_control::model::step::Step;
use hearsay_control::model::update::NewUpdate;
#[cfg(test)]
use hearsay_control::schema::AnyOf;
use serde::{Deserialize, Serialize};

/// The body of the request that each run submits. Its JSON is a stored format.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum ScheduledWork {
    Job(NewJob),
    Patch(Box<NewPatch>),
    Sync(SyncOptions),
}

/// The forms of a job in a request that saves a schedule.
#[cfg(test)]
pub(crate) type RequestedJob =
    AnyOf<NewJob, AnyOf<hearsay_control::model::command::Command, hearsay_control::template::JobTemplate>>;

/// The kind of work that a schedule runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "lowercase")]
pub(crate) enum WorkKind {
    Job,
    Patch,
    Sync,
}

/// The options of `hearsay update sync`, which installs a component's latest release on new and lagging hosts.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "ScheduledSync"))]
#[serde(deny_unknown_fields)]
pub(crate) struct SyncOptions {
    pub(crate) component: String,
    /// The hosts, as in a job.
    pub(crate) on: Select,
    /// Default: as in the release's update.
    pub(crate) canary: Option<u32>,
    /// Default: as in the release's update.
    pub(crate) parallel: Option<Parallel>,
    /// Leave out hosts that are not connected.
    #[serde(default)]
    pub(crate) skip_absent: bool,
    /// Skip hosts that turn out to have a newer version.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) skip_newer: bool,
    /// Change hosts without regard to the services that have members there.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) ignore_services: bool,
}

impl ScheduledWork {
    /// Returns the choice of hosts of each stage. A patch or sync has one.
    pub(crate) fn choices_of_hosts(&self) -> Vec<Select> {
        match self {
            Self::Job(spec) => spec.stage.iter().map(|stage| stage.on.clone()).collect(),
            Self::Patch(patch) => vec![NewUpdate::from((**patch).clone()).on],
            Self::Sync(sync) => vec![sync.on.clone()],
        }
    }

    pub(crate) fn kind(&self) -> WorkKind {
        match self {
            Self::Job(_) => WorkKind::Job,
            Self::Patch(_) => WorkKind::Patch,
            Self::Sync(_) => WorkKind::Sync,
        }
    }

    /// Returns the artifacts, the files stored on the server, that each run needs. For a patch these are the files of
    /// the package versions that are installed now, which hosts may need for a rollback.
    pub(crate) fn artifacts(&self) -> BTreeSet<Digest> {
        match self {
            Self::Job(spec) => {
                // A step is an action that the agent's own program carries out. Only steps use artifacts.
                let steps = spec.stage.iter().filter_map(|stage| stage.action.step());
                steps.flat_map(Step::artifacts).cloned().collect()
            }
            Self::Patch(patch) => NewUpdate::from((**patch).clone())
                .release
                .previous_files()
                .cloned()
                .collect(),
            Self::Sync(_) => BTreeSet::new(),
        }
    }
}
