//! Tests the options of a webhook's delivery: refused messages, the standard backoff, and the change of its secret.

use std::sync::atomic::Ordering;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hearsay_service::certificate::Certificate;
use hearsay_testing::until_seen_async;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use serde_json::{Value, json};

use super::{MockReceiver, run_failing_job, verify_signature};
use crate::batches::enrol_host;
use crate::support::{ApiClient, start_server};

const WEBHOOK: &str = "/api/webhooks/chat";

/// Adds the webhook `chat` for failed jobs, and a host on which jobs fail. Returns the webhook's secret.
async fn add_webhook(client: &ApiClient, receiver: &MockReceiver, mut settings: Value) -> Value {
    enrol_host(client, "h1", "web").await;

    settings["name"] = "chat".into();
    settings["url"] = receiver.url.as_str().into();
    settings["events"] = json!(["job.failed"]);
    let (status, added) = client.send("POST", "/api/webhooks", &[], &settings).await;
    assert_eq!(status, 201, "{added}");
    added["secret"].clone()
}

async fn until_webhook(client: &ApiClient, is_reached: impl Fn(&Value) -> bool) -> Value {
    until_seen_async("the webhook's state", async || client.get(WEBHOOK).await, is_reached).await
}

async fn post(client: &ApiClient, path: &str) -> (u16, Value) {
    client.send("POST", path, &[], &Value::Null).await
}

#[tokio::test]
async fn a_refused_message_is_set_aside_and_makes_its_webhook_fail() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    let mut receiver = MockReceiver::start(422).await;
    let secret = add_webhook(&client, &receiver, json!({})).await;

    run_failing_job(&client, "first").await;
    run_failing_job(&client, "second").await;
    let first = receiver.next_request("").await;
    let failing = until_webhook(&client, |webhook| webhook["set_aside_count"] == 2).await;
    assert_eq!(
        (&failing["state"], &failing["last_delivered_at"]),
        (&json!("failing"), &Value::Null)
    );
    server.end().await;

    // Neither a restart nor a receiver that works again sends them by itself.
    while receiver.requests.try_recv().is_ok() {}
    receiver.status.store(204, Ordering::SeqCst);
    let server = start_server(data.path()).await;
    let client = ApiClient { http: server.http(), ..client };
    run_failing_job(&client, "third").await;
    let third = verify_signature(&secret, &receiver.next_request("").await);
    assert_eq!(third["data"]["name"], "third");
    let delivered = until_webhook(&client, |webhook| webhook["last_delivered_at"].is_u64()).await;
    assert_eq!(delivered["state"], "failing", "two messages have never arrived");

    let messages = client.get(&format!("{WEBHOOK}/set-aside")).await;
    assert_eq!(messages[1]["text"], "Job 2 (second) of admin failed on h1");
    assert!(messages[1]["detail"].as_str().unwrap().contains("422"), "{messages}");
    assert!(
        client
            .metrics()
            .await
            .contains("hearsay_webhook_messages_set_aside 2\n")
    );

    let [first_path, second_path] = [0, 1].map(|index| format!("{WEBHOOK}/set-aside/{}", messages[index]["event"]));
    let send_first = format!("{first_path}/send");
    assert_eq!(post(&client, &send_first).await.1["delivered"], true);
    let again = receiver.next_request("").await;
    assert_eq!((&again.1["webhook-id"], &again.2), (&first.1["webhook-id"], &first.2));
    assert_eq!(post(&client, &send_first).await.0, 404);

    receiver.status.store(422, Ordering::SeqCst);
    let (_, outcome) = post(&client, &format!("{second_path}/send")).await;
    assert_eq!(outcome["delivered"], false);
    for expected in [204, 404] {
        assert_eq!(client.send("DELETE", &second_path, &[], &Value::Null).await.0, expected);
    }

    let history = client.get("/api/events?kinds=all").await.to_string();
    let counts = ["set_aside", "resent", "discarded"].map(|what| history.matches(&format!("webhook.{what}")).count());
    assert_eq!(counts, [2, 1, 1]);

    // A later webhook of the same name inherits nothing.
    run_failing_job(&client, "fourth").await;
    until_webhook(&client, |webhook| webhook["set_aside_count"] == 1).await;
    client.send("DELETE", WEBHOOK, &[], &Value::Null).await;
    assert!(
        client
            .metrics()
            .await
            .contains("hearsay_webhook_messages_set_aside 0\n")
    );
    server.end().await;
}

#[tokio::test]
async fn a_receiver_that_is_gone_disables_a_standard_webhook_and_its_events_wait() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    let mut receiver = MockReceiver::start(410).await;
    let secret = add_webhook(&client, &receiver, json!({ "backoff": "standard" })).await;

    run_failing_job(&client, "first").await;
    let first = receiver.next_request("").await;
    until_webhook(&client, |webhook| webhook["disabled"] == true).await;
    server.end().await;

    let server = start_server(data.path()).await;
    let client = ApiClient { http: server.http(), ..client };
    run_failing_job(&client, "second").await;
    let webhook = until_webhook(&client, |webhook| webhook["state"] == "failing").await;
    let problem = webhook["problem"]["detail"].as_str().unwrap();
    assert!(
        problem.contains("webhook resume chat") && problem.contains("410 Gone"),
        "{problem}"
    );
    assert!(receiver.requests.try_recv().is_err());

    // The receiver asks for a pause of an hour, which only another `resume` ends.
    let resume = format!("{WEBHOOK}/resume");
    receiver.status.store(503, Ordering::SeqCst);
    assert_eq!(post(&client, &resume).await.1["disabled"], false);
    assert_eq!(receiver.next_request("").await.2, first.2);

    receiver.status.store(204, Ordering::SeqCst);
    post(&client, &resume).await;
    for name in ["first", "second"] {
        assert_eq!(
            verify_signature(&secret, &receiver.next_request("").await)["data"]["name"],
            name
        );
    }
    server.end().await;
}

