//! Defines the owner's settings for the energy of a home.

use serde::{Deserialize, Serialize};

use super::Error;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct EnergySettings {}

#[allow(
    clippy::unused_self,
    clippy::unnecessary_wraps,
    reason = "the settings have no entries"
)]
impl EnergySettings {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the number of entries.
    pub(crate) fn len(&self) -> usize {
        0
    }

    /// Returns the entries of these settings that `next` lacks or has changed.
    pub(super) fn lost_to(&self, _next: &Self) -> Self {
        Self::default()
    }

    /// Adds the entries of other settings, which replace existing entries.
    pub(super) fn merge(&mut self, _other: Self) {}

    /// Validates entries that were not added through their own API routes.
    pub(super) fn check_form(&self) -> Result<(), Error> {
        Ok(())
    }
}
