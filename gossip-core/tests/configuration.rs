//! Tests that the table of settings in `docs/configuration.md` agrees with the presets of `Config`.

use std::collections::BTreeMap;

use gossip_core::Config;

const CONFIGURATION_PAGE: &str = include_str!("../docs/configuration.md");

/// Returns the fields of a configuration with their values, written as in the table. It parses the `Debug` output, so
/// that no field can be missed.
fn field_values(config: &Config) -> BTreeMap<String, String> {
    let text = format!("{config:?}");
    let body = text
        .strip_prefix("Config { ")
        .and_then(|text| text.strip_suffix(" }"))
        .expect("a struct");

    // Split at the commas that are not inside a nested value.
    let mut fields = Vec::new();
    let mut depth = 0;
    let mut start = 0;
    for (index, character) in body.char_indices() {
        match character {
            '{' | '(' => depth += 1,
            '}' | ')' => depth -= 1,
            ',' if depth == 0 => {
                fields.push(&body[start..index]);
                start = index + 1;
            }
            _ => {}
        }
    }
    fields.push(&body[start..]);

    let parse_field = |field: &str| {
        let (name, value) = field.trim().split_once(": ").expect("name: value");
        (name.to_owned(), table_form(value))
    };
    fields.into_iter().map(parse_field).collect()
}

/// Converts a value from its `Debug` form to that of the table: durations become milliseconds, and `ClusterTag` and
/// `Fixed` are unwrapped.
fn table_form(value: &str) -> String {
    let unwrapped = value
        .strip_prefix("ClusterTag(")
        .and_then(|value| value.strip_suffix(')'))
        .unwrap_or(value);
    let scaled = |digits: &str, scale: f64| digits.parse::<f64>().ok().map(|amount| format!("{}", amount * scale));
    let as_millis = |value: &str| match value.strip_suffix("ms") {
        Some(digits) => scaled(digits, 1.0),
        None => value.strip_suffix('s').and_then(|digits| scaled(digits, 1_000.0)),
    };

    as_millis(unwrapped).unwrap_or_else(|| {
        unwrapped
            .strip_prefix("Fixed(")
            .and_then(|fanout| fanout.strip_suffix(')'))
            .unwrap_or(unwrapped)
            .to_owned()
    })
}

#[test]
fn the_table_has_every_setting_and_the_values_of_the_presets() {
    let rows: Vec<Vec<&str>> = CONFIGURATION_PAGE
        .lines()
        .filter(|line| line.starts_with("| `"))
        .map(|line| line.trim_matches('|').split('|').map(str::trim).collect())
        .collect();

    let presets = [Config::lan(), Config::wan(), Config::local(), Config::lab()];
    for (column, preset) in presets.iter().enumerate() {
        preset.check().expect("a preset makes sense");
        let mut values = field_values(preset);
        for row in &rows {
            // Columns 3 to 6 are the presets. Columns 8 and 9 give the cost of a larger and of a smaller value.
            assert_eq!(row.len(), 10, "{row:?}");
            let name = row[0].trim_matches('`');
            let value = values
                .remove(name)
                .unwrap_or_else(|| panic!("there is no value {name}"));
            assert_eq!(row[3 + column], value, "{name} of preset {column}");
            assert!(
                !row[8].is_empty() && (!row[9].is_empty() || name == "cluster"),
                "{name}: what does it cost?"
            );
        }
        assert!(values.is_empty(), "no row for {values:?}");
    }
}
