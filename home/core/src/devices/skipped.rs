//! Keeps the list of skipped MQTT topics: the descriptions and reports of devices that the smart home does not use,
//! each with the reason. The web UI and `GET /api/skipped` show this list.
//!
//! A description is listed until it is withdrawn or replaced, and an earlier one on its topic stays in use. A report
//! that does not fit leaves its point unchanged, and is listed until the next good one. A template is listed if it has
//! never worked, or has failed ten times in a row.

use std::collections::BTreeMap;

use super::limits::{self, Limit};
use super::reading::{self, DeviceMessage};
use super::spec::{append_reason, truncate};
use super::{DeviceTranslator, discovery, shelly, tasmota};

const ZIGBEE_REASON: &str =
    "Reports of Tasmota's Zigbee bridge (ZbReceived) are not supported: pair these devices with Zigbee2MQTT.";

const REMOTE_CODES_REASON: &str = "Codes that a Tasmota receives by radio or infrared (RfReceived, IrReceived) \
    make no points: describe each code as a trigger or binary sensor for Home Assistant's discovery.";

/// The reason why messages other than descriptions are not used.
#[derive(Debug)]
pub(super) enum SkipNotice {
    /// A Tasmota passes on the reports of Zigbee devices.
    Zigbee,
    /// A Tasmota passes on radio or infrared codes.
    RemoteCodes,
    Other(String),
}

impl SkipNotice {
    /// Returns a notice with a reason of its own, which is cut to the limit.
    pub(super) fn other(reason: &str) -> Self {
        Self::Other(truncate(reason, limits::REASON_BYTES_MAX).to_owned())
    }

    fn reason(&self) -> &str {
        match self {
            Self::Zigbee => ZIGBEE_REASON,
            Self::RemoteCodes => REMOTE_CODES_REASON,
            Self::Other(reason) => reason,
        }
    }
}

impl DeviceTranslator {
    /// Returns the topics that are not used, wholly or in part, each with the reason.
    pub fn skipped(&self) -> Vec<(String, String)> {
        let rejected = self.rejected.iter().map(|(topic, reason)| (&**topic, reason.clone()));
        let notices = self
            .notices
            .iter()
            .map(|(topic, notice)| (&**topic, notice.reason().to_owned()));
        let partly_used = self
            .sources
            .iter()
            .filter_map(|(topic, source)| Some((&**topic, source.problems.clone()?)));
        let description_problems = rejected
            .chain(self.registry.problems())
            .chain(partly_used)
            .chain(self.tasmota_problems());

        let mut skipped = BTreeMap::<&str, String>::new();
        for (topic, reason) in description_problems.chain(notices) {
            if skipped.len() < limits::SKIPPED_TOPICS_MAX || skipped.contains_key(topic) {
                append_reason(skipped.entry(topic).or_default(), &reason);
            }
        }

        skipped
            .into_iter()
            .map(|(topic, reason)| (topic.to_owned(), reason))
            .collect()
    }

    /// Adds a description that is not used at all to the list.
    pub(super) fn reject_description(&mut self, topic: &str, reason: &str) {
        if self.rejected.len() < limits::SKIPPED_TOPICS_MAX {
            self.rejected
                .insert(topic.to_owned(), truncate(reason, limits::REASON_BYTES_MAX).to_owned());
        } else {
            self.meter.count_exceeded_limit(Limit::Skipped);
        }
    }

    /// Handles a message whose topic has a wildcard, which MQTT forbids. Such a message is never used, and is listed if
    /// it is a description.
    pub(super) fn note_wildcard_topic(&mut self, topic: &str, payload: &[u8]) {
        self.rejected.remove(topic);

        let is_description = discovery::DiscoveryTopic::parse(topic, &self.prefixes).is_some();
        if is_description && !payload.trim_ascii().is_empty() {
            let reason = "MQTT forbids + and # in the topic of a message. Rename the entity in the device's software.";
            self.reject_description(topic, reason);
        }
    }

    /// Adds the topic of a message other than a description to the list. Returns whether the topic is new there.
    pub(super) fn add_notice(&mut self, topic: &str, notice: SkipNotice) -> bool {
        if self.notices.len() >= limits::NOTICES_MAX && !self.notices.contains_key(topic) {
            self.meter.count_exceeded_limit(Limit::Skipped);
            return false;
        }
        self.notices.insert(topic.to_owned(), notice).is_none()
    }

