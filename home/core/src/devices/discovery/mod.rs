//! Parses the descriptions of Home Assistant's MQTT discovery, which Zigbee2MQTT, ESPHome and many others publish.
//!
//! A description announces either one entity or a whole device with several. Each entity becomes one or more points.

mod climate;
mod config;
mod cover;
mod entity;
mod fan;
mod kinds;
mod light;

use std::sync::Arc;

use anyhow::{Context as _, Result, anyhow, bail};
use serde_json::Value as Json;

use self::config::DiscoveryConfig;
use self::entity::Entity;
use super::limits::FuelMeter;
use super::reading::JsonObject;
use super::spec::{ParsedDescription, truncate};
use super::template::TemplateCache;

pub(super) const DEFAULT_PREFIX: &str = "homeassistant";

/// The fuel that is charged for each component in the description of a whole device.
const COMPONENT_FUEL: usize = 100;

/// The parts of a description's topic, `PREFIX/KIND/[NODE/]OBJECT/config`.
#[derive(Clone, Copy)]
pub(super) struct DiscoveryTopic<'a> {
    /// The text that distinguishes this entity from others with the same kind and object: usually the node, or else the
    /// prefix.
    qualifier: &'a str,
    kind: &'a str,
    node: Option<&'a str>,
    object: &'a str,
}

impl<'a> DiscoveryTopic<'a> {
    /// Parses a topic under the usual prefix or one of the `extra_prefixes`. The longest matching prefix wins.
    pub(super) fn parse(topic: &'a str, extra_prefixes: &[String]) -> Option<Self> {
        let path = topic.strip_suffix("/config")?;
        let prefixes = extra_prefixes.iter().map(String::as_str).chain([DEFAULT_PREFIX]);
        let rest = prefixes
            .filter_map(|prefix| path.strip_prefix(prefix)?.strip_prefix('/'))
            .min_by_key(|rest| rest.len())?;
        let prefix = &path[..path.len() - rest.len() - 1];

        let (kind, rest) = rest
            .split_once('/')
            .filter(|_| !topic.starts_with("tasmota/discovery/"))?;
        let (node, object) = rest
            .split_once('/')
            .map_or((None, rest), |(node, object)| (Some(node), object));
        Some(Self {
            qualifier: node.unwrap_or(prefix),
            kind,
            node,
            object,
        })
    }
}

/// Returns the prefix under which a topic would be the topic of a description, if there is such a prefix.
pub(super) fn prefix_of(topic: &str) -> Option<&str> {
    let (start, _object) = topic.strip_suffix("/config")?.rsplit_once('/')?;
    let without_node = start.rsplit_once('/')?;
    let with_node = without_node.0.rsplit_once('/');
    with_node
        .into_iter()
        .chain([without_node])
        .find(|&(_, kind)| kind == "device" || points_builder(kind).is_some())
        .map(|(prefix, _)| prefix)
}

/// Guesses from its keys whether a JSON payload is a description.
pub(super) fn is_description(json: &Json) -> bool {
    // Descriptions may abbreviate `topic` as `t`, and `components` as `cmps`.
    let is_typical =
        |key: &String| key.ends_with("topic") || key.ends_with("_t") || ["t", "cmps", "components"].contains(&&**key);
    json.as_object().is_some_and(|object| object.keys().any(is_typical))
}

