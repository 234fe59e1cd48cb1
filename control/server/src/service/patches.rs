//! Predicts whether a patch can be rolled back.

use std::collections::BTreeMap;
use std::sync::Arc;

use hearsay_control::model::component::Facts;
use hearsay_control::model::forecast;
use hearsay_control::model::patch::Pending;
use hearsay_control::model::update::{HostState, Preview};
use hearsay_web::Problem;

use super::App;
use crate::store::Store;
use crate::store::readers::ReadKind;

/// Adds to the preview of an update or patch what its hosts' last searches say about its rollback.
pub(super) async fn foretell_rollback(app: &Arc<App>, preview: &mut Preview) -> Result<(), Problem> {
    if !forecast::applies_to(&preview.release) {
        return Ok(());
    }

    let rows = app.read_in(ReadKind::List, Store::hosts).await?;
    let facts: BTreeMap<&String, &String> = rows.iter().map(|row| (&row.name, &row.facts)).collect();
    for host in preview.hosts.iter_mut().filter(|host| host.state != HostState::Skipped) {
        let pending = facts.get(&host.host).and_then(|facts| last_search(facts));
        let warnings = forecast::warnings(&preview.release, pending.as_ref());
        host.notes.warnings.extend(warnings);
    }
    Ok(())
}

/// Returns the result of the last search for upgrades that the facts of a host have.
pub(crate) fn last_search(facts: &str) -> Option<Pending> {
    serde_json::from_str::<Facts>(facts).ok()?.pending
}
