//! The part of the driver thread that exchanges messages with a provider (the service that gives access from outside),
//! over the connection called the *uplink*. The driver owns the state of the module, the process in the household.
//!
//! It reports the home's state and readings, carries out the provider's commands, answers its questions and reconciles
//! the two copies of the settings. Each side announces a *level*, which says which kinds of settings its release
//! understands.

use std::collections::VecDeque;

use home_core::house::{House, Mirror};
use home_core::model::Now;
use home_core::model::command::{Command, Remote};
use home_core::model::extended::LEVEL;
use home_core::model::reconcile::reconcile;
use home_core::model::settings::Settings;
use tokio::sync::mpsc;
use tracing::{info, warn};

use super::driver::Driver;
use crate::client::printable;
use crate::clock;
use crate::problem::Problem;
use crate::store::Store;
use crate::uplink::dial::Event;
use crate::uplink::question::{Answer, Question};
use crate::uplink::sender::{Batch, Item, Sender, Source, Status, Up};
use crate::uplink::{Down, first_level};

/// The maximum number of commands whose states wait to be sent to the provider. The oldest is dropped beyond that,
/// since the provider asks for the states that it still needs.
const REPORTS_MAX: usize = 1000;

/// The maximum number of answers that wait to be sent to the provider. Further questions get no answer.
const ANSWERS_MAX: usize = 32;

/// The seconds by which the provider's clock may differ without a warning. The delay of a message can account for a
/// good part of this.
const CLOCK_TOLERANCE: u64 = 60;

/// The progress of reconciling the module's settings with the provider's.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Agreement {
    /// The settings have not been compared yet. The module reports version 0, so that the provider sends its settings.
    Unknown,
    /// The settings have been compared, but the module may have edits that the provider lacks.
    Compared,
    /// Both sides have had the same version on this connection, so any further difference is an edit at the provider.
    Reached,
}

/// The state of a module that has a provider.
pub(super) struct Joined {
    sender: Sender,
    /// The provider's URL and the queue of outgoing messages, while the uplink is connected.
    link: Option<(String, mpsc::UnboundedSender<Up>)>,
    /// True if the provider has responded on this connection.
    is_heard: bool,
    agreement: Agreement,
    /// The state of the points as it was last reported to the provider.
    mirror: Mirror,
    /// The latest state of each command that has not been reported to the provider yet.
    reports: VecDeque<Command>,
    answers: Vec<Answer>,
    /// The level in the provider's last response.
    level: Option<u32>,
}

impl Joined {
    pub(super) fn new(house: &House, store: &Store) -> rusqlite::Result<Self> {
        let (journal, position) = store.journal()?;
        Ok(Self {
            sender: Sender::new(house.boot(), journal, position),
            link: None,
            is_heard: false,
            agreement: Agreement::Unknown,
            mirror: Mirror::default(),
            reports: VecDeque::new(),
            answers: Vec::new(),
            level: None,
        })
    }

    /// Returns whether the provider has responded on this connection.
    pub(super) fn is_heard(&self) -> bool {
        self.is_heard
    }

