//! Reduces a Shelly's RPC answers to an *outline*, which is saved as the device's description. It omits the measured
//! values, so it changes only when the device's points change.
//!
//! An outline has the form of an answer with the status, so that replaying it describes the device again. It has two
//! more fields: `names`, by component, and `dynamic`, the list of Bluetooth and virtual components.

use serde_json::{Value as Json, json};

use super::{SERVICE_KINDS, fields, parse_component_key, wakeup_period};
use crate::devices::limits;
use crate::devices::reading::{self, JsonObject};

/// JSON pointers to those settings of a dynamic component that determine its points. Other settings, such as encryption
/// keys, are not kept.
const KEPT_SETTINGS: [&str; 12] = [
    "/key",
    "/attrs/model_id",
    "/config/addr",
    "/config/idx",
    "/config/max",
    "/config/min",
    "/config/name",
    "/config/obj_id",
    "/config/options",
    "/config/meta/ui/step",
    "/config/meta/ui/unit",
    "/config/meta/ui/view",
];

/// An answer of a Shelly that contributes to its outline.
pub(in crate::devices) enum RpcAnswer<'a> {
    /// The status, and the whole message, which may be a saved outline.
    Status(&'a JsonObject, &'a Json),
    Config(&'a JsonObject),
    /// One page of the list of dynamic components.
    Page {
        items: &'a [Json],
        offset: usize,
        total: usize,
    },
}

impl<'a> RpcAnswer<'a> {
    /// Classifies the `result` within a message. Returns `None` if it is none of the three answers.
    pub(super) fn parse(result: &'a Json, message: &'a Json) -> Option<Self> {
        let object = result.as_object()?;
        if let Some(items) = result["components"].as_array() {
            let count = |key: &str, default| {
                result[key]
                    .as_u64()
                    .unwrap_or(default)
                    .min(limits::DYNAMIC_COMPONENTS_MAX as u64) as usize
            };
            Some(Self::Page {
                items,
                offset: count("offset", 0),
                total: count("total", items.len() as u64),
            })
        } else if result["sys"]["device"].is_object() || message["id"] == super::CONFIG_REQUEST_ID {
            Some(Self::Config(object))
        } else {
            object
                .keys()
                .any(|key| key == "sys" || parse_component_key(key).is_some())
                .then_some(Self::Status(object, message))
        }
    }

    /// Returns whether this answer alone can give a device points.
    pub(in crate::devices) fn can_make_points(&self) -> bool {
        !matches!(self, Self::Config(_) | Self::Page { items: [], .. })
    }

    /// Returns the offset of the next page of the list, if there is one.
    pub(in crate::devices) fn next_page_offset(&self) -> Option<usize> {
        let Self::Page { items: items @ [_, ..], offset, total } = *self else {
            return None;
        };
        Some(offset + items.len()).filter(|&next| next < total)
    }

    /// Merges this answer into the `known` outline, and returns the result. A known outline of another device is
    /// discarded.
    pub(in crate::devices) fn merge(&self, device: &str, known: &[u8]) -> Vec<u8> {
        let known = reading::parse_object(known)
            .ok()
            .map(Json::Object)
            .filter(|known| known["src"] == device);
        let mut merged =
            known.unwrap_or_else(|| json!({ "src": device, "result": outline_status(&JsonObject::new()) }));

        match *self {
            Self::Status(status, message) => {
                merged["result"] = outline_status(status).into();
                for key in ["names", "dynamic"].into_iter().filter(|&key| !message[key].is_null()) {
                    merged[key] = message[key].clone();
                }
            }
            Self::Config(config) => {
                let names = config
                    .iter()
                    .map(|(key, settings)| (key, &settings.get("device").unwrap_or(settings)["name"]));
                merged["names"] = names.filter_map(|(key, name)| Some((key, name.as_str()?))).collect();
            }
            Self::Page { items, offset, total } => {
                let mut list = merged["dynamic"].as_array().cloned().unwrap_or_default();
                list.resize(total, Json::Null);
                for (kept, item) in list.iter_mut().skip(offset).zip(items) {
                    let setting = |path: &'static str| Some((path.rsplit('/').next()?, item.pointer(path)?.clone()));
                    *kept = KEPT_SETTINGS.into_iter().filter_map(setting).collect();
                }
                merged["dynamic"] = list.into();
            }
        }

        merged.to_string().into_bytes()
    }
}

/// Reduces a status to the keys that make points. Each value is replaced by an empty object, so that replaying the
/// outline reports no value. Components that neither measure nor switch anything, such as scripts, are left out.
fn outline_status(status: &JsonObject) -> JsonObject {
    let mut outline = JsonObject::new();
    for (key, values) in status {
        let Some((kind, _)) = parse_component_key(key).filter(|(kind, _)| !SERVICE_KINDS.contains(kind)) else {
            continue;
        };
        let mut kept = json!({});
        for field in fields::present_fields(kind, values) {
            // Indexing creates the objects along the path.
            let leaf = field.path.iter().fold(&mut kept, |json, &key| &mut json[key]);
            *leaf = json!({});
        }
        outline.insert(key.clone(), kept);
    }

    outline.insert("sys".to_owned(), json!({ "wakeup_period": wakeup_period(status) }));
    outline
}
