//! Prints the results of the command-line client, as tables for people or as JSON. Control characters are escaped,
//! because devices can send any text.

use std::fmt::Write as _;
use std::io::{self, ErrorKind, Write as _};
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Result, anyhow};
use hearsay_home_core::model::point::Value;
use serde_json::{Map, Value as Json, json};

use crate::api::proto::{self, Command, Device, DeviceList, Point, Readings};

/// Prints results, either as text or as JSON.
pub(super) struct ResultPrinter {
    json: bool,
}

impl ResultPrinter {
    pub(super) fn new(json: bool) -> Self {
        Self { json }
    }

    pub(super) fn print_devices(&self, DeviceList { now, connected, devices }: DeviceList) -> Result<()> {
        if self.json {
            let devices: Vec<_> = devices.into_iter().map(device_json).collect();
            return print_json(&json!({ "now": now, "connected": connected, "devices": devices }));
        }

        if !connected {
            let warning = "The module is not connected to its broker or its provider: the values may be out of date.";
            let _ = writeln!(io::stderr(), "{warning}");
        }
        if devices.is_empty() {
            let _ = writeln!(io::stderr(), "No devices.");
            return Ok(());
        }

        let mut rows = vec![["DEVICE", "NAME", "ROOM", "POINT", "VALUE", "REPORTED"].map(str::to_owned)];
        for Device { id, name, room, points, .. } in devices {
            for (point, details) in points {
                let room = room.clone().unwrap_or_else(|| "-".to_owned());
                let cells = [
                    id.clone(),
                    name.clone(),
                    room,
                    point,
                    value_cell(&details),
                    age_cell(&details, now),
                ];
                rows.push(cells.map(|cell| printable(&cell)));
            }
        }
        print(&format_table(&rows)).map(drop)
    }

    pub(super) fn print_command(&self, command: &Command) -> Result<()> {
        let Command {
            id,
            device,
            point,
            value,
            expires_at,
            state,
            by,
            reason,
        } = command;
        if !self.json {
            return print(&format!("{} {}\n", printable(state), printable(id))).map(drop);
        }

        let mut json = json!({
            "id": id, "device": device, "point": point, "value": model_value(value.clone()), "expires_at": expires_at,
            "state": state, "by": by,
        });
        if let Some(reason) = reason {
            json["reason"] = json!(reason);
        }
        print_json(&json)
    }

    /// Returns a printer for history. `buckets` says that its rows are a minimum, mean and maximum, not single
    /// readings.
    pub(super) fn history_printer(&self, buckets: bool) -> HistoryPrinter {
        HistoryPrinter {
            json: self.json,
            has_buckets: buckets,
            has_started: false,
        }
    }
}

/// Prints history page by page, so that a long history never has to fit into memory.
pub(super) struct HistoryPrinter {
    json: bool,
    has_buckets: bool,
    /// True once a row has been printed.
    has_started: bool,
}

impl HistoryPrinter {
    /// Prints one page. Returns false if the reader of the standard output has closed it.
    pub(super) fn print_page(&mut self, Readings { readings, buckets, next }: Readings) -> Result<bool> {
        let readings = readings
            .into_iter()
            .map(|reading| (reading.at, vec![model_value(reading.value)]));
        let buckets = buckets.into_iter().map(|bucket| {
            let values = [bucket.min, bucket.mean, bucket.max].map(|number| Some(Value::Number(number)));
            (bucket.at, values)
        });

        let mut text = String::new();
        if !self.has_started {
            text += match (self.json, self.has_buckets) {
                (true, false) => r#"{"readings":["#,
                (true, true) => r#"{"buckets":["#,
                (false, false) => "TIME\tVALUE\n",
                (false, true) => "TIME\tMIN\tMEAN\tMAX\n",
            };
        }

        for (at, values) in readings.chain(buckets.map(|(at, values)| (at, values.to_vec()))) {
            if self.json {
                let row: Json = [json!(at)]
                    .into_iter()
                    .chain(values.iter().map(|value| json!(value)))
                    .collect();
                let _ = write!(
                    text,
                    "{}{}",
                    if self.has_started { "," } else { "" },
                    escape_controls(&row)
                );
            } else {
                let time = humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(at.max(0) as u64));
                let values: Vec<_> = values
                    .iter()
                    .map(|value| printable(&format_value(value.as_ref())))
                    .collect();
                let _ = writeln!(text, "{time}\t{}", values.join("\t"));
            }
            self.has_started = true;
        }

        if self.json && next.is_none() {
            text += if self.has_buckets { "]}\n" } else { "],\"next\":null}\n" };
        }
        print(&text)
    }
}

/// Converts a gRPC value to the model's value.
fn model_value(value: Option<proto::Value>) -> Option<Value> {
    value?.into_model()
}

