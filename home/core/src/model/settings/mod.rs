//! The settings that the owner of a home edits. The module and its provider each have a copy.

mod codec;
mod devices;
mod keys;
mod local_edits;
mod reconcile;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::channel::Channel;
use super::command::{Automation, Command};
use super::energy::EnergySettings;
use super::guard::Guard;
use super::heartbeat::Heartbeat;
use super::place::Place;
use super::rule::{Action, PointDescriptions, Rule, Scene};
use super::virtual_point::{VirtualPoint, WithVirtualPoints};
use super::{Error, Named, named_entries};
pub use codec::{OLDEST_PEER_LEVEL, SETTINGS_LEVEL};
pub use devices::{CONFIRM_WITHIN_MAX, DevicePatch, DeviceSettings};
pub(crate) use devices::{PointSettings, is_same_room};
pub use keys::{FORMER_KEY_SUFFIX, Key, ListedKey, NewKey, Role};
pub use local_edits::LocalEdits;
pub use reconcile::{REPLACED_MAX, ReplacedSettings, reconcile};

/// The maximum size of the settings as JSON, in bytes.
pub(super) const SETTINGS_BYTES_MAX: usize = 256 << 10;

/// The milliseconds that a cover has to confirm a command, unless the owner has given it another time.
const COVER_TRAVEL_TIME: i64 = 60_000;

/// The settings of a home. Unless stated, a map's keys are the names of its entries.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "codec::StoredSettings", into = "codec::StoredSettings")]
pub struct Settings {
    /// The time of the last edit, in Unix milliseconds. It increases with every edit, even if the clock steps back.
    pub version: i64,
    /// By device id.
    pub devices: BTreeMap<String, DeviceSettings>,
    pub rules: BTreeMap<String, Rule>,
    pub guards: BTreeMap<String, Guard>,
    pub scenes: BTreeMap<String, Scene>,
    pub virtual_points: BTreeMap<String, VirtualPoint>,
    pub channels: BTreeMap<String, Channel>,
    pub heartbeat: Option<Heartbeat>,
    pub place: Place,
    pub energy: EnergySettings,
    /// The access keys, by the hash of their secret.
    pub keys: BTreeMap<String, Key>,
    /// The keys from a backup that wait for the owner's confirmation, by the hash of their secret.
    restored_keys: BTreeMap<String, Key>,
    /// The hashes of the latest revoked keys, oldest first.
    pub revoked: Vec<String>,
    origins: codec::Origins,
}

impl Settings {
    /// Applies a change by the owner, and returns its result. The version rises only if the settings differ afterwards.
    pub fn edit<T>(&mut self, now: i64, change: impl FnOnce(&mut Self) -> Result<T, Error>) -> Result<T, Error> {
        let before = self.clone();
        let result = change(self)?;

        if *self != before {
            self.version = now.max(self.version.saturating_add(1));
            self.mark_as_edited();
        }
        Ok(result)
    }

    /// Returns the JSON to store. Fails if it exceeds the size limit.
    pub fn to_json(&self) -> Result<String, Error> {
        let json = serde_json::to_string(self).map_err(|error| Error::Internal(error.to_string()))?;
        if json.len() > SETTINGS_BYTES_MAX {
            return Err(Error::SettingsTooLarge);
        }
        Ok(json)
    }

    pub fn list_rules(&self) -> Vec<Named<Rule>> {
        named_entries(&self.rules)
    }

    /// Returns the name of a rule for messages to people: its title if it has one.
    pub(crate) fn rule_title<'a>(&'a self, name: &'a str) -> &'a str {
        let title = self.rules.get(name).and_then(|rule| rule.title.as_deref());
        title.unwrap_or(name)
    }

    /// Returns the words by which a message names the sender in `Command::by`.
    pub(crate) fn describe_sender(&self, by: &str) -> String {
        Automation::parse(by).map_or_else(|| by.to_owned(), |automation| self.describe_automation(&automation))
    }

    /// Returns words such as "the guard Nursery".
    pub(crate) fn describe_automation(&self, automation: &Automation) -> String {
        let title = self.title_of(automation).map_or(automation.name(), String::as_str);
        format!("the {} {title}", automation.kind())
    }

    /// Works like `describe_automation`, for the start of a sentence.
    pub(crate) fn automation_heading(&self, automation: &Automation) -> String {
        self.describe_automation(automation).replacen('t', "T", 1)
    }

    fn title_of(&self, automation: &Automation) -> Option<&String> {
        match automation {
            Automation::Rule(name) => self.rules.get(name)?.title.as_ref(),
            Automation::Thermostat(name) => self.virtual_points.get(name)?.title.as_ref(),
            Automation::Guard(name) => self.guards.get(name)?.title.as_ref(),
        }
    }

