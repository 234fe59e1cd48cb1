//! The part of the driver that exchanges messages with the provider.
//!
//! It reports the home's state and readings, carries out the provider's commands, answers its questions and reconciles
//! the two copies of the settings.

use std::collections::VecDeque;

use hearsay_home_core::house::{House, ProviderMirror};
use hearsay_home_core::model::command::{Command, RemoteCommand};
use hearsay_home_core::model::rule::PointDescriptions;
use hearsay_home_core::model::settings::{LocalEdits, Settings};
use hearsay_home_core::model::{self, Now};
use tokio::sync::mpsc;
use tracing::{info, warn};

use super::driver::Driver;
use crate::client::printable;
use crate::clock;
use crate::problem::Problem;
use crate::store::Store;
use crate::uplink::dial::UplinkEvent;
use crate::uplink::question::{Answer, Question};
use crate::uplink::sender::{BatchBuilder, LiveItem, ModuleStatus, UpMessage, UplinkSender, UplinkSource};
use crate::uplink::{DownMessage, OlderRelease, check_level};

/// The maximum number of commands whose states wait to be sent to the provider. The oldest is dropped beyond that,
/// since the provider asks for the states that it still needs.
const REPORTS_MAX: usize = 1000;

/// The maximum number of answers that wait to be sent to the provider. Further questions get no answer.
const ANSWERS_MAX: usize = 32;

/// The seconds by which the provider's clock may differ without a warning. The delay of a message can account for a
/// good part of this.
const CLOCK_TOLERANCE_SECONDS: u64 = 60;

/// The progress of reconciling the module's settings with the provider's.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum SettingsAgreement {
    /// The present settings have not been compared. The module reports version 0, so that the provider sends its own.
    Unknown,
    /// The settings have been compared, but the module may have edits that the provider lacks.
    Compared,
    /// Both sides have had the same version on this connection, so any further difference is an edit at the provider.
    Reached,
}

/// The state of a module that has a provider.
pub(super) struct ProviderSession {
    sender: UplinkSender,
    /// The provider's URL and the queue of outgoing messages, while the uplink is connected.
    link: Option<(String, mpsc::UnboundedSender<UpMessage>)>,
    /// True if the provider has responded on this connection.
    has_responded: bool,
    /// True if the provider has said that the home is suspended, and has not taken the module's state since.
    is_suspended: bool,
    agreement: SettingsAgreement,
    pub(super) local_edits: LocalEdits,
    /// The state of the points as it was last reported to the provider.
    mirror: ProviderMirror,
    /// The latest state of each command that has not been reported to the provider yet.
    reports: VecDeque<Command>,
    answers: Vec<Answer>,
    /// True if the provider's last response showed that it is too old. Its messages are then ignored.
    is_refused: bool,
}

impl ProviderSession {
    pub(super) fn new(house: &House, store: &Store) -> rusqlite::Result<Self> {
        // The journal's id identifies this database's numbering of readings, of which the provider has all up to
        // `position`.
        let (journal, position) = store.journal()?;
        Ok(Self {
            sender: UplinkSender::new(house.boot_id(), journal, position),
            link: None,
            has_responded: false,
            is_suspended: false,
            agreement: SettingsAgreement::Unknown,
            local_edits: store.local_edits()?,
            mirror: ProviderMirror::default(),
            reports: VecDeque::new(),
            answers: Vec::new(),
            is_refused: false,
        })
    }

    /// Returns whether the provider has responded on this connection.
    pub(super) fn has_responded(&self) -> bool {
        self.has_responded
    }

    pub(super) fn is_suspended(&self) -> bool {
        self.is_suspended
    }

