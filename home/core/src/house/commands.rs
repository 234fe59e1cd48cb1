//! Issues the commands of a home, and follows each one until its device confirms it or it fails.
//!
//! A command is first committed to the database, and then published at most once, before its deadline.

use std::mem;

use super::covers::{has_arrived, is_cover_state};
use super::guards::Sender;
use super::precedence::IssueTime;
use super::rules::{CommandEvent, CommandOrigin};
use super::{House, LivePoint, OutgoingMessage};
use crate::devices::{EncodedCommand, PointHandle};
use crate::model::command::{Command, CommandState, LIFETIME_MAX, OPEN_COMMANDS_MAX, Order, RemoteCommand};
use crate::model::point::Value;
use crate::model::rule::PointTarget;
use crate::model::settings::{Key, Role};
use crate::model::{Error, Now, check_id, invalid, no_device};

const TOO_LATE: &str = "its deadline passed before it could be published";
const RESTARTED: &str = "the module restarted before it could be published";
const NO_BROKER: &str = "the module is not connected to the broker";
const NO_REPORT: &str = "the device did not report the value in time, but it may have acted";
pub(super) const NEVER_REPORTS: &str = "it was published, but this point never reports its state";

/// The way in which a command ends, with the reason for people where there are several.
#[derive(Clone, Copy)]
pub(super) enum CommandOutcome<'a> {
    Confirmed,
    Unconfirmed(UnconfirmedReason),
    Expired(&'a str),
    Refused(&'a str),
}

/// The reason why a published command was not confirmed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum UnconfirmedReason {
    /// The device did not report the value in time.
    NoReport,
    /// The point never reports its state.
    NeverReports,
}

impl UnconfirmedReason {
    fn reason(self) -> &'static str {
        match self {
            Self::NoReport => NO_REPORT,
            Self::NeverReports => NEVER_REPORTS,
        }
    }
}

/// A command in the state `sent`.
pub(super) struct OpenCommand {
    command: Command,
    /// The run of a rule that issued the command, if any.
    origin: Option<CommandOrigin>,
    /// The deadline for publishing the command or, once it is published, for its confirmation.
    pub(super) deadline: Now,
    encoded: EncodedCommand,
    /// True if the point reports its value.
    point_reports: bool,
    /// True if the command is for a virtual point, which takes its value in place of a message.
    is_virtual: bool,
    /// The monotonic time (`Now::ticks`) at which the command was moved to the outbox.
    published_at: Option<i64>,
    /// True if the point's last report since the command was published had the wanted value.
    is_reached: bool,
    /// True while a lamp that the command also turns on is known to be off. The command cannot be confirmed meanwhile.
    is_lamp_off: bool,
}

impl House {
    /// Handles a request (`order`) for a command. `stored` is the command with this id in the database, if there is
    /// one.
    ///
    /// Returns true if the command is new, and false if the request repeats an earlier one.
    pub fn submit_order(
        &mut self,
        id: &str,
        order: Order,
        key: &Key,
        stored: Option<&Command>,
        now: Now,
    ) -> Result<bool, Error> {
        check_id("id", id)?;
        if !key.can_see(&order.device) {
            return Err(no_device(&order.device));
        }

        if let Some(known) = self.unsaved_command(id).or(stored) {
            return order.check_repeat(known, key).map(|()| false);
        }

        key.require_right_to_set(&self.find_point(&order.device, &order.point)?.1.description)?;

        order.check_expiry(now.wall)?;
        let command = order.into_command(id.to_owned(), CommandState::Sent, key.name.clone(), now.wall);
        let rule_origin = None;
        self.issue_command(command, rule_origin, now)?;
        self.run_rules(now);
        Ok(true)
    }

