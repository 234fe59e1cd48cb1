//! Guesses from its name what an energy meter measures.

use super::roles::{MeterRole, is_energy};
use crate::model::point::PointKind;
use crate::model::view::{DeviceView, PointView};

/// Words in the name of a device or point that suggest a role.
const GRID_WORDS: &[&str] = &[
    "grid",
    "mains",
    "smartmeter",
    "p1",
    "dsmr",
    "linky",
    "netz",
    "stromzähler",
];
const SOLAR_WORDS: &[&str] = &[
    "solar",
    "pv",
    "inverter",
    "photovoltaic",
    "wechselrichter",
    "balkonkraftwerk",
];

/// Words in the name of a point that counts the energy which flows back.
const RETURN_WORDS: &[&str] = &[
    "export",
    "exported",
    "returned",
    "ret",
    "produced",
    "feed",
    "out",
    "einspeisung",
];

/// Words in the name of a point that counts a part of what another point of its device counts.
const PART_WORDS: &[&str] = &[
    "today",
    "yesterday",
    "daily",
    "day",
    "weekly",
    "week",
    "monthly",
    "month",
    "yearly",
    "year",
    "tariff",
    "phase",
];

/// Words that suggest the grid only for a device that switches nothing. A plug may stand in the utility room.
const WEAK_GRID_WORDS: &[&str] = &["utility", "electricity"];

/// Words in the name of a point that counts what a generator yields, beside one that counts its own consumption.
const YIELD_WORDS: &[&str] = &["produced", "production", "generated", "yield"];

/// Returns the id and the likely role of each energy meter of a device.
pub(super) fn guess_roles(device: &DeviceView) -> Vec<(&str, &PointView, MeterRole)> {
    let device_words = words_of(&[&device.id, &device.name]);
    let mut meters = Vec::new();
    for (id, point) in &device.points {
        if point.traits.counter.is_some() && is_energy(point.kind, point.unit.as_deref()) {
            meters.push((id.as_str(), point, words_of(&[id, &point.name])));
        }
    }

    // The first meter with a role keeps it. Apart from a yield, the shortest id is most likely that of the total.
    meters.sort_by_key(|(id, _, words)| (!has_any(words, YIELD_WORDS), id.len()));
    let has_whole = meters.iter().any(|(.., words)| !has_any(words, PART_WORDS));

    let is_relay =
        |point: &PointView| point.writable && point.kind == PointKind::Bool && point.traits.category.is_none();
    let is_switchable = device.points.values().any(is_relay);
    let names_grid =
        |words: &[String]| has_any(words, GRID_WORDS) || (!is_switchable && has_any(words, WEAK_GRID_WORDS));

    let mut guesses: Vec<(&str, &PointView, MeterRole)> = Vec::new();
    for (id, point, words) in meters {
        let names_solar = has_any(&words, SOLAR_WORDS);
        let is_grid = names_grid(&words) || (names_grid(&device_words) && !names_solar);
        let is_electric = point.traits.class.as_deref().is_none_or(|class| class == "energy");

        let role = match (is_grid, has_any(&words, RETURN_WORDS)) {
            _ if !is_electric || (has_whole && has_any(&words, PART_WORDS)) => MeterRole::Ignored,
            (true, true) => MeterRole::Export,
            (true, false) => MeterRole::Import,
            (false, _) if names_solar || has_any(&device_words, SOLAR_WORDS) => MeterRole::Solar,
            (false, true) => MeterRole::Ignored,
            (false, false) => MeterRole::Consumer,
        };

        // Consumers come in several channels. Other meters only come in phases or tariffs, which are numbered.
        let is_rival = |&(other_id, _, other_role): &(&str, &PointView, MeterRole)| {
            other_role == role && without_number(other_id).is_none_or(|stem| Some(stem) != without_number(id))
        };
        let is_repeat = role != MeterRole::Consumer && guesses.iter().any(is_rival);
        guesses.push((id, point, if is_repeat { MeterRole::Ignored } else { role }));
    }
    guesses
}

/// Returns an id without its last character, if that is a digit.
fn without_number(id: &str) -> Option<&str> {
    id.strip_suffix(|character: char| character.is_ascii_digit())
}

/// Splits names into words in lower case, also where a capital follows a small letter.
fn words_of(names: &[&str]) -> Vec<String> {
    let mut spaced = String::new();
    for name in names {
        let mut follows_small_letter = false;
        for character in name.chars().chain([' ']) {
            if follows_small_letter && character.is_uppercase() {
                spaced.push(' ');
            }
            spaced.extend(character.to_lowercase());
            follows_small_letter = character.is_lowercase();
        }
    }

    let words = spaced.split(|character: char| !character.is_alphanumeric());
    words.map(str::to_owned).collect()
}

fn has_any(words: &[String], wanted: &[&str]) -> bool {
    words.iter().any(|word| wanted.contains(&word.as_str()))
}
