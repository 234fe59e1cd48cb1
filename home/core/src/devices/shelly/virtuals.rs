//! Builds the points (the values that are read or set) of a Shelly's virtual components, which are values and buttons
//! that scripts or the owner add to the device.

use serde_json::Value as Json;

use super::points::Component;
use crate::devices::command::Encode;
use crate::devices::decode::Scale;
use crate::devices::limits;
use crate::devices::spec::{Spec, readable, text};
use crate::model::point::{Kind, Value};

/// Returns the points of a component, or `None` if it is not a virtual one.
pub(super) fn points(component: &Component<'_>, settings: &Json) -> Option<Vec<Spec>> {
    let name = component
        .name
        .map_or_else(|| format!("{} {}", readable(component.kind), component.n), text);
    let set_request = component.call("Set") + r#","value":"#;
    let (kind, domain, encode) = match component.kind {
        "boolean" => (
            Kind::Bool,
            "switch",
            Encode::on_off(&(set_request.clone() + "true}}"), &(set_request + "false}}")),
        ),
        "number" => (Kind::Number, "number", Encode::Between(set_request, Scale::Same, "}}")),
        "text" => (Kind::Text, "text", Encode::Quoted(set_request, "}}")),
        "enum" => (Kind::Text, "select", Encode::Quoted(set_request, "}}")),
        "button" => return Some(button(component, &name)),
        _ => return None,
    };

    let mut point = component
        .dynamic("value", &name, kind)
        .with_unit(settings["unit"].as_str());
    // These views are read-only, because the device's own web UI offers no control for them either.
    if matches!(settings["view"].as_str(), Some("label" | "progressbar")) {
        return Some(vec![point.measuring("", false)]);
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
        .take(limits::OPTIONS);
    point.description.options = options.filter_map(Json::as_str).map(text).collect();
    Some(vec![
        point.with_component(domain).with_command(component.command(encode)),
    ])
}

/// Returns the events of a virtual button, and the action that presses it.
fn button(component: &Component<'_>, name: &str) -> Vec<Spec> {
    let id = format!("button.{}", component.n);
    let call = component.call("Trigger") + r#","event":"single_push"}}"#;
    let command = component.command(Encode::Words(vec![(Value::Text("press".to_owned()), call)]));
    let mut point = component
        .device
        .point(id.clone(), name, Kind::Action)
        .with_command(command);
    point.description.options = vec!["press".to_owned()];
    component.presses(&id, name, 0).into_iter().chain([point]).collect()
}
