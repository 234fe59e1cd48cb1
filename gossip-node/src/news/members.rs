//! Translates the protocol's membership events into lines of the history that applications read.
//!
//! The name and tags (the metadata) of a member's new life may arrive after the news that it is alive. Such a life is a
//! *newcomer*: its line is held back until the metadata arrive or a timeout expires, and is then *introduced*. What the
//! lines so far have said about a member is its *shown* record. If another name appears at an address, the former
//! member is reported as gone, and the new one as a different member.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::names::{is_same_process, split_name};
use gossip_core::{Instant, MemberState};

use crate::departed::DepartedNames;
use crate::history::Change;
use crate::members::name_or_address;
use crate::roster::MemberRecord;
use crate::warnings::Diagnosis;
use crate::{Driver, State};

/// The longest time that the line about a new member waits for its name and tags. They come with one of its first
/// datagrams.
pub(crate) const INTRODUCTION_TIMEOUT: Duration = Duration::from_secs(1);

/// The longest time that the line about a new life waits for its metadata, if the previous life at that address had
/// any. If the new life still has no name by then, it does not count as the same member.
pub(crate) const SUCCESSION_TIMEOUT: Duration = Duration::from_secs(5);

/// The state that is needed to report new, returned and restarted members.
#[derive(Debug, Default)]
pub(super) struct Arrivals {
    /// The newcomers, each with the deadline at which it gets its line even without a name. The earliest comes first.
    newcomers: VecDeque<(Instant, SocketAddr)>,
    /// The member that the previous event of the core reported as new or returned.
    pub(super) returned: Option<SocketAddr>,
    departed: DepartedNames,
}

impl Driver {
    /// Handles a change of a member's state. A suspect counts as alive, so only some changes get a line.
    pub(super) fn on_member_state(&mut self, at: Instant, address: SocketAddr, state: MemberState) {
        // A name may still arrive, so missing metadata do not yet count as another member.
        self.retire_replaced_member(address, false);
        let was_live = self.is_newcomer(address)
            || self
                .shown_record(address)
                .is_some_and(|shown| shown.state == State::Alive);

        match state {
            // The core sends no separate event for metadata that change together with the state.
            MemberState::Alive if was_live && !self.is_newcomer(address) => self.on_metadata(at, address),
            MemberState::Alive | MemberState::Suspect if was_live => drop(self.refresh_tags(address)),
            MemberState::Alive | MemberState::Suspect => {
                self.reporting.arrivals.returned = Some(address);
                if self.refresh_tags(address) || self.lacks_metadata(address) {
                    self.hold_until_named(at, address);
                } else {
                    self.report_member_change(address, Change::Alive);
                }
            }
            MemberState::Dead => self.report_member_change(address, Change::Dead),
            MemberState::Left => self.report_member_change(address, Change::Left),
        }
    }

    /// Handles the restart of a member's process.
    pub(super) fn on_restart(&mut self, at: Instant, address: SocketAddr) {
        if self.report_takeover(at, address) {
            return;
        }

        let awaits_tags = self.refresh_tags(address);
        if self.has_lost_metadata(address) {
            self.hold_until_named(at, address);
        } else if !self.is_newcomer(address) {
            self.report_member_change(address, Change::Restarted);
        } else if !awaits_tags {
            self.announce_newcomer(address);
        }
    }

    /// Handles a change of a member's metadata. The line is postponed while its name or tags are still to arrive.
    pub(super) fn on_metadata(&mut self, at: Instant, address: SocketAddr) {
        if self.report_takeover(at, address) || self.refresh_tags(address) || self.has_lost_metadata(address) {
            return;
        }

        self.announce_newcomer(address);
        let metadata = self.node.member(&address).map(|member| member.metadata);
        if metadata != self.shown_record(address).as_ref().map(|shown| &*shown.metadata) {
            self.report_member_change(address, Change::Tags);
        }
    }

    /// Appends the postponed line once a member's long tags, which do not fit into its metadata, have been fetched.
    pub(crate) fn on_tags_fetched(&mut self, address: SocketAddr) {
        if self.is_newcomer(address) {
            self.announce_newcomer(address);
        } else {
            self.report_member_change(address, Change::Tags);
        }
    }

    /// Returns true if another name has taken over the address. In that case, the former member is reported as gone,
    /// and the new name as a new member.
    fn report_takeover(&mut self, at: Instant, address: SocketAddr) -> bool {
        let is_taken = self.retire_replaced_member(address, false);
        if is_taken && let Some(state) = self.node.member(&address).map(|member| member.state) {
            self.on_member_state(at, address, state);
        }
        is_taken
    }

