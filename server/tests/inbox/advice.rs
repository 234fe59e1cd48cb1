//! The adviser, with a model that the test plays.

use std::sync::{Arc, Mutex};

use axum::http::{HeaderMap, StatusCode};
use axum::routing::post;
use axum::{Json, Router};
use serde_json::{Value, json};
use server::{Model, Options};
use tokio::net::TcpListener;

use super::{Site, job};
use crate::support::Client;

fn options(url: String) -> Options {
    let mut options = Options::default();
    options.llm = Some(Model::new(url, "m".to_owned(), Some("the-key".to_owned())));
    options
}

/// Starts a model that proposes a job on the host that the question names. Returns the requests that it gets.
async fn start_model() -> (Options, Arc<Mutex<Vec<Value>>>) {
    let (listener, requests) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), Arc::<Mutex<Vec<Value>>>::default());
    let (url, seen) = (format!("http://{}/v1/", listener.local_addr().unwrap()), Arc::clone(&requests));
    let complete = async move |headers: HeaderMap, Json(request): Json<Value>| {
        assert_eq!(headers["authorization"], "Bearer the-key");
        let host = request["messages"][1]["content"].as_str().unwrap().rsplit(' ').next().unwrap().to_owned();
        seen.lock().unwrap().push(request);
        if host == "quota" {
            return (StatusCode::TOO_MANY_REQUESTS, Json(json!({ "error": { "message": "no quota for the-key" } })));
        }
        let content = json!({ "answer": "look\u{1b}[2J", "job": job(&host) }).to_string();
        (StatusCode::OK, Json(json!({ "choices": [{ "message": { "content": content } }] })))
    };
    tokio::spawn(axum::serve(listener, Router::new().route("/v1/chat/completions", post(complete))).into_future());
    (options(url), requests)
}

async fn ask(client: &Client, query: &str, question: Value) -> (u16, Value) {
    client.send("POST", &format!("/api/advice{query}"), &[], &question).await
}

#[tokio::test]
async fn the_model_sees_what_the_asker_sees_and_starts_nothing() {
    let (data, (options, requests)) = (tempfile::tempdir().unwrap(), start_model().await);
    let site = Site::new(data.path(), options).await;
    let (ci, mut session) = (site.admin.log_in("ci", "password of ci").await, site.h1.session(0, &[]).await.unwrap());
    for host in ["h1", "d1"] {
        assert_eq!(site.admin.send("POST", "/api/jobs", &[], &job(host)).await.0, 202);
    }
    let order = session.order().await.number;
    session.log(order, 0, "disk full\n").await;
    session.succeed(order, 10).await;
    site.admin.ended(1).await;

    let told = async |client, job: Value| ask(client, "?dry_run=true", json!({ "question": "?", "job": job })).await;
    let (plain, with_job) = (told(&ci, Value::Null).await.1.to_string(), told(&ci, json!(1)).await.1.to_string());
    assert!(plain.contains("job.ended job 1") && !plain.contains("d1") && !plain.contains("disk full"), "{plain}");
    assert!(with_job.contains("disk full"), "{with_job}");
    assert!(told(&site.admin, Value::Null).await.1.to_string().contains("d1: not connected"));
    assert_eq!((told(&ci, json!(2)).await.0, requests.lock().unwrap().len()), (404, 0));

    for (host, proposed) in [("h1", job("h1")), ("d1", Value::Null), ("nobody", Value::Null)] {
        let advice = ask(&ci, "", json!({ "question": host })).await;
        assert_eq!(advice, (200, json!({ "answer": "look[2J", "job": proposed })));
    }
    let (status, problem) = ask(&ci, "", json!({ "question": "quota" })).await;
    assert!(status == 502 && problem["detail"].as_str().unwrap().ends_with("no quota for …"), "{problem}");
    assert_eq!((ask(&ci, "", json!({ "question": " " })).await.0, site.jobs().await), (400, 2));
    site.server.end().await;
}

#[tokio::test]
async fn a_missing_model_is_told_from_one_that_is_down() {
    let data = tempfile::tempdir().unwrap();
    let site = Site::new(data.path(), Options::default()).await;
    assert_eq!(ask(&site.admin, "", json!({ "question": "?" })).await.0, 501);
    // It has the port, and does not listen.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let site = site.restart(data.path(), options(format!("http://{}/v1", socket.local_addr().unwrap())), || ()).await;
    assert_eq!(ask(&site.admin, "", json!({ "question": "?" })).await.0, 502);
    site.server.end().await;
}
