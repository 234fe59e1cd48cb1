//! Gives the laboratory's crates direct access to those keys of a complete plan that are stored in its [`Plan`].
//!
//! An [`ExtendedPlan`] has the keys of the released type `Plan` in `plan`, and all other keys in `extensions`. That
//! split exists only for compatibility, so these crates take the `Plan` out only to call a released function.

use super::ExtendedPlan;
use crate::plan::{Cluster, Events, Network, Plan, Setting};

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
