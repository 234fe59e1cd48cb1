//! Records the events that the driver notices itself, because the engine does not see them: lost hosts, failed logins
//! and backups.

use std::collections::BTreeMap;
use std::net::IpAddr;

use hearsay_control::engine::EngineChange;
use hearsay_control::model::event::Event;
use tokio::sync::oneshot;
use tracing::warn;

use super::Driver;
use super::failed_logins::LOGIN_FAILED_EVENT;
use crate::files::last_backup::{BackupManifest, SERVER_BACKED_UP};
use crate::store::{self, HOST_LOST, StoreWrite};

/// Replaces a login name that belongs to no account, because it may be a password typed into the wrong field.
const UNKNOWN_ACCOUNT: &str = "(unknown)";

impl Driver {
    /// Updates the set of absent hosts from the events that have just been saved.
    pub(super) fn update_absences(&mut self, saved: &[StoreWrite]) {
        let now = self.now().steady;
        for write in saved {
            if let StoreWrite::Engine(EngineChange::Event(Event { what, host: Some(host), .. })) = write {
                self.absences.on_event(now, what, host);
            }
        }
    }

    /// Records an event for each host that is not connected, and is either dead by gossip or has been absent for too
    /// long. `alive` says for each member of the gossip network whether it is alive.
    pub(super) fn record_lost_hosts(&mut self, alive: &BTreeMap<String, bool>) {
        // Save pending changes first, because a host may just have connected.
        self.flush();

        let now = self.now();
        for (host, reason) in self.absences.take_lost(now.steady, alive) {
            self.fleet.note_host(now, HOST_LOST, &host, reason.to_owned());
        }
    }

    /// Records an event for the latest backup of the data folder, unless it has one.
    pub(super) fn record_backup(&mut self) -> store::Result<()> {
        let Some(backup) = BackupManifest::read_latest(&self.data_folder) else {
            return Ok(());
        };
        if self.store.last_backup()? == Some(backup.created_at) {
            return Ok(());
        }

        self.fleet
            .note(self.now(), "server", SERVER_BACKED_UP, None, backup.describe());
        // Nobody waits for this write.
        let (reply, _) = oneshot::channel();
        self.pending_writes
            .push((StoreWrite::last_backup(backup.created_at), reply));
        self.flush();
        Ok(())
    }

    /// Records an event for a failed login, unless it exceeds the rate limit and is only counted.
    pub(super) fn record_failed_login(&mut self, account: Option<&str>, from: IpAddr) {
        if self.failed_logins.admit(self.now().steady) {
            let who = account.unwrap_or(UNKNOWN_ACCOUNT);
            let detail = format!("from {}", from.to_canonical());
            warn!("failed login of {who} {detail}");
            // The event belongs to no job.
            self.fleet.note(self.now(), who, LOGIN_FAILED_EVENT, None, detail);
        }
    }

    /// Records one summary event for the failed logins that exceeded the rate limit, once their period is over or the
    /// server is stopping (`is_ending`).
    pub(super) fn record_further_failed_logins(&mut self) {
        let count = self.failed_logins.take_suppressed(self.now().steady, self.is_ending);
        if count > 0 {
            let detail = format!("{count} further failed logins within a minute");
            warn!("{detail}");
            self.fleet.note(self.now(), "server", LOGIN_FAILED_EVENT, None, detail);
        }
    }
}
