//! Marks the values that come from a restored backup.
//!
//! Such a value is still shown as its point's last one, but it may be months old. So it is no current value for rules,
//! guards and computed points, until its device or an external broker has sent the point's value again.

use std::collections::{BTreeMap, BTreeSet};

use super::{House, LivePoint};
use crate::devices::PointHandle;

/// The prefix of the saved states that mark such values. The id of the point's series follows it.
pub const BACKUP_VALUE_PREFIX: &str = "backup-value/";

/// The ids of the series whose values come from a backup.
#[derive(Default)]
pub(super) struct BackupValues(BTreeSet<i64>);

impl BackupValues {
    pub(super) fn load(states: &BTreeMap<String, String>) -> Self {
        let ids = states
            .keys()
            .filter_map(|name| name.strip_prefix(BACKUP_VALUE_PREFIX)?.parse().ok());
        Self(ids.collect())
    }

    pub(super) fn contains(&self, point: &LivePoint) -> bool {
        point.series.id.is_some_and(|id| self.0.contains(&id))
    }
}

impl House {
    /// Records that a point's value has been sent again.
    pub(super) fn renew_backup_value(&mut self, handle: PointHandle) {
        if let Some(id) = self.point(handle).and_then(|point| point.series.id)
            && self.backup_values.0.remove(&id)
        {
            self.unsaved.remove_state(format!("{BACKUP_VALUE_PREFIX}{id}"));
            // The value may be the same as before, and still counts only from now on.
            self.on_quiet_change(handle);
        }
    }
}
