//! Builds the points of a Shelly's virtual components, which are values and buttons that scripts or the owner add to
//! the device.

use serde_json::Value as Json;

use super::points::ShellyComponent;
use crate::devices::command::ValueEncoder;
use crate::devices::decode::NumberScale;
use crate::devices::limits;
use crate::devices::spec::{PointSpec, bounded_text, humanize};
use crate::model::point::{PointKind, Value};

/// Returns the points of a component, or `None` if it is not a virtual one.
pub(super) fn points(component: &ShellyComponent<'_>, settings: &Json) -> Option<Vec<PointSpec>> {
    let name = component.name.map_or_else(
        || format!("{} {}", humanize(component.kind), component.number),
        bounded_text,
    );
    // This is the unfinished JSON of a request. The encoders append the value and the two closing braces.
    let set_request = component.request_start("Set") + r#","value":"#;
    // `domain` is the kind of entity in Home Assistant's terms.
    let (kind, domain, encode) = match component.kind {
        "boolean" => (
            PointKind::Bool,
            "switch",
            ValueEncoder::on_off(&(set_request.clone() + "true}}"), &(set_request + "false}}")),
        ),
        "number" => (
            PointKind::Number,
            "number",
            ValueEncoder::WrappedNumber(set_request, NumberScale::Identity, "}}"),
        ),
        "text" => (PointKind::Text, "text", ValueEncoder::QuotedText(set_request, "}}")),
        "enum" => (PointKind::Text, "select", ValueEncoder::QuotedText(set_request, "}}")),
        "button" => return Some(button_points(component, &name)),
        _ => return None,
    };

    let mut point = component
        .dynamic_point("value", &name, kind)
        .with_unit(settings["unit"].as_str());
    // These views are read-only, because the device's own web UI offers no control for them either.
    if matches!(settings["view"].as_str(), Some("label" | "progressbar")) {
        let no_class = "";
        let is_counter = false;
        return Some(vec![point.into_sensor(no_class, is_counter)]);
    }

    if let (Some(min), Some(max)) = (settings["min"].as_f64(), settings["max"].as_f64())
        && min <= max
    {
        let step = settings["step"].as_f64().filter(|&step| step > 0.0).unwrap_or(1.0);
        point = point.with_range(min, max, step);
    }

    let options = settings["options"]
        .as_array()
        .into_iter()
        .flatten()
        .take(limits::OPTIONS_MAX);
    point.description.options = options.filter_map(Json::as_str).map(bounded_text).collect();
    Some(vec![
        point.with_component(domain).with_command(component.command(encode)),
    ])
}

/// Returns the events of a virtual button, and the action that presses it.
fn button_points(component: &ShellyComponent<'_>, name: &str) -> Vec<PointSpec> {
    let id = format!("button.{}", component.number);
    let call = component.request_start("Trigger") + r#","event":"single_push"}}"#;
    let command = component.command(ValueEncoder::Table(vec![(Value::Text("press".to_owned()), call)]));
    let mut point = component
        .device
        .new_point(id.clone(), name, PointKind::Action)
        .with_command(command);
    point.description.options = vec!["press".to_owned()];
    let button_index = 0;
    component
        .press_points(&id, name, button_index)
        .into_iter()
        .chain([point])
        .collect()
}
