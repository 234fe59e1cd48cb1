//! Tests access control in the server's API: what each role may do and see, and how passwords and tokens end. It also
//! covers the limits on requests, the statistics, and the OpenAPI document.

mod tokens;

use std::time::Duration;

use hearsay_control::session::ToHost;
use hearsay_server::Server;
use hearsay_testing::TIMEOUT;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::AsyncReadExt as _;
use tokio::time::timeout;

use crate::support::{ApiClient, MockAgent, start_server};

/// The password of every account that `TwoClusterServer::add_account` adds.
const PASSWORD: &str = "correct horse";

/// A running server with the host h1 in the cluster `web` and the host h2 in the cluster `db`. Neither host is
/// connected.
pub(crate) struct TwoClusterServer {
    pub(crate) data: TempDir,
    pub(crate) server: Server,
    pub(crate) admin: ApiClient,
}

impl TwoClusterServer {
    pub(crate) async fn new() -> Self {
        let data = tempfile::tempdir().unwrap();
        let server = start_server(data.path()).await;
        let admin = ApiClient::log_in_as_admin(&server, data.path()).await;

        for (cluster, host) in [("web", "h1"), ("db", "h2")] {
            MockAgent::new(admin.join_token(json!({ "cluster": cluster })).await, host)
                .enrol()
                .await
                .unwrap();
        }

        Self { data, server, admin }
    }

    /// Adds an account, and logs in to it.
    pub(crate) async fn add_account(&self, name: &str, roles: Value) -> ApiClient {
        let account = json!({ "name": name, "password": PASSWORD, "roles": roles });
        let (status, answer) = self.admin.send("POST", "/api/accounts", &[], &account).await;
        assert_eq!((status, &answer["roles"]), (201, &roles), "{answer}");
        self.admin.log_in(name, PASSWORD).await
    }

    /// Adds the accounts vera (viewer in `web`), olga (operator in `web`, viewer in `db`) and adam (admin in `web`),
    /// and returns their clients in this order. It also runs job 1 on both hosts, and job 2 on h1 only.
    async fn add_accounts_and_jobs(&self) -> [ApiClient; 3] {
        let vera = self.add_account("vera", json!({ "web": "viewer" })).await;
        let olga = self
            .add_account("olga", json!({ "web": "operator", "db": "viewer" }))
            .await;
        let adam = self.add_account("adam", json!({ "web": "admin" })).await;

        // For olga, `all` means only the hosts that she may operate.
        for client in [&self.admin, &olga] {
            let (status, answer) = client.send("POST", "/api/jobs", &[], &job("all")).await;
            assert_eq!(status, 202, "{answer}");
            self.admin.until_ended(answer["id"].as_u64().unwrap()).await;
        }

        let tasks = &self.admin.get("/api/jobs/2").await["stages"][0]["tasks"];
        assert_eq!(field_values(tasks, "host"), ["h1"]);

        [vera, olga, adam]
    }
}

/// Returns a job for the hosts `on`. It fails at once on a host that is not connected.
fn job(on: &str) -> Value {
    json!({ "stage": [{ "on": on, "wait": "0s", "exec": { "command": ["true"] } }] })
}

/// Sends each request, and asserts the status and the detail of its refusal. An entry is the client, the method, the
/// path, the body, the expected status and the expected detail.
async fn assert_refused(requests: &[(&ApiClient, &str, &str, Value, u16, &str)]) {
    for (client, method, path, body, status, detail) in requests {
        let (actual_status, answer) = client.send(method, path, &[], body).await;
        assert_eq!(
            (actual_status, answer["detail"].as_str().unwrap_or_default()),
            (*status, *detail),
            "{method} {path} {body}"
        );
    }
}

/// Returns the field `key` of each object in a JSON array.
fn field_values(list: &Value, key: &str) -> Vec<Value> {
    list.as_array().unwrap().iter().map(|row| row[key].clone()).collect()
}

