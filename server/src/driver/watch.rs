//! Records what the engine does not see: lost hosts and wrong passwords.

use std::collections::BTreeMap;
use std::net::IpAddr;

use control::engine::Change;
use control::model::event::Event;
use tracing::warn;

use super::Driver;
use super::absences::LOST;
use super::failed_logins::FAILED;
use crate::store::Write;

/// Stands for a name that no account has, which may be a password in the wrong field.
const UNKNOWN: &str = "(unknown)";

impl Driver {
    pub(super) fn watch_sessions(&mut self, saved: &[Write]) {
        let now = self.now().steady;
        for write in saved {
            if let Write::Change(Change::Event(Event { what, host: Some(host), .. })) = write {
                self.absences.on_event(now, *what, host);
            }
        }
    }

    pub(super) fn record_lost_hosts(&mut self, alive: &BTreeMap<String, bool>) {
        // A host may just have connected.
        self.flush();
        let now = self.now();
        for (host, reason) in self.absences.take_lost(now.steady, alive) {
            self.fleet.note_host(now, LOST, &host, reason.to_owned());
        }
    }

    pub(super) fn record_failed_login(&mut self, account: Option<&str>, from: IpAddr) {
        if self.failed_logins.admit(self.now().steady) {
            let who = account.unwrap_or(UNKNOWN);
            let from = format!("from {}", from.to_canonical());
            warn!("failed login of {who} {from}");
            self.fleet.note(self.now(), who, FAILED, None, from);
        }
    }

    pub(super) fn record_further_failed_logins(&mut self) {
        if let rest @ 1.. = self.failed_logins.take_rest(self.now().steady, self.is_ending) {
            let detail = format!("{rest} further failed logins within a minute");
            warn!("{detail}");
            self.fleet.note(self.now(), "server", FAILED, None, detail);
        }
    }
}