    /// Handles a command from the provider. If a command with its id already exists, returns that command and does
    /// nothing else.
    pub fn submit_remote_order(
        &mut self,
        remote: RemoteCommand,
        stored: Option<&Command>,
        now: Now,
    ) -> Option<Command> {
        let RemoteCommand {
            id,
            device,
            point,
            value,
            by,
            boot,
            deadline,
            issued,
            at,
        } = remote;
        if let Some(known) = self.unsaved_command(&id).or(stored) {
            return Some(known.clone());
        }

        // The deadline is on this module's monotonic clock, so it is void if the module has restarted since.
        let lifetime = if boot == self.boot_id() {
            deadline.saturating_sub(now.ticks).clamp(0, LIFETIME_MAX)
        } else {
            0
        };
        let order = Order {
            device,
            point,
            value,
            expires_at: Some(now.wall + lifetime),
        };
        let command = order.into_command(id, CommandState::Sent, by, now.wall);

        // `issued` and `at` say when the provider accepted the command, in this module's ticks and on the provider's
        // clock.
        let time = IssueTime {
            ticks: issued.map_or(now.ticks, |ticks| ticks.min(now.ticks)),
            provider_time: at,
        };

        if lifetime == 0 {
            let reason = if boot == self.boot_id() { TOO_LATE } else { RESTARTED };
            self.finish_command(command, None, CommandOutcome::Expired(reason));
        } else if let Err(error) = self
            .check_remote_guest(&command)
            .and_then(|()| self.issue_command_at(time, command.clone(), None, now))
        {
            self.finish_command(command, None, CommandOutcome::Refused(&error.to_string()));
        }
        self.run_rules(now);
        None
    }

    /// Fails if a guest's command would configure a device, which a provider of release 0.1.4 lets through. A member's
    /// command is not judged here, because it may belong to a scene.
    fn check_remote_guest(&self, command: &Command) -> Result<(), Error> {
        let Some(guest) = self
            .settings
            .key_named(&command.by)
            .filter(|key| key.role == Role::Guest)
        else {
            return Ok(());
        };
        guest.require_right_to_set(&self.find_point(&command.device, &command.point)?.1.description)
    }

    /// Returns the latest state of a command, if the database does not have it yet.
    pub fn unsaved_command(&self, id: &str) -> Option<&Command> {
        self.unsaved.commands.iter().rfind(|command| command.id == id)
    }

    /// Checks that a point can be set to a value, and encodes the command.
    pub(super) fn encode_command(&self, device: &str, point: &str, value: &Value) -> Result<EncodedCommand, Error> {
        let (handle, found) = self.find_point(device, point)?;
        found.description.check_command(value)?;
        if found.is_virtual {
            return Ok(EncodedCommand::without_messages(value.clone()));
        }

        self.translator
            .encode(handle, value)
            .map_err(|reason| invalid("value", reason))
    }