#[tokio::test]
async fn accounts_do_only_what_their_roles_allow() {
    let world = TwoClusterServer::new().await;
    let [vera, olga, adam] = world.add_accounts_and_jobs().await;

    let no_job = "there is no job 1: `hearsay job ls` lists the jobs";
    let no_host = "there is no host h2: `hearsay host ls` lists the hosts";
    let web_operator =
        "vera needs the role operator in the cluster web: `hearsay account role vera operator --cluster web` gives it";
    let any_operator = "vera needs the role operator in all clusters: `hearsay account role vera operator` gives it";
    let db_operator =
        "olga needs the role operator in the cluster db: `hearsay account role olga operator --cluster db` gives it";
    let web_admin =
        "olga needs the role admin in the cluster web: `hearsay account role olga admin --cluster web` gives it";
    let default_admin = "adam needs the role admin in the cluster default: \
        `hearsay account role adam admin --cluster default` gives it";
    let all_admin = "adam needs the role admin in all clusters: `hearsay account role adam admin` gives it";
    let new_account = json!({ "name": "eve", "roles": { "*": "admin" } });

    assert_refused(&[
        (&vera, "POST", "/api/jobs", job("all"), 403, web_operator),
        (&vera, "POST", "/api/jobs", job("h2"), 403, any_operator),
        (&vera, "POST", "/api/jobs/2/cancel", Value::Null, 403, web_operator),
        (&vera, "POST", "/api/jobs/2/retry", Value::Null, 403, web_operator),
        (
            &vera,
            "PATCH",
            "/api/hosts/h1",
            json!({ "labels": {} }),
            403,
            web_operator,
        ),
        (&vera, "GET", "/api/jobs/1", Value::Null, 404, no_job),
        (&vera, "GET", "/api/jobs/1/log", Value::Null, 404, no_job),
        (&vera, "GET", "/api/hosts/h2", Value::Null, 404, no_host),
        (&olga, "POST", "/api/jobs", job("h1,h2"), 403, db_operator),
        (&olga, "POST", "/api/jobs/1/cancel", Value::Null, 403, db_operator),
        (&olga, "DELETE", "/api/hosts/h1", Value::Null, 403, web_admin),
        (
            &olga,
            "POST",
            "/api/join-tokens",
            json!({ "cluster": "web" }),
            403,
            web_admin,
        ),
        (
            &adam,
            "POST",
            "/api/join-tokens",
            json!({ "host": "h2" }),
            403,
            default_admin,
        ),
        (&adam, "DELETE", "/api/hosts/h2", Value::Null, 404, no_host),
        (&adam, "POST", "/api/accounts", new_account, 403, all_admin),
        (
            &adam,
            "PATCH",
            "/api/accounts/adam",
            json!({ "roles": { "*": "admin" } }),
            403,
            all_admin,
        ),
        (
            &adam,
            "PATCH",
            "/api/accounts/olga",
            json!({ "password": PASSWORD }),
            403,
            all_admin,
        ),
        (&adam, "DELETE", "/api/accounts/olga", Value::Null, 403, all_admin),
        (
            &adam,
            "POST",
            "/api/tokens",
            json!({ "valid": "1d", "account": "olga" }),
            403,
            all_admin,
        ),
        (
            &adam,
            "GET",
            "/metrics",
            Value::Null,
            403,
            "adam needs the role viewer in all clusters: `hearsay account role adam viewer` gives it",
        ),
    ])
    .await;

    world.server.end().await;
}

#[tokio::test]
async fn accounts_see_only_their_clusters() {
    let world = TwoClusterServer::new().await;
    let admin = &world.admin;
    let [vera, olga, adam] = world.add_accounts_and_jobs().await;

    assert_eq!(field_values(&vera.get("/api/hosts").await, "name"), ["h1"]);
    assert_eq!(field_values(&vera.get("/api/accounts").await, "name"), ["vera"]);
    assert_eq!(field_values(&vera.get("/api/statistics?by=host").await, "name"), ["h1"]);
    assert_eq!(field_values(&olga.get("/api/hosts").await, "name"), ["h1", "h2"]);

    for (client, jobs) in [(&vera, &[2][..]), (&olga, &[2, 1]), (&adam, &[2]), (admin, &[2, 1])] {
        assert_eq!(field_values(&client.get("/api/jobs").await, "id"), jobs);
        let events = client.get("/api/events").await;
        let submitted = events
            .as_array()
            .unwrap()
            .iter()
            .filter(|event| event["what"] == "job.submitted");
        assert!(submitted.map(|event| &event["job"]).eq(jobs.iter().rev()), "{events}");
    }

    assert!(!field_values(&vera.get("/api/events").await, "host").contains(&json!("h2")));
    assert!(field_values(&admin.get("/api/events").await, "what").contains(&json!("account.added")));

    // The jobs of a removed host stay visible to the accounts that could see them.
    assert_eq!(adam.send("DELETE", "/api/hosts/h1", &[], &Value::Null).await.0, 204);
    assert_eq!(field_values(&vera.get("/api/jobs").await, "id"), [2]);

    // A join token for a host's name does not let the admin of another cluster take over that host.
    let token = adam.join_token(json!({ "cluster": "web", "host": "h3" })).await;
    MockAgent::new(admin.join_token(json!({ "cluster": "db" })).await, "h3")
        .enrol()
        .await
        .unwrap();
    let thief = MockAgent {
        key: "another-key-0123456789abcdef".to_owned(),
        ..MockAgent::new(token, "h3")
    };
    let refusal = thief.enrol().await.unwrap_err();
    assert_eq!(
        refusal.message(),
        "h3 is in the cluster db, and not in web: run `hearsay host move h3 --cluster web` first"
    );

    world.server.end().await;
}

