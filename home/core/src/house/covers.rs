//! Relates the action of a cover, such as a blind or a garage door, to the point that reports where the cover is.

use super::{House, LivePoint};
use crate::devices::PointHandle;
use crate::model::meaning::{COVER_STATE_SUFFIXES, cover_opening};
use crate::model::point::{PointKind, Value};
use crate::model::rule::{PointDescriptions as _, PointTarget};

/// Returns whether a cover's position or state shows the end to which an action has sent it.
pub(super) fn has_arrived(action: &Value, state: &Value) -> bool {
    cover_opening(action).is_some_and(|end| cover_opening(state) == Some(end))
}

/// Returns whether the point with the id `state` reports where the cover with the action `action` is.
pub(super) fn is_cover_state(state: &str, action: &str) -> bool {
    let suffix = state.strip_prefix(action).filter(|_| action.starts_with("cover."));
    suffix.is_some_and(|suffix| COVER_STATE_SUFFIXES.contains(&suffix))
}

impl House {
    /// Finds the point whose reports show the effect of commands for a point.
    pub(super) fn find_state_point(&self, device: &str, point: &str) -> Option<(PointHandle, &LivePoint)> {
        match self.find_point(device, point).ok()? {
            found @ (_, own) if own.description.reports => Some(found),
            _ => self.find_point(device, &self.state_point(device, point)?.point).ok(),
        }
    }

    /// Returns the last value of the point whose reports show the effect of commands for a point.
    pub(super) fn reported_value(&self, device: &str, point: &str) -> Option<&Value> {
        self.find_state_point(device, point)?.1.series.value.as_ref()
    }

    /// Returns what a cover's action means for its position, or the reverse.
    pub(super) fn cover_counterpart(&self, target: &PointTarget) -> Option<PointTarget> {
        let description = self.description(&target.device, &target.point).ok();
        let description = description.filter(|it| it.is_component("cover"))?;

        let (point, value) = match (description.kind, cover_opening(&target.value)) {
            (PointKind::Action, opening) => (
                format!("{}.position", target.point),
                opening.map_or(target.value.clone(), Value::Number),
            ),
            (_, opening) => {
                let action = [(0.0, "close"), (100.0, "open")]
                    .into_iter()
                    .find(|(end, _)| Some(*end) == opening);
                let action = action.map_or("partly", |(_, action)| action);
                (
                    target.point.strip_suffix(".position")?.to_owned(),
                    Value::Text(action.to_owned()),
                )
            }
        };
        Some(PointTarget { device: target.device.clone(), point, value })
    }

    /// Returns whether the target is a cover's, and the cover has moved towards it since it reported `previous`.
    pub(super) fn is_cover_approaching(&self, target: &PointTarget, previous: Option<&Value>) -> bool {
        let description = self.description(&target.device, &target.point);
        let Some(end) = cover_opening(&target.value).filter(|_| description.is_ok_and(|it| it.is_component("cover")))
        else {
            return false;
        };

        match (self.reported_value(&target.device, &target.point), previous) {
            (Some(Value::Number(now)), Some(Value::Number(before))) => (now - end).abs() < (before - end).abs(),
            (Some(Value::Text(state)), _) => state == if end == 0.0 { "closing" } else { "opening" },
            _ => false,
        }
    }
}