    /// Returns `Some("provider")` if the provider's level is lower than this module's.
    pub(super) fn outdated(&self) -> Option<&'static str> {
        self.level.is_some_and(|level| level < LEVEL).then_some("provider")
    }

    /// Records the provider's level. If it has risen, the settings are compared again and everything is resent, because
    /// an upgraded provider lacks the extended settings and parts of the descriptions although its versions match.
    fn set_level(&mut self, level: u32) {
        if self.level.replace(level).is_some_and(|old| old < level) {
            self.agreement = Agreement::Unknown;
            self.sender.receive(&Down::resend(), clock::now().ticks);
        }
    }

    /// Returns the sequence number of the last reading that the provider has stored.
    pub(super) fn position(&self) -> i64 {
        self.sender.position()
    }

    /// Queues a command's state for the provider, replacing any earlier state of that command.
    pub(super) fn report(&mut self, command: Command) {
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
        let writable = self.writable().is_ok();
        let Some(Joined {
            sender,
            link: Some((_, link)),
            agreement,
            mirror,
            reports,
            answers,
            level,
            ..
        }) = &mut self.joined
        else {
            return i64::MAX;
        };

        let version = if *agreement == Agreement::Unknown {
            0
        } else {
            self.house.settings().version
        };
        let status = Status {
            version,
            connected: self.house.is_connected(),
            writable,
        };
        let mut home = Home {
            house: &self.house,
            store: &self.store,
            mirror,
            reports,
            answers,
            level: level.unwrap_or_else(first_level),
            status,
            now,
            failure: None,
        };

        for up in sender.poll(&mut home, now.ticks) {
            if matches!(up, Up::Readings(_)) && sender.is_stuck() {
                self.limits.exceed(
                    "uplink",
                    "the provider does not store readings. They wait here: tell its operator",
                );
            }
            let _ = link.send(up);
        }

        if let Some(error) = home.failure {
            self.limits.exceed(
                "database",
                format_args!("the database cannot be read for the provider: {error}"),
            );
        }
        sender.due(now.ticks)
    }

    pub(super) fn handle_uplink(&mut self, event: Event) {
        let Some(joined) = &mut self.joined else { return };
        match event {
            Event::Connected(url, link) => {
                joined.link = Some((url, link));
                joined.sender.connected();
                // The provider may have been restored from a backup.
                joined.agreement = joined.agreement.min(Agreement::Compared);
            }

            Event::Failed(reason, remedy) => {
                joined.link = None;
                if std::mem::take(&mut joined.is_heard) {
                    warn!("lost the provider at {reason}");
                } else {
                    let remedy = format!("The home works without it, and keeps trying. {remedy}");
                    self.limits.exceed(
                        "uplink",
                        format_args!("no connection to the provider at {reason}. {remedy}"),
                    );
                }
            }

            Event::Message(down) => {
                joined.sender.receive(&down, clock::now().ticks);
                if let Some(seen) = &down.seen {
                    joined.set_level(seen.level);
                }

                if let Some((url, _)) = joined.link.as_ref().filter(|_| down.seen.is_some() && !joined.is_heard) {
                    info!("connected to the provider at {url}");
                    joined.is_heard = true;
                    if let Some(provider_time) = down.seen.as_ref().and_then(|seen| seen.now) {
                        compare_clock(provider_time);
                    }
                }

                if down.stored.is_some() {
                    self.store.set_position(joined.position());
                }
                self.obey(*down);
            }
        }
    }

    /// Acts on the parts of a message from the provider: an error, settings, a command and a question.
    fn obey(&mut self, Down { settings, seen, command, question, error, .. }: Down) {
        if let Some(error) = error {
            self.limits
                .exceed("provider", format_args!("the provider reports: {}", printable(&error)));
        }

        // If the settings cannot be adopted, the provider sends them again with its next response.
        let adopted_version = settings
            .filter(|settings| self.adopt(settings).is_ok())
            .map(|settings| settings.version);
        if let Some(Joined { agreement, .. }) = &mut self.joined
            && let Some(their_version) = adopted_version.or(seen.map(|seen| seen.version))
            && (adopted_version.is_some() || their_version == 0 || *agreement == Agreement::Compared)
        {
            let is_same = their_version == self.house.settings().version;
            *agreement = (*agreement).max(if is_same {
                Agreement::Reached
            } else {
                Agreement::Compared
            });
        }

        if let Some(remote) = command {
            self.order_remote(remote);
        }

        let joined = self.joined.as_mut().filter(|joined| joined.answers.len() < ANSWERS_MAX);
        if let Some((joined, Question { id, inquiry })) = joined.zip(question) {
            let result = self.house.inquire(&inquiry, clock::now()).map_err(Problem::from);
            joined.answers.push(Answer::new(id, result));
        }
    }

    /// Reconciles the provider's settings with the module's, and installs the result. If that replaces entries that the
    /// provider may never have had, they are first saved in a file.
    fn adopt(&mut self, theirs: &Settings) -> Result<(), Problem> {
        let ours = self.house.settings();
        let level = self.joined.as_ref().and_then(|joined| joined.level).unwrap_or(LEVEL);
        let reconciled = reconcile(ours, theirs, level);
        if reconciled == **ours {
            return Ok(());
        }

        let is_provider_edit = self
            .joined
            .as_ref()
            .is_some_and(|joined| joined.agreement == Agreement::Reached)
            && ours.owner() == theirs.owner();
        if let Some(lost) = ours.lost_to(&reconciled).filter(|_| !is_provider_edit) {
            let file = self
                .store
                .save_replaced(&lost)
                .inspect_err(|error| self.limits.exceed("database", error))?;
            warn!(
                "the provider's later settings replace some of this module's ({lost}). \
                To recover them, POST {} to the provider's /api/settings/replaced",
                file.display()
            );
        }

        self.install(reconciled)
    }

    /// Carries out a command from the provider. If its id is known already, reports that command's state instead.
    fn order_remote(&mut self, remote: Remote) {
        // If the database cannot be read, the command is ignored: it might be a repeat, and switch a device twice.
        let Ok(stored) = self.store.command(&remote.id) else {
            return;
        };
        let known = self.house.order_remote(remote, stored.as_ref(), clock::now());
        if let Some((joined, known)) = self.joined.as_mut().zip(known) {
            joined.report(known);
        }
    }
}

/// Logs a warning if the local clock is far from `provider`, the provider's time in Unix milliseconds.
fn compare_clock(provider: i64) {
    let seconds = clock::now().wall.abs_diff(provider) / 1000;
    if seconds > CLOCK_TOLERANCE {
        warn!("this clock differs from the provider's by {seconds} s, and readings get its time: set it by NTP");
    }
}

/// The view of the home from which the uplink's `Sender` builds its messages.
struct Home<'a> {
    house: &'a House,
    store: &'a Store,
    mirror: &'a mut Mirror,
    reports: &'a mut VecDeque<Command>,
    answers: &'a mut Vec<Answer>,
    level: u32,
    status: Status,
    now: Now,
    /// The error of the last attempt to load readings, if it failed.
    failure: Option<rusqlite::Error>,
}

impl Source for Home<'_> {
    fn status(&self) -> Status {
        self.status
    }

    fn settings(&self) -> Settings {
        Settings::clone(self.house.settings()).for_level(self.level)
    }

    fn is_urgent(&self) -> bool {
        !self.reports.is_empty() || !self.answers.is_empty()
    }

    fn changes(&mut self, full: bool) -> Vec<Item> {
        let mut commands: Vec<_> = self.reports.drain(..).collect();
        if full {
            *self.mirror = Mirror::default();
            let mut recent = self.store.recent_commands(None).unwrap_or_default();
            recent.retain(|stored| commands.iter().all(|newer| newer.id != stored.id));
            commands.extend(recent);
        }

        // Values go first, so that the value that confirms a command arrives before the confirmation.
        let differences = self.house.differences(self.mirror, self.now);
        let mut items: Vec<_> = differences.into_iter().map(Item::from).collect();
        items.extend(commands.into_iter().map(|command| Item::Command(Box::new(command))));
        items.extend(self.answers.drain(..).map(Item::Answer));
        items
    }

    fn backlog(&self, after: i64) -> Option<i64> {
        self.store.readings_after(after).ok()
    }

    fn fill(&mut self, batch: &mut Batch) {
        self.failure = self.store.fill(batch).err();
    }
}
