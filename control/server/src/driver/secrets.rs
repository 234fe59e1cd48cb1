//! The driver's handling of requests to set or remove a named secret.

use std::collections::BTreeSet;

use hearsay_control::engine::{Answer, Problem, Refusal};
use hearsay_control::fleet::Input;
use hearsay_control::model::account::ALL;
use hearsay_control::model::secret::Secret;

use super::{Driver, Reply};
use crate::store::secrets::SecretChange;
use crate::store::{self, StoreWrite};

/// A request to change a secret.
pub(crate) struct SecretRequest {
    /// The account that asks.
    pub(crate) who: String,
    pub(crate) change: SecretChange,
    /// The clusters that the secret had when the account's rights were checked, or `None` if it did not exist.
    pub(crate) checked_clusters: Option<BTreeSet<String>>,
}

impl Driver {
    pub(super) fn change_secret(&mut self, request: SecretRequest, reply: Reply<Answer>) -> store::Result<()> {
        let SecretRequest { who, change, checked_clusters } = request;
        let name = change.name().to_owned();

        // Save pending changes first, so that the row read below is current.
        self.flush();
        if self.store.secret(&name)?.map(|row| row.clusters) != checked_clusters {
            let detail = format!("the secret {name} has just been changed by another request: look at it, and retry");
            let _ = reply.send(Err(Refusal::new(Problem::Conflict, detail)));
            return Ok(());
        }

        let (what, detail, secret) = match &change {
            SecretChange::Put { row, value } => {
                let secret = Secret {
                    clusters: row.clusters.clone(),
                    value: Some(value.clone()),
                };
                let detail = format!("{name} for {}", describe_clusters(&row.clusters));
                ("secret.set", detail, Some(secret))
            }
            SecretChange::Remove(_) => ("secret.removed", name.clone(), None),
        };
        self.fleet.note(self.now(), &who, what, None, detail);
        self.fleet.handle_input(self.now(), Input::Secret(name, secret));
        self.pending_writes.push((StoreWrite::Secret(change), reply));

        // The former value must not stay in the database's files, where the key would still open it.
        self.flush();
        if checked_clusters.is_some() {
            self.store.purge_deleted();
        }
        Ok(())
    }
}

fn describe_clusters(clusters: &BTreeSet<String>) -> String {
    if clusters.contains(ALL) {
        return "all clusters".to_owned();
    }
    clusters.iter().map(String::as_str).collect::<Vec<_>>().join(", ")
}
