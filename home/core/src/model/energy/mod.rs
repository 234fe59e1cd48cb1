//! The energy of a home: the owner's settings for it, and what is computed from them. A *meter* is a point that counts
//! up.
//!
//! Corrections are settings, and never change the stored history. The module and its provider therefore agree on them
//! as they do on all settings, and each can be undone.

pub mod corrections;
pub mod counting;
mod guesses;
pub mod overview;
pub mod plan;
pub mod roles;
#[cfg(test)]
mod tests;
pub(crate) mod two_way;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Error, check_id, entries_lost_to};
use corrections::Correction;
use roles::EnergySetup;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct EnergySettings {
    #[serde(skip_serializing_if = "EnergySetup::is_empty")]
    pub setup: EnergySetup,
    /// The corrections by the names that their callers have chosen.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    corrections: BTreeMap<String, Correction>,
    /// The ids of the chosen meters that were net counters, so that they still count as such after their removal.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    net_meters: BTreeSet<(String, String)>,
}

impl EnergySettings {
    /// Takes out the part that release 0.1.4 does not know. It may well ignore that, so it counts as no entry.
    pub(super) fn split_off_level4(&mut self) -> Self {
        Self {
            net_meters: std::mem::take(&mut self.net_meters),
            ..Self::default()
        }
    }

    /// Returns the number of entries. The setup counts as one.
    pub(crate) fn len(&self) -> usize {
        self.corrections.len() + usize::from(!self.setup.is_empty())
    }

    /// Returns the entries of these settings that `next` lacks or has changed.
    pub(super) fn lost_to(&self, next: &Self) -> Self {
        let lost_setup = (self.setup != next.setup).then(|| self.setup.clone());
        Self {
            setup: lost_setup.unwrap_or_default(),
            corrections: entries_lost_to(&self.corrections, &next.corrections),
            net_meters: BTreeSet::new(),
        }
    }

    /// Adds the entries of other settings, which replace existing entries.
    pub(super) fn merge(&mut self, other: Self) {
        if !other.setup.is_empty() {
            self.setup = other.setup;
        }
        self.corrections.extend(other.corrections);
        self.net_meters.extend(other.net_meters);
    }

    /// Validates entries that were not added through their own API routes.
    pub(super) fn check_form(&self) -> Result<(), Error> {
        for (name, correction) in &self.corrections {
            check_id("name", name)?;
            correction.check_form()?;
        }

        self.check_correction_count()?;
        self.setup.check_form()
    }
}
