//! Tests the notices about a module that has gone offline, with two collectors. They share an SQLite database, and send
//! to a server on loopback.
//!
//! The time is virtual: each round of the collectors takes five seconds.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU16, Ordering};

use axum::http::{StatusCode, header};
use axum::routing::post;
use axum::{Json, Router};
use clap::{Args as _, FromArgMatches as _};
use parking_lot::Mutex;
use serde_json::Value;
use tokio::net::TcpListener;

use super::*;
use crate::provider::catalog::LiveMarker;
use crate::provider::{ProviderOptions, activity};

const MINUTE: i64 = 60_000;

/// A provider with the home `a`, whose channel `phone` asks for notices and whose channel `log` does not.
struct Scene {
    _folder: tempfile::TempDir,
    options: ProviderOptions,
    context: Arc<ProviderContext>,
    collectors: [OutageWatch; 2],
    now: Now,
    /// The names of the homes whose modules are connected.
    connected: BTreeSet<String>,
    server: SocketAddr,
    /// The status with which the server responds.
    server_status: Arc<AtomicU16>,
    /// The bodies of the server's requests.
    received: Arc<Mutex<Vec<Value>>>,
}

impl Scene {
    /// Starts the scene. `allows_server` says whether the operator allows the server's address.
    async fn start(allows_server: bool) -> Self {
        let received = Arc::new(Mutex::new(Vec::new()));
        let server_status = Arc::new(AtomicU16::new(200));
        let server = start_server(Arc::clone(&received), Arc::clone(&server_status)).await;

        let folder = tempfile::tempdir().unwrap();
        let mut flags = vec![
            "provider".to_owned(),
            format!("--data={}", folder.path().display()),
            "--offline-notices".to_owned(),
            "--offline-after=1m".to_owned(),
        ];
        flags.extend(allows_server.then(|| format!("--notice-allow={server}")));
        let matches = ProviderOptions::augment_args(clap::Command::new("provider")).get_matches_from(flags);
        let options = ProviderOptions::from_arg_matches(&matches).unwrap();

        let context = Arc::new(options.build_context().await);
        context.database.create_tables().await.unwrap();
        activity::create_table(&context.database).await.unwrap();

        let mut scene = Self {
            collectors: [(); 2].map(|()| OutageWatch::new(Arc::clone(&context), &options.notices)),
            _folder: folder,
            options,
            context,
            now: clock::now(),
            connected: BTreeSet::new(),
            server,
            server_status,
            received,
        };
        scene.add_home("a").await;
        scene
    }

    async fn add_home(&mut self, name: &str) {
        let home = Home {
            name: name.to_owned(),
            id: format!("{name}.1"),
            region: "default".to_owned(),
            password_hash: "hash".to_owned(),
            version: 0,
            marker: LiveMarker::default(),
            is_suspended: false,
            level: 0,
        };
        let database = &self.context.database;
        database.add_home(&home).await.unwrap();

        // The address has a name, so that only its lookup shows where it leads.
        let url = format!("http://localhost:{}/", self.server.port());
        let mut settings = Settings::default();
        for (channel, offline) in [("phone", true), ("log", false)] {
            let entry = serde_json::from_value(json!({ "webhook": url, "offline": offline })).unwrap();
            settings.put_channel(channel, entry).unwrap();
        }
        let saved = database
            .save_settings(&home, &settings, &settings.to_json().unwrap(), None)
            .await;
        assert!(saved.is_ok());

        self.connected.insert(name.to_owned());
    }

    async fn home(&self) -> Home {
        self.context.database.home("a").await.unwrap().unwrap()
    }

    /// Replaces the collectors with new ones, which start after `downtime`.
    fn restart(&mut self, downtime: i64) {
        self.now.wall += downtime;
        self.now.ticks += downtime;
        self.collectors = [(); 2].map(|()| OutageWatch::new(Arc::clone(&self.context), &self.options.notices));
    }

