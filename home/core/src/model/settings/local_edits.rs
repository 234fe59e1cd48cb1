//! The few edits that a module takes itself although its provider manages the settings.
//!
//! A household must be able to stop a rule or lock somebody out whatever has become of the provider. And a provider of
//! release 0.1.4 has no routes for guards and thermostats, which are the settings of level 4.
//!
//! Such an edit raises the version by the least amount, so that an edit at the provider that has not arrived yet still
//! wins. The local edit survives that: revocations and level 4 through `reconcile`, and pauses through [`LocalEdits`].

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{SETTINGS_LEVEL, Settings, reconcile};
use crate::model::Error;
use crate::model::rule::Rule;

/// A module's record of the edits that it took although it has a provider. It is stored as JSON.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LocalEdits {
    /// The level that the provider has last announced.
    pub provider_level: Option<u32>,
    /// The rules that were paused (`true`) or resumed at the module, until the provider is known to have that.
    pauses: BTreeMap<String, bool>,
}

impl LocalEdits {
    /// Applies `change` to the module's settings, and returns its result. Fails if the change belongs at the provider,
    /// and `settings` must then be discarded.
    pub fn edit<T>(
        &mut self,
        settings: &mut Settings,
        change: impl FnOnce(&mut Settings) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let before = settings.clone();
        let result = change(settings)?;
        if *settings == before {
            return Ok(result);
        }

        let mut permitted = before.with_pauses_of(settings);
        permitted.revoke_hashes(&settings.revoked);
        if *settings == permitted {
            // A pause can move a rule to another section, whose origin must stay.
            // With an origin of its own, the section would be merged into the provider's, and double the rule.
            self.pauses.retain(|name, _| settings.rules.contains_key(name));
            let changed = settings
                .rules
                .iter()
                .filter(|&(name, rule)| before.rules.get(name) != Some(rule));
            self.pauses
                .extend(changed.map(|(name, rule)| (name.clone(), rule.paused)));
        } else {
            self.keep_to_level4(settings, &before)?;
        }

        settings.version = before.version.saturating_add(1);
        Ok(result)
    }

    /// Fails unless `settings` differ from `before` only in what the provider does not know.
    fn keep_to_level4(&self, settings: &mut Settings, before: &Settings) -> Result<(), Error> {
        // Deleting a thermostat also forgets its room, which only the provider can do.
        let is_deleted = |name: &String| !settings.virtual_points.contains_key(name);
        if before.virtual_points.keys().any(is_deleted) {
            settings.devices.clone_from(&before.devices);
        }

        if !self.is_provider_older() || !settings.looks_same_to_oldest_peer(before) {
            return Err(Error::ManagedByProvider);
        }
        settings.mark_level4_as_edited();
        Ok(())
    }

    /// Returns whether the provider is known to lack the settings of level 4.
    pub fn is_provider_older(&self) -> bool {
        self.provider_level.is_some_and(|level| level < SETTINGS_LEVEL)
    }

    /// Works like [`reconcile`], and keeps the module's pauses even if the provider's copy wins.
    pub fn reconcile(&self, module: &Settings, provider: &Settings) -> Settings {
        let mut settings = reconcile(module, provider);

        for (name, &paused) in &self.pauses {
            // The module may since have run without its provider, and have changed the rule again.
            let Some(own) = module.rules.get(name).filter(|own| own.paused == paused) else {
                continue;
            };
            let Some(rule) = settings.rules.get_mut(name).filter(|rule| rule.paused != paused) else {
                continue;
            };

            // A rule that was rewritten meanwhile is not the one that somebody chose to resume.
            if paused || (Rule { paused, ..rule.behaviour() }) == own.behaviour() {
                rule.paused = paused;
                settings.version = module.version.max(provider.version).saturating_add(1);
            }
        }
        settings
    }

    /// Records that the provider has the module's settings. A later difference is then an edit at the provider.
    pub fn on_agreement(&mut self) {
        self.pauses.clear();
    }
}

impl Settings {
    /// Returns these settings with each rule paused or running as its namesake in `other` is.
    pub fn with_pauses_of(&self, other: &Self) -> Self {
        let mut settings = self.clone();
        for (name, rule) in &mut settings.rules {
            rule.paused = other.rules.get(name).map_or(rule.paused, |other| other.paused);
        }
        settings
    }
}
