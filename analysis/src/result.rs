//! Analyses the *result* of an experiment, the folder with its log and the times of simulated clusters. `Analysis` is
//! the entry point: it reads the folder, measures the runs, and writes the report.
//!
//! A *setting* is a named variant within the experiment's plan. A *sweep* expands the settings into one for each value
//! of a key.

use std::path::{Path, PathBuf};

use event_log::plan::RunKey;
use event_log::read::ReadError;

use crate::clusters::ClusterGroup;
use crate::fanouts::{self, SimulatedFanout};
use crate::load::{LogExtras, load_extended, log_path};
use crate::metrics::departures::DepartedNode;
use crate::metrics::exposure::FaultExposure;
use crate::metrics::quantities::Observations;
use crate::metrics::timely::TimelyDeliveries;
use crate::plot::Titles;
use crate::report::{self, Options, ReportError, terminal};
use crate::simulated::{self, Band, NoBandReason, SimulatedBands};
use crate::study::Study;

/// The complete analysis of one experiment's result.
#[derive(Debug, Clone)]
pub struct Analysis {
    study: Study,
    supplement: StudySupplement,
}

impl Analysis {
    /// Reads and measures the result at `path`, which is a result folder or its log.
    ///
    /// # Errors
    /// Returns a [`ReadError`] if the log cannot be read. An unusable file of simulated times only causes a warning.
    pub fn read(path: &Path) -> Result<Self, ReadError> {
        let (experiment, extras) = load_extended(path)?;
        let simulated = simulated::read_bands(&folder_of(path), &experiment.manifest, &extras);
        let study = Study::with_extras(experiment, &extras);

        let supplement = StudySupplement {
            fanouts: fanouts::read(&folder_of(path)),
            ..StudySupplement::new(&study, extras, simulated)
        };
        Ok(Self { study, supplement })
    }

    /// Returns the measurements of each run and setting.
    #[must_use]
    pub fn study(&self) -> &Study {
        &self.study
    }

    /// Writes the report into `folder`, with the same files as [`report::write`]. Returns the path of the HTML page.
    ///
    /// # Errors
    /// Returns a [`ReportError`] if a figure cannot be drawn or a file cannot be written.
    pub fn write(&self, folder: &Path) -> Result<PathBuf, ReportError> {
        self.write_with(folder, Titles::Shown)
    }

    /// Same as [`write`](Self::write), with or without titles in the files of the figures.
    ///
    /// # Errors
    /// Returns a [`ReportError`] if a figure cannot be drawn or a file cannot be written.
    pub fn write_with(&self, folder: &Path, titles: Titles) -> Result<PathBuf, ReportError> {
        self.write_with_options(folder, Options { titles, ..Options::default() })
    }

    /// Same as [`write`](Self::write), with all choices for the files.
    ///
    /// # Errors
    /// Returns a [`ReportError`] if a figure cannot be drawn or a file cannot be written.
    pub fn write_with_options(&self, folder: &Path, options: Options) -> Result<PathBuf, ReportError> {
        report::write_with(&self.study, &self.supplement, folder, options)
    }

    /// Formats the tables, the result and the warnings for a terminal.
    #[must_use]
    pub fn terminal(&self) -> String {
        terminal::render_runs(&self.study, &self.supplement)
            + &terminal::render_first_screen(&self.study, &self.supplement)
    }
}

/// Returns the folder of a result, given that folder or its log.
#[must_use]
pub fn folder_of(result: &Path) -> PathBuf {
    let log = log_path(result);
    log.parent()
        .filter(|parent| !parent.as_os_str().is_empty())
        .unwrap_or(Path::new("."))
        .to_path_buf()
}

