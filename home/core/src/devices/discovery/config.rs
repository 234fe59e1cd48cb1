//! Looks up the options in a device's description for Home Assistant's MQTT discovery, where most keys have a full and
//! an abbreviated form.

use std::borrow::Cow;

use anyhow::{Context as _, Result, bail};
use serde_json::Value as Json;

use crate::devices::limits;
use crate::devices::reading::{self, JsonObject, scalar_text};

/// The options that the components of a device inherit from the top level of its description.
const SHARED_KEYS: [&str; 9] = [
    "~",
    "availability",
    "availability_mode",
    "availability_template",
    "availability_topic",
    "command_topic",
    "payload_available",
    "payload_not_available",
    "state_topic",
];

/// The keys that the parsers use and that have an abbreviation, each with that abbreviation. The table is sorted by
/// full key, for binary search.
const ABBREVIATIONS: &[(&str, &str)] = &[
    ("action_template", "act_tpl"),
    ("action_topic", "act_t"),
    ("availability", "avty"),
    ("availability_mode", "avty_mode"),
    ("availability_template", "avty_tpl"),
    ("availability_topic", "avty_t"),
    ("blue_template", "b_tpl"),
    ("brightness_command_template", "bri_cmd_tpl"),
    ("brightness_command_topic", "bri_cmd_t"),
    ("brightness_scale", "bri_scl"),
    ("brightness_state_topic", "bri_stat_t"),
    ("brightness_template", "bri_tpl"),
    ("brightness_value_template", "bri_val_tpl"),
    ("child_device", "cdev"),
    ("child_devices", "cdevs"),
    ("color_temp_command_template", "clr_temp_cmd_tpl"),
    ("color_temp_command_topic", "clr_temp_cmd_t"),
    ("color_temp_kelvin", "clr_temp_k"),
    ("color_temp_state_topic", "clr_temp_stat_t"),
    ("color_temp_template", "clr_temp_tpl"),
    ("color_temp_value_template", "clr_temp_val_tpl"),
    ("command_off_template", "cmd_off_tpl"),
    ("command_on_template", "cmd_on_tpl"),
    ("command_template", "cmd_tpl"),
    ("command_topic", "cmd_t"),
    ("components", "cmps"),
    ("connections", "cns"),
    ("current_humidity_template", "curr_hum_tpl"),
    ("current_humidity_topic", "curr_hum_t"),
    ("current_temperature_template", "curr_temp_tpl"),
    ("current_temperature_topic", "curr_temp_t"),
    ("device", "dev"),
    ("device_class", "dev_cla"),
    ("direction_command_template", "dir_cmd_tpl"),
    ("direction_command_topic", "dir_cmd_t"),
    ("direction_state_topic", "dir_stat_t"),
    ("direction_value_template", "dir_val_tpl"),
    ("effect_command_template", "fx_cmd_tpl"),
    ("effect_command_topic", "fx_cmd_t"),
    ("effect_list", "fx_list"),
    ("effect_state_topic", "fx_stat_t"),
    ("effect_template", "fx_tpl"),
    ("effect_value_template", "fx_val_tpl"),
    ("enabled_by_default", "en"),
    ("entity_category", "ent_cat"),
    ("event_types", "evt_typ"),
    ("expire_after", "exp_aft"),
    ("fan_mode_command_template", "fan_mode_cmd_tpl"),
    ("fan_mode_command_topic", "fan_mode_cmd_t"),
    ("fan_mode_state_template", "fan_mode_stat_tpl"),
    ("fan_mode_state_topic", "fan_mode_stat_t"),
    ("green_template", "g_tpl"),
    ("hs_command_template", "hs_cmd_tpl"),
    ("hs_command_topic", "hs_cmd_t"),
    ("hs_state_topic", "hs_stat_t"),
    ("hs_value_template", "hs_val_tpl"),
    ("identifiers", "ids"),
    ("last_reset_value_template", "lrst_val_tpl"),
    ("latest_version_template", "l_ver_tpl"),
    ("latest_version_topic", "l_ver_t"),
    ("max_humidity", "max_hum"),
    ("max_kelvin", "max_k"),
    ("max_mireds", "max_mirs"),
    ("migrate_discovery", "migr_discvry"),
    ("min_humidity", "min_hum"),
    ("min_kelvin", "min_k"),
    ("min_mireds", "min_mirs"),
    ("mode_command_template", "mode_cmd_tpl"),
    ("mode_command_topic", "mode_cmd_t"),
    ("mode_state_template", "mode_stat_tpl"),
    ("mode_state_topic", "mode_stat_t"),
    ("off_delay", "off_dly"),
    ("on_command_type", "on_cmd_type"),
    ("options", "ops"),
    ("oscillation_command_template", "osc_cmd_tpl"),
    ("oscillation_command_topic", "osc_cmd_t"),
    ("oscillation_state_topic", "osc_stat_t"),
    ("oscillation_value_template", "osc_val_tpl"),
    ("pattern", "ptrn"),
    ("payload", "pl"),
    ("payload_available", "pl_avail"),
    ("payload_close", "pl_cls"),
    ("payload_lock", "pl_lock"),
    ("payload_not_available", "pl_not_avail"),
    ("payload_off", "pl_off"),
    ("payload_on", "pl_on"),
    ("payload_open", "pl_open"),
    ("payload_oscillation_off", "pl_osc_off"),
    ("payload_oscillation_on", "pl_osc_on"),
    ("payload_press", "pl_prs"),
    ("payload_reset", "pl_rst"),
    ("payload_reset_percentage", "pl_rst_pct"),
    ("payload_reset_preset_mode", "pl_rst_pr_mode"),
    ("payload_stop", "pl_stop"),
    ("payload_unlock", "pl_unlk"),
    ("percentage_command_template", "pct_cmd_tpl"),
    ("percentage_command_topic", "pct_cmd_t"),
    ("percentage_state_topic", "pct_stat_t"),
    ("percentage_value_template", "pct_val_tpl"),
    ("platform", "p"),
    ("position_closed", "pos_clsd"),
    ("position_open", "pos_open"),
    ("position_template", "pos_tpl"),
    ("position_topic", "pos_t"),
    ("preset_mode_command_template", "pr_mode_cmd_tpl"),
    ("preset_mode_command_topic", "pr_mode_cmd_t"),
    ("preset_mode_state_topic", "pr_mode_stat_t"),
    ("preset_mode_value_template", "pr_mode_val_tpl"),
    ("preset_modes", "pr_modes"),
    ("red_template", "r_tpl"),
    ("reports_position", "pos"),
    ("rgb_command_template", "rgb_cmd_tpl"),
    ("rgb_command_topic", "rgb_cmd_t"),
    ("rgb_state_topic", "rgb_stat_t"),
    ("rgb_value_template", "rgb_val_tpl"),
    ("rgbw_command_template", "rgbw_cmd_tpl"),
    ("rgbw_command_topic", "rgbw_cmd_t"),
    ("rgbw_state_topic", "rgbw_stat_t"),
    ("rgbw_value_template", "rgbw_val_tpl"),
    ("rgbww_command_template", "rgbww_cmd_tpl"),
    ("rgbww_command_topic", "rgbww_cmd_t"),
    ("rgbww_state_topic", "rgbww_stat_t"),
    ("rgbww_value_template", "rgbww_val_tpl"),
    ("set_position_template", "set_pos_tpl"),
    ("set_position_topic", "set_pos_t"),
    ("speed_range_max", "spd_rng_max"),
    ("speed_range_min", "spd_rng_min"),
    ("state_class", "stat_cla"),
    ("state_closed", "stat_clsd"),
    ("state_closing", "stat_closing"),
    ("state_jammed", "stat_jam"),
    ("state_locked", "stat_locked"),
    ("state_locking", "stat_locking"),
    ("state_off", "stat_off"),
    ("state_on", "stat_on"),
    ("state_open", "stat_open"),
    ("state_opening", "stat_opening"),
    ("state_stopped", "stat_stopped"),
    ("state_template", "stat_tpl"),
    ("state_topic", "stat_t"),
    ("state_unlocked", "stat_unlocked"),
    ("state_unlocking", "stat_unlocking"),
    ("state_value_template", "stat_val_tpl"),
    ("subtype", "stype"),
    ("suggested_area", "sa"),
    ("support_duration", "sup_dur"),
    ("supported_color_modes", "sup_clrm"),
    ("swing_mode_command_template", "swing_mode_cmd_tpl"),
    ("swing_mode_command_topic", "swing_mode_cmd_t"),
    ("swing_mode_state_template", "swing_mode_stat_tpl"),
    ("swing_mode_state_topic", "swing_mode_stat_t"),
    ("target_humidity_command_template", "hum_cmd_tpl"),
    ("target_humidity_command_topic", "hum_cmd_t"),
    ("target_humidity_state_template", "hum_state_tpl"),
    ("target_humidity_state_topic", "hum_stat_t"),
    ("temperature_command_template", "temp_cmd_tpl"),
    ("temperature_command_topic", "temp_cmd_t"),
    ("temperature_high_command_template", "temp_hi_cmd_tpl"),
    ("temperature_high_command_topic", "temp_hi_cmd_t"),
    ("temperature_high_state_template", "temp_hi_stat_tpl"),
    ("temperature_high_state_topic", "temp_hi_stat_t"),
    ("temperature_low_command_template", "temp_lo_cmd_tpl"),
    ("temperature_low_command_topic", "temp_lo_cmd_t"),
    ("temperature_low_state_template", "temp_lo_stat_tpl"),
    ("temperature_low_state_topic", "temp_lo_stat_t"),
    ("temperature_state_template", "temp_stat_tpl"),
    ("temperature_state_topic", "temp_stat_t"),
    ("temperature_unit", "temp_unit"),
    ("tilt_command_template", "tilt_cmd_tpl"),
    ("tilt_command_topic", "tilt_cmd_t"),
    ("tilt_status_template", "tilt_status_tpl"),
    ("tilt_status_topic", "tilt_status_t"),
    ("topic", "t"),
    ("unique_id", "uniq_id"),
    ("unit_of_measurement", "unit_of_meas"),
    ("value_template", "val_tpl"),
    ("xy_command_template", "xy_cmd_tpl"),
    ("xy_command_topic", "xy_cmd_t"),
    ("xy_state_topic", "xy_stat_t"),
    ("xy_value_template", "xy_val_tpl"),
];

