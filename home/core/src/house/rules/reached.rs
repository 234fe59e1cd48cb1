//! Watches the goals that a rule with `keep` has reached, to notice changes that no person has made.
//!
//! A goal is a value that the rule tries to set on a point (one value of a device) until the device confirms it. An
//! *episode* is a period throughout which the rule's conditions hold.

use serde::{Deserialize, Serialize};

use super::entry::RuleEntry;
use super::goals::Goal;
use crate::house::House;
use crate::house::causes::ChangeSource;
use crate::model::rule::{PointDescriptions as _, PointTarget};

/// A goal that has been reached, and whose point is still being watched.
#[derive(Serialize, Deserialize)]
pub(super) struct ReachedGoal {
    pub(super) target: PointTarget,
    /// True if the device has returned from an absence with another value. That value is left as it is, because a power
    /// cut cannot be distinguished from a change by a person.
    pub(super) is_astray: bool,
    /// The source of the change that the point has just reported, until `review_reached` handles it.
    #[serde(skip)]
    pub(super) change: Option<ChangeSource>,
}

impl ReachedGoal {
    pub(super) fn new(target: PointTarget) -> Self {
        Self { target, is_astray: false, change: None }
    }
}

impl RuleEntry {
    /// Handles the changes that the points of reached goals have reported. If a point has lost its value, the source of
    /// the change decides whether the goal is tried again, marked as astray or dropped.
    pub(super) fn review_reached(&mut self, house: &House) {
        let Some(episode) = &mut self.progress.episode else {
            return;
        };
        episode.reached.retain_mut(|ReachedGoal { target, is_astray, change }| {
            let Some(source) = change.take() else { return true };
            self.is_dirty = true;
            *is_astray = false;

            match source {
                _ if house.has_value(target) => return true,
                // A later command would have ended the watch, so an earlier command must have taken effect after the
                // confirmation. The goal is tried again.
                ChangeSource::Command => {
                    episode.goals.push(Goal::new(target.clone()));
                    // The episode's run thus has one more action without an outcome, which `open` counts.
                    self.progress
                        .runs
                        .iter_mut()
                        .filter(|record| record.serial == episode.serial)
                        .for_each(|record| record.open += 1);
                }
                // The value changed while the device was away, or to that of a command that has already ended. Lights
                // are not marked as astray, because a lamp behind a wall switch returns with another value every day.
                ChangeSource::Unknown => {
                    let description = house.description(&target.device, &target.point);
                    *is_astray = description.is_ok_and(|point| point.traits.component.as_deref() != Some("light"));
                }
                // A person at the device, or another controller, has made the change, so the goal is dropped.
                ChangeSource::Device => {}
            }
            *is_astray
        });
    }
}
