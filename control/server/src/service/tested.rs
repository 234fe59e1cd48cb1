//! Looks up the package versions that earlier patches have installed, for a patch that is to install the same ones.

use std::sync::Arc;

use hearsay_control::fleet::tested::tested_versions;
use hearsay_control::model::account::Role;
use hearsay_control::model::patch::{Choice, Like};
use hearsay_web::Problem;

use super::App;
use super::access::Account;
use super::components::choose_visible_hosts;
use super::updates::RouteFamily;
use crate::store::Store;
use crate::store::readers::ReadKind;

impl App {
    /// Fills in the versions that the field `like` of a choice asks for, if it has that field. Only patches that the
    /// account may see count.
    pub(super) async fn add_tested_versions(
        self: &Arc<Self>,
        account: &Account,
        choice: &mut Choice,
    ) -> Result<(), Problem> {
        let conflict = |detail| Problem::new(409, "conflict", detail).at("like");
        let invalid = |problem: Problem| Problem::new(400, "not valid", problem.detail).at("like");

        let tested = match &choice.like {
            None => return Ok(()),

            Some(Like::Patch(id)) => {
                let number = (RouteFamily::Patches, &*id.to_string());
                let id = self
                    .check_update(account, number, Role::Viewer)
                    .await
                    .map_err(invalid)?;
                let saved = self.update_view(id).await?.saved;
                if !saved.update.state.is_applied() {
                    let state = saved.update.state.name();
                    return Err(conflict(format!(
                        "patch {id} is {state}, so it has tested nothing: name another"
                    )));
                }
                tested_versions(&[saved], |_| true, choice)
            }

            Some(Like::Hosts(on)) => {
                let rows = self.read_in(ReadKind::List, Store::hosts).await?;
                let testers = choose_visible_hosts(account, &rows, Some(on)).map_err(invalid)?;
                let name = account.name.clone();
                let patches = self
                    .read_in(ReadKind::List, move |store| store.successful_patches(&name))
                    .await?;
                tested_versions(&patches, |host| testers.iter().any(|tester| tester == host), choice)
            }
        };

        choice.tested = tested.map_err(|error| conflict(format!("{error:#}")))?;
        Ok(())
    }
}