/// Returns the value of a full key. The abbreviated form wins if both are present.
fn lookup<'a>(object: &'a JsonObject, key: &str) -> Option<&'a Json> {
    let short = ABBREVIATIONS.binary_search_by_key(&key, |&(full, _)| full).ok();
    short
        .and_then(|index| object.get(ABBREVIATIONS[index].1))
        .or_else(|| object.get(key))
}

/// The options of a component, a device or an entry of `availability`.
#[derive(Clone, Copy)]
pub(super) struct DiscoveryConfig<'a> {
    own: &'a JsonObject,
    /// The top level of a whole device's description, from which the `SHARED_KEYS` options are inherited.
    shared: Option<&'a JsonObject>,
}

impl<'a> DiscoveryConfig<'a> {
    pub(super) fn new(own: &'a JsonObject, shared: Option<&'a JsonObject>) -> Self {
        Self { own, shared }
    }

    pub(super) fn get(self, key: &str) -> Option<&'a Json> {
        lookup(self.own, key).or_else(|| lookup(self.shared.filter(|_| SHARED_KEYS.contains(&key))?, key))
    }

    pub(super) fn object(self, key: &str) -> Option<Self> {
        Some(Self::new(self.get(key)?.as_object()?, None))
    }

    /// Returns the items of a list. A single value counts as a list of one.
    pub(super) fn list(self, key: &str) -> &'a [Json] {
        match self.get(key) {
            Some(Json::Array(items)) => items,
            None | Some(Json::Null) => &[],
            Some(single) => std::slice::from_ref(single),
        }
    }

    /// Returns an option as a text. A number or bool is converted as Python would print it.
    pub(super) fn text(self, key: &str) -> Option<Cow<'a, str>> {
        scalar_text(self.get(key)?)
    }

    /// Returns an option as a text, unless it is absent or empty.
    pub(super) fn non_empty_text(self, key: &str) -> Option<Cow<'a, str>> {
        self.text(key).filter(|text| !text.is_empty())
    }

    /// Returns an option as a text, or else the default.
    pub(super) fn text_or(self, key: &str, default: &'a str) -> Cow<'a, str> {
        self.text(key).unwrap_or(Cow::Borrowed(default))
    }

    /// Returns whether an option is present and has one of the spellings of true.
    pub(super) fn flag(self, key: &str) -> bool {
        let is_true = |text: Cow<'_, str>| {
            ["true", "1", "yes", "on", "enable"]
                .iter()
                .any(|spelling| text.eq_ignore_ascii_case(spelling))
        };
        self.text(key).is_some_and(is_true)
    }

    /// Returns an option as a finite number, which may be given as a text. Returns `None` if the option is absent or
    /// null, and fails if it has any other value that is not a finite number.
    pub(super) fn number(self, key: &str) -> Result<Option<f64>> {
        let Some(json) = self.get(key).filter(|json| !json.is_null()) else {
            return Ok(None);
        };
        let number = scalar_text(json)
            .and_then(|text| reading::parse_setting(&text))
            .filter(|number| number.is_finite());
        number
            .map(Some)
            .with_context(|| format!("The option {key} is not a number."))
    }

    /// Returns an option as a topic, with `~` expanded. An empty topic counts as absent.
    pub(super) fn topic(self, key: &str) -> Result<Option<String>> {
        self.non_empty_text(key)
            .map(|topic| self.expand_topic(&topic))
            .transpose()
    }

    /// Replaces `~` at the start or the end of a topic with the base topic, the value of the option `~`.
    pub(super) fn expand_topic(self, topic: &str) -> Result<String> {
        let base = self.text("~");
        let parts = match (base.as_deref(), topic.strip_prefix('~'), topic.strip_suffix('~')) {
            (Some(base), Some(rest), _) => [base, rest],
            (Some(base), _, Some(rest)) => [rest, base],
            _ => [topic, ""],
        };

        if parts[0].len() + parts[1].len() > limits::TOPIC_BYTES_MAX {
            bail!("A topic is longer than 1,024 bytes.");
        }
        Ok(parts.concat())
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn short_keys_are_sorted() {
        assert!(super::ABBREVIATIONS.is_sorted_by(|a, b| a.0 < b.0));
    }
}