#[tokio::test]
async fn a_new_password_ends_the_logins_and_may_keep_the_tokens() {
    let world = TwoClusterServer::new().await;
    let admin = &world.admin;
    let olga = world.add_account("olga", json!({ "*": "viewer" })).await;

    let (status, token) = olga.send("POST", "/api/tokens", &[], &json!({ "valid": "90d" })).await;
    assert_eq!(status, 201, "{token}");
    let program = ApiClient {
        token: token["token"].as_str().unwrap().to_owned(),
        ..olga.clone()
    };
    let tokens = program.get("/api/tokens").await;
    assert_eq!(field_values(&tokens, "purpose"), ["api", "login"]);

    let needs_login = "the token of a program cannot do this: log in with a password";
    assert_refused(&[
        (
            &program,
            "POST",
            "/api/tokens",
            json!({ "valid": "90d" }),
            403,
            needs_login,
        ),
        (
            &program,
            "PATCH",
            "/api/accounts/olga",
            json!({ "password": PASSWORD }),
            403,
            needs_login,
        ),
        (&program, "POST", "/api/join-tokens", json!({}), 403, needs_login),
    ])
    .await;

    // A new password ends the account's logins, including their streaming responses. API tokens stay valid on
    // request.
    let (_, mut follower) = olga.follow("/api/events?follow=true").await;
    let mut seen = Vec::new();
    while !seen.ends_with(b"}\n") {
        follower.read_buf(&mut seen).await.unwrap();
    }

    let new_password = json!({ "password": "another horse", "old_password": "correct horse", "keep_tokens": true });
    assert_eq!(
        olga.send("PATCH", "/api/accounts/olga", &[], &new_password).await.0,
        200
    );
    // The read may end with an error. All that matters is that it ends.
    timeout(TIMEOUT, follower.read_to_end(&mut seen))
        .await
        .expect("the answer ends with the login")
        .ok();

    let needs_token =
        "send the header \"Authorization: Bearer TOKEN\" with a token of POST /api/login. An old one may have ended";
    assert_refused(&[(&olga, "GET", "/api/hosts", Value::Null, 401, needs_token)]).await;
    assert_eq!(field_values(&program.get("/api/tokens").await, "purpose"), ["api"]);

    let olga = admin.log_in("olga", "another horse").await;
    let path = format!("/api/tokens/{}", tokens[0]["id"]);
    assert_eq!(olga.send("DELETE", &path, &[], &Value::Null).await.0, 204);
    assert_eq!(program.send("GET", "/api/hosts", &[], &Value::Null).await.0, 401);

    world.server.end().await;
}

#[tokio::test]
async fn who_loses_a_role_reads_no_further() {
    let world = TwoClusterServer::new().await;
    let h3 = MockAgent::new(world.admin.join_token(json!({ "cluster": "web" })).await, "h3");
    h3.enrol().await.unwrap();
    let mut session = h3.open_session(0, &[]).await.unwrap();
    let vera = world.add_account("vera", json!({ "web": "viewer" })).await;

    let sleep = json!({ "stage": [{ "on": "h3", "exec": { "command": ["sleep", "60"] } }] });
    assert_eq!(world.admin.send("POST", "/api/jobs", &[], &sleep).await.0, 202);
    session.expect_order().await;
    session.send_log(1, 0, "public").await;

    let (_, mut follower) = vera.follow("/api/jobs/1/log?follow=true").await;
    let mut seen = Vec::new();
    while !seen.ends_with(b"public") {
        timeout(TIMEOUT, follower.read_buf(&mut seen))
            .await
            .expect("the log is seen")
            .unwrap();
    }

    let roles = json!({ "roles": { "web": null } });
    assert_eq!(
        world.admin.send("PATCH", "/api/accounts/vera", &[], &roles).await.0,
        200
    );
    session.send_log(1, 6, "secret").await;

    timeout(TIMEOUT, follower.read_to_end(&mut seen))
        .await
        .expect("the answer ends with the role")
        .ok();
    assert!(seen.ends_with(b"public"));

    world.server.end().await;
}