    /// Reports the member that was shown at an address as dead and forgotten, if a different member has the address
    /// now. Returns true if it did so. Missing metadata count as a different name only if `is_final` is true.
    fn retire_replaced_member(&mut self, address: SocketAddr, is_final: bool) -> bool {
        let (Some(old), Some(new)) = (self.shown_record(address), self.node.member(&address)) else {
            return false;
        };
        let is_same_life = old.life == new.life();
        let is_renamed =
            is_same_life && old.state == State::Alive && is_same_process(old.metadata_version, new.metadata_version);
        // Nothing ends if the new name is not known yet, the old name was never known in this life, the same process
        // has renamed itself, or the name is unchanged.
        if (new.metadata_version == 0 && !is_final)
            || (old.metadata_version == 0 && is_same_life)
            || is_renamed
            || name_or_address(address, &old.metadata) == name_or_address(address, new.metadata)
        {
            return false;
        }

        self.reporting
            .arrivals
            .newcomers
            .retain(|&(_, newcomer)| newcomer != address);
        self.long_tags.forget(address);

        if old.state == State::Alive {
            self.append_member_line(
                address,
                Change::Dead,
                MemberRecord { state: State::Dead, ..old.clone() },
            );
        }
        self.append_member_line(address, Change::Forgotten, old);
        true
    }

    /// Returns the record of a member as the lines so far have shown it.
    fn shown_record(&self, address: SocketAddr) -> Option<MemberRecord> {
        self.history.with_members(|members| members.get(&address).cloned())
    }

    fn lacks_metadata(&self, address: SocketAddr) -> bool {
        self.node
            .member(&address)
            .is_some_and(|member| member.metadata_version == 0)
    }

    /// Returns true if the metadata that were shown belong to a former life, and the new ones have not arrived.
    fn has_lost_metadata(&self, address: SocketAddr) -> bool {
        self.lacks_metadata(address)
            && self
                .shown_record(address)
                .is_some_and(|shown| shown.metadata_version > 0)
    }

    /// Makes a live member a newcomer, so that its line and its key-value state are held back until its name arrives.
    fn hold_until_named(&mut self, at: Instant, address: SocketAddr) {
        let is_live = self.node.member(&address).is_some_and(|member| member.state.is_live());
        if is_live && !self.is_newcomer(address) {
            let timeout = if self.has_lost_metadata(address) {
                SUCCESSION_TIMEOUT
            } else {
                INTRODUCTION_TIMEOUT
            };
            let due = at + timeout;

            let newcomers = &mut self.reporting.arrivals.newcomers;
            let index = newcomers.partition_point(|&(other, _)| other <= due);
            newcomers.insert(index, (due, address));
            self.hide_state_until_named(address, due);
        }
    }

    /// Returns the time at which to call [`introduce_overdue`](Self::introduce_overdue).
    pub(crate) fn introduction_due(&self) -> Option<Instant> {
        self.reporting.arrivals.newcomers.front().map(|&(due, _)| due)
    }

    /// Appends the lines of the newcomers whose deadline has passed without their name or tags arriving.
    pub(crate) fn introduce_overdue(&mut self, now: Instant) {
        while let Some(&(due, address)) = self.reporting.arrivals.newcomers.front()
            && due <= now
        {
            self.announce_newcomer(address);
        }
    }

    /// Introduces a newcomer before a line that comes from it, unless its name or tags are still on their way.
    pub(crate) fn introduce_sender(&mut self, from: SocketAddr) {
        if self.is_newcomer(from) && !self.is_incomplete(from) {
            self.announce_newcomer(from);
        }
    }

    /// Appends the line that was held back for a newcomer. Does nothing if the member is no newcomer.
    pub(crate) fn announce_newcomer(&mut self, address: SocketAddr) {
        if self.take_newcomer(address) {
            self.retire_replaced_member(address, true);
            let was_live = self
                .shown_record(address)
                .is_some_and(|shown| shown.state == State::Alive);
            self.report_member_change(address, if was_live { Change::Restarted } else { Change::Alive });
        }
    }

    /// Removes a member from the newcomers, and returns true if it was one.
    fn take_newcomer(&mut self, address: SocketAddr) -> bool {
        let newcomers = &mut self.reporting.arrivals.newcomers;
        newcomers
            .iter()
            .position(|&(_, newcomer)| newcomer == address)
            .and_then(|index| newcomers.remove(index))
            .is_some()
    }

    fn is_newcomer(&self, address: SocketAddr) -> bool {
        self.reporting
            .arrivals
            .newcomers
            .iter()
            .any(|&(_, newcomer)| newcomer == address)
    }

