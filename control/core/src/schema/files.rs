//! Generates `docs/schemas/job.json` and `stack.json`. They begin with the schemas of the API, and add what differs in
//! the files that users write.

use hearsay_testing::schema::{self, for_each_subschema, hide_key, reference, remove_key, require_one_of};
use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use serde_json::{Value, json};

use super::DurationText;
use crate::model::command::Command;
use crate::model::job::NewJob;
use crate::services::stack::{FORMAT, Manifest};
use crate::template::Parameter;

const JOB_DESCRIPTION: &str = "A job file, which `hearsay job submit` and `hearsay schedule add` read. It has stages, \
    each in a section `[[stage]]`, or else the short form with `command` and `on`. Local paths are relative to the \
    job file, and in `on`, the term `@FILE` stands for the hosts that a local file lists.";

/// The keys of the short form of a job, each with its description.
const SHORT_FORM: [(&str, &str); 6] = [
    (
        "command",
        "The short form of a job with one stage, in place of `stage`. `start`, `stop` and `restart` act on a systemd \
         `service`. `kill` sends SIGTERM to a `process`. `update` upgrades a `package` if it is installed. \
         `configure` writes a `file`. `reboot` restarts the machines.",
    ),
    ("on", "The hosts of the short form, written as in a stage."),
    ("service", "The systemd service for `start`, `stop` and `restart`."),
    (
        "process",
        "The name of the processes for `kill`, or one process id in quotes.",
    ),
    ("package", "The package for `update`."),
    ("file", "The file for `configure`."),
];

/// The keys of the declaration of a parameter, each with its description.
const PARAMETER_KEYS: [(&str, &str); 5] = [
    (
        "default",
        "The value unless another is given. Without it, a value is required and cannot be empty.",
    ),
    (
        "choices",
        "The only values that it can have. It cannot be combined with `pattern` or `secret = true`.",
    ),
    (
        "pattern",
        "A regular expression of up to 1,000 bytes that must match each whole value, except an empty default.",
    ),
    (
        "description",
        "An explanation of up to 1,000 bytes for those who run the job.",
    ),
    (
        "secret",
        "If true, its values are never shown. If false, they are shown wherever it stands, except in `secret_env`.",
    ),
];

/// Returns the schema of `T`, in which each duration refers to one definition.
fn derive<T: JsonSchema>() -> Value {
    let mut generator = SchemaSettings::draft07().into_generator();
    let duration = schema::tidy(generator.subschema_for::<DurationText>().to_value());
    let mut root = schema::tidy(generator.into_root_schema_for::<T>().to_value());

    for_each_subschema(&mut root, &mut |value| {
        if value.get("examples") == duration.get("examples") {
            value.retain(|keyword, _| keyword == "description");
            value.insert("$ref".into(), reference("Duration")["$ref"].take());
        }
    });
    root["definitions"]["Duration"] = schema::duration("It comes to whole seconds, and to at most a year.");
    root
}

fn job_schema() -> Value {
    let mut job = derive::<NewJob>();
    job["description"] = JOB_DESCRIPTION.into();

    let definitions = &mut job["definitions"];
    add_local_source(&mut definitions["File"]);
    definitions["Exec"]["properties"]["script_file"] = json!({
        "description": "The path of a local file with the script, in place of `script`. Parameters are not \
                        substituted in its text. Its name is the default of `script_name`.",
        "type": "string",
    });
    require_one_of(&mut definitions["Exec"], &["command", "shell", "script", "script_file"]);
    require_one_of(&mut definitions["File"], &["content", "from", "artifact"]);

    definitions["Stage"] = definitions["NewStage"].take();
    let stage = &mut definitions["Stage"];
    require_one_of(stage, &["exec", "file", "get", "reboot"]);
    hide_key(&mut stage["properties"]["reboot"], "members");
    job["properties"]["stage"]["items"] = reference("Stage");

    add_short_form(&mut job);
    allow_placeholders(&mut job);
    add_parameters(&mut job);
    job
}

