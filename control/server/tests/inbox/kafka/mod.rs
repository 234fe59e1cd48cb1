//! Tests Kafka as a source of jobs, against the mock in [`broker`]. `checks/integrations` has the tests with
//! third-party brokers.
//!
//! The server reads jobs from the topic `tasks`, and answers in the topic `status`. Each job in these tests has an
//! idempotency key, by which the tests recognise its answer.

mod batch;
mod broker;
mod log;

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use hearsay_server::kafka::{Client, Received, Start};
use hearsay_server::{Config, Source};
use hearsay_testing::{until_async, until_seen_async};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;

use super::{InboxServer, job, until_found};
use batch::{Batch, LOG_APPEND_TIME};
use broker::{KAFKA_2_0, KAFKA_4_0, MockKafka};
use log::PartitionLog;

/// Returns the current time as a Kafka timestamp, in milliseconds since the Unix epoch.
fn now_millis() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as i64
}

/// Returns a job for h1 with this idempotency key.
fn job_message(key: &str) -> Value {
    let mut job = job("h1");
    job["key"] = key.into();
    job
}

/// Returns a record batch with one job for each of the space-separated keys.
fn job_batch(keys: &str) -> Batch {
    Batch::new(now_millis(), keys.split(' ').map(|key| job_message(key).to_string()))
}

impl MockKafka {
    fn url(&self) -> String {
        format!("kafka://{}", self.address())
    }

    fn config(&self, data: &Path) -> Config {
        // The jobs from this source have the rights of the account `ci`, an operator of one cluster.
        let kafka = Some(Source::new(self.url(), "ci".to_owned()));
        Config { kafka, ..crate::support::config(data) }
    }

    /// Starts a server that uses this Kafka, and waits until the source is healthy. Also returns the server's data
    /// folder.
    async fn start_server(&self) -> (InboxServer, TempDir) {
        let data = tempfile::tempdir().unwrap();
        let site = InboxServer::new(self.config(data.path())).await;
        site.until_source_is("kafka", "healthy").await;
        (site, data)
    }

    /// Appends batches to the topic `tasks`.
    fn append_tasks(&self, batches: impl IntoIterator<Item = Batch>) {
        self.with_topic("tasks", |log| {
            for batch in batches {
                log.append(batch);
            }
        });
    }

    /// Waits for the server's answer to `key`, and returns all answers so far, separated by spaces. An answer is the
    /// key of an accepted job, `refused:KEY` or `repeated:KEY`.
    async fn answers_up_to(&self, key: &str) -> String {
        let answers = async || {
            let parse =
                |record: &batch::Record| serde_json::from_slice::<Value>(record.value.as_ref().unwrap()).unwrap();
            let mut statuses: Vec<_> = self.with_topic("status", |log| log.records().map(parse).collect());
            // `event` is the number of the server's event. The same status may be delivered twice.
            statuses.sort_by_key(|status| status["event"].as_u64());
            statuses.dedup();

            let answers = statuses.iter().filter_map(|status| {
                match (status["what"].as_str()?, status["key"].as_str().unwrap_or("?")) {
                    ("job.submitted", key) => Some(key.to_owned()),
                    (what @ ("refused" | "repeated"), key) => Some(format!("{what}:{key}")),
                    _ => None,
                }
            });
            answers.collect::<Vec<_>>().join(" ")
        };

        until_seen_async(key, answers, |answers| answers.contains(key)).await
    }

    /// Waits until the server fetches at the end of the committed records of `tasks`, which shows that it has handled
    /// them all.
    async fn until_read(&self) {
        until_async("the fetch", async || {
            self.with_topic("tasks", |log| log.last_fetch_offset == log.stable_end())
        })
        .await;
    }
}

#[tokio::test]
async fn headers_are_ignored_by_old_and_new_brokers() {
    for versions in [KAFKA_2_0, KAFKA_4_0] {
        let kafka = MockKafka::start(versions, None).await;
        let (site, _data) = kafka.start_server().await;

        let mut batch = job_batch("a b");
        batch.records[0].headers = vec![(b"trace", None), (b"\xff", Some(b"x"))];
        kafka.append_tasks([batch]);
        assert_eq!(kafka.answers_up_to("b").await, "a b");

        site.server.end().await;
    }
}

