//! Reads the parts that all kinds of entities in Home Assistant's MQTT discovery share: ids, name, availability, and
//! topics with their templates.
//!
//! An *entity*, or component, is one function of a device. It usually has a main point, and secondary ones such as a
//! lamp's brightness. Its description is the message on the topic `PREFIX/KIND/[NODE/]OBJECT/config`.

use std::sync::Arc;

use anyhow::{Context as _, Result, anyhow, bail};

use super::DiscoveryTopic;
use super::config::DiscoveryConfig;
use crate::devices::command::{CommandSpec, ValueEncoder};
use crate::devices::ids::EntityOrigin;
use crate::devices::limits::{self, FuelMeter};
use crate::devices::reading::{Extractor, scalar_text};
use crate::devices::spec::{
    self, Availability, AvailabilityMode, AvailabilitySignal, DeviceSpec, PointInput, PointSpec, bounded_text,
    humanize, truncate,
};
use crate::devices::template::{Template, TemplateCache};
use crate::model::point::{PointCategory, PointKind, TEXT_BYTES_MAX};

/// An entity whose points are being built.
pub(super) struct Entity<'a> {
    pub(super) config: DiscoveryConfig<'a>,
    pub(super) device: DeviceSpec,
    /// The id of the main point.
    pub(super) id: String,
    pub(super) name: String,
    /// True if the description gives the entity a name, which then prefixes the names of its secondary points.
    has_name: bool,
    /// True if the smart home's first release refused this entity. This decides which entity keeps a contested id after
    /// an upgrade.
    pub(super) is_newly_supported: bool,
    /// The optional points, without which the entity still works.
    pub(super) optional_points: Vec<PointSpec>,
    /// The reasons why optional points are left out.
    pub(super) problems: Vec<String>,
    templates: &'a mut TemplateCache,
    /// Limits the work that one description may cause.
    meter: &'a mut FuelMeter,
}

impl<'a> Entity<'a> {
    pub(super) fn new(
        address: DiscoveryTopic<'_>,
        config: DiscoveryConfig<'a>,
        device: Option<DiscoveryConfig<'_>>,
        templates: &'a mut TemplateCache,
        meter: &'a mut FuelMeter,
    ) -> Result<Self> {
        let identifier = device.and_then(|device| scalar_text(device.list("identifiers").first()?));
        let identifier = identifier.as_deref().filter(|device_id| !device_id.is_empty());
        let device_id = identifier.or(address.node).unwrap_or(address.object);
        if device_id.len() > TEXT_BYTES_MAX {
            bail!("The id of the device is longer than 255 bytes.");
        }

        let device_name = device
            .and_then(|device| device.non_empty_text("name"))
            .map(|name| bounded_text(&name));
        let own_name = config
            .non_empty_text("name")
            .map(|name| strip_device_name(truncate(&name, TEXT_BYTES_MAX), device_name.as_deref()));
        let own_name = own_name.filter(|name| !name.is_empty());
        let has_name = own_name.is_some();
        // If the topic's object only repeats the device's id, the class or the kind makes a better name.
        let object = if address.object == device_id {
            address.kind
        } else {
            address.object
        };
        let name = own_name.unwrap_or_else(|| match config.non_empty_text("device_class") {
            Some(class) if !object.contains(truncate(&class, TEXT_BYTES_MAX)) => humanize(&class),
            _ => humanize(object),
        });

        let room = device.and_then(|device| device.text("suggested_area"));
        let device = DeviceSpec {
            id: device_id.to_owned(),
            name: device_name,
            room: room
                .map(|room| bounded_text(room.trim()))
                .filter(|room| !room.is_empty()),
            connection: device.and_then(preferred_connection),
            availability: Arc::default(),
            expire_after: None,
        };

        let mut entity = Self {
            config,
            device,
            id: format!("{}.{}", address.kind, address.object),
            name,
            has_name,
            is_newly_supported: false,
            optional_points: Vec::new(),
            problems: Vec::new(),
            templates,
            meter,
        };
        if address.kind != "device_automation" {
            entity.device.availability = Arc::new(entity.parse_availability()?);
        }
        Ok(entity)
    }