    /// Adds a message to the list if it comes from devices that would otherwise leave no trace: a description under an
    /// unknown prefix, or Zigbee, radio or infrared data that a Tasmota passes on.
    pub(super) fn note_unused_message(&mut self, topic: &str, message: &DeviceMessage<'_>) {
        // The first case is a topic that would be that of a description if `prefix` were the discovery prefix.
        if let Some(prefix) = discovery::prefix_of(topic) {
            if message.json(&mut self.meter).is_some_and(discovery::is_description) {
                let remedy = format!("start the module with --discovery-prefix {prefix}");
                let reason = format!("This looks like a description under another prefix. To use it, {remedy}");
                self.add_notice(topic, SkipNotice::other(&reason));
            } else {
                self.notices.remove(topic);
            }
        } else if topic.ends_with("/SENSOR")
            && message
                .json(&mut self.meter)
                .is_some_and(|json| json.get("ZbReceived").is_some())
        {
            self.add_notice(topic, SkipNotice::Zigbee);
        } else if topic.ends_with("/RESULT") && message.json(&mut self.meter).is_some_and(has_remote_code) {
            self.add_notice(topic, SkipNotice::RemoteCodes);
        }
    }

    /// Drops the notices that a change of the description on `source` may have resolved. A notice that still applies
    /// returns with its topic's next message.
    pub(super) fn clear_notices(&mut self, source: &str) {
        if let Some(prefix) = shelly::prefix_of(source) {
            self.notices.remove(source);
            self.notices.remove(&format!("{prefix}/events/rpc"));
        } else if matches!(
            tasmota::parse_topic(source),
            Some((_, tasmota::DescriptionPart::Config))
        ) {
            self.notices.retain(|_, notice| matches!(notice, SkipNotice::Other(_)));
        }
    }

    /// Returns the problems of Tasmotas: two devices with the same `Topic`, and sensors that report without being
    /// described.
    fn tasmota_problems(&self) -> Vec<(&str, String)> {
        let mut problems = Vec::new();
        let mut by_topic = BTreeMap::new();
        for (topic, source) in &self.sources {
            let (Some((mac, _)), [request]) = (tasmota::parse_topic(topic), &source.requests[..]) else {
                continue;
            };
            // Two devices whose requests for state go to the same topic have the same `Topic`.
            if let Some((other_topic, other_mac)) = by_topic.insert(&request.topic, (&**topic, mac)) {
                let reason = |mac| {
                    format!(
                        "The Tasmota {mac} has the same Topic, so both get each command and show each report. \
                         Give each its own Topic, or remove the device that no longer exists."
                    )
                };
                problems.extend([(&**topic, reason(other_mac)), (other_topic, reason(mac))]);
            }

            problems.extend(self.undescribed_sensor(mac, &source.payload));
        }
        problems
    }

    /// Looks in a Tasmota's last report for a sensor that its description lacks. Returns the description's topic and
    /// the reason to list.
    fn undescribed_sensor(&self, mac: &str, config: &[u8]) -> Option<(&str, String)> {
        let (topic, sensors) = self.sources.get_key_value(&*tasmota::sensors_topic(mac))?;
        let config = reading::parse_object(config).ok()?;
        let report_topic = tasmota::report_topic(mac, &config)?;
        let report = reading::parse_object(self.registry.last_message(&report_topic)?).ok()?;
        let described = reading::parse_object(&sensors.payload).ok()?;
        // The key `sn` has a sample of all sensor values. Keys that begin with `Zb` belong to the Zigbee bridge.
        let sample = described.get("sn")?;

        let (key, _) = report
            .iter()
            .find(|(key, value)| value.is_object() && sample[key].is_null() && !key.starts_with("Zb"))?;
        let sensor = truncate(key, 40);
        let reason = format!("The sensor {sensor} reports, but is not described: send SetOption19 0 to the device.");
        Some((topic, reason))
    }
}

fn has_remote_code(result: &serde_json::Value) -> bool {
    result.get("RfReceived").or(result.get("IrReceived")).is_some()
}
