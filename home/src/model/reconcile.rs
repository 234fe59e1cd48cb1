//! Decides between the settings of a module and those of its provider, and recovers what that replaces.

use std::collections::BTreeMap;
use std::fmt::{self, Display, Formatter};

use gossip_node::http::Problem;
use serde::{Deserialize, Serialize};

use super::rule::Rule;
use super::settings::{Key, Label, OWNER, Settings};
use super::{check_id, check_text, invalid};

/// Most replaced settings that a provider keeps of a home, and that a module lists.
pub(crate) const REPLACED_MAX: usize = 20;

/// The entries of replaced settings that their successor lacks or has changed.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Replaced {
    /// The version of the replaced settings.
    pub(crate) version: i64,
    labels: BTreeMap<String, Label>,
    rules: BTreeMap<String, Rule>,
    keys: BTreeMap<String, Key>,
}

/// Returns the settings that both sides should have: those with the later edit, and the module's key `owner`.
pub(crate) fn reconcile(module: &Settings, provider: &Settings) -> Settings {
    let module_wins = provider.yields_to(module) || (module.version > provider.version && !module.yields_to(provider));
    let (winner, loser) = if module_wins { (module, provider) } else { (provider, module) };
    let mut settings = winner.clone();
    if let Some(owner) = module.owner().filter(|&owner| Some(owner) != winner.owner()) {
        settings.set_owner(owner.clone());
    }
    settings.keep_revoked(loser);
    if settings.keys != winner.keys || (loser.yields_to(winner) && winner.version <= loser.version) {
        settings.version = winner.version.max(loser.version).saturating_add(1);
    }
    settings
}

impl Settings {
    /// Returns whether these lose whatever their version, because nobody has edited them.
    ///
    /// The release a4a1164 dates a new module's settings, and leaves no trace when the owner deletes the last entry.
    /// The key `owner` tells the two apart.
    pub(crate) fn yields_to(&self, other: &Self) -> bool {
        self.is_blank() && !other.is_blank() && self.owner() != other.owner()
    }

    /// Returns what would be lost if others replaced these.
    pub(crate) fn lost_to(&self, next: &Self) -> Option<Replaced> {
        let Self { version, mut labels, mut rules, mut keys, .. } = self.clone();
        labels.retain(|device, label| next.labels.get(device) != Some(label));
        rules.retain(|name, rule| next.rules.get(name) != Some(rule));
        keys.retain(|hash, key| key.name != OWNER && !next.keys.contains_key(hash) && !next.revoked.contains(hash));
        (labels.len() + rules.len() + keys.len() > 0).then_some(Replaced { version, labels, rules, keys })
    }

    /// Puts replaced entries back, except for keys that have expired or been revoked. Their devices may be absent.
    pub(crate) fn recover(&mut self, Replaced { labels, rules, keys, .. }: Replaced, now: i64) -> Result<(), Problem> {
        for (device, Label { name, room }) in labels {
            name.iter().chain(&room).chain([&device]).try_for_each(|text| check_text("labels", text))?;
            let present = self.labels.remove(&device).unwrap_or_default();
            let label = Label { name: name.or(present.name), room: room.or(present.room) };
            self.labels.extend((label != Label::default()).then_some((device, label)));
        }
        for (name, Rule { when, then, .. }) in rules {
            check_id("rules", &name)?;
            [&when.device, &when.point, &then.device, &then.point].iter().try_for_each(|id| check_text("rules", id))?;
            if when.is.iter().len() + when.above.iter().len() + when.below.iter().len() != 1 {
                return Err(invalid("rules", format!("{name} needs exactly one of `is`, `above` and `below`")));
            }
            self.rules.insert(name, Rule { name: None, when, then });
        }
        for (hash, key) in keys {
            if hash.len() != 64 || !hash.bytes().all(|byte| byte.is_ascii_hexdigit()) {
                return Err(invalid("keys", "list each key under its SHA-256, in hexadecimal"));
            }
            let is_void = self.revoked.contains(&hash) || key.expires_at.is_some_and(|end| end <= now);
            if !is_void && !self.keys.contains_key(&hash) {
                let place = format!("keys.{hash}");
                self.add_key(hash, key, now).map_err(|problem| problem.at(&place))?;
            }
        }
        Ok(())
    }
}

impl Display for Replaced {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (labels, rules, keys) = (self.labels.len(), self.rules.len(), self.keys.len());
        write!(f, "names and rooms: {labels}, rules: {rules}, keys: {keys}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(owner: &str, version: i64, device: Option<&str>) -> Settings {
        let labels = device.map(|device| (device.to_owned(), Label::default())).into_iter().collect();
        let mut settings = Settings { version, labels, ..Settings::default() };
        settings.set_owner(owner.to_owned());
        settings
    }

    #[test]
    fn unedited_settings_lose_on_either_side_and_the_result_is_stable() {
        for version in [1, 50, 99] {
            let (edited, blank) = (settings("old", 50, Some("d")), settings("new", version, None));
            for (module, provider) in [(&edited, &blank), (&blank, &edited)] {
                let both = reconcile(module, provider);
                assert_eq!((&both.labels, both.owner()), (&edited.labels, module.owner()));
                assert!(both.version > provider.version);
                assert_eq!([&reconcile(&both, provider), &reconcile(&both, &both)], [&both; 2]);
            }
        }
    }

    #[test]
    fn deleting_the_last_entry_is_an_edit_and_deleting_nothing_is_none() {
        let (provider, mut module) = (settings("old", 50, Some("d")), settings("new", 50, Some("d")));
        for now in [60, 70] {
            module.edit(now, |it| Ok(it.labels.remove("d"))).unwrap();
        }
        assert_eq!(module.version, 60);
        for emptied in [module, settings("old", 60, None)] {
            assert_eq!(reconcile(&emptied, &provider), emptied);
        }
    }
}
