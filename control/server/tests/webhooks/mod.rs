//! Tests webhooks with a receiver on loopback. It also tests the audit events for failed logins and changed labels.

mod delivery;
mod watchdog;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

use axum::Router;
use axum::extract::Request;
use axum::http::StatusCode;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hearsay_service::certificate::Certificate;
use hearsay_testing::{TIMEOUT, until_seen_async};
use ring::hmac;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::support::{ApiClient, MockAgent, start_server};

/// The path, the headers and the body of a received request.
type ReceivedRequest = (String, BTreeMap<String, String>, String);

/// An HTTP server that records the requests of a webhook.
struct MockReceiver {
    /// The URL for the webhook. Its password and its path contain `url-secret`, which the server must never show.
    url: String,
    /// The HTTP status with which the receiver responds.
    status: Arc<AtomicU16>,
    requests: mpsc::UnboundedReceiver<ReceivedRequest>,
}

impl MockReceiver {
    async fn start(status: u16) -> Self {
        Self::start_with(status, None).await
    }

    /// Starts a receiver that serves HTTPS if it has a certificate.
    async fn start_with(status: u16, certificate: Option<Certificate>) -> Self {
        let scheme = if certificate.is_some() { "https" } else { "http" };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!(
            "{scheme}://user:url-secret@{}/hook/url-secret/?a=b",
            listener.local_addr().unwrap()
        );
        let status = Arc::new(AtomicU16::new(status));
        let (sender, requests) = mpsc::unbounded_channel();

        let current = Arc::clone(&status);
        let router = Router::new().fallback(async move |request: Request| {
            let status = StatusCode::from_u16(current.load(Ordering::SeqCst)).unwrap();
            let (head, body) = request.into_parts();
            let headers = head
                .headers
                .iter()
                .map(|(name, value)| (name.to_string(), value.to_str().unwrap().into()));
            let body = String::from_utf8(axum::body::to_bytes(body, 1 << 20).await.unwrap().to_vec()).unwrap();
            let _ = sender.send((head.uri.to_string(), headers.collect(), body));
            let retry_after = if status == StatusCode::SERVICE_UNAVAILABLE {
                "3600"
            } else {
                "0"
            };
            (status, [("location", "/elsewhere"), ("retry-after", retry_after)])
        });

        let tls = certificate.map(|certificate| tokio::sync::watch::channel(certificate).1);
        tokio::spawn(hearsay_service::listener::serve(listener, tls, router));
        Self { url, status, requests }
    }

    /// Returns the next request, and skips repeated deliveries of the message whose `webhook-id` is `last_id`.
    async fn next_request(&mut self, last_id: &str) -> ReceivedRequest {
        loop {
            let request = timeout(TIMEOUT, self.requests.recv()).await.unwrap().unwrap();
            let (path, headers, _) = &request;
            assert_eq!(path, "/hook/url-secret/?a=b", "no redirect is followed");
            if headers["webhook-id"] != last_id {
                return request;
            }
        }
    }
}

impl ApiClient {
    pub(crate) async fn metrics(&self) -> String {
        let (status, text) = self.send_for_text("GET", "/metrics", &[], &Value::Null).await;
        assert_eq!(status, 200, "{text}");
        text
    }
}

/// Checks that one of a request's signatures is that of `secret`, and returns the request's JSON body.
fn verify_signature(secret: &Value, (_, headers, body): &ReceivedRequest) -> Value {
    let key = STANDARD
        .decode(secret.as_str().unwrap().strip_prefix("whsec_").unwrap())
        .unwrap();
    let signed = format!("{}.{}.{body}", headers["webhook-id"], headers["webhook-timestamp"]);
    let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), signed.as_bytes());

    let expected = format!("v1,{}", STANDARD.encode(signature));
    assert!(
        headers["webhook-signature"].split(' ').any(|sent| sent == expected),
        "{headers:?}"
    );
    serde_json::from_str(body).unwrap()
}