#[tokio::test]
async fn exactly_the_committed_jobs_run_also_across_restarts() {
    let kafka = MockKafka::start(KAFKA_4_0, None).await;
    let (site, data) = kafka.start_server().await;

    let produced_by = |producer, keys| job_batch(keys).in_transaction_of(producer);
    let commit = |producer| Batch::marker(now_millis(), producer, true);
    let abort = |producer| Batch::marker(now_millis(), producer, false);

    // The keys `c1` to `c4` belong to committed transactions, and `no1` to `no5` to aborted ones.
    kafka.append_tasks([
        produced_by(1, "no1"),
        produced_by(2, "c1 c2"),
        produced_by(1, "no2 no3"),
        job_batch("plain"),
        commit(2),
        produced_by(2, "c3"),
    ]);
    kafka.append_tasks([
        produced_by(1, "no4"),
        job_batch("behind"),
        abort(1),
        produced_by(1, "c4"),
        produced_by(3, "no5"),
        commit(1),
    ]);
    // The second transaction of producer 2 is still open, so the server's position stays inside the aborted transaction
    // of producer 1.
    assert_eq!(kafka.answers_up_to("plain").await, "c1 c2 plain");
    kafka.until_read().await;
    assert_eq!(site.job_count().await, 3);

    let site = site
        .restart(kafka.config(data.path()), || {
            kafka.append_tasks([commit(2), abort(3)]);
        })
        .await;
    assert_eq!(kafka.answers_up_to("c4").await, "c1 c2 plain c3 behind c4");
    kafka.until_read().await;

    // Retention deletes all records. The server has read them, so it must report no loss.
    let expire = || {
        kafka.with_topic("tasks", |log| {
            log.start = log.end;
            log.batches.clear();
        });
    };
    let site = site.restart(kafka.config(data.path()), expire).await;
    kafka.append_tasks([job_batch("last")]);
    assert_eq!(kafka.answers_up_to("last").await, "c1 c2 plain c3 behind c4 last");
    assert_eq!(site.until_source_is("kafka", "healthy").await["loss"], Value::Null);

    site.server.end().await;
}

#[tokio::test]
async fn a_transaction_from_before_the_first_start_is_skipped() {
    let kafka = MockKafka::start(KAFKA_4_0, None).await;
    kafka.append_tasks([Batch {
        time: now_millis() - 1000,
        ..job_batch("early").in_transaction_of(1)
    }]);
    let (site, _data) = kafka.start_server().await;

    kafka.append_tasks([Batch::marker(now_millis(), 1, true), job_batch("new")]);
    assert_eq!(kafka.answers_up_to("new").await, "new");

    site.server.end().await;
}

/// Reads all of the server's messages, from the oldest to the current end of their topics.
async fn read_all(client: &mut Client) -> Vec<Received> {
    client.start(Start::Oldest).await.unwrap();
    let mut received = Vec::new();

    until_async("the end", async || {
        received.extend(client.receive().await.unwrap());
        client.has_caught_up()
    })
    .await;

    received
}

#[tokio::test]
async fn compacted_topics_take_and_keep_all_messages() {
    let kafka = MockKafka::start(KAFKA_4_0, None).await;
    for name in ["tasks", "admin_commands", "status", "logs"] {
        kafka.with_topic(name, |log| log.is_compacted = true);
    }

    let (site, _data) = kafka.start_server().await;
    let last_order = 0;
    let open_orders = &[];
    let mut session = site.h1.open_session(last_order, open_orders).await.unwrap();
    let mut client = Client::new(&kafka.url()).unwrap();

    for message in [json!({ "key": "wrong" }), job_message("k"), json!({ "cancel": 99 })] {
        client.send(&message).await.unwrap();
    }
    let order = session.expect_order().await.number;
    let output = "output";
    session.send_log(order, 0, output).await;
    session.succeed(order, output.len() as u64).await;

    let is_complete = |received: &Vec<Received>| {
        let text = format!("{received:?}");
        text.contains("job.ended") && text.contains("last: true") && text.matches("\"refused\"").count() == 2
    };
    let before = until_seen_async("all messages", async || read_all(&mut client).await, is_complete).await;
    site.server.end().await;

    for name in ["status", "logs"] {
        // Compaction may also remove the last records, which leaves unused offsets at the end of a topic.
        kafka.with_topic(name, |log| {
            log.compact();
            log.end += 3;
        });
    }
    let after = read_all(&mut client).await;
    assert!(
        before.iter().all(|received| after.contains(received)),
        "{before:?} became {after:?}"
    );
}

