//! Tests the protocol of the uplink: the delivery of readings over a line that loses, repeats and reorders messages,
//! the decoding of messages, and the format of tokens.

use std::collections::BTreeSet;

use hearsay_home_core::model::point::Value;
use hearsay_home_core::model::settings::Settings;
use rand::{RngExt as _, SeedableRng as _};
use rand_xoshiro::Xoshiro256PlusPlus;

use super::sender::{BatchBuilder, LiveItem, ModuleStatus, UpMessage, UplinkSender, UplinkSource};
use super::token::Token;
use super::{BatchAck, DownMessage, LiveMessage, ReadingsBatch, decode, encode};

/// A fake module that has this many readings. The time of each reading equals its number.
struct FakeModule(i64);

impl UplinkSource for FakeModule {
    fn status(&self) -> ModuleStatus {
        ModuleStatus::default()
    }

    fn settings(&self) -> Settings {
        Settings::default()
    }

    fn is_urgent(&self) -> bool {
        false
    }

    fn changes(&mut self, _full: bool) -> Vec<LiveItem> {
        Vec::new()
    }

    fn backlog(&self, after: i64) -> Option<i64> {
        Some(self.0 - after)
    }

    fn fill(&mut self, batch: &mut BatchBuilder) {
        while batch.last() < self.0 && !batch.is_full() {
            // A reading consists of its device, its point, its time and its value.
            batch.push(
                batch.last() + 1,
                ("d".repeat(200), "p".to_owned(), batch.last() + 1, Value::Bool(true)),
            );
        }
    }
}

/// Returns a sender for the journal `1`, which assumes that the provider has the readings up to the number `position`.
fn sender_at(position: i64) -> UplinkSender {
    // This id differs at each start of a real module.
    let boot = "b".to_owned();
    let journal = "1".to_owned();
    UplinkSender::new(boot, journal, position)
}

/// A fake provider, which stores the times of readings.
#[derive(Clone, Default)]
struct FakeProvider {
    times: BTreeSet<i64>,
    /// The journal and the number of the last stored reading.
    cursor: Option<(String, i64)>,
}

impl FakeProvider {
    /// Stores a batch unless it follows a gap, and returns the response.
    fn receive_batch(&mut self, batch: &ReadingsBatch) -> DownMessage {
        let stored = batch.response(self.cursor.as_ref());
        if stored.last > batch.after {
            self.times.extend(batch.readings.iter().map(|(_, _, at, _)| *at));
            self.cursor = Some((stored.journal.clone(), stored.last));
        }
        DownMessage { stored: Some(stored), ..DownMessage::default() }
    }
}

#[test]
fn no_reading_is_lost_by_faults_restarts_and_restores() {
    for seed in 0..50 {
        let mut random = Xoshiro256PlusPlus::seed_from_u64(seed);
        let mut module = FakeModule(0);
        let mut provider = FakeProvider::default();
        let mut backup = FakeProvider::default();
        let mut sender = sender_at(0);
        let mut ups = Vec::new();
        let mut downs = Vec::new();

        // Faults occur in the first 200 s: the provider is backed up or restored, and the module restarts or
        // reconnects. The remaining time lets the sender catch up.
        for now in (0..400_000).step_by(500) {
            let is_faulty = now < 200_000;
            match random.random_range(0..40) {
                0 if is_faulty => backup = provider.clone(),
                1 if is_faulty => provider = backup.clone(),
                2 if is_faulty => sender = sender_at(sender.position() / 2),
                3 if is_faulty => sender.on_connected(),
                4..10 if is_faulty => module.0 += random.random_range(0..30),
                _ => {}
            }

            // Returns one delay for each copy of a message that arrives: none for a loss, and two for a repeat.
            let mut delays = || -> Vec<i64> {
                if is_faulty {
                    (0..random.random_range(0..3))
                        .map(|_| random.random_range(0..8000))
                        .collect()
                } else {
                    vec![0]
                }
            };

            for up in sender.poll(&mut module, now) {
                let UpMessage::Readings(batch) = up else { continue };
                ups.extend(delays().into_iter().map(|delay| (now + delay, batch.clone())));
            }
            for (_, batch) in ups.extract_if(.., |(due, _)| *due <= now) {
                let down = provider.receive_batch(&batch);
                downs.extend(delays().into_iter().map(|delay| (now + delay, down.clone())));
            }
            downs
                .extract_if(.., |(due, _)| *due <= now)
                .for_each(|(_, down)| sender.receive(&down, now));
        }

        assert_eq!(
            (provider.times, sender.position()),
            ((1..=module.0).collect(), module.0),
            "seed {seed}"
        );
    }
}

#[test]
fn a_batch_without_a_response_is_stuck_after_half_a_minute() {
    let mut sender = sender_at(0);
    let mut module = FakeModule(1);
    let stuck = (0..60_000).step_by(500).find(|&now| {
        sender.poll(&mut module, now);
        sender.is_stuck()
    });

    assert_eq!(stuck, Some(30_000));

    let stored = BatchAck { journal: "1".into(), after: 0, last: 1 };
    sender.receive(&DownMessage { stored: Some(stored), ..DownMessage::default() }, 30_000);
    assert!(!sender.is_stuck());
}

#[test]
fn damaged_and_deep_messages_are_errors() {
    // A value is given as its device, its point, the value itself, the time of its report, and its availability.
    let live = LiveMessage {
        boot: "b".into(),
        values: vec![("d".into(), "p".into(), None, None, true).into()],
        ..LiveMessage::default()
    };
    let bytes = encode(&live);
    assert_eq!(decode(&bytes).ok(), Some(live));

    assert!((0..bytes.len()).all(|length| decode::<LiveMessage>(&bytes[..length]).is_err()));
    // In MessagePack, this is a map whose field `x` holds 100,000 nested arrays.
    assert!(decode::<LiveMessage>(&[&b"\x81\xa1x"[..], &[0x91; 100_000]].concat()).is_err());
}

#[test]
fn a_token_of_version_1_is_read_as_people_paste_it() {
    let stored = "home1_hKRob21loWGocGFzc3dvcmShcKd1cGxpbmtzka5tcXR0czovL2g6ODg4M6tjZXJ0aWZpY2F0ZcQCAQI";
    // A byte order mark, quotes, and a line break with the quote marker of an email.
    let wrapped = format!("\u{feff}\"{}\r\n> {}\"\r\n", &stored[..30], &stored[30..]);
    let token: Token = wrapped.parse().unwrap();

    assert_eq!(
        (&*token.home, &*token.password, &*token.urls()[0].to_string()),
        ("a", "p", "mqtts://h:8883")
    );
    assert_eq!(
        (token.certificate.as_deref(), &*token.to_string()),
        (Some(&[1, 2][..]), stored)
    );
    assert!(stored[..stored.len() - 4].parse::<Token>().is_err());
}
