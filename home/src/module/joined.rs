//! The part of the driver that serves a provider.

use std::collections::VecDeque;

use tokio::sync::mpsc;
use tracing::{info, warn};

use super::driver::Driver;
use crate::client::printable;
use crate::clock;
use crate::house::{House, Mirror};
use crate::model::Now;
use crate::model::command::Command;
use crate::model::settings::Settings;
use crate::store::Store;
use crate::uplink::dial::Event;
use crate::uplink::sender::{Batch, Item, Sender, Source, Status, Up};
use crate::uplink::{Down, Remote};

/// Most commands whose states wait for the provider. It asks for older ones that it cares about.
const REPORTS_MAX: usize = 1000;

/// Seconds by which the provider's time may differ. A message can take a good part of them.
const CLOCK_TOLERANCE: u64 = 60;

/// The state of a module that has a provider.
pub(super) struct Joined {
    sender: Sender,
    link: Option<(String, mpsc::UnboundedSender<Up>)>,
    /// True if the provider has responded on this connection.
    is_heard: bool,
    mirror: Mirror,
    /// The latest state of each command that the provider has not been told about.
    reports: VecDeque<Command>,
}

impl Joined {
    pub(super) fn new(house: &House, store: &Store) -> rusqlite::Result<Self> {
        let (journal, position) = store.journal()?;
        let sender = Sender::new(house.boot(), journal, position);
        Ok(Self { sender, link: None, is_heard: false, mirror: Mirror::default(), reports: VecDeque::new() })
    }

    pub(super) fn is_heard(&self) -> bool {
        self.is_heard
    }

    pub(super) fn position(&self) -> i64 {
        self.sender.position()
    }

    pub(super) fn report(&mut self, command: Command) {
        self.reports.retain(|earlier| earlier.id != command.id);
        if self.reports.len() == REPORTS_MAX {
            self.reports.pop_front();
        }
        self.reports.push_back(command);
    }
}

impl Driver {
    /// Publishes what is due. Returns the ticks at which more is.
    pub(super) fn poll_uplink(&mut self, now: Now) -> i64 {
        let writable = self.writable().is_ok();
        let Some(Joined { sender, link: Some((_, link)), mirror, reports, .. }) = &mut self.joined else {
            return i64::MAX;
        };
        let mut home = Home { house: &self.house, store: &self.store, mirror, reports, writable, now, failure: None };
        for up in sender.poll(&mut home, now.ticks) {
            if matches!(up, Up::Readings(_)) && sender.is_stuck() {
                self.limits.exceed("uplink", "the provider does not store readings. They wait here: tell its operator");
            }
            let _ = link.send(up);
        }
        if let Some(error) = home.failure {
            self.limits.exceed("database", format_args!("the database cannot be read for the provider: {error}"));
        }
        sender.due(now.ticks)
    }

    pub(super) fn handle_uplink(&mut self, event: Event) {
        let Some(joined) = &mut self.joined else { return };
        match event {
            Event::Connected(url, link) => {
                joined.link = Some((url, link));
                joined.sender.connected();
            }
            Event::Failed(reason, remedy) => {
                joined.link = None;
                if std::mem::take(&mut joined.is_heard) {
                    warn!("lost the provider at {reason}");
                } else {
                    let remedy = format!("The home works without it, and keeps trying. {remedy}");
                    self.limits.exceed("uplink", format_args!("no connection to the provider at {reason}. {remedy}"));
                }
            }
            Event::Message(down) => {
                joined.sender.receive(&down, clock::now().ticks);
                if let Some((url, _)) = joined.link.as_ref().filter(|_| down.seen.is_some() && !joined.is_heard) {
                    info!("connected to the provider at {url}");
                    joined.is_heard = true;
                    down.seen.iter().filter_map(|seen| seen.now).for_each(compare_clock);
                }
                if down.stored.is_some() {
                    self.store.set_position(joined.position());
                }
                self.obey(*down);
            }
        }
    }

    fn obey(&mut self, Down { settings, command, error, .. }: Down) {
        if let Some(error) = error {
            self.limits.exceed("provider", format_args!("the provider reports: {}", printable(&error)));
        }
        if let Some(settings) = settings.filter(|settings| settings.version > self.house.settings().version) {
            self.adopt(settings);
        }
        if let Some(remote) = command {
            self.order_remote(remote);
        }
    }

    /// Takes the provider's settings, except for the key `owner`, which is the one in the module's folder.
    fn adopt(&mut self, mut settings: Settings) {
        if let Some(owner) = self.house.settings().owner().filter(|&owner| Some(owner) != settings.owner()) {
            settings.set_owner(owner.clone());
            settings.version = settings.version.saturating_add(1);
        }
        settings.keep_revoked(self.house.settings());
        // After a failure, the provider sends them again with its next response.
        let _ = self.install(settings);
    }

    fn order_remote(&mut self, remote: Remote) {
        // Without the stored command, a repeat could switch twice.
        let Ok(stored) = self.store.command(&remote.id) else { return };
        let known = self.house.order_remote(remote, stored.as_ref(), clock::now());
        if let Some((joined, known)) = self.joined.as_mut().zip(known) {
            joined.report(known);
        }
    }
}

fn compare_clock(provider: i64) {
    let seconds = clock::now().wall.abs_diff(provider) / 1000;
    if seconds > CLOCK_TOLERANCE {
        warn!("this clock differs from the provider's by {seconds} s, and readings get its time: set it by NTP");
    }
}

/// The home as a sender sees it.
struct Home<'a> {
    house: &'a House,
    store: &'a Store,
    mirror: &'a mut Mirror,
    reports: &'a mut VecDeque<Command>,
    writable: bool,
    now: Now,
    failure: Option<rusqlite::Error>,
}

impl Source for Home<'_> {
    fn status(&self) -> Status {
        Status { version: self.house.settings().version, connected: self.house.is_connected(), writable: self.writable }
    }

    fn settings(&self) -> Settings {
        Settings::clone(self.house.settings())
    }

    fn is_urgent(&self) -> bool {
        !self.reports.is_empty()
    }

    fn changes(&mut self, full: bool) -> Vec<Item> {
        let mut commands: Vec<_> = self.reports.drain(..).collect();
        if full {
            *self.mirror = Mirror::default();
            let mut recent = self.store.recent_commands(None).unwrap_or_default();
            recent.retain(|stored| commands.iter().all(|newer| newer.id != stored.id));
            commands.extend(recent);
        }
        // The value that confirms a command comes before its confirmation.
        let mut items = self.house.differences(self.mirror, self.now);
        items.extend(commands.into_iter().map(|command| Item::Command(Box::new(command))));
        items
    }

    fn fill(&mut self, batch: &mut Batch) {
        self.failure = self.store.fill(batch).err();
    }
}