#[tokio::test]
async fn the_key_is_the_job_unless_the_topic_is_compacted() {
    let kafka = MockKafka::start(KAFKA_4_0, None).await;
    let (site, _data) = kafka.start_server().await;

    let has_key = |fits: fn(&[u8]) -> bool| {
        kafka.with_topic("status", |log| {
            log.records().any(|record| fits(record.key.as_ref().unwrap()))
        })
    };
    kafka.append_tasks([job_batch("a")]);
    until_async("the key 1", async || has_key(|key| key == b"1")).await;

    kafka.with_topic("status", |log| log.is_compacted = true);
    // In a compacted topic, each message needs its own key, or it would replace the job's earlier messages.
    until_async("a key of its own", async || {
        kafka.append_tasks([job_batch("a")]);
        has_key(|key| key.starts_with(b"1/"))
    })
    .await;

    site.server.end().await;
}

#[tokio::test]
async fn gaps_empty_batches_and_tombstones_are_passed() {
    let kafka = MockKafka::start(KAFKA_4_0, None).await;
    let (site, _data) = kafka.start_server().await;

    let mut thinned = job_batch("a deleted gone");
    let empty = || Batch { records: Vec::new(), ..job_batch("x y") };
    thinned.records.pop();
    thinned.records[1].value = None;

    kafka.append_tasks([empty(), empty(), empty(), thinned]);
    kafka.until_read().await;

    kafka.with_topic("tasks", |log| log.end += 100);
    kafka.append_tasks([job_batch("b")]);
    assert_eq!(kafka.answers_up_to("b").await, "a b");

    site.server.end().await;
}

#[tokio::test]
async fn the_brokers_time_tells_the_age_and_earlier_positions_hold() {
    let kafka = MockKafka::start(KAFKA_4_0, None).await;
    let (site, data) = kafka.start_server().await;

    // Jobs older than 10 minutes are refused. Both of these have a producer's time of an hour ago, but the first also
    // has the broker's time, which is now.
    let late = |key| Batch { time: now_millis() - 3_600_000, ..job_batch(key) };
    kafka.append_tasks([Batch { attributes: LOG_APPEND_TIME, ..late("a") }, late("old")]);
    assert_eq!(kafka.answers_up_to("old").await, "a refused:old");

    // After this change, the saved position holds the producer's time of a record that has the broker's time. Release
    // a4a1164 saved positions in that form.
    let use_broker_time = || {
        kafka.with_topic("tasks", |log| {
            log.batches
                .values_mut()
                .for_each(|batch| batch.attributes = LOG_APPEND_TIME);
        });
    };
    let site = site.restart(kafka.config(data.path()), use_broker_time).await;
    kafka.append_tasks([job_batch("next")]);
    assert_eq!(kafka.answers_up_to("next").await, "a refused:old next");

    site.server.end().await;
}

#[tokio::test]
async fn a_new_leader_a_quota_and_a_new_topic_lose_nothing() {
    let kafka = MockKafka::start(KAFKA_4_0, None).await;
    let (site, data) = kafka.start_server().await;

    kafka.append_tasks([job_batch("a1")]);
    kafka.answers_up_to("a1").await;

    kafka.state().leader = 1;
    kafka.state().throttled_fetches = 5;
    kafka.append_tasks([job_batch("a2")]);
    assert_eq!(kafka.answers_up_to("a2").await, "a1 a2");
    assert_eq!(site.until_source_is("kafka", "healthy").await["loss"], Value::Null);

    // The topic is replaced by a new one, which has a transaction marker at the server's saved position.
    let replace_topic = || {
        kafka.with_topic("tasks", |log| *log = PartitionLog::default());
        kafka.append_tasks([
            job_batch("b1").in_transaction_of(1),
            Batch::marker(now_millis(), 1, true),
            job_batch("b2"),
        ]);
    };
    let site = site.restart(kafka.config(data.path()), replace_topic).await;
    assert_eq!(kafka.answers_up_to("b2").await, "a1 a2 b1 b2");
    let loss = &site.until_source_is("kafka", "healthy").await["loss"];
    assert_eq!(
        loss["detail"],
        "the position 1 in tasks/0 is gone: continuing from the oldest, 0"
    );

    // The server creates a deleted topic again.
    kafka.state().topics.remove("tasks");
    until_found("the topic", || kafka.state().topics.get("tasks").map(drop)).await;
    kafka.append_tasks([job_batch("c1")]);
    assert_eq!(kafka.answers_up_to("c1").await, "a1 a2 b1 b2 c1");

    site.server.end().await;
}