/// Runs a job with this name, which fails because its host is not connected. Its command and environment contain
/// secrets.
async fn run_failing_job(client: &ApiClient, name: &str) {
    let exec = json!({ "command": ["mysql", "-pcommand-secret"], "env": { "A": "env-secret" } });
    let job = json!({ "name": name, "stage": [{ "on": "h1", "wait": "0s", "exec": exec }] });

    let (_, job) = client.send("POST", "/api/jobs", &[], &job).await;
    assert_eq!(client.until_ended(job["id"].as_u64().unwrap()).await["state"], "FAILED");
}

#[tokio::test]
async fn events_wait_for_their_receiver_across_a_restart_and_a_new_url() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    MockAgent::new(client.join_token(json!({})).await, "h1")
        .enrol()
        .await
        .unwrap();
    // This job fails before the webhook exists, so it is never delivered.
    run_failing_job(&client, "before").await;

    let mut moved = MockReceiver::start(307).await;
    let new = json!({ "name": "chat", "url": moved.url, "events": ["job.failed"] });
    let (status, added) = client.send("POST", "/api/webhooks", &[], &new).await;
    assert_eq!(status, 201, "{added}");
    assert_eq!(client.send("POST", "/api/webhooks", &[], &new).await.0, 409);

    // The first job is named after its command, so the message must omit the name. The second name needs escaping.
    run_failing_job(&client, "mysql -pcommand-secret").await;
    run_failing_job(&client, "nightly <!here>").await;

    let first = moved.next_request("").await;
    let list = async || client.get("/api/webhooks").await;
    let failing = until_seen_async("the failure", list, |list| list[0]["state"] == "failing").await;
    assert!(
        failing[0]["problem"]["detail"]
            .as_str()
            .unwrap()
            .contains("307 Temporary Redirect: redirects are not")
    );

    let shown = format!(
        "{failing} {}",
        client.get("/api/events?kinds=all&who=admin&after=0").await
    );
    assert!(
        shown.contains("webhook.added") && !shown.contains("url-secret") && !shown.contains("whsec_"),
        "{shown}"
    );
    server.end().await;

    let server = start_server(data.path()).await;
    let client = ApiClient { http: server.http(), ..client };
    let mut receiver = MockReceiver::start(204).await;
    let new_url = json!({ "url": receiver.url });
    assert_eq!(client.send("PATCH", "/api/webhooks/chat", &[], &new_url).await.0, 200);

    let again = receiver.next_request("").await;
    // The repeated delivery has the same ID and the same body.
    assert_eq!((&again.1["webhook-id"], &again.2), (&first.1["webhook-id"], &first.2));
    assert_eq!(
        again.1["authorization"],
        format!("Basic {}", STANDARD.encode("user:url-secret"))
    );
    let body = verify_signature(&added["secret"], &again);
    assert_eq!(
        (&body["type"], &body["text"]),
        (&json!("job.failed"), &json!("Job 2 of admin failed on h1"))
    );
    assert!(!again.2.contains("secret"), "{}", again.2);

    let second = receiver.next_request(&first.1["webhook-id"]).await;
    let body = verify_signature(&added["secret"], &second);
    assert_eq!(body["text"], "Job 3 (nightly &lt;!here&gt;) of admin failed on h1");
    assert_eq!(
        (&body["data"]["name"], &body["data"]["hosts"]),
        (&json!("nightly <!here>"), &json!(["h1"]))
    );

    let list = async || client.get("/api/webhooks").await;
    until_seen_async("the recovery", list, |list| list[0]["state"] == "healthy").await;

    receiver.status.store(500, Ordering::SeqCst);
    let (_, outcome) = client.send("POST", "/api/webhooks/chat/test", &[], &Value::Null).await;
    assert_eq!(outcome["delivered"], false);
    let test_message = receiver.next_request(&second.1["webhook-id"]).await;
    assert_eq!(
        verify_signature(&added["secret"], &test_message)["type"],
        "webhook.test"
    );

    for expected in [204, 404] {
        assert_eq!(
            client.send("DELETE", "/api/webhooks/chat", &[], &Value::Null).await.0,
            expected
        );
    }

    server.end().await;
}

