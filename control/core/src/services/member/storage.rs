//! The steps that inspect, initialise and repair a member's *storage*, the folder with its data.
//! [`crate::services::repair`] decides what the service needs, and this module does one member's part of it.

use anyhow::{Result, anyhow, bail, ensure};

use super::{ActiveMember, Release, Site, lost_storage_error};
use crate::model::step::service::{Pass, Verb};
use crate::services::repair::{Findings, POSTPONED, Plan, Seat, Situation, Storage};

impl<S: Site> ActiveMember<'_, S> {
    /// Asks a question about this member in the service's situation. Returns `None` if the step has no layout, which
    /// means that its operation repairs nothing.
    fn ask<T>(&self, question: impl FnOnce(&Situation<'_>, &Seat) -> T) -> Option<T> {
        let layout = self.step.layout.as_ref()?;
        let seat = layout.seat(&self.site.host(), &self.step.role)?;
        let situation = Situation {
            service: &self.step.service,
            layout,
            findings: &self.site.findings(),
            manner: &self.step.manner,
        };
        Some(question(&situation, seat))
    }

    /// Returns the plan of the start and this member's id, if the step has a layout.
    fn plan(&self) -> Result<Option<(Plan, u32)>> {
        self.ask(|situation, seat| Ok((situation.plan()?, seat.id))).transpose()
    }

    /// Returns whether it is this member's turn in the step's pass. Fails if the start could lose data, so that no step
    /// of such a start changes anything.
    pub(super) fn takes_part(&mut self) -> Result<bool> {
        if self.step.verb == Verb::Inspect {
            return Ok(true);
        }
        let Some((plan, _)) = self.plan()? else {
            return Ok(true);
        };
        for (name, value) in self.ask(|situation, _| situation.variables()).into_iter().flatten() {
            self.site.set_variable(name, &value);
        }

        let is_due = self.ask(|situation, seat| match self.step.pass {
            Pass::First if plan == Plan::Anew => situation.layout.chosen.contains(&seat.id),
            Pass::First if self.step.verb == Verb::Await => situation.is_awaited(seat),
            Pass::First => situation.starts_first(seat),
            Pass::Last => plan != Plan::Anew && !situation.starts_first(seat),
            _ => true,
        });
        let is_due = is_due.unwrap_or(true);
        if self.step.verb == Verb::Init && self.step.pass == Pass::First {
            self.site.report(if is_due { "initialised" } else { POSTPONED })?;
        }
        Ok(is_due)
    }

    /// Reports what the storage holds.
    pub(super) fn inspect(&mut self) -> Result<()> {
        let storage = if !self.site.is_empty()? {
            // Storage that is half formatted must not count as surviving data.
            self.check_storage()?;
            Storage::Data
        } else if self.has_lost_storage()? {
            Storage::Empty
        } else {
            Storage::Unused
        };

        let word = self.ask(|_, seat| Findings::storage_word(seat, storage));
        self.site.report(&word.unwrap_or_default())
    }

    /// Sends the files of `rescue.sh` to the server, if the plan needs them and the user has accepted their age.
    pub(super) fn rescue(&mut self) -> Result<()> {
        if !matches!(self.plan()?, Some((Plan::Rescue { by, .. }, id)) if by == id) {
            return self.site.report("");
        }

        let release = self.prepared_release()?;
        let copy = self.site.rescue(&release, self.step.manner.timeout)?;
        ensure!(
            self.step.manner.accept_loss,
            "the lost storage can be restored from {copy}. Later changes are lost: accept that with --accept-loss"
        );

        self.site.say(&format!("sending {copy}"));
        let archive = self.site.send_rescued(&release)?;
        self.site.report(&Findings::rescue_word(&archive))
    }

    #[expect(
        clippy::redundant_closure_for_method_calls,
        reason = "the method itself is not generic in its lifetime"
    )]
    fn is_lost(&self) -> bool {
        self.ask(|situation, seat| situation.is_lost(seat)) == Some(true)
    }

    /// Stops the member and sets its data aside, as far as the plan needs that. Without a layout it does both.
    pub(super) fn reset(&mut self) -> Result<()> {
        // A member that runs without its files stops too. What it writes as it exits is set aside.
        let is_lost = self.is_lost();
        match self.plan()? {
            Some((Plan::Copy, _)) if !is_lost => Ok(()),
            Some((Plan::Rescue { .. }, _)) if !is_lost => self.stop(),
            _ => self.clear_storage(),
        }
    }

    /// Stops the member, and leaves its storage like that of a new one.
    pub(super) fn clear_storage(&mut self) -> Result<()> {
        self.site.stop()?;
        self.update_record(|record| {
            record.is_started = false;
            record.has_data = false;
            record.is_initialised = false;
        })?;
        self.site.set_aside()?;
        self.update_record(|record| record.is_initialising = false)
    }

    /// Marks the storage as initialised. If it is empty and the member is not running, it is filled first. Existing
    /// data is kept.
    pub(super) fn init(&mut self) -> Result<()> {
        let release = self.prepared_release()?;
        if !self.site.is_empty()? {
            self.check_storage()?;
            self.site.say("the storage has data, which stays");
        } else if !self.is_running() {
            self.fill_storage(&release)?;
        }

        let has_data = !self.site.is_empty()?;
        self.update_record(|record| {
            record.is_initialising = false;
            record.is_initialised = true;
            record.has_data = has_data;
        })
    }

    /// Fills the empty storage with rescued files, or with `init.sh` if the role has it.
    fn fill_storage(&mut self, release: &Release) -> Result<()> {
        let is_rescued = matches!(self.plan()?, Some((Plan::Rescue { lost, .. }, id)) if lost == id);
        if !is_rescued && !self.site.has_init_script(release) {
            return Ok(());
        }

        self.update_record(|record| record.is_initialising = true)?;
        let result = match self.site.findings().rescued {
            _ if !is_rescued => self.site.init(release, self.step.manner.timeout),
            Some(archive) => self.site.receive_rescued(release, &archive),
            None => Err(anyhow!(
                "the rescued files have not reached the server: repeat the operation"
            )),
        };

        // What failed before it wrote anything may simply run again.
        if result.is_err() && self.site.is_empty()? {
            self.update_record(|record| record.is_initialising = false)?;
        }
        result
    }

    /// Like `await_health`, but a member that had lost its storage is started once more if it exits. The others may
    /// still take it for their leader when it first meets them.
    pub(super) fn await_first_health(&mut self) -> Result<()> {
        let Err(reason) = self.await_health() else {
            return Ok(());
        };
        let is_lost = self.is_lost();
        if !is_lost || self.is_running() || self.site.is_cancelled() {
            return Err(reason);
        }

        self.site.say(&format!("{reason:#}. It gets a second start"));
        self.restart_with(&self.prepared_release()?)?;
        self.await_health()
    }

    /// Records that the storage has data, so that a later loss of the data is noticed.
    pub(super) fn record_new_data(&mut self) -> Result<()> {
        if self.record.current.is_none() || self.record.has_data || self.site.is_empty()? {
            return Ok(());
        }
        self.update_record(|record| record.has_data = true)
    }

    /// Returns whether the storage is empty although it had data, or was never initialised.
    pub(super) fn has_lost_storage(&mut self) -> Result<bool> {
        Ok((self.record.has_data || !self.record.is_initialised) && self.site.is_empty()?)
    }

    /// Fails if the storage is half formatted or lost. A member must not start on such storage, because empty members
    /// could outvote the members that have the data.
    pub(super) fn check_storage(&mut self) -> Result<()> {
        let service = &self.step.service;
        if self.record.is_initialising {
            let folder = format!("services/{service}/{}/storage", self.step.folder(&self.site.host()));
            bail!("init.sh did not finish: inspect {folder} in the agent's folder, empty it, and retry");
        }
        if self.has_lost_storage()? {
            return Err(lost_storage_error(service));
        }
        Ok(())
    }
}
