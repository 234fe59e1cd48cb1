//! Gives the laboratory's crates direct access to those keys of a complete plan that are stored in its [`Plan`].
//!
//! An [`ExtendedPlan`] has the keys of the released type `Plan` in `plan`, and all other keys in `extensions`. That
//! split exists only for compatibility, so these crates take the `Plan` out only to call a released function.

use std::path::{Path, PathBuf};
use std::time::Duration;

use super::ExtendedPlan;
use crate::plan::{Cluster, Events, Network, Plan, Setting};
use crate::protocol::Fanout;

/// The upper limit of the random wait before an event if the nodes run a program, whose timers are unknown. The wait
/// covers timers with a period up to this length.
const PROGRAM_ROUND_MAX: Duration = Duration::from_secs(1);

/// The longest round that the random wait before an event covers.
const ROUND_MAX: Duration = Duration::from_secs(60);

#[doc(hidden)]
impl ExtendedPlan {
    #[must_use]
    pub fn name(&self) -> &str {
        &self.plan.name
    }

    /// Returns the seed from which the seeds of all repetitions are derived.
    #[must_use]
    pub fn root_seed(&self) -> u64 {
        self.plan.seed
    }

    pub fn set_root_seed(&mut self, seed: u64) {
        self.plan.seed = seed;
    }

    #[must_use]
    pub fn cluster(&self) -> &Cluster {
        &self.plan.cluster
    }

    #[must_use]
    pub fn events(&self) -> &Events {
        &self.plan.events
    }

    /// Returns the command line of the application that runs beside each node. It is empty if there is none.
    #[must_use]
    pub fn application(&self) -> &[String] {
        &self.plan.application
    }

    #[must_use]
    pub fn settings(&self) -> &[Setting] {
        &self.plan.settings
    }

    /// Returns the folder in which the plan's programs run, or `None` if the plan was not read from a file.
    #[must_use]
    pub fn program_folder(&self) -> Option<&Path> {
        self.folder.as_deref()
    }

    pub fn set_program_folder(&mut self, folder: PathBuf) {
        self.folder = Some(folder);
    }

    /// Returns the upper limit of the random wait before each event of a setting. Without that wait, a `quiet` time of
    /// a whole number of rounds would start all events at the same phase of the nodes' timers.
    #[must_use]
    pub fn phase_span(&self, setting: &str) -> Duration {
        if self.program(setting).is_some() {
            return PROGRAM_ROUND_MAX.min(self.plan.events.quiet.get());
        }
        let Ok(config) = self.protocol(setting).config() else {
            return Duration::ZERO;
        };

        // Without rounds, or with very rare ones, the probes are what carries the news.
        let has_rounds = config.fanout != Fanout::Fixed(0) && config.gossip_interval <= ROUND_MAX;
        if has_rounds {
            config.gossip_interval
        } else {
            config.probe_interval.min(ROUND_MAX)
        }
    }

    /// Returns true if the nodes record the inputs of their protocol, for a later replay.
    #[must_use]
    pub fn records_inputs(&self) -> bool {
        self.plan.record.inputs
    }

    pub fn enable_recording_of_inputs(&mut self) {
        self.plan.record.inputs = true;
    }

    /// Removes the settings whose nodes are an external program, each together with its additional keys.
    pub fn remove_program_settings(&mut self) {
        for index in (0..self.plan.settings.len()).rev() {
            if self.program(&self.plan.settings[index].name).is_none() {
                continue;
            }

            self.plan.settings.remove(index);
            if index < self.extensions.settings.len() {
                self.extensions.settings.remove(index);
            }
        }
    }

    /// Returns the network of the settings that have none of their own. The default is stored first if there is none.
    pub fn network_mut(&mut self) -> &mut Network {
        self.plan.network.get_or_insert_default()
    }

    /// Returns the part of the plan that the released type can express.
    #[must_use]
    pub fn as_released(&self) -> &Plan {
        &self.plan
    }
}
