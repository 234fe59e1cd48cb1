//! Supports Shelly devices of the second generation and later, which speak JSON-RPC over MQTT.
//!
//! A Shelly publishes no description, so it is asked for its status, components and configuration. The answers are
//! reduced to an outline, from which `parse_outline` builds the device's points.
//!
//! A *prefix* is the start of a device's MQTT topics. A *component* is one function of a device, with a key such as
//! `switch:0`. *Dynamic* components are the Bluetooth and virtual ones.

mod bluetooth;
mod fields;
mod outline;
mod points;
mod virtuals;

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Result, bail};
use serde_json::{Value as Json, json};

use self::outline::RpcAnswer;
use self::points::ShellyComponent;
use super::limits::FuelMeter;
use super::reading::{self, DeviceMessage, Extractor, JsonObject};
use super::spec::{
    Availability, AvailabilitySignal, DeviceSpec, ParsedDescription, PointInput, bounded_text, connection_id, humanize,
    truncate,
};
use super::{EncodedCommand, Publish, topics};
use crate::model::point::TEXT_BYTES_MAX;

/// The start of the field `src` in requests, which the device's prefix follows. A device answers on the topic
/// `SRC/rpc`.
const RPC_SOURCE_PREFIX: &str = "hearsay/shelly/";

/// The kinds of numbered components that neither measure nor switch anything.
const SERVICE_KINDS: [&str; 3] = ["script", "bthomedevice", "group"];

/// The number of the first dynamic component of a kind.
const DYNAMIC_NUMBER_MIN: u16 = 200;

/// The id of the request for the status. The next three constants are the ids of the other fixed requests.
/// Commands get the ids between `STATUS_REQUEST_ID` and `CONFIG_REQUEST_ID`, so that an error identifies its command.
const STATUS_REQUEST_ID: u32 = 1;
const CONFIG_REQUEST_ID: u32 = 1_000_000;
const LIST_ID: u32 = 1_000_001;
const LOOKUP_ID: u32 = 1_000_002;
/// The lowest id of a command.
const FIRST_COMMAND_ID: u32 = STATUS_REQUEST_ID + 1;

/// A message from a Shelly that carries more than values.
pub(super) struct ShellyNotice<'a> {
    pub(super) prefix: &'a str,
    /// The device's id, or an empty text if the message does not name it.
    pub(super) device: &'a str,
    pub(super) event: ShellyEvent<'a>,
}

/// The meaning of a `ShellyNotice`.
pub(super) enum ShellyEvent<'a> {
    /// Something came online and may be a Shelly, or a Shelly has new settings.
    Changed,
    Answer(RpcAnswer<'a>),
    /// A notification concerns the dynamic component with this key.
    ComponentMentioned(&'a str),
    /// The command with the id `call` has been carried out.
    CommandDone {
        call: u32,
    },
    /// The device has answered with an error. `call` is the id of the command, or `None` for the request for the
    /// status.
    Error {
        call: Option<u32>,
        text: String,
    },
}

/// Recognises a message from a Shelly that carries more than values. Returns `None` for all other messages. `meter`
/// limits the work that one message may cause.
pub(super) fn parse_notice<'a>(
    topic: &'a str,
    message: &'a DeviceMessage<'_>,
    meter: &mut FuelMeter,
) -> Option<ShellyNotice<'a>> {
    let notice = if let Some(prefix) = topic.strip_suffix("/online") {
        if message.readable_payload() != b"true" {
            return None;
        }
        ShellyNotice { prefix, device: "", event: ShellyEvent::Changed }
    } else {
        let prefix = prefix_of(topic).or_else(|| topic.strip_suffix("/events/rpc"))?;
        let json = message.json(meter)?;
        let event = if topic.starts_with(RPC_SOURCE_PREFIX) {
            parse_answer(json)?
        } else {
            parse_notification(json)?
        };
        ShellyNotice { prefix, device: json["src"].as_str()?, event }
    };

    is_valid_prefix(notice.prefix).then_some(notice)
}

/// Interprets a device's answer to a request.
fn parse_answer(json: &Json) -> Option<ShellyEvent<'_>> {
    let Some(error) = json.get("error") else {
        let id = json["id"].as_u64().and_then(|id| u32::try_from(id).ok());
        let call = id.filter(|id| (FIRST_COMMAND_ID..CONFIG_REQUEST_ID).contains(id));
        // The answer to a lookup lists only one component, so it must not be taken for the whole list.
        let answer = RpcAnswer::parse(&json["result"], json).filter(|_| json["id"] != LOOKUP_ID);
        return answer
            .map(ShellyEvent::Answer)
            .or(call.map(|call| ShellyEvent::CommandDone { call }));
    };

    // Errors for the other fixed requests are ignored. Older firmware has no dynamic components, and so no method that
    // lists them.
    let id = u32::try_from(json["id"].as_u64()?)
        .ok()
        .filter(|id| (STATUS_REQUEST_ID..CONFIG_REQUEST_ID).contains(id))?;
    let message = truncate(error["message"].as_str().unwrap_or("no message"), 160);
    let text = format!("{message} (code {})", error["code"].as_i64().unwrap_or(0));
    Some(ShellyEvent::Error {
        call: (id != STATUS_REQUEST_ID).then_some(id),
        text,
    })
}