    /// Returns the main point, as yet without inputs or a command.
    pub(super) fn main_point(&self, kind: PointKind) -> PointSpec {
        self.device
            .new_point(self.id.clone(), &self.name, kind)
            .with_class(&self.config.text_or("device_class", ""))
    }

    /// Returns a secondary point. The suffix extends the main point's id, and is also the point's class.
    pub(super) fn secondary_point(&self, suffix: &str, name: &str, kind: PointKind) -> PointSpec {
        let name = if self.has_name {
            format!("{} {}", self.name, name.to_lowercase())
        } else {
            name.to_owned()
        };
        self.device
            .new_point(format!("{}.{suffix}", self.id), &name, kind)
            .with_class(suffix)
    }

    /// Builds an optional point, and adds it if it has a topic. An error in its options is only noted, so that the
    /// entity keeps its other points.
    pub(super) fn add_optional_point(&mut self, build: impl FnOnce(&mut Self) -> Result<PointSpec>) {
        // A template that only an optional point uses must not mark the whole entity as newly supported.
        let was_newly_supported = self.is_newly_supported;
        match build(self) {
            Ok(spec) if spec.inputs.is_empty() && spec.command.is_none() => {}
            Ok(spec) => self
                .optional_points
                .push(PointSpec { is_newly_supported: true, ..spec }),
            Err(reason) => self.problems.push(format!("{reason:#}")),
        }
        self.is_newly_supported = was_newly_supported;
    }

    /// Returns the data by which this entity is told apart from others that want the same point ids.
    /// `qualifier` is the part of the description's topic that distinguishes it, usually the node.
    pub(super) fn origin(&self, qualifier: &str) -> EntityOrigin {
        let option = |key| self.config.non_empty_text(key).map(|value| bounded_text(&value));
        let trigger = option("type")
            .zip(option("subtype"))
            .map(|(kind, subtype)| format!("{kind}/{subtype}"));
        EntityOrigin {
            identity: trigger.or(option("unique_id")),
            node: bounded_text(qualifier),
            main_id_len: self.id.len(),
        }
    }

    /// Returns the input of `KEY_state_topic`, through `KEY_value_template`.
    pub(super) fn input_for(&mut self, key: &str) -> Result<Option<PointInput>> {
        self.input(&format!("{key}_state_topic"), &[&format!("{key}_value_template")])
    }

    /// Returns the command of `KEY_command_topic`, through `KEY_command_template`.
    pub(super) fn command_for(&mut self, key: &str, encode: ValueEncoder) -> Result<Option<CommandSpec>> {
        self.command(
            &format!("{key}_command_topic"),
            Some(&format!("{key}_command_template")),
            encode,
        )
    }

    /// Returns the category of all the entity's points. An entity that is disabled by default gets a category even if
    /// it names none.
    pub(super) fn category(&self, is_writable: bool) -> Option<PointCategory> {
        let is_disabled = self.config.text("enabled_by_default").is_some() && !self.config.flag("enabled_by_default");
        match self.config.text("entity_category").as_deref() {
            Some("config") => Some(PointCategory::Config),
            Some("diagnostic") => Some(PointCategory::Diagnostic),
            _ => is_disabled.then_some(if is_writable {
                PointCategory::Config
            } else {
                PointCategory::Diagnostic
            }),
        }
    }

    /// Compiles the template in the option `key`, if it is given.
    pub(super) fn compile_template(&mut self, config: DiscoveryConfig<'_>, key: &str) -> Result<Option<Arc<Template>>> {
        let compiled = config
            .non_empty_text(key)
            .map(|source| self.templates.compile(&source, self.meter));
        self.is_newly_supported |= matches!(&compiled, Some(Ok(template)) if template.is_newly_supported());
        compiled
            .transpose()
            .map_err(|reason| anyhow!("The option {key} cannot be used: {reason:#}."))
    }

