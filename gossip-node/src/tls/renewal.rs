//! Replaces an agent's credentials when their files change.
//!
//! The files are compared by their contents. That works however they are replaced: in place, by renaming, or by
//! switching a symbolic link, as Kubernetes does.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::credentials::{CredentialFiles, CredentialSettings, Credentials};
use super::endpoint::TlsEndpoint;
use super::trouble::TlsTrouble;
use crate::Error;

/// The interval at which the files are read.
const READ_INTERVAL: Duration = Duration::from_secs(1);

/// The interval at which the certificate in use is checked for expiry.
const EXPIRY_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The contents of the files, or the text of the error that kept them from being read.
type FileReading = Result<CredentialFiles, String>;

impl TlsEndpoint {
    /// Reads the files now, and returns new credentials if they or the settings differ from those in use.
    pub(crate) async fn read_changed_credentials(
        &self,
        settings: CredentialSettings,
    ) -> Result<Option<Credentials>, Error> {
        let files = settings.read_files().await?;
        if files == self.credentials.borrow().files {
            return Ok(None);
        }
        Credentials::new(files).map(Some)
    }

    /// Puts new credentials into use, and returns the names of the settings whose files have other contents. All
    /// connections for datagrams notice the change, and close in good order.
    pub(crate) fn replace_credentials(&self, credentials: Credentials) -> Vec<&'static str> {
        let changed = credentials.files.differences(&self.credentials.borrow().files);
        self.credentials.send_replace(Arc::new(credentials));
        self.count_renewal();
        changed
    }

    fn count_renewal(&self) {
        self.counters.renewals.add(1);
        tracing::info!("the changed TLS certificate or authorities are in use");
    }
}

/// Watches the files for as long as the agent runs.
pub(super) async fn watch_files(endpoint: Arc<TlsEndpoint>) {
    let mut previous: Option<FileReading> = None;
    let mut last_refused: Option<FileReading> = None;
    let mut expiry_checked_at = Instant::now();

    loop {
        sleep(READ_INTERVAL).await;
        let in_use = Arc::clone(&endpoint.credentials.borrow());

        if expiry_checked_at.elapsed() >= EXPIRY_CHECK_INTERVAL {
            expiry_checked_at = Instant::now();
            if let Err(error) = in_use.check_own_certificate() {
                endpoint.warn(TlsTrouble::OwnCertificateInvalid(error.to_string()));
            }
        }

        // A list of authorities that is half written can be valid, so the files must be the same twice in a row.
        let reading = in_use.files.settings.clone().read_files().await;
        let reading = reading.map_err(|error| error.to_string());
        let is_settled = previous.replace(reading.clone()).as_ref() == Some(&reading);
        if reading.as_ref() == Ok(&in_use.files) {
            last_refused = None;
        } else if is_settled && let Err(reason) = renew(&endpoint, &in_use, reading.clone()) {
            // Refused files are tried again each time, because a certificate may only be waiting for its first day.
            endpoint.warn(TlsTrouble::FilesUnusable(reason));
            if last_refused.as_ref() != Some(&reading) {
                endpoint.counters.renewals_refused.add(1);
                last_refused = Some(reading);
            }
        }
    }
}

/// Replaces the credentials `old` by those of the files. It does nothing if a reload has replaced them meanwhile,
/// because that may have named other files.
fn renew(endpoint: &TlsEndpoint, old: &Arc<Credentials>, reading: FileReading) -> Result<(), String> {
    let new = Credentials::new(reading?).map_err(|error| error.to_string())?;

    let is_replaced = endpoint.credentials.send_if_modified(|in_use| {
        let is_old = Arc::ptr_eq(in_use, old);
        if is_old {
            *in_use = Arc::new(new);
        }
        is_old
    });
    if is_replaced {
        endpoint.count_renewal();
    }
    Ok(())
}
