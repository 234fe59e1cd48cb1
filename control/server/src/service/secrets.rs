//! Reads and changes named secrets.

use std::collections::BTreeSet;
use std::sync::Arc;

use hearsay_web::Problem;

use super::App;
use super::access::Account;
use crate::driver::DriverMessage;
use crate::driver::secrets::SecretRequest;
use crate::store::secrets::{SecretChange, SecretRow};

impl App {
    pub(crate) async fn read_secret(self: &Arc<Self>, name: &str) -> Result<Option<SecretRow>, Problem> {
        let name = name.to_owned();
        self.read(move |store| store.secret(&name)).await
    }

    /// Has the driver save a change. It refuses if the secret no longer has the `checked_clusters`, for which the
    /// account's rights were checked.
    pub(crate) async fn change_secret(
        &self,
        account: Account,
        change: SecretChange,
        checked_clusters: Option<BTreeSet<String>>,
    ) -> Result<(), Problem> {
        let request = SecretRequest { who: account.name, change, checked_clusters };
        self.ask_driver(|reply| DriverMessage::Secret(request, reply))
            .await
            .map(drop)
    }
}