    /// Returns the input for the topic in the option `topic`, or `None` if that is absent. It uses the first of the
    /// options `templates` that is given.
    pub(super) fn input(&mut self, topic: &str, templates: &[&str]) -> Result<Option<PointInput>> {
        let Some(topic) = self.config.topic(topic)? else {
            return Ok(None);
        };
        let key = templates.iter().find(|key| self.config.non_empty_text(key).is_some());
        let template = key
            .map(|key| self.compile_template(self.config, key))
            .transpose()?
            .flatten();
        Ok(Some(PointInput {
            topic,
            extract: template.map_or(Extractor::Whole, Extractor::Template),
        }))
    }

    /// Returns the command for the topic in the option `topic`, or `None` if that is absent. `template` is the key of
    /// the option with its template.
    pub(super) fn command(
        &mut self,
        topic: &str,
        template: Option<&str>,
        encode: ValueEncoder,
    ) -> Result<Option<CommandSpec>> {
        let Some(topic) = self.config.topic(topic)? else {
            return Ok(None);
        };
        let template = template
            .map(|key| self.compile_template(self.config, key))
            .transpose()?
            .flatten();
        Ok(Some(CommandSpec { template, ..CommandSpec::new(topic, encode) }))
    }

    /// Reads the topics that say whether the entity is available, from the list `availability` or else from
    /// `availability_topic`.
    fn parse_availability(&mut self) -> Result<Availability> {
        let config = self.config;
        let entries = config.list("availability");
        if entries.len() > limits::AVAILABILITY_TOPICS_MAX {
            bail!("There are more than 16 topics for availability.");
        }

        let mut signals = Vec::with_capacity(entries.len().max(1));
        for entry in entries {
            let entry = DiscoveryConfig::new(
                entry
                    .as_object()
                    .context("An entry of availability is not an object.")?,
                None,
            );
            let topic = config.expand_topic(
                &entry
                    .non_empty_text("topic")
                    .context("An entry of availability has no topic.")?,
            )?;
            signals.push(self.parse_signal(topic, entry, "value_template")?);
        }
        if let Some(topic) = config.topic("availability_topic")?.filter(|_| entries.is_empty()) {
            signals.push(self.parse_signal(topic, config, "availability_template")?);
        }
        signals.shrink_to_fit();

        let mode = match config.text("availability_mode").as_deref() {
            Some("all") => AvailabilityMode::All,
            Some("any") => AvailabilityMode::Any,
            _ => AvailabilityMode::Latest,
        };
        Ok(Availability { signals, mode, ..Availability::default() })
    }

    /// Builds one availability signal. Its words for online and offline come from `config`, or else from the entity's
    /// options.
    fn parse_signal(
        &mut self,
        topic: String,
        config: DiscoveryConfig<'_>,
        template_key: &str,
    ) -> Result<AvailabilitySignal> {
        let extract = self
            .compile_template(config, template_key)?
            .map_or(Extractor::Whole, Extractor::Template);
        let payload =
            |key, default| bounded_text(&config.text(key).unwrap_or_else(|| self.config.text_or(key, default)));
        let online = payload("payload_available", "online");
        let offline = payload("payload_not_available", "offline");
        Ok(AvailabilitySignal {
            input: PointInput { topic, extract },
            online,
            offline,
        })
    }
}

/// Returns the MAC address of a device, or else its first connection.
fn preferred_connection(device: DiscoveryConfig<'_>) -> Option<String> {
    let pairs = device
        .list("connections")
        .iter()
        .take(16)
        .filter_map(|pair| pair[0].as_str().zip(pair[1].as_str()));
    let (kind, address) = pairs
        .filter(|(_, address)| !address.is_empty())
        .min_by_key(|&(kind, _)| kind != "mac")?;
    Some(spec::connection_id(kind, address))
}

/// Removes the device's name from the start of an entity's name, where older firmware repeats it.
fn strip_device_name(name: &str, device: Option<&str>) -> String {
    match device.and_then(|device| name.strip_prefix(device)) {
        Some(rest) if rest.is_empty() || rest.starts_with(' ') => humanize(rest.trim()),
        _ => name.trim().to_owned(),
    }
}
