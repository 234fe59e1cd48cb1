//! Commands: each is committed first, and then published at most once, before its deadline.

use std::mem;

use gossip_node::http::Problem;

use super::{House, Outgoing};
use crate::devices::{Encoded, Handle};
use crate::model::command::{Command, DEFAULT_LIFETIME, MAX_LIFETIME, Order, State};
use crate::model::point::Value;
use crate::model::settings::Key;
use crate::model::{Now, check_id, invalid, no_device};

/// Most commands in the state `sent`.
const OPEN_MAX: usize = 100;

const TOO_LATE: &str = "its deadline passed before it could be published";
const NO_BROKER: &str = "the module is not connected to the broker";

/// A command in the state `sent`.
pub(super) struct Open {
    command: Command,
    deadline: Now,
    encoded: Encoded,
    /// True if the point reports its value.
    reports: bool,
    /// Ticks at which it went to the outbox.
    published: Option<i64>,
}

impl House {
    /// Handles a request for a command. `stored` is the command with this id in the database.
    ///
    /// Returns whether the command is new.
    pub(crate) fn order(
        &mut self,
        id: &str,
        order: Order,
        key: &Key,
        stored: Option<&Command>,
        now: Now,
    ) -> Result<bool, Problem> {
        check_id("id", id)?;
        if !key.sees(&order.device) {
            return Err(no_device(&order.device));
        }
        if let Some(known) = self.unsaved_command(id).or(stored) {
            if (&known.device, &known.point, &known.value) == (&order.device, &order.point, &order.value) {
                return Ok(false);
            }
            let detail = format!("another command has the id {id}: choose a new one");
            return Err(Problem::new(409, "id taken", detail).at("id"));
        }
        if order.expires_at.is_some_and(|end| end > now.wall + MAX_LIFETIME) {
            let detail = format!("it may be at most {MAX_LIFETIME} ms after the module's time, which is {}", now.wall);
            return Err(invalid("expires_at", detail));
        }
        self.issue(new_command(id.to_owned(), order, key.name.clone(), now), now)?;
        Ok(true)
    }

    /// Returns the latest state of a command, if the database does not have it yet.
    pub(crate) fn unsaved_command(&self, id: &str) -> Option<&Command> {
        self.unsaved.commands.iter().rfind(|command| command.id == id)
    }

    /// Checks that a point can be set to a value, and encodes the command.
    pub(super) fn encode(&self, device: &str, point: &str, value: &Value) -> Result<Encoded, Problem> {
        let (handle, found) = self.find(device, point)?;
        if !found.description.writable {
            return Err(invalid("point", format!("{point} is read-only: use a writable point")));
        }
        let encoded = found.description.check(value).and_then(|()| self.translator.encode(handle, value));
        encoded.map_err(|reason| invalid("value", reason))
    }

    /// Decides about a new command. An error leaves no trace.
    pub(super) fn issue(&mut self, command: Command, now: Now) -> Result<(), Problem> {
        let encoded = self.encode(&command.device, &command.point, &command.value)?;
        let (_, point) = self.find(&command.device, &command.point)?;
        let (available, reports) = (point.is_available(now), point.description.reports);
        let deadline = now.after(command.expires_at.saturating_sub(now.wall));
        if now.until(deadline) <= 0 {
            self.finish(command, State::Expired, TOO_LATE);
        } else if !self.connected {
            self.finish(command, State::Refused, NO_BROKER);
        } else if !available {
            self.finish(command, State::Refused, "the device is unavailable");
        } else if self.open.len() >= OPEN_MAX {
            let detail = format!("{OPEN_MAX} commands await confirmation: try again when some have ended");
            return Err(Problem::new(429, "too many commands", detail));
        } else {
            self.unsaved.command(command.clone());
            self.open.push(Open { command, deadline, encoded, reports, published: None });
        }
        Ok(())
    }

    pub(super) fn finish(&mut self, command: Command, state: State, reason: &str) {
        let reason = (state != State::Confirmed).then(|| reason.to_owned());
        self.unsaved.command(Command { state, reason, ..command });
    }

    /// Finishes the open commands for which `outcome` returns a state and a reason.
    fn finish_where(&mut self, outcome: impl Fn(&Open) -> Option<(State, &'static str)>) {
        if self.open.iter().all(|open| outcome(open).is_none()) {
            return;
        }
        for open in mem::take(&mut self.open) {
            match outcome(&open) {
                Some((state, reason)) => self.finish(open.command, state, reason),
                None => self.open.push(open),
            }
        }
    }

    /// Publishes the commands that have just been committed, if they are still in time.
    pub(super) fn release_commands(&mut self, now: Now) {
        self.expire_commands(now);
        let connected = self.connected;
        self.finish_where(|open| (open.published.is_none() && !connected).then_some((State::Refused, NO_BROKER)));
        for open in self.open.iter_mut().filter(|open| open.published.is_none()) {
            open.published = Some(now.ticks);
            let deadline = Some(open.deadline);
            let messages = open.encoded.messages.drain(..);
            self.outbox.extend(messages.map(|message| Outgoing { message, retain: false, deadline }));
        }
        let silent = (State::Unconfirmed, "it was published, but this point never reports its state");
        self.finish_where(|open| (!open.reports).then_some(silent));
    }

    /// Notes that the transaction failed. Its changes stay for the next one, but its commands are never published.
    pub(crate) fn not_saved(&mut self) {
        self.finish_where(|open| open.published.is_none().then_some((State::Refused, "the database cannot write")));
    }

    /// Ends the commands whose deadline has passed.
    pub(crate) fn expire_commands(&mut self, now: Now) {
        self.finish_where(|open| {
            (now.until(open.deadline) <= 0).then_some(match open.published {
                Some(_) => (State::Unconfirmed, "the device did not report the value in time, but it may have acted"),
                None => (State::Expired, TOO_LATE),
            })
        });
    }

    /// Returns the milliseconds until the next deadline.
    pub(crate) fn next_deadline(&self, now: Now) -> Option<i64> {
        self.open.iter().map(|open| now.until(open.deadline)).min()
    }

    /// Confirms the commands that wanted a value which a point reported between their publication and deadline.
    pub(super) fn confirm(&mut self, handle: Handle, value: &Value, now: Now) {
        let Some(point) = self.point(handle).filter(|_| !self.open.is_empty()) else { return };
        let (device, point) = (point.description.device.clone(), point.description.point.clone());
        self.finish_where(|open| {
            let is_timely = open.published.is_some_and(|ticks| ticks <= now.ticks) && now.until(open.deadline) > 0;
            let is_target = open.command.device == device && open.command.point == point;
            (is_timely && is_target && open.encoded.expected.matches(value)).then_some((State::Confirmed, ""))
        });
    }
}

pub(super) fn new_command(id: String, order: Order, by: String, now: Now) -> Command {
    let Order { device, point, value, expires_at } = order;
    let expires_at = expires_at.unwrap_or(now.wall + DEFAULT_LIFETIME);
    Command { id, device, point, value, at: now.wall, expires_at, state: State::Sent, by, reason: None }
}