#[tokio::test]
async fn somebody_can_always_change_accounts() {
    let world = TwoClusterServer::new().await;
    let admin = &world.admin;
    let olga = world.add_account("olga", json!({ "*": "viewer" })).await;

    let last_admin = "admin is the last admin of all clusters with a password: make another one first";
    let no_account = "there is no account paul: `hearsay account ls` lists the accounts";
    assert_refused(&[
        (admin, "DELETE", "/api/accounts/admin", Value::Null, 409, last_admin),
        (
            admin,
            "PATCH",
            "/api/accounts/admin",
            json!({ "roles": { "*": null } }),
            409,
            last_admin,
        ),
        (
            admin,
            "PATCH",
            "/api/accounts/admin",
            json!({ "roles": { "*": "operator" } }),
            409,
            last_admin,
        ),
        (admin, "PATCH", "/api/accounts/paul", json!({}), 404, no_account),
        (admin, "DELETE", "/api/accounts/paul", Value::Null, 404, no_account),
        (
            admin,
            "POST",
            "/api/tokens",
            json!({ "valid": "1d", "account": "paul" }),
            404,
            no_account,
        ),
        (
            admin,
            "POST",
            "/api/accounts",
            json!({ "name": "olga" }),
            409,
            "there is an account olga already: choose another name",
        ),
        (
            &olga,
            "PATCH",
            "/api/accounts/olga",
            json!({ "password": "short", "old_password": "correct horse" }),
            400,
            "the password is too short: take 8 characters or more",
        ),
        (
            &olga,
            "DELETE",
            "/api/tokens/1",
            Value::Null,
            404,
            "there is no token 1: `hearsay token ls` lists the tokens",
        ),
    ])
    .await;

    // Once olga is an admin of all clusters too, the account `admin` can be removed.
    let promotion = json!({ "roles": { "*": "admin" } });
    assert_eq!(admin.send("PATCH", "/api/accounts/olga", &[], &promotion).await.0, 200);
    assert_eq!(
        admin.send("DELETE", "/api/accounts/admin", &[], &Value::Null).await.0,
        204
    );
    assert_eq!(admin.send("GET", "/api/hosts", &[], &Value::Null).await.0, 401);
    assert_eq!(field_values(&olga.get("/api/accounts").await, "name"), ["olga"]);

    world.server.end().await;
}

#[tokio::test]
async fn what_is_too_much_is_refused() {
    let world = TwoClusterServer::new().await;

    let oversized_job = json!({ "name": "x".repeat(1 << 20) });
    let wrong_login = json!({ "name": "admin", "password": "wrong" });
    let wrong_password = "name or password is wrong. At first and after a restore, that of admin is in the file first-password of the \
         server's data folder";
    assert_refused(&[(
        &world.admin,
        "POST",
        "/api/jobs",
        oversized_job,
        413,
        "it may have 1048576 bytes: send less",
    )])
    .await;

    // After five wrong passwords within a minute, the server refuses further attempts for that name.
    for _ in 0..5 {
        assert_refused(&[(
            &world.admin,
            "POST",
            "/api/login",
            wrong_login.clone(),
            401,
            wrong_password,
        )])
        .await;
    }
    assert_refused(&[(
        &world.admin,
        "POST",
        "/api/login",
        wrong_login,
        429,
        "wait for a minute",
    )])
    .await;

    // The server accepts 2,048 connections at once, so the next one waits until another closes. Both ends of each
    // connection are file descriptors of this process, which therefore needs a higher limit.
    let file_limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: file_limit.maximum, ..file_limit }).unwrap();
    let mut idle = Vec::new();
    for _ in 0..2048 {
        idle.push(tokio::net::TcpStream::connect(world.server.http()).await.unwrap());
    }

    let waiting_request = world.admin.get("/api/hosts");
    tokio::pin!(waiting_request);
    assert!(
        timeout(Duration::from_millis(500), &mut waiting_request).await.is_err(),
        "there is room for more"
    );

    idle.pop();
    timeout(TIMEOUT, waiting_request)
        .await
        .expect("the connection gets its turn");

    world.server.end().await;
    drop(world.data);
}

