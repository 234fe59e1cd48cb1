//! Tells the similar points of a device apart: sensors that would share a name, and two controls for one function.
//!
//! Each point is described by itself, so only the whole device shows such a likeness. The id of a point from Home
//! Assistant's discovery is `KIND.OBJECT`, with `@NODE` added if another point has that id.

use std::collections::BTreeMap;

use super::point::{Description, TEXT_BYTES_MAX};

/// The names of the points of one device.
pub(crate) struct PointNames<'a> {
    /// The number of points that have each name, among those that are named after their class.
    counts: BTreeMap<&'a str, usize>,
}

impl<'a> PointNames<'a> {
    pub(crate) fn new(points: impl Iterator<Item = &'a Description>) -> Self {
        let mut counts = BTreeMap::new();
        for point in points.filter(|point| is_named_after_class(point)) {
            *counts.entry(point.name.as_str()).or_default() += 1;
        }
        Self { counts }
    }

    /// Returns a point's name. If several points are named after the same class, their ids give better names.
    pub(crate) fn name_of(&self, point: &Description) -> String {
        let is_shared = self.counts.get(point.name.as_str()).is_some_and(|&count| count > 1);
        let object = point.point.split_once('.').map(|(_kind, object)| object);

        match object.filter(|_| is_shared && is_named_after_class(point)) {
            // A number alone, such as that of a channel, would not say what the point measures.
            Some(object) if object.starts_with(char::is_numeric) => format!("{} {object}", point.name),
            Some(object) => humanize(&object.replace('@', " ")),
            None => point.name.clone(),
        }
    }
}

/// Returns whether a point is the main one of its entity, and has no better name than its class.
fn is_named_after_class(point: &Description) -> bool {
    let Some(class) = &point.traits.class else {
        return false;
    };

    let letters_of_name = point.name.bytes().map(|byte| byte.to_ascii_lowercase());
    let letters_of_class = class.bytes().map(|byte| if byte == b'_' { b' ' } else { byte });
    letters_of_name.eq(letters_of_class) && point.point.matches('.').count() == 1
}

/// Returns the id of the point that makes a second control for `point` needless. `find` looks up the device's points.
///
/// Zigbee2MQTT describes a lamp's effects twice: as a part of `light.light`, and as `select.effect`. If the device has
/// several lamps, both ids end with the same name of an endpoint.
pub(crate) fn same_function_as<'a>(
    point: &Description,
    find: impl FnOnce(&str) -> Option<&'a Description>,
) -> Option<String> {
    let endpoint = point.point.strip_prefix("select.effect")?;
    let lamp_effect = find(&format!("light.light{endpoint}.effect"))?;

    let has_all_options = point.options.iter().all(|option| lamp_effect.options.contains(option));
    (lamp_effect.writable && has_all_options).then(|| lamp_effect.point.clone())
}

/// Turns an id into a name: `battery_low` becomes `Battery low`.
pub(crate) fn humanize(id: &str) -> String {
    let id = &id[..id.floor_char_boundary(TEXT_BYTES_MAX)];
    let spaced = id.replace('_', " ");
    let mut letters = spaced.trim().chars();
    letters
        .next()
        .map_or_else(|| id.to_owned(), |first| first.to_uppercase().chain(letters).collect())
}
