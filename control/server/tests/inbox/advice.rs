//! Tests the adviser. A local mock of the chat completions API plays the language model.

use std::path::Path;
use std::sync::{Arc, Mutex};

use axum::http::{HeaderMap, StatusCode, Uri};
use axum::routing::post;
use axum::{Json, Router};
use hearsay_server::{Config, Model};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::{InboxServer, job};
use crate::support::{ApiClient, config};

/// Returns the settings of a server that uses the model at `url`, with the API key `the-key`.
fn model_config(data: &Path, url: String) -> Config {
    let llm = Some(Model::new(url, "m".to_owned(), Some("the-key".to_owned())));
    Config { llm, ..config(data) }
}

/// Starts a mock model that proposes a job on the host named by the last word of the question. The word `quota` gets an
/// error response instead, and `malformed` an invalid job.
///
/// Returns the model's URL, and the list in which the model records its requests.
async fn start_model() -> (String, Arc<Mutex<Vec<Value>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let requests = Arc::<Mutex<Vec<Value>>>::default();
    let url = format!("http://{}/v1/", listener.local_addr().unwrap());
    let recorded = Arc::clone(&requests);

    let complete = async move |headers: HeaderMap, Json(request): Json<Value>| {
        assert_eq!(headers["authorization"], "Bearer the-key");
        let question = request["messages"][1]["content"].as_str().unwrap();
        let host = question.rsplit(' ').next().unwrap().to_owned();
        recorded.lock().unwrap().push(request);

        if host == "quota" {
            return (
                StatusCode::TOO_MANY_REQUESTS,
                Json(json!({ "error": { "message": "no quota for the-key" } })),
            );
        }

        let job = if host == "malformed" {
            json!({ "stage": [{ "on": 7 }] })
        } else {
            job(&host)
        };
        // The server must remove the escape character, which would otherwise reach the user's terminal.
        let content = json!({ "answer": "look\u{1b}[2J", "job": job }).to_string();
        (
            StatusCode::OK,
            Json(json!({ "choices": [{ "message": { "content": content } }] })),
        )
    };

    tokio::spawn(axum::serve(listener, Router::new().route("/v1/chat/completions", post(complete))).into_future());
    (url, requests)
}

/// Asks the adviser. `query` is the URL's query with its `?`, or is empty.
async fn ask(client: &ApiClient, query: &str, question: Value) -> (u16, Value) {
    client
        .send("POST", &format!("/api/advice{query}"), &[], &question)
        .await
}

#[tokio::test]
async fn the_model_sees_what_the_asker_sees_and_starts_nothing() {
    let data = tempfile::tempdir().unwrap();
    let (url, requests) = start_model().await;
    let site = InboxServer::new(model_config(data.path(), url)).await;
    let ci = site.admin.log_in("ci", "password of ci").await;
    let last_order = 0;
    let open_orders = [];
    let mut session = site.h1.open_session(last_order, &open_orders).await.unwrap();

    for host in ["h1", "d1"] {
        assert_eq!(site.admin.send("POST", "/api/jobs", &[], &job(host)).await.0, 202);
    }
    let order = session.expect_order().await.number;
    session.send_log(order, 0, "disk full\n").await;
    session.succeed(order, 10).await;
    site.admin.until_ended(1).await;

    // A dry run returns the prompt, without sending it to the model.
    let dry_run = async |client, job: Value| ask(client, "?dry_run=true", json!({ "question": "?", "job": job })).await;
    let plain = dry_run(&ci, Value::Null).await.1.to_string();
    let with_job = dry_run(&ci, json!(1)).await.1.to_string();
    assert!(
        plain.contains("job.ended job 1") && !plain.contains("d1") && !plain.contains("disk full"),
        "{plain}"
    );
    assert!(with_job.contains("disk full"), "{with_job}");
    let for_admin = dry_run(&site.admin, Value::Null).await.1.to_string();
    assert!(for_admin.contains("d1: not connected"));
    assert_eq!(
        (dry_run(&ci, json!(2)).await.0, requests.lock().unwrap().len()),
        (404, 0)
    );

    let advice = ask(&ci, "", json!({ "question": "h1" })).await;
    assert_eq!(advice, (200, json!({ "answer": "look[2J", "job": job("h1") })));

    for (host, reason) in [
        ("d1", "it fails a dry run: "),
        ("nobody", "nobody"),
        ("malformed", "no valid job: stage"),
    ] {
        let (status, advice) = ask(&ci, "", json!({ "question": host })).await;
        assert_eq!(
            (status, &advice["answer"], &advice["job"]),
            (200, &json!("look[2J"), &Value::Null)
        );
        assert!(advice["job_dropped"].as_str().unwrap().contains(reason), "{advice}");
    }

    let (status, problem) = ask(&ci, "", json!({ "question": "quota" })).await;
    assert!(
        status == 502 && problem["detail"].as_str().unwrap().ends_with("no quota for …"),
        "{problem}"
    );
    assert_eq!(
        (ask(&ci, "", json!({ "question": " " })).await.0, site.job_count().await),
        (400, 2)
    );

    site.server.end().await;
}

