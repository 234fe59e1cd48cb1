//! Simulates one home for the load test, with one switch and with sensors that report in turn.
//!
//! The home connects to the provider over a real uplink, the MQTT connection that a module (the process in a household)
//! uses.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use home_core::model::command::{Command, Order, Remote, State};
use home_core::model::point::{Description, Kind, Value};
use home_core::model::settings::Settings;
use server_base::secret;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

use crate::clock;
use crate::mutex::lock;
use crate::uplink::Down;
use crate::uplink::dial::{self, Event};
use crate::uplink::sender::{Batch, Item, Sender, Source, Status};
use crate::uplink::token::Token;

/// The device id and point id of the switch.
pub(super) const SWITCH: (&str, &str) = ("lamp", "switch.power");

/// The state of a simulated home. Its readings are numbered from 1, and the value of each reading is its number.
#[derive(Default)]
pub(super) struct Home {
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
    shown: i64,
    /// The results of commands that have not been sent to the provider yet.
    reports: Vec<Command>,
}

/// Returns the device id and point id of a sensor. Each device has five sensors.
pub(super) fn sensor(index: i64) -> (String, String) {
    (
        format!("0x00158d00{:08x}", index / 5),
        format!("sensor.value_{}", index % 5),
    )
}

fn description((device, point): (String, String), kind: Kind) -> Item {
    Item::Described(Box::new(Description {
        device_name: Some(device.clone()),
        name: point.clone(),
        device,
        point,
        kind,
        writable: kind == Kind::Bool,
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

impl Home {
    pub(super) fn new(key: String, sensors: i64) -> Self {
        Self {
            key,
            sensors,
            epoch: clock::now().wall,
            ..Self::default()
        }
    }

    /// Advances `produced` to the number of readings that are due at the configured rate.
    pub(super) fn produce(&mut self) {
        if let Some((start, Some(rate))) = self.running {
            self.produced = (start.elapsed().as_secs_f64() * rate) as i64;
        }
    }

    /// Handles a message from the provider. A command is confirmed at once if it has arrived in time.
    fn take(&mut self, Down { seen, command, error, .. }: Down) {
        self.is_joined |= seen.is_some_and(|seen| seen.version > 0);
        self.errors.extend(error);

        let Some(Remote { id, device, point, value, by, deadline, .. }) = command else {
            return;
        };
        let now = clock::now();
        if deadline > now.ticks {
            self.arrivals.entry(id.clone()).or_insert_with(Instant::now);
        }
        let state = if self.arrivals.contains_key(&id) {
            State::Confirmed
        } else {
            State::Expired
        };
        let order = Order { device, point, value, expires_at: None };
        self.reports.push(order.into_command(id, state, by, now.wall));
    }
}

impl Source for Home {
    fn status(&self) -> Status {
        Status { version: 1, connected: true, writable: true }
    }

    fn settings(&self) -> Settings {
        let mut settings = Settings { version: 1, ..Settings::default() };
        settings.set_owner(secret::hash(&self.key));
        settings
    }

    fn is_urgent(&self) -> bool {
        !self.reports.is_empty()
    }

    fn changes(&mut self, full: bool) -> Vec<Item> {
        self.produce();
        let mut items = Vec::new();
        if full {
            items.push(description((SWITCH.0.to_owned(), SWITCH.1.to_owned()), Kind::Bool));
            items.extend((0..self.sensors).map(|index| description(sensor(index), Kind::Number)));
            self.shown = 0;
        }

        // Only the latest reading of each sensor is sent as a value.
        let first = self.shown.max(self.produced - self.sensors) + 1;
        self.shown = self.produced;
        items.extend((first..=self.produced).map(|n| {
            let (device, point) = sensor(n % self.sensors);
            Item::Value((device, point, Some(Value::Number(n as f64)), Some(self.epoch + n), true))
        }));

        items.extend(self.reports.drain(..).map(|command| Item::Command(Box::new(command))));
        items
    }

    fn backlog(&self, after: i64) -> Option<i64> {
        Some(self.produced - after)
    }

    fn fill(&mut self, batch: &mut Batch) {
        self.produce();
        while !batch.is_full() && (batch.last() < self.produced || matches!(self.running, Some((_, None)))) {
            let n = batch.last() + 1;
            let (device, point) = sensor(n % self.sensors);
            batch.push(n, (device, point, self.epoch + n, Value::Number(n as f64)));
            self.produced = self.produced.max(n);
        }
    }
}

/// Acts as the module of a home: keeps its uplink connected, and exchanges messages with the provider.
pub(super) async fn run(home: Arc<Mutex<Home>>, token: Token) {
    let (sender, mut events) = mpsc::channel(64);
    let drive = async {
        let mut uplink = Sender::new("load".to_owned(), "0".to_owned(), 0);
        let mut link = None;
        loop {
            let now = clock::now().ticks;
            let mut wait = 1000;
            if let Some(link) = &link {
                uplink
                    .poll(&mut *lock(&home), now)
                    .into_iter()
                    .for_each(|up| drop(mpsc::UnboundedSender::send(link, up)));
                wait = (uplink.due(now) - now).max(0) as u64;
            }

            match timeout(Duration::from_millis(wait), events.recv()).await.ok().flatten() {
                Some(Event::Connected(_, new_link)) => {
                    link = Some(new_link);
                    uplink.connected();
                }
                Some(Event::Failed(reason, _)) => {
                    link = None;
                    lock(&home).errors.push(reason);
                }
                Some(Event::Message(down)) => {
                    uplink.receive(&down, clock::now().ticks);
                    let mut home = lock(&home);
                    home.stored = uplink.position();
                    home.take(*down);
                }
                None => {}
            }
        }
    };

    tokio::join!(dial::run(token, sender), drive);
}
