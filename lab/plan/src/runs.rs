//! Lists the runs of a plan: one for each cluster size, setting and repetition.

use netem::seed::child;
use serde::{Deserialize, Serialize};

use super::Plan;

/// One run of a plan: one cluster of one size under one setting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Run {
    /// The position among all runs of the plan, from 0. The lines of the log carry it in their field `run`.
    pub index: u32,
    /// Size and setting.
    pub key: RunKey,
    /// Number of earlier runs with the same key.
    pub repetition: u32,
    /// The seed of this run, which replaces the plan's seed. The first repetition uses the plan's seed itself.
    pub seed: u64,
}

/// Identifies a run within a plan by its cluster size and its setting.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RunKey {
    /// Number of nodes.
    pub size: u32,
    /// Name of the setting.
    pub setting: String,
}

impl Plan {
    /// Returns all runs in order. Each repetition goes through the sizes from small to large, and at each size through
    /// the settings that run at it.
    #[must_use]
    pub fn runs(&self) -> Vec<Run> {
        let mut sizes = self.cluster.sizes.clone();
        sizes.sort_unstable();

        let mut keys = Vec::new();
        for size in sizes {
            let settings = self
                .settings
                .iter()
                .filter(|setting| setting.sizes.as_ref().is_none_or(|own| own.contains(&size)));
            keys.extend(settings.map(|setting| RunKey { size, setting: setting.name.clone() }));
        }

        let repeated_keys = (0..self.repeat).flat_map(|repetition| keys.iter().map(move |key| (repetition, key)));
        let to_run = |(index, (repetition, key)): (u32, (u32, &RunKey))| Run {
            index,
            key: key.clone(),
            repetition,
            seed: self.seed_of_repetition(repetition),
        };
        (0..).zip(repeated_keys).map(to_run).collect()
    }

    fn seed_of_repetition(&self, repetition: u32) -> u64 {
        if repetition == 0 {
            self.seed
        } else {
            child(self.seed, &format!("repetition/{repetition}"))
        }
    }
}