/// Returns the points of a description. An error means that an earlier description on the topic stays in use.
pub(super) fn parse_description(
    address: &DiscoveryTopic<'_>,
    root: &JsonObject,
    templates: &mut TemplateCache,
    meter: &mut FuelMeter,
) -> Result<ParsedDescription> {
    if address.object.is_empty() || address.object.contains('/') || address.node == Some("") {
        bail!("The topic is not of the form PREFIX/KIND/[NODE/]OBJECT/config.");
    }

    let mut parsed = ParsedDescription::default();
    let config = DiscoveryConfig::new(root, None);
    // A migration withdraws the description, so that another topic can take over.
    if root.is_empty() || config.flag("migrate_discovery") {
        return Ok(parsed);
    }

    if address.kind != "device" {
        let device = config
            .object("device")
            .map(|device| device.object("child_device").unwrap_or(device));
        add_entity(*address, config, device, templates, meter, &mut parsed)?;
        return if parsed.specs.is_empty() {
            Err(anyhow!(parsed.problems.unwrap_or_default()))
        } else {
            Ok(parsed)
        };
    }

    // The description is of a whole device, whose child devices may have components too.
    let children = config
        .list("child_devices")
        .iter()
        .filter_map(Json::as_object)
        .map(|options| DiscoveryConfig::new(options, None));
    let devices = [(config, config.object("device"))]
        .into_iter()
        .chain(children.map(|child| (child, Some(child))));
    let mut has_components = false;
    for (holder, device) in devices {
        let Some(components) = holder.get("components").and_then(Json::as_object) else {
            continue;
        };
        has_components = true;
        for (id, component) in components {
            let node = address.node.unwrap_or(address.object);
            let qualifier = address
                .node
                .map_or_else(|| node.to_owned(), |node| format!("{node}-{}", address.object));
            let address = DiscoveryTopic {
                qualifier: &qualifier,
                kind: "",
                node: Some(node),
                object: id,
            };
            if let Err(reason) = add_component(address, component, root, device, templates, meter, &mut parsed) {
                parsed.note_problem(&format!("{}: {reason:#}", truncate(id, 80)));
            }
            if parsed.exceeded_limit.is_some() || meter.is_exhausted() {
                parsed.note_problem("The remaining components were not read.");
                return Ok(parsed);
            }
        }
    }

    if has_components {
        Ok(parsed)
    } else {
        Err(anyhow!("The description has no components."))
    }
}

/// Adds the points of a component within the description of a whole device.
fn add_component(
    address: DiscoveryTopic<'_>,
    component: &Json,
    root: &JsonObject,
    device: Option<DiscoveryConfig<'_>>,
    templates: &mut TemplateCache,
    meter: &mut FuelMeter,
    parsed: &mut ParsedDescription,
) -> Result<()> {
    let options = component.as_object().context("The component is not a JSON object.")?;
    let config = DiscoveryConfig::new(options, Some(root));
    let kind = config.text("platform").context("The component has no platform.")?;
    // A component that names only its platform is being removed.
    if options.len() == 1 {
        return Ok(());
    }

    meter.spend(COMPONENT_FUEL);
    add_entity(
        DiscoveryTopic { kind: &kind, ..address },
        config,
        device,
        templates,
        meter,
        parsed,
    )
}

/// Adds the points of one entity to `parsed`.
fn add_entity(
    address: DiscoveryTopic<'_>,
    config: DiscoveryConfig<'_>,
    device: Option<DiscoveryConfig<'_>>,
    templates: &mut TemplateCache,
    meter: &mut FuelMeter,
    parsed: &mut ParsedDescription,
) -> Result<()> {
    let build = points_builder(address.kind)
        .with_context(|| format!("The kind \"{}\" is not supported.", truncate(address.kind, 40)))?;

    let mut entity = Entity::new(address, config, device, templates, meter)?;
    let mut specs = build(&mut entity)?;
    // Points that the smart home's first release did not support are marked, so that they take no older point's id.
    for spec in &mut specs {
        spec.is_newly_supported = entity.is_newly_supported;
    }
    specs.append(&mut entity.optional_points);
    for problem in &entity.problems {
        parsed.note_problem(problem);
    }

    if specs.is_empty() {
        let last_problem = entity.problems.pop();
        bail!(last_problem.unwrap_or_else(|| "The description has no topic for a state or a command.".to_owned()));
    }

    let category = entity.category(specs.iter().any(|spec| spec.description.writable));
    // The origin tells this entity apart from others that want the same point ids.
    let origin = Arc::new(entity.origin(address.qualifier));
    for mut spec in specs {
        spec.description.traits.category = category.or(spec.description.traits.category);
        spec.origin = Some(origin.clone());
        parsed.add(spec);
    }
    Ok(())
}

/// Returns the function that builds the points of a kind of entity, or `None` if the kind is not supported.
fn points_builder(kind: &str) -> Option<fn(&mut Entity<'_>) -> kinds::EntityPoints> {
    Some(match kind {
        "sensor" => kinds::sensor_points,
        "binary_sensor" => kinds::binary_sensor_points,
        "switch" => kinds::switch_points,
        "lock" => kinds::lock_points,
        "light" => light::light_points,
        "cover" => cover::cover_points,
        "valve" => cover::valve_points,
        "fan" => fan::fan_points,
        "siren" => kinds::siren_points,
        "climate" => climate::climate_points,
        "number" => kinds::number_points,
        "select" => kinds::select_points,
        "button" => kinds::button_points,
        "device_automation" => kinds::trigger_points,
        "event" => kinds::event_points,
        "text" => kinds::text_points,
        "scene" => kinds::scene_points,
        "update" => kinds::update_points,
        _ => return None,
    })
}
