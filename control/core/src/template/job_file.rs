//! Writes a job as people write it in a job file: without the keys that have their defaults, and with `shell`, `file`
//! and `get` in place of the commands that those stand for.

use serde_json::{Map, Value, json};

use crate::model::duration;
use crate::model::job::{NewJob, NewStage};
use crate::model::step::Step;

/// Returns the JSON of the job file that means the same as `job`.
#[must_use]
pub fn to_json(job: &NewJob) -> Value {
    let mut json = json!(job);
    for (index, stage) in job.stage.iter().enumerate() {
        let exact = &mut json["stage"][index];
        let readable = readable_stage(exact.clone(), stage);

        // Some steps, which only programs write, have options that a job file cannot express.
        let parse = |stage: &Value| serde_json::from_value::<NewJob>(json!({ "stage": [stage] })).ok();
        if parse(&readable) == parse(exact) {
            *exact = readable;
        }
    }

    remove_nulls(&mut json);
    json
}

fn readable_stage(mut json: Value, stage: &NewStage) -> Value {
    let defaults = NewStage::new(stage.on.clone(), stage.action.clone());
    let defaults = json!({
        "parallel": defaults.parallel,
        "tolerate": defaults.tolerate,
        "timeout": duration::format(defaults.timeout),
    });
    let Some(keys) = json.as_object_mut() else { return json };
    keys.retain(|key, value| defaults.get(key) != Some(value));

    match stage.action.step() {
        Some(Step::Put(put)) => {
            let mut file = json!(put.file);
            for (key, value) in json!(put).as_object().into_iter().flatten() {
                if key != "file" {
                    file[key] = value.clone();
                }
            }
            keys.remove("exec");
            keys.insert("file".to_owned(), file);
        }
        Some(Step::Get(get)) => {
            keys.remove("exec");
            keys.insert("get".to_owned(), json!(get));
        }
        _ => {}
    }

    if let Some(Value::Object(file)) = keys.get_mut("file") {
        file.retain(|_, value| *value != false);
    }
    if let Some(Value::Object(exec)) = keys.get_mut("exec") {
        simplify_exec(exec);
    }
    json
}

fn simplify_exec(exec: &mut Map<String, Value>) {
    exec.retain(|key, value| key != "args" || *value != json!([]));

    if let Some(Value::Array(words)) = exec.get("command")
        && let [shell, flag, line] = &words[..]
        && shell == "sh"
        && flag == "-c"
    {
        exec.insert("shell".to_owned(), line.clone());
        exec.remove("command");
    }
}

/// Removes the keys whose value is null, which TOML cannot express, and which means the same as a missing key.
pub fn remove_nulls(value: &mut Value) {
    match value {
        Value::Object(table) => {
            table.retain(|_, value| !value.is_null());
            table.values_mut().for_each(remove_nulls);
        }
        Value::Array(list) => list.iter_mut().for_each(remove_nulls),
        _ => {}
    }
}