    /// Checks the level in a response of the provider. After its upgrade, the settings are compared again and
    /// everything is resent, because it has dropped what it did not understand.
    fn on_level(&mut self, level: u32) -> Result<(), OlderRelease> {
        let verdict = check_level("provider", level);
        let was_refused = std::mem::replace(&mut self.is_refused, verdict.is_err());
        let has_risen = self.local_edits.provider_level.is_some_and(|former| former < level);
        if (was_refused || has_risen) && !self.is_refused {
            self.agreement = SettingsAgreement::Unknown;
            self.sender.receive(&DownMessage::resend(), clock::now().ticks);
        }
        verdict
    }

    /// Returns the sequence number of the last reading that the provider has stored.
    pub(super) fn position(&self) -> i64 {
        self.sender.position()
    }

    /// Queues a command's state for the provider, replacing any earlier state of that command.
    pub(super) fn report_command(&mut self, command: Command) {
        self.reports.retain(|earlier| earlier.id != command.id);
        if self.reports.len() == REPORTS_MAX {
            self.reports.pop_front();
        }
        self.reports.push_back(command);
    }
}

impl Driver {
    /// Sends the provider all messages that are due. Returns the time of the next poll, on the clock of `Now::ticks`.
    pub(super) fn poll_uplink(&mut self, now: Now) -> i64 {
        let writable = self.require_writable().is_ok();
        let Some(ProviderSession {
            sender,
            link: Some((_, link)),
            agreement,
            mirror,
            reports,
            answers,
            is_suspended,
            ..
        }) = &mut self.provider_session
        else {
            return i64::MAX;
        };

        let version = if *agreement == SettingsAgreement::Unknown {
            0
        } else {
            self.house.settings().version
        };
        let status = ModuleStatus {
            version,
            connected: self.house.is_connected(),
            writable,
        };
        let mut home = UplinkHomeView {
            house: &self.house,
            store: &self.store,
            mirror,
            reports,
            answers,
            status,
            now,
            read_error: None,
        };

        for mut up in sender.poll(&mut home, now.ticks) {
            if let UpMessage::Live(live) = &mut up
                && *is_suspended
            {
                live.revoked.clone_from(&self.house.settings().revoked);
            }
            if matches!(up, UpMessage::Readings(_)) && sender.is_stuck() {
                self.limits.count_exceeded_limit(
                    "uplink",
                    "the provider does not store readings. They wait here: tell its operator",
                );
            }
            let _ = link.send(up);
        }

        if let Some(error) = home.read_error {
            self.limits.count_exceeded_limit(
                "database",
                format_args!("the database cannot be read for the provider: {error}"),
            );
        }
        sender.next_poll_at(now.ticks)
    }

    /// Applies `change` to the settings if it is one of the few that need no provider. `edits` is the session's record.
    pub(super) fn edit_beside_provider<T>(
        &mut self,
        mut edits: LocalEdits,
        change: impl FnOnce(&mut Settings, &dyn PointDescriptions) -> Result<T, model::Error>,
    ) -> Result<T, Problem> {
        let mut settings = Settings::clone(self.house.settings());
        let result = edits.edit(&mut settings, |settings| change(settings, &self.house))?;
        if settings == **self.house.settings() {
            return Ok(result);
        }

        // The record goes first, because it has no effect without the settings.
        let saved = self.store.save_local_edits(&edits);
        self.check_write(saved)?;
        self.install_settings(settings)?;

        if let Some(session) = &mut self.provider_session {
            session.local_edits = edits;
            // The provider may have given the new version to an edit of its own, so equal versions prove nothing.
            session.agreement = SettingsAgreement::Unknown;
            session.sender.hurry_live();
        }
        Ok(result)
    }

    /// Changes the record of the module's own edits, and saves it if it differs then.
    fn update_local_edits(&mut self, change: impl FnOnce(&mut LocalEdits)) {
        let Some(session) = &mut self.provider_session else {
            return;
        };
        let before = session.local_edits.clone();
        change(&mut session.local_edits);

        if session.local_edits != before {
            let saved = self.store.save_local_edits(&session.local_edits);
            // A failure is logged. After a restart, the next comparison with the provider mends the record.
            let _ = self.check_write(saved);
        }
    }

