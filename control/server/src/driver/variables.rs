//! The driver's handling of requests to replace the variables of a host.

use hearsay_control::engine::{Answer, Problem, Refusal};
use hearsay_control::model::host::Host;
use hearsay_control::model::inventory::Variables;

use super::{Driver, Reply};
use crate::store::{self, StoreWrite};

pub(crate) struct VariablesRequest {
    /// The account that asks.
    pub(crate) who: String,
    /// The host as it was when the account's rights were checked.
    pub(crate) host: Host,
    pub(crate) variables: Variables,
}

impl Driver {
    pub(super) fn set_variables(&mut self, request: VariablesRequest, reply: Reply<Answer>) -> store::Result<()> {
        let VariablesRequest { who, host: Host { name, cluster, .. }, variables } = request;

        // Save pending changes first, so that the row read below is current.
        self.flush();
        if self.store.cluster_of(&name)? != Some(cluster) {
            let detail = format!("{name} has just been moved or removed: look at it, and retry");
            let _ = reply.send(Err(Refusal::new(Problem::Conflict, detail)));
            return Ok(());
        }

        self.fleet.note_variables(self.now(), &who, &name, variables.len());
        self.pending_writes
            .push((StoreWrite::Variables(name, variables), reply));
        self.flush();
        Ok(())
    }
}