    /// Returns true if a member's long tags, or the metadata of its new life, have not arrived yet.
    fn is_incomplete(&self, address: SocketAddr) -> bool {
        self.missing_tags_marker(address).is_some() || self.has_lost_metadata(address)
    }

    /// Returns true if a member has just appeared or restarted, and its name or long tags are on their way.
    pub(crate) fn awaits_tags(&self) -> bool {
        self.reporting
            .arrivals
            .newcomers
            .iter()
            .any(|&(_, newcomer)| self.is_incomplete(newcomer))
    }

    /// Updates the shown version of metadata whose bytes have not changed, because the core sends no event for that.
    ///
    /// This keeps a later renaming a small step in versions, which is how `retire_replaced_member` tells it from a
    /// takeover.
    pub(crate) fn refresh_shown_versions(&self) {
        self.history.with_members(|members| {
            for (address, shown) in members {
                if let Some(member) = self.node.member(address)
                    && *member.metadata == *shown.metadata
                {
                    shown.metadata_version = member.metadata_version;
                }
            }
        });
    }

    /// Returns a member's current record according to the core, which may be ahead of what was shown.
    pub(crate) fn current_record(&self, address: SocketAddr) -> Option<MemberRecord> {
        self.node.member(&address).map(|member| MemberRecord {
            state: State::from_core(member.state),
            life: member.life(),
            metadata_version: member.metadata_version,
            metadata: member.metadata.into(),
            long_tags: self.long_tags.tags_of(address),
        })
    }

    /// Appends a line about a member, after any line that was held back for it. A restart with different metadata also
    /// gets a line about the tags.
    pub(crate) fn report_member_change(&mut self, address: SocketAddr, change: Change) {
        // If a life ends before its name is known, the line keeps the name that was shown last.
        let is_nameless = self.has_lost_metadata(address) && !matches!(change, Change::Alive | Change::Restarted);
        if is_nameless {
            self.take_newcomer(address);
        }
        self.announce_newcomer(address);

        let old = self.shown_record(address);
        let Some(new) = self
            .current_record(address)
            .filter(|_| !is_nameless)
            .or_else(|| old.clone())
        else {
            return;
        };
        let state = match change {
            Change::Alive => State::Alive,
            Change::Dead => State::Dead,
            Change::Left => State::Left,
            _ => old.as_ref().map_or(new.state, |old| old.state),
        };
        let has_other_tags =
            old.is_some_and(|old| old.metadata != new.metadata) && self.missing_tags_marker(address).is_none();
        let new = MemberRecord { state, ..new };

        self.append_member_line(address, change, new.clone());
        if change == Change::Restarted && has_other_tags {
            self.append_member_line(address, Change::Tags, new);
        }
    }

    /// Appends one line, and makes `record` the member's shown record.
    fn append_member_line(&mut self, address: SocketAddr, change: Change, record: MemberRecord) {
        let name = split_name(&record.metadata).map(|(name, _)| name.to_owned());
        self.history.push_member(address, change, record);

        let Some(name) = name else { return };
        self.warn_of_reuse(address, change, &name);

        // If the name has moved to another address, that member (the heir) is reported as alive again. Readers that
        // identify members by name would otherwise take the name for gone.
        if matches!(change, Change::Dead | Change::Left | Change::Forgotten) {
            let is_heir = |member: &gossip_core::Member<'_, SocketAddr>| {
                let is_shown = |shown: MemberRecord| {
                    shown.state == State::Alive && name_or_address(member.addr, &shown.metadata) == name
                };
                member.addr != address
                    && member.state.is_live()
                    && !self.is_newcomer(member.addr)
                    && self.shown_record(member.addr).is_some_and(is_shown)
            };

            let heir = self.node.members_named(&name).find(is_heir).map(|member| member.addr);
            if let Some(heir) = heir {
                self.report_member_change(heir, Change::Alive);
            }
        }
    }

    /// Warns if another name appears at the address of a dead member, because two clusters may be merging. Keys or a
    /// network name keep other clusters out, so only an agent that has neither warns.
    fn warn_of_reuse(&mut self, address: SocketAddr, change: Change, name: &str) {
        let departed = &mut self.reporting.arrivals.departed;
        match change {
            _ if self.keyring.is_some() || self.config.network.is_some() => {}
            Change::Dead => departed.on_departure(address, name),
            // Nobody calls the address of a member that left, so its successor has joined on purpose.
            Change::Left => drop(departed.take(address)),
            Change::Alive => {
                if let Some(old) = departed.take(address).filter(|old| old != name) {
                    self.warnings
                        .report(Diagnosis::AddressReused { address, names: [old, name.to_owned()] });
                }
            }
            _ => {}
        }
    }
}