    pub(super) fn handle_uplink(&mut self, event: UplinkEvent) {
        let Some(session) = &mut self.provider_session else {
            return;
        };
        match event {
            UplinkEvent::Connected(url, link) => {
                session.link = Some((url, link));
                session.sender.on_connected();
                // The provider may have been restored from a backup.
                session.agreement = session.agreement.min(SettingsAgreement::Compared);
            }

            UplinkEvent::Failed(reason, remedy) => {
                session.link = None;
                if std::mem::take(&mut session.has_responded) {
                    warn!("lost the provider at {reason}");
                } else {
                    let remedy = format!("The home works without it, and keeps trying. {remedy}");
                    self.limits.count_exceeded_limit(
                        "uplink",
                        format_args!("no connection to the provider at {reason}. {remedy}"),
                    );
                }
            }

            UplinkEvent::Message(down) => {
                if let Some(Err(refusal)) = down.seen.as_ref().map(|seen| session.on_level(seen.level)) {
                    self.limits
                        .count_exceeded_limit("uplink", format_args!("{refusal}. The home works without it"));
                }
                if session.is_refused {
                    session.has_responded = false;
                    return;
                }

                session.sender.receive(&down, clock::now().ticks);
                session.is_suspended |= down.suspended;
                if down.seen.is_some() {
                    session.is_suspended = false;
                }

                if let Some((url, _)) = session
                    .link
                    .as_ref()
                    .filter(|_| down.seen.is_some() && !session.has_responded)
                {
                    info!("connected to the provider at {url}");
                    session.has_responded = true;
                    if let Some(provider_time) = down.seen.as_ref().and_then(|seen| seen.now) {
                        warn_of_clock_skew(provider_time);
                    }
                }

                if down.stored.is_some() {
                    self.store.set_position(session.position());
                }
                if let Some(seen) = &down.seen {
                    self.update_local_edits(|edits| edits.provider_level = Some(seen.level));
                }
                self.on_provider_message(*down);
            }
        }
    }

    /// Acts on the parts of a message from the provider: an error, settings, a command and a question.
    fn on_provider_message(&mut self, DownMessage { settings, seen, command, question, error, .. }: DownMessage) {
        if let Some(error) = error {
            self.limits
                .count_exceeded_limit("provider", format_args!("the provider reports: {}", printable(&error)));
        }

        // If the settings cannot be adopted, the provider sends them again with its next response.
        let adopted_version = settings
            .filter(|settings| self.adopt_settings(settings).is_ok())
            .map(|settings| settings.version);
        // Without adopted settings, the provider's version alone counts only if it is 0, or if the settings have been
        // compared before.
        if let Some(ProviderSession { agreement, .. }) = &mut self.provider_session
            && let Some(their_version) = adopted_version.or(seen.map(|seen| seen.version))
            && (adopted_version.is_some() || their_version == 0 || *agreement == SettingsAgreement::Compared)
        {
            let is_same = their_version == self.house.settings().version;
            *agreement = (*agreement).max(if is_same {
                SettingsAgreement::Reached
            } else {
                SettingsAgreement::Compared
            });
            if is_same {
                self.update_local_edits(LocalEdits::on_agreement);
            }
        }

        if let Some(remote) = command {
            self.submit_remote_order(remote);
        }

        let has_room = self
            .provider_session
            .as_ref()
            .is_some_and(|session| session.answers.len() < ANSWERS_MAX);
        if let Some(Question { id, inquiry }) = question.filter(|_| has_room) {
            let answer = Answer::new(id, self.inquire(&inquiry));
            if let Some(session) = &mut self.provider_session {
                session.answers.push(answer);
            }
        }
    }

