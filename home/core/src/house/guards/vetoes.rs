//! Refuses the commands that contradict a watch that holds.

use super::plan::Firmness;
use super::{House, IssuedCommand};
use crate::model::command::{Automation, Command};
use crate::model::rule::{PointDescriptions as _, PointTarget};
use crate::model::settings::Role;

/// The claim of a watch that holds.
#[derive(PartialEq)]
pub(super) struct Veto {
    pub(super) owner: Automation,
    pub(super) target: PointTarget,
    pub(super) firmness: Firmness,
    /// Says why the watch holds, for people.
    pub(super) reason: String,
}

/// The kind of sender of a command. A later one overcomes more vetoes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::house) enum Sender {
    /// A rule that gives a point its earlier value back.
    Restoration,
    Rule,
    Person,
    /// A watch, a shutoff or a thermostat, each of which has looked at the vetoes itself.
    Guard,
}

impl Firmness {
    pub(super) fn refuses(self, sender: Sender) -> bool {
        sender
            <= match self {
                Self::Lenient | Self::Blind | Self::Stated => Sender::Restoration,
                Self::Resting | Self::Limit | Self::Alarm => Sender::Rule,
                Self::Absolute => Sender::Person,
            }
    }
}

impl House {
    /// Returns the values that a command for the target gives to points: its own, and those that it implies.
    pub(super) fn effects_of(&self, target: &PointTarget) -> Vec<PointTarget> {
        let mut effects = self.affected_targets(target);
        effects.extend(self.cover_counterpart(target));
        effects
    }

    /// Returns the veto with the highest rank for a point. Vetoes with another value do not count.
    pub(super) fn ruling_veto(&self, target: &PointTarget) -> Option<&Veto> {
        let vetoes = self.guards.vetoes.values();
        let for_point = vetoes.filter(|veto| veto.target.has_same_point(target));
        for_point.max_by_key(|veto| (veto.firmness, &veto.owner))
    }

    /// Returns the veto that refuses a command for the target, if there is one.
    pub(super) fn veto_against(&self, target: &PointTarget, sender: Sender) -> Option<&Veto> {
        if self.guards.vetoes.is_empty() {
            return None;
        }

        // Anybody may stop a motor, which could be about to trap something.
        let description = self.description(&target.device, &target.point);
        if description.is_ok_and(|description| description.is_stop(&target.value)) {
            return None;
        }

        self.effects_of(target).iter().find_map(|effect| {
            let ruling = self.ruling_veto(effect)?;
            let agreeing = self.guards.vetoes.values().filter(|veto| veto.target == ruling.target);
            let mut refusing = agreeing.filter(|veto| veto.firmness.refuses(sender));
            refusing.next().filter(|veto| veto.target.contradicts(effect))
        })
    }

    /// Returns the reason for which a command for the target is refused, if it is.
    pub(in crate::house) fn refusal_of(&self, target: &PointTarget, sender: Sender) -> Option<String> {
        let veto = self.veto_against(target, sender)?;
        Some(format!("{}: {}", self.describe_veto(veto), veto.reason))
    }

    /// Works like `refusal_of`. A guest is not told the cause, which may be a device that is hidden from guests.
    pub(in crate::house) fn refusal_for(&self, command: &Command, sender: Sender) -> Option<String> {
        let target = command.target();
        let veto = self.veto_against(&target, sender)?;
        let mut guests = self.settings.keys.values().filter(|key| key.role == Role::Guest);
        if guests.any(|guest| guest.name == command.by) {
            return Some(self.describe_veto(veto));
        }
        self.refusal_of(&target, sender)
    }

    fn describe_veto(&self, veto: &Veto) -> String {
        let owner = self.settings.describe_automation(&veto.owner);
        format!("{owner} keeps it {}", self.value_word(&veto.target))
    }

    /// Returns whether a watch needs the point to have the target's value now.
    pub(in crate::house) fn is_demanded(&self, target: &PointTarget) -> bool {
        let ruling = self.ruling_veto(target);
        ruling.is_some_and(|veto| !veto.target.contradicts(target) && veto.firmness > Firmness::Resting)
    }

    /// Sets or withdraws the veto of a watch, and wakes those who may have waited for that.
    pub(super) fn set_veto(&mut self, index: usize, veto: Option<Veto>) {
        if self.guards.vetoes.get(&index) == veto.as_ref() {
            return;
        }

        let former = self.guards.vetoes.remove(&index);
        if let Some(Veto { target, .. }) = veto.as_ref().or(former.as_ref()) {
            self.wake_users_of(target);
        }
        self.guards.vetoes.extend(veto.map(|veto| (index, veto)));
    }

    pub(super) fn wake_users_of(&mut self, PointTarget { device, point, .. }: &PointTarget) {
        if let Ok((handle, _)) = self.find_point(device, point) {
            self.guards.wake(handle);
            self.rules.wake(handle);
            self.rules.wake_postponed();
        }
    }

    /// Tells the guards of a command that has been accepted.
    pub(in crate::house) fn pass_command_to_guards(&mut self, command: &Command, sender: Sender) {
        if self.guards.watches.is_empty() && self.guards.shutoffs.is_empty() && sender != Sender::Guard {
            return;
        }

        let effects = self.effects_of(&command.target());
        self.supersede_shutoffs(&effects);
        self.guards
            .issued
            .push(IssuedCommand { effects, by: command.by.clone(), sender });
    }
}