    /// Validates a rule, and adds or replaces it. Returns whether its name is new.
    pub fn put_rule(&mut self, name: &str, rule: Rule, points: &dyn PointDescriptions) -> Result<bool, Error> {
        // A rule can be paused while its devices are gone, so a change that only pauses it is not checked against the
        // home's points.
        let is_pause = self
            .rules
            .get(name)
            .is_some_and(|old| rule.paused && Rule { paused: true, ..old.behaviour() } == rule.behaviour());
        // Nor must a stored rule that today's checks would refuse be impossible to stop.
        let keeps_names = rule.name.as_ref().is_none_or(|own| own == name)
            && self.rules.get(name).is_some_and(|old| old.title == rule.title);
        if is_pause && keeps_names {
            self.rules.insert(name.to_owned(), Rule { name: None, ..rule });
            return Ok(false);
        }

        if is_pause {
            rule.check_form(name)?;
        } else {
            rule.check(name, self, &WithVirtualPoints::new(self, points))?;
        }

        let rule = Rule { name: None, title: tidy_title(rule.title), ..rule };
        Ok(self.rules.insert(name.to_owned(), rule).is_none())
    }

    pub fn remove_rule(&mut self, name: &str) -> Result<(), Error> {
        self.rules.remove(name).map(drop).ok_or(Error::NoRule)
    }

    pub fn scene(&self, name: &str) -> Result<&Scene, Error> {
        self.scenes.get(name).ok_or(Error::NoScene)
    }

    pub fn list_scenes(&self) -> Vec<Named<Scene>> {
        named_entries(&self.scenes)
    }

    /// Adds or replaces a scene, and checks the rules that use it. Returns whether the name is new.
    pub fn put_scene(&mut self, name: &str, scene: Scene, points: &dyn PointDescriptions) -> Result<bool, Error> {
        let points = &WithVirtualPoints::new(self, points);
        scene.check(name, points)?;
        let scene = Scene {
            name: None,
            title: tidy_title(scene.title),
            ..scene
        };
        let is_new = self.scenes.insert(name.to_owned(), scene).is_none();

        let uses_scene = |rule: &Rule| rule.then.contains(&Action::Scene(name.to_owned()));
        // A rule with `keep` retries its commands until they are confirmed, which must be possible with the new scene.
        let check = |rule: &Rule| {
            rule.check_references(self)?;
            rule.check_keep(self, points)
        };
        self.check_dependent_rules(|rule| if uses_scene(rule) { check(rule) } else { Ok(()) })?;
        Ok(is_new)
    }

    pub fn remove_scene(&mut self, name: &str) -> Result<(), Error> {
        self.scenes.remove(name).ok_or(Error::NoScene)?;
        self.check_dependent_rules(|rule| rule.check_references(self))
    }

    pub fn remove_channel(&mut self, name: &str) -> Result<(), Error> {
        self.channels.remove(name).ok_or(Error::NoChannel)?;
        self.check_dependent_rules(|rule| rule.check_references(self))
    }

    pub fn set_place(&mut self, place: Place) -> Result<Place, Error> {
        self.place = place.checked()?;
        self.check_dependent_rules(|rule| rule.check_references(self))?;
        for (name, guard) in &self.guards {
            let checked = guard.check_place(self);
            checked.map_err(|error| in_use(format!("guard {}", self.guard_title(name)), error))?;
        }
        for (name, thermostat) in self.thermostats() {
            let checked = thermostat.check_place(&self.place);
            checked.map_err(|error| in_use(format!("thermostat {}", self.virtual_title(name)), error))?;
        }
        Ok(self.place.clone())
    }

    /// Applies `check` to every rule, and fails with a conflict if a change has taken away something that a rule needs.
    fn check_dependent_rules(&self, check: impl Fn(&Rule) -> Result<(), Error>) -> Result<(), Error> {
        for (name, rule) in &self.rules {
            check(rule).map_err(|error| in_use(format!("rule {}", self.rule_title(name)), error))?;
        }
        Ok(())
    }

    /// Sets the fields of a command that follow from the settings: `by_title` and `confirm_by`.
    ///
    /// A command has `confirm_by` while it awaits its result, if its device has a time to confirm that ends after the
    /// command's deadline.
    pub fn complete_command(&self, command: Command) -> Command {
        let by_title = Automation::parse(&command.by).and_then(|automation| self.title_of(&automation));
        let travel_time = command.point.starts_with("cover.").then_some(COVER_TRAVEL_TIME);
        let time = self.confirm_within(&command.device).or(travel_time);
        let end = time.map(|time| command.at.saturating_add(time));
        Command {
            confirm_by: end.filter(|&end| end > command.expires_at && command.state.is_open()),
            by_title: by_title.cloned(),
            ..command
        }
    }
}

/// Returns the conflict for a change after which `user` would have this error.
fn in_use(user: String, error: Error) -> Error {
    let reason = match error {
        // The remedy is meant for the author of `user`, so it is left out.
        Error::UnworkableRule { reason, .. } => reason,
        other => other.to_string(),
    };
    Error::InUse { user, reason }
}

/// Removes the spaces around a title. A blank title is none.
pub(super) fn tidy_title(title: Option<String>) -> Option<String> {
    title
        .map(|title| title.trim().to_owned())
        .filter(|title| !title.is_empty())
}