#[tokio::test]
async fn a_missing_model_is_told_from_one_that_is_down() {
    let data = tempfile::tempdir().unwrap();
    let site = InboxServer::new(config(data.path())).await;

    assert_eq!(ask(&site.admin, "", json!({ "question": "?" })).await.0, 501);

    // This socket reserves a port but does not listen, so connections to it are refused.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let url = format!("http://{}/v1", socket.local_addr().unwrap());
    let site = site.restart(model_config(data.path(), url), || ()).await;
    assert_eq!(ask(&site.admin, "", json!({ "question": "?" })).await.0, 502);

    site.server.end().await;
}

/// Starts a mock model that refuses the response format `json_schema`, and wraps its JSON in reasoning and prose. Its
/// answer repeats the request's URI, response format, and the headers `authorization` and `api-key`. Returns the
/// model's URL.
async fn start_echo_model() -> String {
    let complete = async |uri: Uri, headers: HeaderMap, Json(request): Json<Value>| {
        let format = request["response_format"]["type"].as_str().unwrap_or("none");
        if format == "json_schema" {
            return (
                StatusCode::BAD_REQUEST,
                Json(json!({ "error": { "message": "no such format." } })),
            );
        }

        let keys =
            ["authorization", "api-key"].map(|name| headers.get(name).map_or("-", |value| value.to_str().unwrap()));
        let advice = json!({ "answer": format!("{uri} {format} {}", keys.join(" ")), "job": job("h1") });
        let parts = json!([{ "type": "text", "text": format!("<think>{{}}</think>Here:\n```json\n{advice}\n```") }]);
        (
            StatusCode::OK,
            Json(json!({ "choices": [{ "message": { "content": parts } }] })),
        )
    };

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, Router::new().fallback(complete)).into_future());
    address
}

#[tokio::test]
async fn options_suit_servers_without_schemas_and_azure() {
    let data = tempfile::tempdir().unwrap();
    let address = start_echo_model().await;
    let mut site = InboxServer::new(model_config(data.path(), format!("{address}/v1"))).await;

    let (status, problem) = ask(&site.admin, "", json!({ "question": "?" })).await;
    let detail = problem["detail"].as_str().unwrap();
    assert!(
        status == 502 && detail.contains("no such format. If") && detail.contains("?format=json_object"),
        "{detail}"
    );

    for (url, sent) in [
        (
            "/v1?format=json_object",
            "/v1/chat/completions json_object Bearer the-key -",
        ),
        (
            "/v1?format=text&key-header=Api-Key",
            "/v1/chat/completions none - the-key",
        ),
        (
            "/d/chat/completions?api-version=2024-10-21&format=text",
            "/d/chat/completions?api-version=2024-10-21 none - the-key",
        ),
        (
            "/d?api-version=1&format=text&key-header=authorization",
            "/d/chat/completions?api-version=1 none Bearer the-key -",
        ),
    ] {
        site = site
            .restart(model_config(data.path(), format!("{address}{url}")), || ())
            .await;
        let advice = ask(&site.admin, "", json!({ "question": "?" })).await;
        assert_eq!(advice, (200, json!({ "answer": sent, "job": job("h1") })));
    }

    site.server.end().await;
}
