//! Tests updates through the HTTP APIs of the server and of an agent.

use std::os::unix::net::UnixStream;

use hearsay_testing::http::{self, Request};
use hearsay_testing::until;
use serde_json::{Value, json};

use super::Fleet;
use crate::following::stop_process;

impl Fleet {
    /// Returns a field of the admin's login file, such as `server` or `token`.
    fn login_field(&self, key: &str) -> String {
        let text = std::fs::read_to_string(self.demo.0.path("login.toml")).unwrap();
        let login: toml::Table = text.parse().unwrap();
        login[key].as_str().unwrap().to_owned()
    }

    /// Sends a request such as `GET /api/updates` to the server, and returns the status and the body of the response.
    fn send_request(&self, token: &str, request: &str, body: &Value) -> (u16, String) {
        let (method, path) = request.split_once(' ').unwrap();
        let request = Request::new(method, path).bearer(token).body(body.to_string());
        let response = request.send(http::connect(self.login_field("server")));
        (response.status, response.body)
    }

    /// Creates an account with these roles by cluster, logs in to it, and returns its token.
    fn create_account(&self, name: &str, roles: &Value) -> String {
        let account = json!({"name": name, "password": "a long password", "roles": roles});
        assert_eq!(
            self.send_request(&self.login_field("token"), "POST /api/accounts", &account)
                .0,
            201
        );

        let credentials = json!({"name": name, "password": "a long password"});
        let (_, response) = self.send_request("", "POST /api/login", &credentials);
        let login: Value = serde_json::from_str(&response).unwrap();
        login["token"].as_str().unwrap().to_owned()
    }

    /// Returns the body of a request for an update to version 2, with the fields in `changes` added or replaced.
    fn update_body(&self, changes: &Value) -> Value {
        let artifact = &self.update_json("1")["artifact"];
        // `soak` is the time for which the health check must keep passing after the installation.
        let mut body = json!({"name": "web", "version": "2", "kind": "archive", "artifact": artifact, "soak": "0s"});
        body.as_object_mut()
            .unwrap()
            .extend(changes.as_object().unwrap().clone());
        body
    }
}

#[test]
fn bad_requests_and_other_accounts_start_nothing() {
    let fleet = Fleet::with_hosts(1);
    let admin = fleet.login_field("token");
    let on_all = json!({"on": "all"});

    for (field, value) in [
        ("colour", "red"),
        ("kind", "snap"),
        ("name", "a/b"),
        ("artifact", "9f"),
        ("artifact", &"9f".repeat(32)),
    ] {
        let (status, problem) = fleet.send_request(
            &admin,
            "POST /api/updates",
            &fleet.update_body(&json!({"on": "all", field: value})),
        );
        assert!(
            status == 400 && problem.contains(&format!(r#""field":"{field}""#)),
            "{field}: {status} {problem}"
        );
    }

    let viewer = fleet.create_account("vera", &json!({"demo": "viewer"}));
    let operator = fleet.create_account("olga", &json!({"demo": "operator"}));
    let stranger = fleet.create_account("sam", &json!({"other": "admin"}));
    for (token, request, status) in [
        (&viewer, "GET /api/updates/1", 200),
        (&viewer, "POST /api/updates", 403),
        (&viewer, "POST /api/updates/1/rollback", 403),
        (&viewer, "POST /api/updates/1/cancel", 403),
        // The operator may start updates, but not with an artifact that the admin has uploaded.
        (&operator, "POST /api/updates", 400),
        (&operator, "POST /api/updates/1/cancel", 409),
        (&stranger, "GET /api/updates/1", 404),
        (&stranger, "POST /api/updates/1/rollback", 404),
    ] {
        assert_eq!(
            fleet.send_request(token, request, &fleet.update_body(&on_all)).0,
            status,
            "{request}"
        );
    }

    for list in ["GET /api/updates", "GET /api/components"] {
        assert_eq!(fleet.send_request(&stranger, list, &on_all).1, "[]");
        assert!(fleet.send_request(&viewer, list, &on_all).1.contains(r#""name":"web""#));
    }
    assert_eq!(fleet.demo.run_ok(&["--json", "job", "ls"]).lines().count(), 1);
}

#[test]
fn a_service_that_dies_later_becomes_an_event_and_a_metric() {
    let fleet = Fleet::with_hosts(1);
    let get = |path: &str| {
        fleet
            .send_request(&fleet.login_field("token"), &format!("GET {path}"), &Value::Null)
            .1
    };
    let metric = r#"hearsay_component_healthy{host="h1",component="web"}"#;
    assert!(get("/metrics").contains(&format!("{metric} 1\n")));

    // This file makes the health check of version 1 fail on h1.
    fleet.demo.0.write("h1.fails-1", "");
    until("the tracker", || fleet.demo.run(&["health"]).code == Some(1));
    assert!(get("/metrics").contains(&format!("{metric} 0\n")));
    assert!(get("/api/events").contains("component.unhealthy"));
    assert_eq!(fleet.versions(), "1", "the tracker never rolls back");

    fleet.remove_file("h1.fails-1");
    until("the recovery", || fleet.demo.run(&["health"]).code == Some(0));
}

#[test]
fn an_agent_relays_an_update_of_its_own_host() {
    let fleet = Fleet::with_hosts(2);
    let relay = |headers: &[&str], body: &Value| {
        let socket = UnixStream::connect(fleet.demo.0.path("demo/h2/agent.sock")).unwrap();
        Request::new("POST", "/agent/update")
            .headers(headers)
            .body(body.to_string())
            .send(socket)
    };
    let body = fleet.update_body(&json!({}));
    let token = format!("Hearsay-Token: {}", fleet.login_field("token"));

    assert_eq!(relay(&[], &body).status, 401);
    assert_eq!(relay(&["Hearsay-Token: wrong"], &body).status, 401);
    let viewer = format!(
        "Hearsay-Token: {}",
        fleet.create_account("vera", &json!({"*": "viewer"}))
    );
    assert_eq!(relay(&[&viewer], &body).status, 403);
    assert_eq!(relay(&[&token], &fleet.update_body(&json!({"on": "all"}))).status, 400);

    for _ in 0..2 {
        let update = relay(&[&token, "Idempotency-Key: once"], &body);
        assert!(
            update.status == 202 && update.body.starts_with(r#"{"id":2,"#),
            "{update:?}"
        );
    }
    assert_eq!(fleet.demo.run(&["update", "show", "2", "--follow"]).code, Some(0));
    assert_eq!(fleet.versions(), "1 2");

    stop_process(&fleet.demo, "server");
    assert_eq!(relay(&[&token], &body).status, 503);
}
