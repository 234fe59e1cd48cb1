//! Collects what the agent reports to the server about updates: the version and health of each component, the last
//! step's report, and the pending package upgrades. These are part of the host's facts.

use std::path::Path;

use hearsay_control::installer::{Record, describe};
use hearsay_control::model::component::{self, COMPONENTS_MAX, Facts, Health};
use hearsay_control::model::text;

use super::component::ComponentFolder;
use super::configuration::drift;
use super::{lock, notes, packages};

/// The longest reason for a component's state that is reported, in bytes.
const REASON_BYTES_MAX: usize = 200;

/// Reads the facts about updates from the agent's data folder.
pub(crate) fn read_facts(data: &Path) -> Facts {
    let mut facts = Facts {
        // The report has the warnings and other results that an update's steps have left for the person who started it.
        report: notes::read(data),
        pending: packages::read_pending(data),
        ..Facts::default()
    };

    let Ok(all_components) = ComponentFolder::all(data) else {
        return facts;
    };
    let mut components = Vec::new();
    let mut previous = Vec::new();
    for component in all_components {
        let (records, described) = read_component(&component);
        components.extend(described);

        // Of each component's newest update, the server learns whether it found its version installed already, and
        // which version was installed before.
        let newest = records.into_iter().max_by_key(|record| record.number);
        let identical = newest.as_ref().filter(|record| record.findings.is_identical);
        facts.unchanged.extend(
            identical
                .filter(|_| previous.len() <= COMPONENTS_MAX)
                .map(|record| record.ticket.clone()),
        );
        previous.extend(newest.and_then(|record| Some((record.ticket, record.findings.previous?))));
    }

    components.truncate(COMPONENTS_MAX);
    facts.components = Some(components);
    // The one extra entry is for patches of the system's packages, which do not count towards the limit.
    facts.previous = previous.into_iter().take(COMPONENTS_MAX + 1).collect();
    facts
}

/// Returns the records of a component's updates, and its entry in the facts if it has one. A component whose records
/// are unreadable is reported as inconsistent, which means that its version is uncertain.
pub(super) fn read_component(component: &ComponentFolder) -> (Vec<Record>, Option<component::Component>) {
    // The lock is tested both before and after reading the records, because a step may begin or end in between.
    let was_changing = lock::is_held(&component.change_lock());
    let (records, mut described) = match component.records() {
        Ok(records) => {
            let is_changing = was_changing || lock::is_held(&component.change_lock());
            let health_verdict = component.verdict();
            let described = describe(&records, &health_verdict, is_changing)
                .and_then(|described| drift::describe(component, &records, described));
            (records, described)
        }
        Err(error) => {
            let version = "unknown".to_owned();
            let described = component::Component::new(
                component.name(),
                version,
                Health::Inconsistent,
                Some(format!("{error:#}")),
            );
            (Vec::new(), Some(described))
        }
    };

    if let Some(reason) = described.as_mut().and_then(|described| described.reason.as_mut()) {
        *reason = text::clean(reason, REASON_BYTES_MAX);
    }
    (records, described)
}
