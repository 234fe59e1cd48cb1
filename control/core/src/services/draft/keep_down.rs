//! Validates the requests `stop --on` and `start --on`, and keeps other requests from starting a member that is down
//! for repairs.
//!
//! A member is *kept down* from `stop --on` until `start --on`, and all other operations leave it out.

use anyhow::{Result, bail};

use super::membership::MembershipEdit;
use crate::model::field::FieldError;
use crate::services::{Kind, Member, Wanted};

impl MembershipEdit<'_> {
    /// Chooses the members of `stop --on` or `start --on`. The mark of a member that starts ends at once. A member that
    /// stops gets the mark only later, once the service can spare it.
    pub(super) fn choose_to_stop_or_start(&mut self, kind: Kind) -> Result<()> {
        self.named_ids = self.choose_member_ids()?;
        let name = &self.service.name;

        if let Some(Member { host, .. }) = self.named_members().find(|member| member.joining) {
            bail!(FieldError::new(
                "on",
                format!(
                    "{host} has not joined {name} yet: repeat `hearsay service grow`, or take it out with `shrink`"
                )
            ));
        }
        if kind == Kind::Stop {
            return Ok(());
        }

        // A service that runs has no member that is down without being kept down.
        let is_left_stopped = |member: &Member| !member.kept_down && !self.named_ids.contains(&member.id);
        if self.service.wanted == Wanted::Stopped && self.roster.members.iter().any(is_left_stopped) {
            bail!(FieldError::new(
                "on",
                format!("all of {name} is stopped: run `hearsay service start {name}` first, or name all its hosts")
            ));
        }

        for member in &mut self.roster.members {
            member.kept_down &= !self.named_ids.contains(&member.id);
        }
        Ok(())
    }

    /// Leaves the members that are kept down out of a `restart`. Fails if an operation needs such a member to run, or
    /// would start nothing without them.
    pub(super) fn respect_kept_down(&mut self, kind: Kind) -> Result<()> {
        let is_down = |member: &Member| member.kept_down;
        let members = &self.roster.members;

        let (field, blocking) = match kind {
            Kind::Start | Kind::Restart => {
                let is_meant = |member: &&Member| self.named_ids.is_empty() || self.named_ids.contains(&member.id);
                let mut meant = members.iter().filter(is_meant);
                let are_all_down = meant.clone().all(is_down);
                ("on", meant.next().filter(|_| are_all_down))
            }
            Kind::Grow => ("roles", self.named_members().find(|member| is_down(member))),
            Kind::Replace => ("new", self.named_members().find(|member| is_down(member))),
            Kind::Promote => ("host", self.named_members().find(|member| is_down(member))),
            _ => return Ok(()),
        };
        if let Some(Member { host, .. }) = blocking {
            let name = &self.service.name;
            bail!(FieldError::new(
                field,
                format!("{host} is kept down: start it with `hearsay service start {name} --on {host}`")
            ));
        }

        self.named_ids
            .retain(|id| members.iter().any(|member| member.id == *id && !is_down(member)));
        Ok(())
    }

    fn named_members(&self) -> impl Iterator<Item = &Member> {
        let members = self.roster.members.iter();
        members.filter(|member| self.named_ids.contains(&member.id))
    }
}
