//! Chooses the hosts whose components an account sees, and marks those of absent hosts.

use std::collections::BTreeSet;
use std::sync::PoisonError;

use hearsay_control::fleet::HostComponent;
use hearsay_control::model::component::Health;
use hearsay_control::model::host::Host;
use hearsay_control::model::select::Select;
use hearsay_web::Problem;

use super::App;
use super::access::Account;

/// Returns the names of the hosts that `on` selects among those that the account may view. Without `on`, it returns all
/// hosts that the account may view.
pub(crate) fn choose_visible_hosts(
    account: &Account,
    hosts: &[Host],
    on: Option<&Select>,
) -> Result<BTreeSet<String>, Problem> {
    let visible = hosts.iter().filter(|host| account.can_view(host));
    let Some(on) = on else {
        return Ok(visible.map(|host| host.name.clone()).collect());
    };
    let chosen = on
        .choose(visible)
        .map_err(|detail| Problem::new(404, "no such host", format_args!("{detail:#}")).at("on"))?;
    Ok(chosen.into_iter().collect())
}

impl App {
    /// Sets the health to unknown for each component whose host is not connected. A component that an update has left
    /// inconsistent keeps that state, and its row names that update in `update`.
    pub(crate) fn mark_absent_components(&self, rows: &mut [HostComponent]) {
        let connected = self.shared.connected.lock().unwrap_or_else(PoisonError::into_inner);
        for row in rows
            .iter_mut()
            .filter(|row| row.update.is_none() && !connected.contains(&row.host))
        {
            row.component.state = Health::Unknown;
            row.component.reason = Some("not connected".to_owned());
        }
    }
}