    /// Runs rounds in which the connected modules are heard. Returns the kinds of the notices that have arrived.
    async fn run_for(&mut self, milliseconds: i64) -> Vec<String> {
        for _ in 0..milliseconds / 5000 {
            self.now.wall += 5000;
            self.now.ticks += 5000;

            let hear = "REPLACE INTO home_activity VALUES (?1, ?2, '', NULL, NULL, NULL, NULL, 0)";
            let reports = self.connected.iter();
            let reports = reports.map(|name| Statement::One(hear, cells![name, self.now.wall]));
            self.context.database.commit(reports.collect()).await.unwrap();

            let rounds = self.collectors.iter_mut().map(async |collector| {
                collector.run_round(self.now).await.unwrap();
                while collector.deliveries.join_next().await.is_some() {}
            });
            join_all(rounds).await;
        }

        let kind = |body: Value| body["kind"].as_str().unwrap().to_owned();
        self.received.lock().drain(..).map(kind).collect()
    }

    async fn phone_status(&self) -> Value {
        let settings = self.context.database.settings("a").await.unwrap().unwrap();
        let status = status(&self.context.database, &self.home().await, &settings).await;
        json!(status.unwrap())["channels"]["phone"].take()
    }
}

/// Starts a server that records each request. Its responses name itself as the target of a redirect.
async fn start_server(received: Arc<Mutex<Vec<Value>>>, status: Arc<AtomicU16>) -> SocketAddr {
    let respond = async move |Json(body): Json<Value>| {
        received.lock().push(body);
        let status = StatusCode::from_u16(status.load(Ordering::Relaxed)).unwrap();
        (status, [(header::LOCATION, "/")])
    };

    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap();
    let routes = Router::new().route("/", post(respond));
    tokio::spawn(hearsay_service::listener::serve(socket, None, routes));
    address
}

const NOTHING: [&str; 0] = [];

#[tokio::test]
async fn a_loss_and_a_return_are_each_told_once_by_two_collectors_across_restarts() {
    let mut scene = Scene::start(true).await;
    assert_eq!(scene.run_for(2 * MINUTE).await, NOTHING);

    scene.connected.clear();
    assert_eq!(scene.run_for(55_000).await, NOTHING);
    assert_eq!(scene.run_for(5000).await, ["offline"]);
    scene.restart(MINUTE);
    assert_eq!(scene.run_for(2 * MINUTE).await, NOTHING);

    scene.restart(0);
    scene.connected.insert("a".to_owned());
    assert_eq!(scene.run_for(5000).await, ["online"]);
    assert_eq!(scene.run_for(2 * MINUTE).await, NOTHING);
    assert!(scene.phone_status().await["delivered_at"].is_number());
}

#[tokio::test]
async fn neither_an_outage_of_the_provider_nor_a_suspension_is_blamed_on_the_module() {
    let mut scene = Scene::start(true).await;
    scene.run_for(2 * MINUTE).await;

    // The provider is stopped for an hour, and later stands still for an hour. The module takes 50 s to reconnect.
    for is_restarted in [true, false] {
        scene.connected.clear();
        if is_restarted {
            scene.restart(0);
        }
        scene.now.wall += 60 * MINUTE;
        scene.now.ticks += 60 * MINUTE;

        assert_eq!(scene.run_for(50_000).await, NOTHING);
        scene.connected.insert("a".to_owned());
        assert_eq!(scene.run_for(20_000).await, NOTHING);
    }

    let home = scene.home().await;
    scene.context.database.set_suspended(&home, true).await.unwrap();
    scene.connected.clear();
    assert_eq!(scene.run_for(2 * MINUTE).await, NOTHING);
    scene.context.database.set_suspended(&home, false).await.unwrap();
    assert_eq!(scene.run_for(5000).await, ["offline"]);
}

#[tokio::test]
async fn ten_homes_that_fall_silent_together_are_told_only_once_another_is_heard() {
    let mut scene = Scene::start(true).await;
    for number in 1..10 {
        scene.add_home(&format!("h{number}")).await;
    }
    scene.run_for(MINUTE).await;

    scene.connected.clear();
    assert_eq!(scene.run_for(2 * MINUTE).await, NOTHING);

    scene.connected.insert("a".to_owned());
    assert_eq!(scene.run_for(55_000).await, NOTHING);
    assert_eq!(scene.run_for(15_000).await, ["offline"; 9]);
}

