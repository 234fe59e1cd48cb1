//! Tests the server's integrations: the drop folder, Kafka, Redis and the adviser. This file has the fixture that they
//! share.

#[cfg(feature = "advice")]
mod advice;
#[cfg(feature = "ftp")]
mod drop_folder;
#[cfg(feature = "kafka")]
mod kafka;
#[cfg(feature = "redis")]
mod redis;

use std::fmt::Debug;

use hearsay_server::{Config, Server, Source};
use hearsay_testing::until_seen_async;
use serde_json::{Value, json};

use crate::support::{ApiClient, MockAgent, config};

/// A running server with the host h1 in the cluster `web`, the host d1 in the cluster `db`, and the account `ci`, which
/// is an operator in `web`.
#[allow(dead_code, reason = "each feature uses a part")]
struct InboxServer {
    server: Server,
    admin: ApiClient,
    h1: MockAgent,
}

#[allow(dead_code, reason = "each feature uses a part")]
impl InboxServer {
    async fn new(config: Config) -> Self {
        let data = config.data.clone();
        let server = Server::start(config).await.unwrap();
        let admin = ApiClient::log_in_as_admin(&server, &data).await;

        let h1 = MockAgent::new(admin.join_token(json!({ "cluster": "web" })).await, "h1");
        h1.enrol().await.unwrap();
        MockAgent::new(admin.join_token(json!({ "cluster": "db" })).await, "d1")
            .enrol()
            .await
            .unwrap();

        let account = json!({ "name": "ci", "password": "password of ci", "roles": { "web": "operator" } });
        assert_eq!(admin.send("POST", "/api/accounts", &[], &account).await.0, 201);

        Self { server, admin, h1 }
    }

    /// Stops the server, calls `meanwhile`, and starts the server again with `config`.
    async fn restart(mut self, config: Config, meanwhile: impl FnOnce()) -> Self {
        self.server.end().await;
        meanwhile();

        self.server = Server::start(config).await.unwrap();
        // The new server listens on other ports.
        self.admin.http = self.server.http();
        self.h1.token.server = self.server.agents().to_owned();
        self
    }

    /// Waits until both the API and the metrics show that the server's only source, `name`, is in `state`. Returns the
    /// API's entry for that source.
    async fn until_source_is(&self, name: &str, state: &str) -> Value {
        let line = format!(
            "\nhearsay_source_healthy{{source=\"{name}\"}} {}\n",
            u8::from(state == "healthy")
        );
        let observe = async || {
            let (_, metrics) = self.admin.send_for_text("GET", "/metrics", &[], &Value::Null).await;
            let has_line = metrics.contains(&line);
            (self.admin.get("/api/sources").await[0].take(), has_line)
        };

        until_seen_async(state, observe, |(source, has_line)| {
            source["name"] == name && source["state"] == state && *has_line
        })
        .await
        .0
    }

    /// Returns the number of jobs that the server has.
    async fn job_count(&self) -> usize {
        self.admin.get("/api/jobs").await.as_array().unwrap().len()
    }
}

/// Returns a job that runs `true` on the hosts `on`.
#[allow(dead_code, reason = "not each feature uses it")]
fn job(on: &str) -> Value {
    json!({ "stage": [{ "on": on, "exec": { "command": ["true"] } }] })
}

/// Polls `find` until it returns a value, and returns that value. `what` describes it in the message of a timeout.
#[allow(dead_code, reason = "not each feature uses it")]
async fn until_found<T: Debug>(what: &str, mut find: impl FnMut() -> Option<T>) -> T {
    until_seen_async(what, async || find(), Option::is_some).await.unwrap()
}

#[tokio::test]
async fn a_wrong_setting_is_named_without_its_password() {
    let data = tempfile::tempdir().unwrap();
    let mut config = config(data.path());
    // The second argument is the account whose rights the source's jobs have.
    config.kafka = Some(Source::new("kafka://ci:secret@b1:0".to_owned(), "ci".to_owned()));
    assert!(!format!("{config:?}").contains("secret"));

    let error = format!("{:#}", Server::start(config).await.unwrap_err());
    assert!(error.contains("--kafka") && !error.contains("secret"), "{error}");
}
