//! Assembles the OpenAPI document of the control server's API from `openapi.json` and the parts in the folder
//! `openapi/`.

use serde_json::Value;

/// The parts that are merged into the main document. Each has the keys `paths` and `schemas`.
const PARTS: &[&str] = &[
    include_str!("openapi/accounts.json"),
    include_str!("openapi/advice.json"),
    include_str!("openapi/batches.json"),
    include_str!("openapi/patches.json"),
    include_str!("openapi/schedules.json"),
    include_str!("openapi/secrets.json"),
    include_str!("openapi/services.json"),
    include_str!("openapi/sources.json"),
    include_str!("openapi/webhooks.json"),
];

pub(super) fn document() -> Value {
    let parse = |text| serde_json::from_str::<Value>(text).expect("a test parses these files");
    let mut document = parse(include_str!("openapi.json"));
    for mut part in PARTS.iter().copied().map(parse) {
        for (key, pointer) in [("paths", "/paths"), ("schemas", "/components/schemas")] {
            if let (Some(Value::Object(merged)), Value::Object(added)) =
                (document.pointer_mut(pointer), part[key].take())
            {
                merged.extend(added);
            }
        }
    }
    document
}