#[tokio::test]
async fn a_name_that_leads_to_loopback_gets_no_request_and_the_owner_sees_why() {
    let mut scene = Scene::start(false).await;
    scene.run_for(5000).await;
    assert_eq!(scene.phone_status().await["refused"], true);

    scene.connected.clear();
    assert_eq!(scene.run_for(2 * MINUTE).await, NOTHING);
    let status = scene.phone_status().await;
    assert_eq!(status["queued"], 1);
    assert!(status["error"].as_str().unwrap().contains("no public address"));
}

#[tokio::test]
async fn a_redirect_is_a_failure_and_the_return_replaces_an_undelivered_loss() {
    let mut scene = Scene::start(true).await;
    scene.run_for(MINUTE).await;
    scene.server_status.store(307, Ordering::Relaxed);

    scene.connected.clear();
    assert_eq!(scene.run_for(MINUTE).await, ["offline"]);
    assert!(
        scene.phone_status().await["error"]
            .as_str()
            .unwrap()
            .contains("redirects")
    );
    // The pauses after the failures last 10, 20 and 40 s.
    assert_eq!(scene.run_for(MINUTE).await, ["offline"; 2]);

    scene.server_status.store(200, Ordering::Relaxed);
    scene.connected.insert("a".to_owned());
    assert_eq!(scene.run_for(MINUTE).await, ["online"]);
    assert_eq!(scene.phone_status().await["error"], Value::Null);
}

#[test]
fn a_flapping_line_gets_five_notices_of_a_loss_and_then_one_an_hour() {
    let mut settings = Settings::default();
    let channel = serde_json::from_value(json!({ "webhook": "http://127.0.0.1/", "offline": true })).unwrap();
    settings.put_channel("phone", channel).unwrap();

    // The module is heard every ten minutes, and counts as lost five minutes later.
    let mut record = OutageRecord::default();
    let mut minutes_of_losses = Vec::new();
    for minute in (0..180).step_by(5) {
        let contact = ModuleContact {
            last_heard: minute / 10 * 10 * MINUTE,
            is_lost: minute % 10 == 5,
        };
        for delivery in record.advance(contact, &settings, DAY + minute * MINUTE, |_| true) {
            record.on_result(&delivery, Ok(()), DAY + minute * MINUTE);
            minutes_of_losses.extend(contact.is_lost.then_some(minute));
        }
    }
    assert_eq!(minutes_of_losses, [5, 15, 25, 35, 45, 65, 125]);
}

#[test]
fn an_outage_of_many_homes_is_told_at_the_pace_of_each_ntfy_server() {
    let home_with = |channel: Value| {
        let mut settings = Settings::default();
        settings
            .put_channel("phone", serde_json::from_value(channel).unwrap())
            .unwrap();
        (settings, OutageRecord::default())
    };
    let ntfy = |port, topic| json!({ "ntfy": format!("http://127.0.0.1:{port}/t{topic}"), "offline": true });
    let mut homes = Vec::from_iter((0..33).map(|topic| home_with(ntfy(1, topic))));
    homes.push(home_with(ntfy(2, 0)));
    homes.push(home_with(json!({ "webhook": "http://127.0.0.1:1/", "offline": true })));

    let mut pace = ServerPace::default();
    let contact = ModuleContact { last_heard: DAY, is_lost: true };
    let sent_by_round = [0, 5000, 10_000, 20_000, 30_000, 40_000].map(|ticks| {
        let mut sent = 0;
        for (settings, record) in &mut homes {
            for delivery in record.advance(contact, settings, DAY + ticks, |channel| pace.admit(channel, ticks)) {
                record.on_result(&delivery, Ok(()), DAY + ticks);
                sent += 1;
            }
        }
        sent
    });
    assert_eq!(sent_by_round, [32, 0, 1, 1, 1, 0]);
}

#[test]
fn a_stored_record_opens_whole() {
    let sample = include_str!("../../../tests/samples/provider-outage-1.json");
    assert_eq!(json!(parse_record(Some(sample))), sample.parse::<Value>().unwrap());
}
