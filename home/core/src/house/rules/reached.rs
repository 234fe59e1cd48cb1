//! Watches the goals that a rule with `keep` has reached, to notice changes that no person has made.

use serde::{Deserialize, Serialize};

use super::entry::RuleEntry;
use super::goals::Goal;
use crate::house::House;
use crate::house::causes::ChangeSource;
use crate::house::guards::Duty;
use crate::model::rule::{PointDescriptions as _, PointTarget};

/// A goal that has been reached, and whose point is still being watched.
#[derive(Serialize, Deserialize)]
pub(super) struct ReachedGoal {
    pub(super) target: PointTarget,
    /// The source of the change that the point has just reported, until `review_reached` handles it.
    #[serde(skip)]
    pub(super) change: Option<ChangeSource>,
}

impl ReachedGoal {
    pub(super) fn new(target: PointTarget) -> Self {
        Self { target, change: None }
    }
}

impl RuleEntry {
    /// Handles the changes that the points of reached goals have reported. If a point has lost its value, the source of
    /// the change decides whether the goal is tried again or dropped.
    pub(super) fn review_reached(&mut self, house: &House) {
        let Some(episode) = &mut self.progress.episode else {
            return;
        };

        let mut reopened = Vec::new();
        episode.reached.retain_mut(|ReachedGoal { target, change }| {
            let Some(source) = change.take().filter(|_| !house.has_value(target)) else {
                return true;
            };
            self.is_dirty = true;

            let is_tried_again = match source {
                // A later command would have ended the watch, so an earlier command must have taken effect after the
                // confirmation.
                ChangeSource::Command => true,
                // The value changed while the device was away, as in a power cut. A lamp behind a wall switch does
                // that every day, and nobody knows what else it is safe to turn on.
                ChangeSource::Unknown => house.description(&target.device, &target.point).is_ok_and(|point| {
                    let is_duty = self
                        .duties
                        .iter()
                        .any(|it| it.target == *target && it.duty != Duty::Promised);
                    !point.is_component("light") && (is_duty || point.is_off(&target.value))
                }),
                // A person at the device, or another controller, has made the change.
                ChangeSource::Device => false,
            };
            reopened.extend(is_tried_again.then(|| Goal::new(target.clone())));
            false
        });

        for goal in reopened {
            self.progress.reopen_goal(goal);
        }
    }
}
