//! Simulates one home for the load test, with one switch and with sensors that report in turn. It connects to the
//! provider over a real uplink.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use hearsay_home_core::model::command::{Command, CommandState, Order, RemoteCommand};
use hearsay_home_core::model::point::{Description, PointKind, PointSample, Value};
use hearsay_home_core::model::settings::Settings;
use hearsay_service::secret;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

use crate::clock;
use crate::uplink::DownMessage;
use crate::uplink::dial::{self, UplinkEvent};
use crate::uplink::sender::{BatchBuilder, LiveItem, ModuleStatus, UplinkSender, UplinkSource};
use crate::uplink::token::Token;

/// The device id and point id of the switch.
pub(super) const SWITCH_IDS: (&str, &str) = ("lamp", "switch.power");

/// The state of a simulated home. Its readings are numbered from 1, and the value of each reading is its number.
#[derive(Default)]
pub(super) struct SimulatedHome {
    /// The owner's key.
    pub(super) key: String,
    pub(super) sensors: i64,
    /// The start of the run and the readings per second, while the test runs. Without a rate, every batch of readings
    /// is filled completely.
    pub(super) running: Option<(Instant, Option<f64>)>,
    /// The number of readings produced so far.
    pub(super) produced: i64,
    /// The number of readings that the provider has acknowledged.
    pub(super) stored: i64,
    /// True once the provider has the home's key.
    pub(super) is_joined: bool,
    /// The arrival time of each command that arrived before its deadline, by command id.
    pub(super) arrivals: HashMap<String, Instant>,
    pub(super) errors: Vec<String>,
    /// The Unix time from which readings are dated: reading `n` is `n` milliseconds later.
    epoch: i64,
    /// The number of the last reading that has been sent as a sensor's latest value.
    last_shown: i64,
    /// The results of commands that have not been sent to the provider yet.
    unsent_results: Vec<Command>,
}

/// Returns the device id and point id of a sensor. Each device has five sensors.
pub(super) fn sensor_ids(index: i64) -> (String, String) {
    (
        format!("0x00158d00{:08x}", index / 5),
        format!("sensor.value_{}", index % 5),
    )
}

fn description_item((device, point): (String, String), kind: PointKind) -> LiveItem {
    LiveItem::Described(Box::new(Description {
        device_name: Some(device.clone()),
        device_room: None,
        name: point.clone(),
        device,
        point,
        kind,
        writable: kind == PointKind::Bool,
        reports: true,
        unit: None,
        min: None,
        max: None,
        step: None,
        options: Vec::new(),
        expire_after: None,
        off_delay: None,
        traits: Default::default(),
        group: None,
    }))
}

impl SimulatedHome {
    pub(super) fn new(key: String, sensors: i64) -> Self {
        Self {
            key,
            sensors,
            epoch: clock::now().wall,
            ..Self::default()
        }
    }

    /// Advances `produced` to the number of readings that are due at the configured rate.
    pub(super) fn update_produced(&mut self) {
        if let Some((start, Some(rate))) = self.running {
            self.produced = (start.elapsed().as_secs_f64() * rate) as i64;
        }
    }

    /// Handles a message from the provider. A command is confirmed at once if it has arrived in time.
    fn on_message(&mut self, DownMessage { seen, command, error, .. }: DownMessage) {
        // `seen` is the provider's response to a status. Its version is that of the settings, which hold the key.
        self.is_joined |= seen.is_some_and(|seen| seen.version > 0);
        self.errors.extend(error);

        let Some(RemoteCommand { id, device, point, value, by, deadline, .. }) = command else {
            return;
        };
        let now = clock::now();
        if deadline > now.ticks {
            self.arrivals.entry(id.clone()).or_insert_with(Instant::now);
        }
        let state = if self.arrivals.contains_key(&id) {
            CommandState::Confirmed
        } else {
            CommandState::Expired
        };
        let order = Order { device, point, value, expires_at: None };
        self.unsent_results.push(order.into_command(id, state, by, now.wall));
    }
}

impl UplinkSource for SimulatedHome {
    fn status(&self) -> ModuleStatus {
        ModuleStatus { version: 1, connected: true, writable: true }
    }

    fn settings(&self) -> Settings {
        let mut settings = Settings::default();
        settings.version = 1;
        settings.set_owner(secret::hash(&self.key));
        settings
    }

    fn is_urgent(&self) -> bool {
        !self.unsent_results.is_empty()
    }

    /// Returns the changes since the last call or, with `full`, the home's whole state.
    fn changes(&mut self, full: bool) -> Vec<LiveItem> {
        self.update_produced();
        let mut items = Vec::new();
        if full {
            items.push(description_item(
                (SWITCH_IDS.0.to_owned(), SWITCH_IDS.1.to_owned()),
                PointKind::Bool,
            ));
            items.extend((0..self.sensors).map(|index| description_item(sensor_ids(index), PointKind::Number)));
            self.last_shown = 0;
        }

        // Only the latest reading of each sensor is sent as a value.
        let first = self.last_shown.max(self.produced - self.sensors) + 1;
        self.last_shown = self.produced;
        items.extend((first..=self.produced).map(|n| {
            let (device, point) = sensor_ids(n % self.sensors);
            LiveItem::Value(PointSample {
                device,
                point,
                value: Some(Value::Number(n as f64)),
                at: Some(self.epoch + n),
                is_available: true,
            })
        }));

        items.extend(
            self.unsent_results
                .drain(..)
                .map(|command| LiveItem::Command(Box::new(command))),
        );
        items
    }

    fn backlog(&self, after: i64) -> Option<i64> {
        Some(self.produced - after)
    }

    fn fill(&mut self, batch: &mut BatchBuilder) {
        self.update_produced();
        while !batch.is_full() && (batch.last() < self.produced || matches!(self.running, Some((_, None)))) {
            let n = batch.last() + 1;
            let (device, point) = sensor_ids(n % self.sensors);
            batch.push(n, (device, point, self.epoch + n, Value::Number(n as f64)));
            self.produced = self.produced.max(n);
        }
    }
}

/// Acts as the module of a home: keeps its uplink connected, and exchanges messages with the provider.
pub(super) async fn run(home: Arc<Mutex<SimulatedHome>>, token: Token) {
    let (sender, mut events) = mpsc::channel(64);
    let drive = async {
        let boot_id = "load".to_owned();
        let journal_id = "0".to_owned();
        let stored_position = 0;
        let mut uplink = UplinkSender::new(boot_id, journal_id, stored_position);
        let mut link = None;
        loop {
            let now = clock::now().ticks;
            let mut wait_ms = 1000;
            if let Some(link) = &link {
                uplink
                    .poll(&mut *home.lock(), now)
                    .into_iter()
                    .for_each(|up| drop(mpsc::UnboundedSender::send(link, up)));
                wait_ms = (uplink.next_poll_at(now) - now).max(0) as u64;
            }

            match timeout(Duration::from_millis(wait_ms), events.recv())
                .await
                .ok()
                .flatten()
            {
                Some(UplinkEvent::Connected(_url, new_link)) => {
                    link = Some(new_link);
                    uplink.on_connected();
                }
                Some(UplinkEvent::Failed(reason, _remedy)) => {
                    link = None;
                    home.lock().errors.push(reason);
                }
                Some(UplinkEvent::Message(down)) => {
                    uplink.receive(&down, clock::now().ticks);
                    let mut home = home.lock();
                    home.stored = uplink.position();
                    home.on_message(*down);
                }
                None => {}
            }
        }
    };

    tokio::join!(dial::run(token, sender), drive);
}
