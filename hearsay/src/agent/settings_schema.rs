//! Generates `docs/schemas/agent.json`, the JSON Schema of the file that `settings_file` reads.

use gossip_node::Config;
use hearsay_testing::schema::{self, reference};
use schemars::generate::SchemaSettings;
use serde_json::{Value, json};

use super::settings::{PROGRAM_KEYS, ProgramSettings};

const DESCRIPTION: &str = "The settings of `hearsay agent`, which `--config` names. Every key is optional. Each is \
    also a flag such as `--tls-key` and a variable such as `HEARSAY_TLS_KEY`, which override the file. Any value may \
    be written as a string in the form of its flag. Put all other keys above the first table, because a later line \
    belongs to that table.\n\n\
    `hearsay reload` applies a changed file, and names the settings that need a restart. A file with `token` or \
    `server` must not be readable by everybody.";

/// Returns the derived schemas of the library's and the program's settings as one table.
fn derived_schema() -> Value {
    let generator = || SchemaSettings::draft07().into_generator();
    let mut file = schema::tidy(generator().into_root_schema_for::<Config>().to_value());
    let mut program = schema::tidy(generator().into_root_schema_for::<ProgramSettings>().to_value());

    for (key, about) in PROGRAM_KEYS {
        file["properties"][key] = schema::remove_key(&mut program, key);
        file["properties"][key]["description"] = (*about).into();
    }
    assert_eq!(program["properties"], json!({}), "each setting has a help text");
    file
}

/// Adds the forms that `settings_file` accepts beside those of the types.
fn add_other_forms(keys: &mut Value) {
    for key in keys.as_object_mut().unwrap().values_mut() {
        let pattern = match key["type"].as_str() {
            Some("boolean") => "^(true|false)$",
            Some("integer") => "^[0-9]+$",
            _ => continue,
        };
        key["type"] = json!([key["type"], "string"]);
        key["pattern"] = pattern.into();
    }

    for name in ["name", "network", "token"] {
        keys[name]["type"] = json!(["string", "number"]);
    }
    for name in ["join", "serf_config"] {
        keys[name]["type"] = json!(["array", "string"]);
    }

    let presets = json!({ "oneOf": [reference("Preset"), reference("Protocol")] });
    for (name, mut form) in [
        ("tags", reference("Pairs")),
        ("initial_state", reference("Pairs")),
        ("state_max", reference("Size")),
        ("state_memory", reference("Size")),
        ("protocol", presets),
    ] {
        form["description"] = keys[name]["description"].take();
        keys[name] = form;
    }
}

fn add_definitions(definitions: &mut Value) {
    definitions["Duration"] = schema::duration("Only `\"0\"` needs no unit.");
    definitions["Size"] = json!({
        "description": "A size is a number of bytes, or a whole number with a unit in quotes, such as `\"128KiB\"`. \
                        The units are `B`, `kB`, `MB`, `GB`, `KiB`, `MiB` and `GiB`, in any letter case.",
        "type": ["integer", "string"],
        "minimum": 0,
        "pattern": "^ *[0-9]+ *([kKmMgG][iI]?[bB]|[bB])? *$",
    });
    definitions["Pairs"] = json!({
        "oneOf": [
            {
                "description": "A table of names and values. A number or a boolean becomes the text that the file \
                                has. Put a name with dots in quotes.",
                "type": "object",
                "additionalProperties": { "type": ["string", "number", "boolean"] },
            },
            { "description": "A list such as `[\"a=b\", \"c=d\"]`.", "type": "array", "items": { "type": "string" } },
            { "description": "A text such as `\"a=b,c=d\"`.", "type": "string" },
        ],
    });

    // An agent does not take these from the preset. Their descriptions say so.
    let protocol = &mut definitions["Protocol"]["properties"];
    protocol["name_index"]["default"] = true.into();
    protocol["coordinates_max"]["default"] = 1024.into();
    let lifetime = &mut protocol["tombstone_lifetime"];
    lifetime["default"] = "1h".into();
    let description = lifetime["description"].as_str().unwrap();
    lifetime["description"] = description.split_once(" The default is").unwrap().0.into();
}

#[test]
fn the_stored_schema_for_the_reference_is_the_generated_one() {
    let mut file = derived_schema();
    file["description"] = DESCRIPTION.into();
    add_other_forms(&mut file["properties"]);
    add_definitions(&mut file["definitions"]);
    schema::assert_is_stored("agent", "Settings of the agent", file);
}