/// Interprets a notification that a device has sent by itself.
fn parse_notification(json: &Json) -> Option<ShellyEvent<'_>> {
    if json.get("method")? == "NotifyFullStatus" {
        return RpcAnswer::parse(&json["params"], json).map(ShellyEvent::Answer);
    }

    // Settings decide which points exist, and some apply without a restart.
    let change_events = ["config_changed", "component_added", "component_removed"];
    if reading::notification_events(json)
        .iter()
        .any(|event| change_events.iter().any(|change| event["event"] == *change))
    {
        return Some(ShellyEvent::Changed);
    }

    let senders = reading::notification_events(json)
        .iter()
        .filter_map(|event| event["component"].as_str());
    let mut keys = json["params"].as_object()?.keys().map(String::as_str).chain(senders);
    keys.find(|key| parse_component_key(key).is_some_and(|(_, number)| number >= DYNAMIC_NUMBER_MIN))
        .map(ShellyEvent::ComponentMentioned)
}

/// Returns whether an outline mentions the component with this key.
pub(super) fn has_component(outline: &[u8], key: &str) -> bool {
    str::from_utf8(outline).is_ok_and(|outline| outline.contains(&format!("\"{key}\"")))
}

/// Inserts an id into the RPC call of an encoded command. The id derives from the number of earlier calls.
pub(super) fn assign_call_id(encoded: &mut EncodedCommand, earlier_calls: u32) {
    let id = FIRST_COMMAND_ID + earlier_calls % (CONFIG_REQUEST_ID - FIRST_COMMAND_ID);
    if let Some(call) = encoded.messages.first_mut() {
        // The id becomes the first field, just after the opening brace.
        call.payload.insert_str(1, &format!(r#""id":{id},"#));
        encoded.call_id = Some(id);
    }
}

/// Returns the topic `PREFIX/online`, if `source` is the topic of a Shelly's outline.
pub(super) fn online_topic(source: &str) -> Option<String> {
    Some(format!("{}/online", prefix_of(source)?))
}

/// Returns the points of an outline. `topic` is the topic on which the device answers.
pub(super) fn parse_outline(topic: &str, root: &JsonObject) -> Result<ParsedDescription> {
    let (Some(prefix), Some(Json::String(id)), Some(Json::Object(status))) =
        (prefix_of(topic), root.get("src"), root.get("result"))
    else {
        bail!("The status lacks src or result.");
    };
    if id.len() > TEXT_BYTES_MAX {
        bail!("The id of the device is longer than 255 bytes.");
    }

    // Beside the status, an outline has the owner's `names` by component, and the list of `dynamic` components. The
    // name of the component `sys` is that of the device.
    let name_of = |key: &str| given_name(&root.get("names")?[key]);
    let device = build_device(id, prefix, name_of("sys"), status);

    let mut parsed = ParsedDescription::default();
    parsed.requests = describing_requests(prefix).into();

    let listed = root
        .get("dynamic")
        .and_then(Json::as_array)
        .into_iter()
        .flatten()
        .take(super::limits::DYNAMIC_COMPONENTS_MAX);
    let dynamic: BTreeMap<_, _> = listed.filter_map(|item| Some((item["key"].as_str()?, item))).collect();
    let mut handled_keys = Vec::new();
    for (&key, settings) in &dynamic {
        let Some((kind, number @ DYNAMIC_NUMBER_MIN..)) = parse_component_key(key).filter(|&(kind, _)| kind != "group")
        else {
            continue;
        };
        let component = ShellyComponent {
            device: &device,
            prefix,
            key,
            kind,
            number,
            is_numbered: true,
            name: given_name(&settings["name"]),
        };
        match bluetooth::points(&component, settings, &dynamic).or_else(|| virtuals::points(&component, settings)) {
            Some(points) => {
                points.into_iter().for_each(|spec| parsed.add(spec));
                handled_keys.push(key);
            }
            None if status.contains_key(key) => {}
            None => parsed.note_problem(&format!("The component {} is not supported.", truncate(key, 40))),
        }
    }

    for (key, values) in status.iter().filter(|(key, _)| !handled_keys.contains(&key.as_str())) {
        let Some((kind, number)) = parse_component_key(key).filter(|_| parsed.exceeded_limit.is_none()) else {
            continue;
        };
        let mut fields = fields::present_fields(kind, values).peekable();
        if fields.peek().is_none() {
            parsed.note_problem(&format!("The component {} is not supported.", truncate(key, 40)));
        }
        let component = ShellyComponent {
            device: &device,
            prefix,
            key,
            kind,
            number,
            // Default names include the number if the device has several components of this kind.
            is_numbered: number > 0 || status.contains_key(&format!("{kind}:1")),
            name: name_of(key),
        };
        fields
            .flat_map(|field| component.points(field))
            .for_each(|spec| parsed.add(spec));
    }

    if parsed.specs.is_empty() && parsed.problems.is_none() {
        parsed.note_problem("The device has no supported component.");
    }
    Ok(parsed)
}

/// Returns the properties that all points of a Shelly share. `own_name` is the name that the owner has given it.
fn build_device(id: &str, prefix: &str, own_name: Option<&str>, status: &JsonObject) -> DeviceSpec {
    // A battery device sleeps, so its topic `online` is not used. It is available until two wake-up periods pass in
    // silence.
    let period = wakeup_period(status);
    let signal = AvailabilitySignal {
        input: PointInput {
            topic: format!("{prefix}/online"),
            extract: Extractor::Whole,
        },
        online: "true".to_owned(),
        offline: "false".to_owned(),
    };
    let signals = if period.is_some() { Vec::new() } else { vec![signal] };

    // The prefix makes a better name than the id, because the owner chooses it, whereas the id is the model and the MAC
    // address.
    let name = own_name
        .map(bounded_text)
        .or_else(|| (prefix != id).then(|| humanize(prefix.rsplit('/').next().unwrap_or(prefix))));
    let mac = id
        .rsplit('-')
        .next()
        .filter(|mac| mac.len() == 12 && mac.bytes().all(|byte| byte.is_ascii_hexdigit()));

    DeviceSpec {
        id: id.to_owned(),
        name,
        room: None,
        connection: mac.map(|mac| connection_id("mac", mac)),
        availability: Arc::new(Availability {
            signals,
            is_presumed_online: true,
            ..Availability::default()
        }),
        // This is two periods, in milliseconds.
        expire_after: period.map(|seconds| 2000 * i64::from(seconds)),
    }
}

/// Returns a name that the owner has given in the device, unless it is blank.
fn given_name(name: &Json) -> Option<&str> {
    Some(truncate(name.as_str()?.trim(), TEXT_BYTES_MAX)).filter(|name| !name.is_empty())
}

/// Splits a component's key, such as `switch:0`, into its kind and number.
fn parse_component_key(key: &str) -> Option<(&str, u16)> {
    let (kind, n) = key.split_once(':')?;
    Some((kind, n.parse().ok()?))
}

/// Returns the seconds between two wake-ups, if the device is one that sleeps.
fn wakeup_period(status: &JsonObject) -> Option<u32> {
    u32::try_from(status.get("sys")?.get("wakeup_period")?.as_u64()?)
        .ok()
        .filter(|&seconds| seconds > 0)
}

fn is_valid_prefix(prefix: &str) -> bool {
    // The firmware allows 300 characters.
    prefix.len() <= 300 && !prefix.starts_with(RPC_SOURCE_PREFIX) && topics::check_name(prefix).is_ok()
}

/// Returns the device's prefix, if `source` is a topic on which a Shelly answers.
pub(super) fn prefix_of(source: &str) -> Option<&str> {
    source.strip_prefix(RPC_SOURCE_PREFIX)?.strip_suffix("/rpc")
}

pub(super) fn answer_topic(prefix: &str) -> String {
    format!("{RPC_SOURCE_PREFIX}{prefix}/rpc")
}

/// Returns the requests whose answers describe a device. The configuration, which has the names, is requested last,
/// because it is only kept for a device that has points.
pub(super) fn describing_requests(prefix: &str) -> [Publish; 3] {
    [
        status_request(prefix),
        page_request(prefix, 0),
        rpc_request(prefix, json!({ "id": CONFIG_REQUEST_ID, "method": "Shelly.GetConfig" })),
    ]
}

/// Returns the request for one page of the list of dynamic components.
pub(super) fn page_request(prefix: &str, offset: usize) -> Publish {
    let params = json!({ "dynamic_only": true, "offset": offset });
    rpc_request(
        prefix,
        json!({ "id": LIST_ID, "method": "Shelly.GetComponents", "params": params }),
    )
}

/// Returns the request for a single dynamic component.
fn lookup_request(prefix: &str, key: &str) -> Publish {
    let params = json!({ "dynamic_only": true, "keys": [key] });
    rpc_request(
        prefix,
        json!({ "id": LOOKUP_ID, "method": "Shelly.GetComponents", "params": params }),
    )
}

fn status_request(prefix: &str) -> Publish {
    rpc_request(prefix, json!({ "id": STATUS_REQUEST_ID, "method": "Shelly.GetStatus" }))
}

fn rpc_request(prefix: &str, mut call: Json) -> Publish {
    call["src"] = format!("{RPC_SOURCE_PREFIX}{prefix}").into();
    Publish {
        topic: format!("{prefix}/rpc"),
        payload: call.to_string(),
    }
}