#[tokio::test]
async fn tasks_are_counted() {
    let world = TwoClusterServer::new().await;
    let admin = &world.admin;
    let agent = MockAgent::new(admin.join_token(json!({ "cluster": "web" })).await, "h3");
    agent.enrol().await.unwrap();
    let mut session = agent.open_session(0, &[]).await.unwrap();

    for order in 1..=3 {
        let (status, answer) = admin.send("POST", "/api/jobs", &[], &job("h3")).await;
        assert_eq!(status, 202, "{answer}");
        session.expect_order().await;
        session.succeed(order, 0).await;
        assert_eq!(session.receive().await.unwrap(), ToHost::Forget(order));
        admin.until_ended(answer["id"].as_u64().unwrap()).await;
    }

    // These two tasks fail, because their hosts are not connected.
    let (_, answer) = admin.send("POST", "/api/jobs", &[], &job("h1,h2")).await;
    admin.until_ended(answer["id"].as_u64().unwrap()).await;

    let hosts = admin.get("/api/statistics?by=host&since=1h").await;
    assert_eq!(field_values(&hosts, "name"), ["h1", "h2", "h3"]);
    assert_eq!(
        (&hosts[0]["count"], &hosts[0]["failures"], &hosts[0]["median_ms"]),
        (&json!(1), &json!(1), &Value::Null)
    );
    assert_eq!((&hosts[2]["count"], &hosts[2]["failures"]), (&json!(3), &json!(0)));
    assert!(hosts[2]["median_ms"].as_u64().unwrap() < 60_000);

    for (by, name) in [("author", "admin"), ("action", "exec")] {
        let rows = admin.get(&format!("/api/statistics?by={by}")).await;
        assert_eq!(
            (rows.as_array().unwrap().len(), &rows[0]["name"], &rows[0]["count"]),
            (1, &json!(name), &json!(5))
        );
    }

    let (status, metrics) = admin.send_for_text("GET", "/metrics", &[], &Value::Null).await;
    assert_eq!(status, 200);
    for line in [
        "hearsay_hosts 3",
        "hearsay_hosts_connected 1",
        "hearsay_jobs{state=\"SUCCESSFUL\"} 3",
        "hearsay_jobs{state=\"FAILED\"} 1",
    ] {
        assert!(metrics.lines().any(|found| found == line), "{line}: {metrics}");
    }

    world.server.end().await;
}

#[tokio::test]
async fn the_document_names_the_methods_that_the_routes_have() {
    let world = TwoClusterServer::new().await;
    let document = world.admin.get("/api/openapi.json").await;

    for (path, operations) in document["paths"].as_object().unwrap() {
        // No route has the method TRACE, so the refusal lists the route's methods in its `Allow` header.
        let response = world.admin.send_bytes("TRACE", path, b"").await;
        let allowed = response.header("allow").expect("a list of methods");
        let mut allowed: Vec<String> = allowed
            .split(',')
            .map(str::to_lowercase)
            .filter(|method| method != "head")
            .collect();
        allowed.sort();
        assert_eq!(
            operations.as_object().unwrap().keys().collect::<Vec<_>>(),
            allowed.iter().collect::<Vec<_>>(),
            "{path}"
        );
    }

    world.server.end().await;
}

#[tokio::test]
async fn a_repeated_revocation_hits_no_other_token() {
    let world = TwoClusterServer::new().await;
    let add_token = async || {
        let request = json!({ "valid": "1h" });
        assert_eq!(world.admin.send("POST", "/api/tokens", &[], &request).await.0, 201);
    };

    add_token().await;
    let tokens = world.admin.get("/api/tokens").await;
    let last_id = tokens
        .as_array()
        .unwrap()
        .iter()
        .filter_map(|token| token["id"].as_u64())
        .max()
        .unwrap();
    let revoke = async || {
        world
            .admin
            .send_for_text("DELETE", &format!("/api/tokens/{last_id}"), &[], &Value::Null)
            .await
            .0
    };

    assert_eq!(revoke().await, 204);
    add_token().await;
    assert_eq!(revoke().await, 404);

    world.server.end().await;
}