    /// Reconciles the provider's settings with the module's, and installs the result. If that replaces entries that the
    /// provider may never have had, they are first saved in a file.
    fn adopt_settings(&mut self, theirs: &Settings) -> Result<(), Problem> {
        let Some(session) = &self.provider_session else {
            return Ok(());
        };
        let ours = self.house.settings();
        let reconciled = session.local_edits.reconcile(ours, theirs);
        if reconciled == **ours {
            return Ok(());
        }

        // Entries that an edit at the provider removes need not be saved. A difference counts as such an edit if both
        // sides have agreed on this connection, and have the same key for the home's owner.
        let is_provider_edit =
            session.agreement == SettingsAgreement::Reached && ours.owner_hash() == theirs.owner_hash();
        if let Some(lost) = ours.lost_to(&reconciled).filter(|_| !is_provider_edit) {
            let file = self
                .store
                .save_replaced(&lost)
                .inspect_err(|error| self.limits.count_exceeded_limit("database", error))?;
            warn!(
                "the provider's later settings replace some of this module's ({lost}). \
                To recover them, POST {} to the provider's /api/settings/replaced",
                file.display()
            );
        }

        self.install_settings(reconciled)
    }

    /// Carries out a command from the provider. If its id is known already, reports that command's state instead.
    fn submit_remote_order(&mut self, remote: RemoteCommand) {
        // If the database cannot be read, the command is ignored: it might be a repeat, and switch a device twice.
        let Ok(stored) = self.store.command(&remote.id) else {
            return;
        };
        let known = self.house.submit_remote_order(remote, stored.as_ref(), clock::now());
        if let Some((session, known)) = self.provider_session.as_mut().zip(known) {
            session.report_command(known);
        }
    }
}

/// Logs a warning if the local clock is far from `provider`, the provider's time in Unix milliseconds.
fn warn_of_clock_skew(provider: i64) {
    let seconds = clock::now().wall.abs_diff(provider) / 1000;
    if seconds > CLOCK_TOLERANCE_SECONDS {
        warn!("this clock differs from the provider's by {seconds} s, and readings get its time: set it by NTP");
    }
}

/// The view of the home from which the uplink's `UplinkSender` builds its messages.
struct UplinkHomeView<'a> {
    house: &'a House,
    store: &'a Store,
    mirror: &'a mut ProviderMirror,
    reports: &'a mut VecDeque<Command>,
    answers: &'a mut Vec<Answer>,
    status: ModuleStatus,
    now: Now,
    /// The error of the last attempt to load readings, if it failed.
    read_error: Option<rusqlite::Error>,
}

impl UplinkSource for UplinkHomeView<'_> {
    fn status(&self) -> ModuleStatus {
        self.status
    }

    fn settings(&self) -> Settings {
        Settings::clone(self.house.settings())
    }

    fn is_urgent(&self) -> bool {
        !self.reports.is_empty() || !self.answers.is_empty()
    }

    fn changes(&mut self, full: bool) -> Vec<LiveItem> {
        let mut commands: Vec<_> = self.reports.drain(..).collect();
        if full {
            *self.mirror = ProviderMirror::default();
            // With `full`, the whole state is sent, including the latest commands of all senders (`None`).
            let mut recent = self.store.recent_commands(None).unwrap_or_default();
            recent.retain(|stored| commands.iter().all(|newer| newer.id != stored.id));
            commands.extend(recent);
        }

        // Values go first, so that the value that confirms a command arrives before the confirmation.
        let differences = self.house.take_differences(self.mirror, self.now);
        let mut items: Vec<_> = differences.into_iter().map(LiveItem::from).collect();
        items.extend(commands.into_iter().map(|command| LiveItem::Command(Box::new(command))));
        items.extend(self.answers.drain(..).map(LiveItem::Answer));
        items
    }

    fn backlog(&self, after: i64) -> Option<i64> {
        self.store.count_readings_after(after).ok()
    }

    fn fill(&mut self, batch: &mut BatchBuilder) {
        self.read_error = self.store.fill_batch(batch).err();
    }
}
