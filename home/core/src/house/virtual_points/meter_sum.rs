//! Keeps a sum of meters from falling when one of its meters is reset.
//!
//! A plain sum would fall then, and the history would take that for a reset of the whole sum, and book all that remains
//! as new consumption. The sum therefore has an *offset*, which takes up what its meters have lost. While no meter has
//! been reset, the offset is 0.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::house::UnsavedChanges;
use crate::model::Now;
use crate::model::summary::checked::RecentSteps;
use crate::model::virtual_point::ComputationInput;

/// The prefix of the names under which the offsets are saved in the database.
const STATE_PREFIX: &str = "sum/";

/// The state of one sum of meters.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct MeterSum {
    /// The inputs to which the offset belongs.
    inputs: Vec<ComputationInput>,
    /// The amount that is added to the plain sum. It is `None` until all inputs have had a value.
    offset: Option<f64>,
    /// The recent levels of each input, by which a false reading is recognised even across a restart.
    meters: Vec<WatchedMeter>,
    #[serde(skip)]
    is_unsaved: bool,
}

#[derive(Default, Serialize, Deserialize)]
struct WatchedMeter {
    steps: RecentSteps,
    /// The last level, with its Unix time.
    last: Option<(f64, i64)>,
}

impl MeterSum {
    /// Reads the saved sums, by the names of their virtual points.
    pub(super) fn load_all(states: &BTreeMap<String, String>) -> BTreeMap<String, Self> {
        let read = |(key, json): (&String, &String)| {
            Some((
                key.strip_prefix(STATE_PREFIX)?.to_owned(),
                serde_json::from_str(json).ok()?,
            ))
        };
        states.iter().filter_map(read).collect()
    }

    pub(super) fn remove_saved(name: &str, unsaved: &mut UnsavedChanges) {
        unsaved.remove_state(format!("{STATE_PREFIX}{name}"));
    }

    pub(super) fn save(&mut self, name: &str, unsaved: &mut UnsavedChanges) {
        if std::mem::take(&mut self.is_unsaved) {
            unsaved.set_state(format!("{STATE_PREFIX}{name}"), self);
        }
    }

    /// Starts anew if the sum now has other inputs.
    pub(super) fn set_inputs(&mut self, inputs: &[ComputationInput]) {
        if self.inputs != inputs {
            *self = Self { inputs: inputs.to_vec(), ..Self::default() };
        }
        self.meters.resize_with(inputs.len(), WatchedMeter::default);
    }

    /// Records the level of the input number `index`, which is a meter that only rises.
    pub(super) fn watch_level(&mut self, index: usize, level: f64, now: Now) {
        let meter = &mut self.meters[index];
        if level < 0.0 || meter.last.is_some_and(|(last, _)| last == level) {
            return;
        }

        self.is_unsaved = true;
        let former = meter.last.replace((level, now.wall));
        let pause = former.map_or(0, |(_, at)| now.wall - at);
        let change = meter.steps.add_level(now.wall, pause, level);

        // Normally the consumption is the rise of the level, and the two cancel out.
        if let Some(((former_level, _), offset)) = former.zip(self.offset.as_mut()) {
            let loss = change.net_amount() - (level - former_level);
            if loss.abs() > 1e-9 {
                *offset += loss;
            }
        }
    }

    /// Returns the total for a plain sum. If the inputs are new, it continues from `last_total`, so that adding a meter
    /// does not count as consumption.
    pub(super) fn total(&mut self, plain_sum: f64, last_total: Option<f64>) -> f64 {
        self.is_unsaved |= self.offset.is_none();
        let first_offset = last_total.map_or(0.0, |total| total - plain_sum);
        plain_sum + *self.offset.get_or_insert(first_offset)
    }
}