#[tokio::test]
async fn the_lagging_watermark_of_a_new_leader_is_no_loss() {
    let kafka = MockKafka::start(KAFKA_4_0, None).await;
    let (site, data) = kafka.start_server().await;

    kafka.append_tasks([job_batch("a b")]);
    kafka.answers_up_to("b").await;

    // The next three fetches get the high watermark 0, as from a new leader whose followers have not fetched yet.
    let lag = || kafka.with_topic("tasks", |log| log.lagging_fetches = 3);
    lag();
    kafka.append_tasks([job_batch("c")]);
    assert_eq!(kafka.answers_up_to("c").await, "a b c");
    assert_eq!(site.until_source_is("kafka", "healthy").await["loss"], Value::Null);

    let site = site.restart(kafka.config(data.path()), lag).await;
    kafka.append_tasks([job_batch("d")]);
    assert_eq!(kafka.answers_up_to("d").await, "a b c d");
    assert_eq!(site.until_source_is("kafka", "healthy").await["loss"], Value::Null);

    site.server.end().await;
}

#[tokio::test]
async fn an_outage_shows_in_the_health() {
    let kafka = MockKafka::start(KAFKA_4_0, None).await;
    let (site, _data) = kafka.start_server().await;

    kafka.state().is_down = true;
    let failing = site.until_source_is("kafka", "failing").await;
    assert!(
        failing["problem"]["detail"]
            .as_str()
            .unwrap()
            .contains("has closed the connection"),
        "{failing}"
    );
    // Only an account with a role in all clusters sees the detail of a problem.
    let ci = site.admin.log_in("ci", "password of ci").await;
    let sources = ci.get("/api/sources").await;
    assert_eq!(
        (&sources[0]["state"], &sources[0]["problem"]["detail"]),
        (&json!("failing"), &Value::Null)
    );

    kafka.state().is_down = false;
    assert_eq!(site.until_source_is("kafka", "healthy").await["problem"], Value::Null);

    site.server.end().await;
}

/// Returns a TLS acceptor with a new self-signed certificate for 127.0.0.1, and writes that certificate to the file
/// `authority`.
fn self_signed_acceptor(authority: &Path) -> TlsAcceptor {
    let generated = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let text = base64::Engine::encode(&base64::engine::general_purpose::STANDARD, generated.cert.der());
    std::fs::write(
        authority,
        format!("-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n"),
    )
    .unwrap();

    let config = ServerConfig::builder_with_provider(hearsay_service::certificate::crypto_provider());
    let config = config
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth();
    let key = generated.signing_key.serialize_der().try_into().unwrap();
    let chain = vec![generated.cert.der().clone()];
    Arc::new(config.with_single_cert(chain, key).unwrap()).into()
}

#[tokio::test]
async fn a_login_over_tls_is_renewed_before_it_expires() {
    const LIFETIME: Duration = Duration::from_secs(2);
    let authority = tempfile::NamedTempFile::new().unwrap();
    let kafka = MockKafka::start(KAFKA_4_0, Some(self_signed_acceptor(authority.path()))).await;
    kafka.state().login = Some(("secret", LIFETIME));
    for name in ["tasks", "admin_commands", "status", "logs"] {
        kafka.with_topic(name, |_| ());
    }

    let address = kafka.address();
    let ca = authority.path().display();
    let url = format!("kafkas://ci:secret@{address}?sasl=plain&ca={ca}");

    for (url, reason) in [
        (
            url.replace("secret", "guess"),
            "cannot log in with PLAIN: SaslAuthenticationFailed: Invalid",
        ),
        (url.replace("plain", "scram-sha-256"), "the broker offers [PLAIN]"),
        (kafka.url(), "does it need TLS"),
    ] {
        let error = Client::new(&url)
            .unwrap()
            .start(Start::Now)
            .await
            .unwrap_err()
            .to_string();
        assert!(error.contains(reason), "{error}");
    }

    let mut client = Client::new(&url).unwrap();
    client.send(&job_message("a")).await.unwrap();
    let logins = kafka.state().logins;

    tokio::time::sleep(LIFETIME).await;
    client.send(&job_message("b")).await.unwrap();
    assert_eq!(kafka.with_topic("tasks", |log| log.end), 2);
    assert!(kafka.state().logins > logins);
}
