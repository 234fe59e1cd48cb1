//! Writes the output of tasks, as agents send it, to log files.
//!
//! An agent keeps each order with its log until the server tells it to forget the order. The driver does so only once
//! the log is synced to disk.

use std::collections::hash_map::Entry;
use std::sync::mpsc::Receiver;

use hearsay_control::session::ToHost;
use tokio::sync::mpsc;
use tonic::Status;
use tracing::warn;

use super::{Driver, DriverMessage, SessionId};
use crate::logs::{self, TaskLog};
use crate::store;

/// Syncs complete logs to disk, and notifies the driver of each. It runs on a thread of its own, because each sync
/// takes milliseconds, which the driver cannot spare.
pub(crate) fn sync_finished_logs(finished: Receiver<(SessionId, u64, TaskLog)>, driver: &mpsc::Sender<DriverMessage>) {
    for (id, order, log) in finished {
        if let Err(error) = log.sync() {
            // The agent keeps the log, and asks again in its next session.
            warn!(host = &*id.host, order, %error, "cannot save the log of a task");
        } else if driver.blocking_send(DriverMessage::LogSynced(id, order)).is_err() {
            return;
        }
    }
}

impl Driver {
    /// Appends to the log of an order, and returns the log's saved length. Returns `None` if the host has no session,
    /// or if the log cannot be written, which ends the session.
    pub(super) fn append_log(
        &mut self,
        host: &str,
        order: u64,
        offset: u64,
        data: &[u8],
    ) -> store::Result<Option<u64>> {
        let Some(session) = self.sessions.get_mut(host) else {
            return Ok(None);
        };
        let log = match session.logs.entry(order) {
            Entry::Occupied(log) => Ok(log.into_mut()),
            Entry::Vacant(slot) => match self.store.task_of_order(host, order)? {
                // An order above the newest one that is known to have reached the agent has no log yet.
                Some(row) if order > session.newest_order => {
                    session.newest_order = order;
                    Ok(slot.insert(TaskLog::empty(&self.data_folder, &row.task)))
                }
                Some(row) => TaskLog::open(&self.data_folder, &row.task).map(|log| slot.insert(log)),
                // The database does not have this order. Confirm the data without storing it, so that the agent can
                // drop the log.
                None => return Ok(Some(offset.saturating_add(data.len() as u64))),
            },
        };

        // When the disk is nearly full, skip the data and leave a gap in the log, because the database needs the
        // remaining space.
        let (offset, data) = if data.is_empty() || logs::has_room(&self.data_folder) {
            (offset, data)
        } else {
            (offset.saturating_add(data.len() as u64), &[][..])
        };

        let appended = log.and_then(|log| log.append(offset, data).map(|()| &*log));
        match appended {
            Ok(log) => {
                // This tells the clients that follow the job how long the log is now.
                self.shared.feed.publish_log(log);
                Ok(Some(log.end()))
            }
            Err(error) => {
                warn!(host, order, %error, "cannot write the log of a task");
                self.close_session(
                    host,
                    Status::unavailable(format!("the server cannot write the log of order {order}: {error}")),
                );
                Ok(None)
            }
        }
    }

    /// Tells an agent to forget an order. If the order has a log with content, that happens only after the log is
    /// synced.
    pub(super) fn finish_log(&mut self, host: &str, order: u64) {
        let Some(session) = self.sessions.get_mut(host) else {
            return;
        };
        match session.logs.remove(&order) {
            Some(log) if log.end() > 0 => {
                let id = SessionId { host: host.into(), number: session.number };
                // If the syncing thread has stopped, the agent simply keeps the log.
                let _ = self.finished_logs.send((id, order, log));
            }
            _ => self.send_to_host(host, ToHost::Forget(order)),
        }
    }
}