#[tokio::test]
async fn only_an_admin_of_all_clusters_has_webhooks_and_wrong_settings_are_named() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;

    let url = "http://127.0.0.1:1/url-secret";
    for (mut settings, expected) in [
        (json!({ "url": "127.0.0.1/url-secret" }), "must begin with http://"),
        (json!({ "url": "http://127.0.0.1/url-secret a" }), "has a space"),
        (json!({ "url": "http://127.0.0.1/url-secret\r\nA: b" }), "has a space"),
        (json!({ "url": url, "secret": "password" }), "24 to 64 bytes"),
        (json!({ "url": url, "events": [] }), "`events` is empty"),
        (json!({ "url": url, "events": ["job.ended"] }), "job.failed"),
        (json!({ "url": url, "ca": "x" }), "needs TLS"),
        (json!({ "url": "https://127.0.0.1:1/", "ca": "x" }), "no certificate"),
        (json!({ "url": url, "backoff": "slow" }), "standard"),
        (json!({ "url": url, "keep_old_secret": "1h" }), "no secret to replace"),
        (json!({ "url": url, "schedules": ["a\u{0}"] }), "the schedule"),
        (json!({}), "needs `name` and `url`"),
    ] {
        settings["name"] = "a".into();
        let (status, text) = client.send_for_text("POST", "/api/webhooks", &[], &settings).await;
        assert!(
            status == 400 && text.contains(expected) && !text.contains("url-secret"),
            "{settings}: {text}"
        );
    }

    let new = json!({ "name": "a", "url": url });
    assert_eq!(client.send("POST", "/api/webhooks", &[], &new).await.0, 201);

    let account = json!({ "name": "ops", "password": "a-password-1", "roles": { "*": "operator", "web": "admin" } });
    assert_eq!(client.send("POST", "/api/accounts", &[], &account).await.0, 201);
    let ops = client.log_in("ops", "a-password-1").await;
    for (method, path) in [
        ("GET", ""),
        ("POST", ""),
        ("GET", "/a"),
        ("PATCH", "/a"),
        ("DELETE", "/a"),
        ("POST", "/a/test"),
        ("POST", "/a/resume"),
        ("GET", "/a/set-aside"),
        ("DELETE", "/a/set-aside/1"),
        ("POST", "/a/set-aside/1/send"),
    ] {
        assert_eq!(
            ops.send(method, &format!("/api/webhooks{path}"), &[], &new).await.0,
            403,
            "{method} {path}"
        );
    }

    server.end().await;
}

#[tokio::test]
async fn the_audit_has_wrong_passwords_and_labels() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    MockAgent::new(client.join_token(json!({})).await, "h1")
        .enrol()
        .await
        .unwrap();

    for labels in [
        json!({ "rack": "r1", "role": "web" }),
        json!({ "rack": null, "role": "db" }),
    ] {
        let change = json!({ "merge": labels });
        assert_eq!(client.send("PATCH", "/api/hosts/h1", &[], &change).await.0, 200);
    }

    for name in ["typed-password"].into_iter().chain(["admin"; 29]) {
        let login = json!({ "name": name, "password": "wrong" });
        assert!([401, 429].contains(&client.send("POST", "/api/login", &[], &login).await.0));
    }
    server.end().await;

    let server = start_server(data.path()).await;
    let client = ApiClient { http: server.http(), ..client };

    let events = client.get("/api/events?kinds=all").await;
    let lines = |what: &str| -> Vec<String> {
        let chosen = events.as_array().unwrap().iter().filter(|event| event["what"] == what);
        chosen
            .map(|event| format!("{} {}", event["who"], event["detail"]).replace('"', ""))
            .collect()
    };
    assert_eq!(
        lines("host.labelled"),
        ["admin rack=r1, role=web", "admin role=db, removed rack"]
    );

    let failed = lines("login.failed");
    assert_eq!(failed[..2], ["(unknown) from 127.0.0.1", "admin from 127.0.0.1"]);
    // Of the 30 failures, the first ten get an event each. The rest are counted in a single event.
    assert_eq!(failed[10..], ["server 20 further failed logins within a minute"]);

    let last_at = events.as_array().unwrap().last().unwrap()["at"].as_u64().unwrap();
    assert!(client.get(&format!("/api/events?kinds=all&since={last_at}")).await[0]["at"] == last_at);
    assert_eq!(
        client
            .get(&format!("/api/events?kinds=all&since={}", last_at + 1))
            .await,
        json!([])
    );
    assert_eq!(client.get("/api/events?kinds=all&since=1h").await, events);
    assert_eq!(client.get("/api/events").await, events);

    server.end().await;
}