    /// Returns the reason why a point cannot be reached, or `None` if it can.
    pub(super) fn unreachable_reason(&self, device: &str, point: &str, now: Now) -> Option<&'static str> {
        match self.find_point(device, point) {
            Err(_) => Some("it does not exist"),
            Ok((_, point)) if point.is_virtual => (!point.is_online).then_some("an input has no current value"),
            Ok(_) if !self.connected => Some(NO_BROKER),
            Ok((_, point)) => (!point.takes_commands(now)).then_some("the device is unavailable"),
        }
    }

    /// Returns the value that a point will have once its open commands have had their effect.
    pub(super) fn intended_value(&self, device: &str, point: &str) -> Option<&Value> {
        self.open_value(device, point)
            .or_else(|| self.last_value(device, point))
    }

    /// Returns the value of the latest command for a point that awaits its result.
    pub(super) fn open_value(&self, device: &str, point: &str) -> Option<&Value> {
        let mut commands = self.open_commands.iter().map(|open| &open.command);
        Some(
            &commands
                .rfind(|command| command.device == device && command.point == point)?
                .value,
        )
    }

    /// Returns the latest command for the target in its encoded form, if that still waits for its commit.
    pub(super) fn unpublished_command(&mut self, target: &PointTarget) -> Option<&mut EncodedCommand> {
        let mut waiting = self.open_commands.iter_mut().filter(|open| open.published_at.is_none());
        Some(&mut waiting.rfind(|open| open.command.target() == *target)?.encoded)
    }

    /// Returns whether a command for a point awaits its result.
    pub(super) fn has_open_command(&self, device: &str, point: &str) -> bool {
        self.open_value(device, point).is_some()
    }

    /// Accepts a new command, or ends it at once as expired or refused. After an error, nothing about it is recorded.
    pub(super) fn issue_command(
        &mut self,
        command: Command,
        origin: Option<CommandOrigin>,
        now: Now,
    ) -> Result<(), Error> {
        self.issue_command_at(IssueTime::local(now.ticks), command, origin, now)
    }

    /// Works like `issue_command`, for a command that was requested at `time`, which may be some time ago.
    fn issue_command_at(
        &mut self,
        time: IssueTime,
        command: Command,
        origin: Option<CommandOrigin>,
        now: Now,
    ) -> Result<(), Error> {
        self.translator.set_time(now.wall);
        let encoded = self.encode_command(&command.device, &command.point, &command.value)?;
        let (_, point) = self.find_point(&command.device, &command.point)?;
        let is_cover_followed = point.description.is_cover_movement(&command.value)
            && self.find_state_point(&command.device, &command.point).is_some();
        let point_reports = point.description.reports || is_cover_followed;
        let is_virtual = point.is_virtual;

        let deadline = now.after(command.expires_at.saturating_sub(now.wall));
        if now.until(deadline) <= 0 {
            self.finish_command(command, origin, CommandOutcome::Expired(TOO_LATE));
            return Ok(());
        }

        let sender = origin.as_ref().map_or(Sender::Person, CommandOrigin::sender);
        if let Some(reason) = self.refusal_for(&command, sender) {
            self.finish_command(command, origin, CommandOutcome::Refused(&reason));
            return Ok(());
        }

        // A command that arrives late must not undo a contrary one that was requested after it. `turns_on` is the point
        // of a lamp that this command also turns on.
        if let Some(by) = self
            .precedence
            .overruled_by(&command, encoded.turns_on.as_deref(), time)
        {
            let reason = format!(
                "{} has sent a later command for this point",
                self.settings.describe_sender(by)
            );
            self.finish_command(command, origin, CommandOutcome::Refused(&reason));
            return Ok(());
        }

        let unreachable_reason = self.unreachable_reason(&command.device, &command.point, now);
        let is_full = self.open_commands.len() >= OPEN_COMMANDS_MAX && sender != Sender::Guard;
        if unreachable_reason.is_none() && is_full {
            return Err(Error::TooManyCommands);
        }

        // The command counts as the latest for its point even if its device cannot be reached now.
        self.precedence
            .record_command(&command, encoded.turns_on.as_deref(), time);

        if let Some(reason) = unreachable_reason {
            self.on_command_unreachable(&command, origin.as_ref());
            self.finish_command(command, origin, CommandOutcome::Refused(reason));
            return Ok(());
        }

        let command = self.settings.complete_command(command);
        let turns_on = encoded.turns_on.clone();
        let is_lamp_off = turns_on.as_ref().is_some_and(|lamp| self.is_off(&command.device, lamp));
        // The origin's `chain` names the rules that have led to this command.
        self.expect_command_effects(
            &command,
            &encoded,
            origin.as_ref().map_or(&[], |origin| &origin.chain),
            now,
        );

        self.unsaved.add_command(command.clone());
        self.pass_command_to_guards(&command, sender);
        self.rule_events.push(CommandEvent::Issued {
            command: command.clone(),
            turns_on,
            origin: origin.clone(),
        });
        self.open_commands.push(OpenCommand {
            command,
            origin,
            deadline,
            encoded,
            point_reports,
            is_virtual,
            published_at: None,
            is_reached: false,
            is_lamp_off,
        });
        Ok(())
    }

    /// Gives a command its final state, and notifies the rule that issued it, if any.
    pub(super) fn finish_command(
        &mut self,
        command: Command,
        origin: Option<CommandOrigin>,
        outcome: CommandOutcome<'_>,
    ) {
        let (state, reason, unconfirmed) = match outcome {
            CommandOutcome::Confirmed => (CommandState::Confirmed, None, None),
            CommandOutcome::Unconfirmed(unconfirmed) => {
                (CommandState::Unconfirmed, Some(unconfirmed.reason()), Some(unconfirmed))
            }
            CommandOutcome::Expired(reason) => (CommandState::Expired, Some(reason), None),
            CommandOutcome::Refused(reason) => (CommandState::Refused, Some(reason), None),
        };
        let reason = reason.map(str::to_owned);
        let command = self.settings.complete_command(Command { state, reason, ..command });

        if let Ok((handle, _)) = self.find_point(&command.device, &command.point) {
            self.guards.wake(handle);
        }
        if let Some(origin) = origin {
            self.rule_events
                .push(CommandEvent::Ended(command.clone(), origin, unconfirmed));
        }
        self.unsaved.add_command(command);
    }

    /// Finishes each open command for which `outcome` returns `Some`.
    fn finish_commands_where<'a>(&mut self, outcome: impl Fn(&OpenCommand) -> Option<CommandOutcome<'a>>) {
        if self.open_commands.iter().all(|open| outcome(open).is_none()) {
            return;
        }
        for open in mem::take(&mut self.open_commands) {
            match outcome(&open) {
                Some(ending) => self.finish_command(open.command, open.origin, ending),
                None => self.open_commands.push(open),
            }
        }
    }

    /// Returns the points and values of the commands for virtual points that wait for their commit, oldest first.
    fn uncommitted_virtual_values(&self) -> Vec<(PointHandle, Value)> {
        let waiting = self
            .open_commands
            .iter()
            .filter(|open| open.is_virtual && open.published_at.is_none());
        let target = |OpenCommand { command, .. }: &OpenCommand| {
            // The owner may have changed the point's definition since the command was accepted.
            let (handle, point) = self.find_point(&command.device, &command.point).ok()?;
            point.description.check_command(&command.value).ok()?;
            Some((handle, command.value.clone()))
        };
        waiting.filter_map(target).collect()
    }

    /// Adds the commanded values of virtual points to the next transaction, although the points do not have them yet.
    /// Once that is committed, no crash can take a value back.
    pub(super) fn save_virtual_commands(&mut self) {
        for (handle, value) in self.uncommitted_virtual_values() {
            self.save_series(handle);
            let id = self.point(handle).and_then(|point| point.series.id);
            if let Some(saved) = id.and_then(|id| self.unsaved.points.get_mut(&id)) {
                saved.series.value = Some(value);
            }
        }
    }

    /// Queues the values of the commands for virtual points that have just been committed. Returns false without any.
    pub(super) fn release_virtual_commands(&mut self, now: Now) -> bool {
        let values = self.uncommitted_virtual_values();
        for open in self.open_commands.iter_mut().filter(|open| open.is_virtual) {
            open.published_at.get_or_insert(now.ticks);
        }

        let has_values = !values.is_empty();
        for (handle, value) in values {
            self.virtual_points.queue_command(handle, value);
        }
        has_values
    }

    /// Moves the commands that have just been committed to the outbox, unless they have expired or the broker is
    /// disconnected.
    pub(super) fn release_commands(&mut self, now: Now) {
        self.expire_commands(now);
        let connected = self.connected;
        self.finish_commands_where(|open| {
            (open.published_at.is_none() && !connected).then_some(CommandOutcome::Refused(NO_BROKER))
        });

        for open in self.open_commands.iter_mut().filter(|open| open.published_at.is_none()) {
            open.published_at = Some(now.ticks);
            let deadline = Some(open.deadline);
            // A slow device has until `confirm_by` to confirm, but the messages keep the earlier deadline.
            let extra_time = open.command.confirm_by.map_or(0, |end| end - open.command.expires_at);
            open.deadline = open.deadline.after(extra_time);

            let messages = open.encoded.messages.drain(..);
            self.outbox
                .extend(messages.map(|message| OutgoingMessage { message, retain: false, deadline }));
        }

        let silent = CommandOutcome::Unconfirmed(UnconfirmedReason::NeverReports);
        self.finish_commands_where(|open| (!open.point_reports).then_some(silent));
    }

    /// Records that the transaction failed. Its changes stay for the next transaction, but its commands are never
    /// published. Those of guards are, because a heater must go off on a full disk too, and a repeat does no harm.
    pub fn on_save_failed(&mut self, now: Now) {
        // The refused values must not be saved by the next transaction.
        for (handle, _) in self.uncommitted_virtual_values() {
            self.save_series(handle);
        }

        self.finish_commands_where(|open| {
            let is_guard = open
                .origin
                .as_ref()
                .is_some_and(|origin| origin.sender() == Sender::Guard);
            let needs_commit = open.published_at.is_none() && (open.is_virtual || !is_guard);
            needs_commit.then_some(CommandOutcome::Refused("the database cannot write"))
        });
        self.release_commands(now);
    }

    /// Ends a command as refused because its device has answered with an error. `call` is the number by which the
    /// answer names the command.
    pub(super) fn refuse_call(&mut self, device: &str, call: u32, reason: &str) {
        self.finish_commands_where(|open| {
            let is_that_call =
                open.published_at.is_some() && open.encoded.call_id == Some(call) && open.command.device == device;
            is_that_call.then_some(CommandOutcome::Refused(reason))
        });
    }

    /// Ends the commands whose deadline has passed.
    pub(super) fn expire_commands(&mut self, now: Now) {
        self.finish_commands_where(|open| {
            (now.until(open.deadline) <= 0).then_some(match open.published_at {
                Some(_) => CommandOutcome::Unconfirmed(UnconfirmedReason::NoReport),
                None => CommandOutcome::Expired(TOO_LATE),
            })
        });
    }

    /// Withdraws a slow device's extra time for confirmation from the published commands of rules for one point.
    ///
    /// This is called when the device returns from an absence, during which it may have lost those commands.
    pub(super) fn withdraw_extra_time(&mut self, handle: PointHandle) {
        let Some(Some(LivePoint { description, .. })) = self.points.get(handle.0) else {
            return;
        };
        for OpenCommand { command, deadline, .. } in self
            .open_commands
            .iter_mut()
            .filter(|open| open.origin.is_some() && open.published_at.is_some())
        {
            let is_for_point = (&command.device, &command.point) == (&description.device, &description.point);
            if let Some(end) = command.confirm_by.take_if(|_| is_for_point) {
                *deadline = deadline.after(command.expires_at - end);
            }
        }
    }

    /// Compares a fresh report with the open commands, and records which of them it satisfies.
    pub(super) fn match_open_commands(&mut self, handle: PointHandle, value: &Value, now: Now) {
        let Some(Some(LivePoint { description, .. })) = self.points.get(handle.0) else {
            return;
        };
        for open in self
            .open_commands
            .iter_mut()
            .filter(|open| open.command.device == description.device)
        {
            if open.command.point == description.point {
                let is_published = open.published_at.is_some_and(|ticks| ticks <= now.ticks);
                open.is_reached = is_published && open.encoded.is_reached_by(value);
            } else if is_cover_state(&description.point, &open.command.point) {
                open.is_reached |= open.published_at.is_some() && has_arrived(&open.command.value, value);
            } else if open.encoded.turns_on.as_ref() == Some(&description.point) {
                open.is_lamp_off = *value == Value::Bool(false);
            }
        }
    }

    /// Ends the published commands for a lamp's effect, after the lamp has answered that it knows of no effect.
    ///
    /// Zigbee lamps run effects such as `blink` and yet always report null, so no confirmation will come.
    pub(super) fn end_unreported_effects(&mut self, handle: PointHandle) {
        let is_effect = |point: &&LivePoint| point.description.traits.class.as_deref() == Some("effect");
        let Some(LivePoint { description, .. }) = self.point(handle).filter(is_effect) else {
            return;
        };
        let device = description.device.clone();
        let point = description.point.clone();

        self.finish_commands_where(|OpenCommand { command, published_at, .. }| {
            let is_answered = published_at.is_some() && command.device == device && command.point == point;
            is_answered.then_some(CommandOutcome::Unconfirmed(UnconfirmedReason::NeverReports))
        });
    }

    /// Confirms the commands that have had their effect in time. Call `match_open_commands` for all reports of a
    /// message first.
    pub(super) fn confirm_commands(&mut self, now: Now) {
        self.finish_commands_where(|open| {
            (open.is_reached && !open.is_lamp_off && now.until(open.deadline) > 0).then_some(CommandOutcome::Confirmed)
        });
    }
}
