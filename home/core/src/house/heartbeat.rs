//! Decides when the module calls the URL of its heartbeat.
//!
//! This file does no IO. The module's driver thread polls for a call, makes it and reports its result. A module that
//! cannot do its work makes no call, so that the monitoring service raises its alert.

use super::{DeliveryError, House};
use crate::model::Now;
use crate::model::heartbeat::Heartbeat;
use crate::model::status::HeartbeatStatus;

/// The longest pause after a failed call, in milliseconds. One lost request must not cost a whole interval.
const RETRY_PAUSE_MAX: i64 = 30_000;

#[derive(Default)]
pub struct HeartbeatCaller {
    /// The setting to which `status` and `due` belong.
    heartbeat: Option<Heartbeat>,
    status: HeartbeatStatus,
    /// The time of the next call, on the monotonic clock.
    due: i64,
    is_in_flight: bool,
}

impl House {
    /// Returns the heartbeat to call now, if one is due. The caller must report the result with
    /// `HeartbeatCaller::on_result`. `is_writable` says whether the module's database can write.
    pub fn poll_heartbeat(&mut self, is_writable: bool, now: Now) -> Option<Heartbeat> {
        let caller = &mut self.heartbeat;
        if caller.heartbeat != self.settings.heartbeat {
            caller.heartbeat.clone_from(&self.settings.heartbeat);
            caller.status = HeartbeatStatus::default();
            caller.due = now.ticks;
        }

        let heartbeat = caller.heartbeat.as_ref()?;
        if caller.is_in_flight || now.ticks < caller.due {
            return None;
        }

        let fault = match (is_writable, self.connected) {
            (false, _) => "the module makes no call while its database cannot write",
            (true, false) => "the module makes no call while it is not connected to the broker",
            (true, true) => {
                caller.is_in_flight = true;
                caller.due = now.ticks + heartbeat.interval;
                return Some(heartbeat.clone());
            }
        };
        caller.status.error = Some(fault.to_owned());
        None
    }
}

impl HeartbeatCaller {
    /// Records the result of a call. Returns an explanation if it failed.
    pub fn on_result(&mut self, called: &Heartbeat, result: Result<(), DeliveryError>, now: Now) -> Option<String> {
        self.is_in_flight = false;
        // If the heartbeat was edited during the call, the result says nothing about its new address.
        if self.heartbeat.as_ref() != Some(called) {
            return None;
        }

        match result {
            Ok(()) => self.status = HeartbeatStatus { delivered_at: Some(now.wall), error: None },
            Err(failure) => {
                self.status.error = Some(failure.into_message());
                self.due = self.due.min(now.ticks + RETRY_PAUSE_MAX);
            }
        }
        self.status.error.clone()
    }

    pub(super) fn status(&self) -> &HeartbeatStatus {
        &self.status
    }
}
