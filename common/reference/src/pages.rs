//! Tests the pages that are generated from stored schemas and OpenAPI files. The tests of their types keep those files
//! current.

use serde_json::{Value, json};

use crate::keys::{self, elements};
use crate::markdown::{item, paragraphs, section_link};
use crate::{assert_is_current, repository, routes};

const HOME_API: &str = "home/src/api/openapi.json";

fn read(file: &str) -> Value {
    serde_json::from_str(&std::fs::read_to_string(repository().join(file)).unwrap()).unwrap()
}

#[test]
fn the_references_of_files_are_current() {
    for (page, title, name) in [
        ("plans", "Plans", "plan"),
        ("agent-settings", "Settings of the agent", "agent"),
        ("jobs", "Job files", "job"),
        ("declarations", "Declarations of a configuration", "declaration"),
        ("stacks", "Stacks", "stack"),
        ("rules", "Rules", "rule"),
    ] {
        let schema = read(&format!("docs/schemas/{name}.json"));
        let text = paragraphs(&[
            &format!("# {title}"),
            &format!(
                "This page is generated from [`{name}.json`](../schemas/{name}.json), a JSON Schema that \
                 [editors can use](../editors.md)."
            ),
            &keys::body(&schema),
            &keys::sections_of_types(&schema, &[&schema], "##"),
        ]);
        assert_is_current(page, &text);
    }
}

#[test]
fn the_reference_of_the_settings_of_a_home_is_current() {
    let names = [
        "Channel",
        "DeviceSettings",
        "EnergySetup",
        "Guard",
        "Heartbeat",
        "Place",
        "Scene",
        "Thermostat",
        "VirtualPoint",
    ];
    let roots = json!(names.map(|name| json!({ "$ref": format!("#/components/schemas/{name}") })));

    let text = paragraphs(&[
        "# Settings of a home",
        "This page is generated from the types of [the home's API](home-api.md). [Rules](rules.md) have their own page.",
        &names.map(|name| item(&section_link(name, name))).concat(),
        &keys::sections_of_types(&read(HOME_API), &[&roots], "##"),
    ]);
    assert_is_current("home-settings", &text);
}

#[test]
fn the_references_of_routes_are_current() {
    for (page, title, file) in [
        ("agent-api", "API of the agent", "gossip-node/src/http/openapi.json"),
        ("server-api", "API of the server", "control/server/src/api/openapi.json"),
        ("home-api", "API of a home", HOME_API),
        ("operator-api", "API of a provider's operator", HOME_API),
    ] {
        let is_wanted = |operation: &Value| {
            let is_of_operator = elements(&operation["tags"]).any(|tag| tag == "operator");
            is_of_operator == (page == "operator-api")
        };
        let text = paragraphs(&[
            &format!("# {title}"),
            &format!("This page is generated from the OpenAPI file `{file}`."),
            &routes::sections(&read(file), is_wanted),
        ]);
        assert_is_current(page, &text);
    }
}