#[tokio::test]
async fn a_replaced_secret_also_signs_for_the_chosen_time() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    let mut receiver = MockReceiver::start(204).await;
    let old = add_webhook(&client, &receiver, json!({})).await;

    let edit = async |settings: Value| client.send("PATCH", WEBHOOK, &[], &settings).await;
    let mut assert_signed_by = async |secrets: &[&Value]| {
        post(&client, &format!("{WEBHOOK}/test")).await;
        let request = receiver.next_request("").await;
        assert_eq!(request.1["webhook-signature"].split(' ').count(), secrets.len());
        for secret in secrets {
            verify_signature(secret, &request);
        }
    };

    assert_eq!(edit(json!({ "keep_old_secret": "1h" })).await.0, 400);
    let rotation = json!({ "new_secret": true, "keep_old_secret": "1h" });
    let new = edit(rotation.clone()).await.1["secret"].clone();
    assert_signed_by(&[&old, &new]).await;

    // Neither a repetition, another setting nor a third secret drops the one that the receiver may still use.
    assert_eq!(edit(json!({ "secret": new, "keep_old_secret": "1h" })).await.0, 200);
    let (_, webhook) = edit(json!({ "text_only": true })).await;
    assert!(webhook["old_secret_until"].is_u64() && !webhook.to_string().contains("whsec_"));
    assert_eq!(edit(rotation).await.0, 400);
    assert_signed_by(&[&old, &new]).await;

    edit(json!({ "keep_old_secret": "1s" })).await;
    until_webhook(&client, |webhook| webhook["old_secret_until"].is_null()).await;
    assert_signed_by(&[&new]).await;

    edit(json!({ "secret": old, "keep_old_secret": "1h" })).await;
    edit(json!({ "keep_old_secret": "0s" })).await;
    assert_signed_by(&[&old]).await;

    edit(json!({ "secret": new })).await;
    assert_signed_by(&[&new]).await;
    server.end().await;
}

#[tokio::test]
async fn a_failed_test_is_remembered_and_waiting_messages_are_counted() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    let receiver = MockReceiver::start(404).await;
    add_webhook(&client, &receiver, json!({})).await;

    assert_eq!(post(&client, &format!("{WEBHOOK}/test")).await.1["delivered"], false);
    assert_eq!(client.get(WEBHOOK).await["state"], "failing");

    run_failing_job(&client, "first").await;
    run_failing_job(&client, "second").await;
    assert_eq!(client.get(WEBHOOK).await["waiting_count"], 2);

    receiver.status.store(204, Ordering::SeqCst);
    until_webhook(&client, |webhook| webhook["state"] == "healthy").await;
    server.end().await;
}

#[tokio::test]
async fn a_receiver_with_a_private_authority_gets_messages_only_once_that_is_trusted() {
    let mut parameters = CertificateParams::default();
    parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    parameters.distinguished_name.push(DnType::CommonName, "authority");
    let authority = CertifiedIssuer::self_signed(parameters, KeyPair::generate().unwrap()).unwrap();
    let key = KeyPair::generate().unwrap();
    let leaf = CertificateParams::new(["127.0.0.1".to_owned()])
        .unwrap()
        .signed_by(&key, &authority)
        .unwrap();
    let pem = |label: &str, der: &[u8]| {
        format!(
            "-----BEGIN {label}-----\n{}\n-----END {label}-----\n",
            STANDARD.encode(der)
        )
    };
    let files = pem("CERTIFICATE", leaf.der()) + &pem("PRIVATE KEY", key.serialized_der());
    let certificate = Certificate::new(files.as_bytes(), files.as_bytes(), "the receiver").unwrap();

    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    let mut receiver = MockReceiver::start_with(204, Some(certificate)).await;
    let secret = add_webhook(&client, &receiver, json!({})).await;

    run_failing_job(&client, "two\nlines").await;
    let failing = until_webhook(&client, |webhook| webhook["state"] == "failing").await;
    assert!(
        failing["problem"]["detail"].to_string().contains("certificate"),
        "{failing}"
    );
    assert!(receiver.requests.is_empty());

    client
        .send(
            "PATCH",
            WEBHOOK,
            &[],
            &json!({ "ca": pem("CERTIFICATE", authority.der()) }),
        )
        .await;
    let message = verify_signature(&secret, &receiver.next_request("").await);
    assert!(message["text"].as_str().unwrap().contains(r"(two\nlines)"), "{message}");
    server.end().await;
}
