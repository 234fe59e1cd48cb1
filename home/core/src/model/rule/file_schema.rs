//! Generates `docs/schemas/rule.json`, the JSON Schema of a rule for editors.

use hearsay_testing::schema;
use schemars::generate::SchemaSettings;
use serde_json::json;

use super::Rule;

#[test]
fn the_stored_schema_for_the_reference_is_the_generated_one() {
    let derived = SchemaSettings::draft07()
        .into_generator()
        .into_root_schema_for::<Rule>();
    let mut rule = schema::tidy(derived.to_value());

    let comparisons = ["is", "above", "below", "lost", "changes"];
    let test = &mut rule["definitions"]["Test"];
    schema::require_one_of(test, &comparisons);
    // `false` counts as an absent key.
    let with_changes = test["allOf"][0]["oneOf"].as_array_mut().unwrap().last_mut().unwrap();
    with_changes["not"] = json!({ "properties": { "changes": { "enum": [false] } } });

    schema::assert_is_stored("rule", "Rule of the smart home", rule);
}