/// Adds those fields of `optional` to `json` that are not null.
fn with_optional(mut json: Json, optional: &Json) -> Json {
    for (key, value) in optional
        .as_object()
        .into_iter()
        .flatten()
        .filter(|(_, value)| !value.is_null())
    {
        json[key] = value.clone();
    }
    json
}

/// Returns a device in the JSON form of the REST API.
fn device_json(
    Device {
        id,
        name,
        room,
        group,
        dead,
        confirm_within,
        points,
    }: Device,
) -> Json {
    let point_json = |point: Point| {
        let json = json!({
            "name": point.name, "type": point.r#type, "value": model_value(point.value), "at": point.at,
            "available": point.available, "writable": point.writable,
        });
        let [min, max, step] = [point.min, point.max, point.step].map(|number| number.map(Value::Number));
        let options = Some(point.options).filter(|options| !options.is_empty());
        let optional = json!({
            "unit": point.unit, "min": min, "max": max, "step": step, "options": options, "component": point.component,
            "class": point.class, "category": point.category, "counter": point.counter, "alert": point.alert,
            "reports": point.reports,
        });
        with_optional(json, &optional)
    };

    let points: Map<_, _> = points
        .into_iter()
        .map(|(id, details)| (id, point_json(details)))
        .collect();
    let group = group.map(|group| json!({ "id": group.id, "name": group.name }));
    // A device is `dead` if its main points are unavailable, or if it is a battery sensor that has long been silent.
    // `confirm_within` is the time that its owner allows it to confirm a command, in milliseconds.
    let optional = json!({ "group": group, "dead": dead.then_some(true), "confirm_within": confirm_within });
    with_optional(
        json!({ "id": id, "name": name, "room": room, "points": points }),
        &optional,
    )
}

/// Formats a value for people. An unknown value is `-`.
fn format_value(value: Option<&Value>) -> String {
    match value {
        None => "-".to_owned(),
        Some(Value::Text(text)) => text.clone(),
        Some(value) => json!(value).to_string(),
    }
}

/// Formats a point's value with its unit. An action has no value, and shows its options instead.
fn value_cell(point: &Point) -> String {
    match (model_value(point.value.clone()), &point.unit) {
        _ if point.r#type == "action" => format!("({})", point.options.join("|")),
        (Some(value), Some(unit)) => format!("{} {unit}", format_value(Some(&value))),
        (value, _) => format_value(value.as_ref()),
    }
}

/// Formats an age in milliseconds as a rough text, such as `5 min ago`.
pub(crate) fn format_age(age: i64) -> String {
    match age.max(0) / 1000 {
        seconds @ ..120 => format!("{seconds} s ago"),
        seconds @ ..7200 => format!("{} min ago", seconds / 60),
        seconds @ ..172_800 => format!("{} h ago", seconds / 3600),
        seconds => format!("{} d ago", seconds / 86_400),
    }
}

fn age_cell(point: &Point, now: i64) -> String {
    let age = point.at.map_or_else(|| "never".to_owned(), |at| format_age(now - at));
    if point.available {
        age
    } else {
        format!("{age}, unavailable")
    }
}

/// Formats rows as aligned columns.
pub(crate) fn format_table<const N: usize>(rows: &[[String; N]]) -> String {
    // Cells of over 48 characters do not widen their column, so that one long name cannot push all other rows off the
    // screen.
    let width = |column: usize| {
        rows.iter()
            .map(|row| row[column].chars().count())
            .filter(|&n| n <= 48)
            .max()
    };
    let widths: [usize; N] = std::array::from_fn(|column| width(column).unwrap_or(0));

    let mut text = String::new();
    for row in rows {
        let cells: Vec<_> = row
            .iter()
            .zip(widths)
            .map(|(cell, width)| format!("{cell:width$}"))
            .collect();
        let _ = writeln!(text, "{}", cells.join("  ").trim_end());
    }
    text
}

/// Returns whether a terminal would act on a character, or reorder the text around it.
fn is_control(character: char) -> bool {
    character.is_control() || matches!(character, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Escapes the control characters of a text from a device.
pub(crate) fn printable(text: &str) -> String {
    text.chars()
        .map(|character| {
            if is_control(character) {
                character.escape_default().to_string()
            } else {
                character.to_string()
            }
        })
        .collect()
}

/// Serialises JSON with all control characters escaped. JSON itself would leave those from U+007F on unescaped.
pub(crate) fn escape_controls(json: &Json) -> String {
    let escape = |character: char| {
        if is_control(character) {
            format!("\\u{:04x}", u32::from(character))
        } else {
            character.to_string()
        }
    };
    json.to_string().chars().map(escape).collect()
}

pub(crate) fn print_json(json: &Json) -> Result<()> {
    print(&(escape_controls(json) + "\n")).map(drop)
}

/// Writes text to the standard output. Returns false if the reader has closed the pipe, which is not an error.
pub(crate) fn print(text: &str) -> Result<bool> {
    let mut stdout = io::stdout().lock();
    match stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush()) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(anyhow!("cannot write the output: {error}")),
    }
}