/// Adds the key `from` to a table that describes a file.
fn add_local_source(file: &mut Value) {
    file["properties"]["from"] = json!({
        "description": "The path of a local file or folder to copy byte for byte, in place of `content`. For a file, \
                        `to` may then be a folder with `/` at its end.",
        "type": "string",
    });
    file["properties"]["to"]["pattern"] = "^/".into();
}

fn add_short_form(job: &mut Value) {
    let mut command = derive::<Command>();
    command["properties"]["on"] = job["definitions"]["Stage"]["properties"]["on"].clone();
    add_local_source(&mut command["properties"]["file"]);

    for (key, description) in SHORT_FORM {
        job["properties"][key] = remove_key(&mut command, key);
        job["properties"][key]["description"] = description.into();
        job["dependencies"][key] = json!([if key == "command" { "on" } else { "command" }]);
    }
    assert_eq!(command["properties"], json!({}), "each key has a description");

    job.as_object_mut().unwrap().remove("required");
    require_one_of(job, &["stage", "command"]);
}

/// Lets each text that must match a pattern have a placeholder instead.
fn allow_placeholders(job: &mut Value) {
    for_each_subschema(job, &mut |value| {
        if let Some(Value::String(pattern)) = value.get_mut("pattern") {
            *pattern += "|[{][{].+[}][}]";
        }
    });
}

fn add_parameters(job: &mut Value) {
    let scalar = json!(["string", "integer", "boolean"]);
    job["properties"]["parameters"] = json!({
        "description": "Up to 1,000 parameters, each with its default or with a table. With this key, `{{NAME}}` in \
                        any string stands for the value that `--param NAME=VALUE` gives, and `{{{{` for two braces. A \
                        name has letters, digits, `_` and `-`, and begins with a letter or `_`.",
        "type": "object",
        "propertyNames": { "pattern": "^[A-Za-z_][A-Za-z0-9_-]*$" },
        "additionalProperties": { "oneOf": [{ "type": scalar }, reference("Parameter")] },
    });

    let mut parameter = derive::<Parameter>();
    let mut declared = json!({
        "description": "The declaration of a parameter. `{}` declares one that needs a value, and has no rules.",
        "type": "object",
        "additionalProperties": false,
    });
    for (key, description) in PARAMETER_KEYS {
        declared["properties"][key] = remove_key(&mut parameter, key);
        declared["properties"][key]["description"] = description.into();
    }
    assert_eq!(parameter["properties"], json!({}), "each key has a description");

    // Only the edit of a saved job can have a withheld value as its default.
    let default = &mut declared["properties"]["default"];
    *default = json!({ "description": default["description"], "type": scalar });
    job["definitions"]["Parameter"] = declared;
}

fn stack_schema() -> Value {
    let mut stack = derive::<Manifest>();
    stack["description"] = "The file `stack.toml`, which names a stack, its roles and its settings.".into();

    let mut role = std::mem::replace(&mut stack["properties"]["role"]["items"], reference("Role"));
    // The server derives these from the stack's files.
    remove_key(&mut role, "scripts");
    remove_key(&mut role, "shared_scripts");
    stack["definitions"]["Role"] = role;

    // The API leaves its responses open for the keys of later releases.
    for_each_subschema(&mut stack, &mut |value| {
        if value.contains_key("properties") {
            value.insert("additionalProperties".into(), false.into());
        }
    });

    let keys = &mut stack["properties"];
    keys["format"]["maximum"] = FORMAT.into();
    keys["settings"] = json!({
        "description": keys["settings"]["description"],
        "type": "object",
        "additionalProperties": { "type": ["string", "number", "boolean"] },
    });
    stack
}

#[test]
fn the_stored_schema_for_the_reference_of_jobs_is_the_generated_one() {
    schema::assert_is_stored("job", "Job file", job_schema());
}

#[test]
fn the_stored_schema_for_the_reference_of_stacks_is_the_generated_one() {
    schema::assert_is_stored("stack", "Stack", stack_schema());
}