#[tokio::test]
async fn the_alert_about_a_scheduled_job_names_it_and_its_schedule() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    MockAgent::new(client.join_token(json!({})).await, "h1")
        .enrol()
        .await
        .unwrap();

    let mut receiver = MockReceiver::start(204).await;
    let webhook = json!({ "name": "chat", "url": receiver.url, "events": ["job.failed"] });
    let (_, added) = client.send("POST", "/api/webhooks", &[], &webhook).await;

    let job = json!({ "name": "backup", "stage": [{ "on": "h1", "wait": "0s", "exec": { "command": ["backup"] } }] });
    let schedule = json!({ "name": "nightly", "job": job });
    assert_eq!(client.send("POST", "/api/schedules", &[], &schedule).await.0, 201);
    assert_eq!(
        client
            .send("POST", "/api/schedules/nightly/run", &[], &Value::Null)
            .await
            .0,
        202
    );

    let body = verify_signature(&added["secret"], &receiver.next_request("").await);
    assert_eq!(
        body["text"],
        "Job 1 (backup) of admin in the schedule nightly failed on h1"
    );
    assert_eq!(body["data"]["schedule"], "nightly");
    assert_eq!(body["data"]["page"], "/#/jobs/1");
    server.end().await;
}

#[tokio::test]
async fn drift_is_told_once_with_its_thing_its_host_and_its_time() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    let mut receiver = MockReceiver::start(204).await;
    let new = json!({ "name": "chat", "url": receiver.url });
    let (_, added) = client.send("POST", "/api/webhooks", &[], &new).await;

    let agent = MockAgent::new(client.join_token(json!({})).await, "h1");
    agent.enrol().await.unwrap();
    let session = agent.open_session(0, &[]).await.unwrap();
    let file = json!({ "thing": "file /etc/motd", "change": "content differs", "since": 60_000 });
    let unit = json!({ "thing": "unit web", "change": "is not running", "since": 120_000 });
    for drift in [json!([file]), json!([file]), json!([file, unit])] {
        let component =
            json!({ "name": "fleet", "version": "1", "state": "healthy", "fingerprint": "f", "drift": drift });
        let facts = json!({ "components": [component] });
        session
            .send(hearsay_control::session::FromHost::Facts(facts.to_string()))
            .await;
    }

    let first = receiver.next_request("").await;
    let second = receiver.next_request(&first.1["webhook-id"]).await;
    let [first, second] = [first, second].map(|request| verify_signature(&added["secret"], &request));
    assert_eq!(
        first["text"],
        "The configuration fleet has drifted on h1: file /etc/motd: content differs, since 1970-01-01 00:01:00 UTC"
    );
    assert!(
        second["text"]
            .as_str()
            .unwrap()
            .contains("h1: unit web: is not running"),
        "{second}"
    );
    assert_eq!(
        (&second["type"], &second["data"]["drift"]),
        (&json!("component.drifted"), &json!([file, unit]))
    );
    server.end().await;
}