/// The data that a report needs in addition to a [`Study`].
#[derive(Debug, Clone)]
pub(crate) struct StudySupplement {
    /// The parts of the log that the study does not hold.
    pub extras: LogExtras,
    /// The ranges of the simulated clusters' times (the *bands*), or the reason why there are none.
    pub simulated: Result<SimulatedBands, NoBandReason>,
    /// For each run, the deliveries that were made within the plan's time limit.
    pub timely: Vec<TimelyDeliveries>,
    /// For each run, its leaves and crashes. A list is empty if the run's nodes do not record the states of members.
    pub departed: Vec<Vec<DepartedNode>>,
    /// For each run and each of its faults, how many events spread while the fault was in effect.
    pub exposure: Vec<Vec<FaultExposure>>,
    /// The measured clusters, grouped by setting and size.
    pub groups: Vec<ClusterGroup>,
    /// For each setting and size, the observations of the quantities that papers print.
    pub observations: Vec<Observations>,
    /// The times of larger simulated clusters with several fan-outs, or a warning if their file is unusable.
    pub fanouts: Result<Vec<SimulatedFanout>, String>,
}

impl StudySupplement {
    fn new(study: &Study, extras: LogExtras, simulated: Result<SimulatedBands, NoBandReason>) -> Self {
        let experiment = &study.experiment;
        let runs = &experiment.runs;

        let timely = TimelyDeliveries::of_all_runs(experiment);
        let mut departed: Vec<Vec<DepartedNode>> = runs
            .iter()
            .map(|run| DepartedNode::all_in_run(experiment, run))
            .collect();
        let mut exposure: Vec<Vec<FaultExposure>> = (0..runs.len())
            .map(|index| FaultExposure::all_in_run(experiment, &runs[index], &timely[index], &departed[index]))
            .collect();

        // If the nodes do not record the states of members, it is unknown when they noticed a leave or crash.
        // `unnoticed` is the number of events that met such a fault before all surviving nodes knew of it.
        for (index, run) in runs.iter().enumerate() {
            if !extras.has_membership(&run.key.setting) {
                departed[index].clear();
                exposure[index].iter_mut().for_each(|fault| fault.unnoticed = None);
            }
        }

        Self {
            groups: ClusterGroup::from_study(study, &extras, &timely),
            observations: Observations::all(experiment, &extras, &timely, &departed),
            fanouts: Ok(Vec::new()),
            extras,
            simulated,
            timely,
            departed,
            exposure,
        }
    }

    /// Builds a supplement from `study` alone, without simulated clusters or the other parts of the log.
    pub(crate) fn from_study(study: &Study) -> Self {
        let manifest = &study.experiment.manifest;
        Self::new(
            study,
            LogExtras::without_extensions(manifest),
            Err(NoBandReason::from_manifest(manifest)),
        )
    }

    /// Returns the simulated band of a size and setting. A setting that ran another program than Hearsay has none.
    pub(crate) fn band(&self, key: &RunKey) -> Option<&Band> {
        self.simulated
            .as_ref()
            .ok()?
            .get(key)
            .filter(|_| self.extras.describe_program(&key.setting).is_none())
    }

    /// Returns the times of larger simulated clusters, which most results do not have.
    pub(crate) fn simulated_fanouts(&self) -> &[SimulatedFanout] {
        self.fanouts.as_deref().unwrap_or_default()
    }

    /// Returns true if an event did not reach all its nodes in time.
    pub(crate) fn has_unfinished_events(&self) -> bool {
        self.timely.iter().any(|run| run.in_time < run.due)
    }

    /// Returns true if any nodes with events ran another program than Hearsay.
    pub(crate) fn has_programs(&self) -> bool {
        self.groups.iter().any(|group| group.program.is_some())
    }

    /// Returns true if the settings are alternatives to be compared, so that the first one is not the reference for the
    /// others. That is the case if there are several settings, and the plan has other programs, protocols for single
    /// settings, or a sweep.
    pub(crate) fn compares_settings(&self) -> bool {
        let extensions = &self.extras.plan.extensions;
        let has_rivals = self.has_programs() || extensions.settings.iter().any(|setting| setting.protocol.is_some());
        // `group.setting` is an index, so a value above 0 shows that there is a second setting.
        (has_rivals || extensions.sweep.is_some()) && self.groups.iter().any(|group| group.setting > 0)
    }
}
