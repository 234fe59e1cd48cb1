//! Tests the files that the server stores: artifacts, and the files that hosts upload for a `get` task. It covers
//! resumed uploads, access rights and the deletion of unused files.

use std::fs::{self, File};
use std::path::Path;
use std::time::{Duration, SystemTime};

use hearsay_control::model::digest::Digest;
use hearsay_control::session::grpc::transfer::transfer_client::TransferClient;
use hearsay_control::session::grpc::transfer::{FetchRequest, UploadRequest};
use hearsay_server::Server;
use hearsay_testing::until_async;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tokio::io::AsyncWriteExt as _;
use tonic::{Code, Status};

use crate::support::{ApiClient, MockAgent, sqlite_config, start_server};

/// The body of a request that has none.
const NO_BODY: &Value = &Value::Null;

fn sha256(content: &[u8]) -> String {
    Digest::from(<[u8; 32]>::from(Sha256::digest(content))).to_string()
}

/// Returns the API path of the artifact with this content.
fn artifact_route(content: &[u8]) -> String {
    format!("/api/artifacts/{}", sha256(content))
}

async fn put(client: &ApiClient, path: &str, body: &[u8]) -> (u16, Value) {
    let response = client.send_bytes("PUT", path, body).await;
    (response.status, response.json())
}

/// Sends a request without a body, and returns the status of the response.
async fn request_status(client: &ApiClient, method: &str, path: &str) -> u16 {
    client.send_for_text(method, path, &[], NO_BODY).await.0
}

/// Adds an account with a role in the cluster `web`, and logs in to it.
async fn add_account(admin: &ApiClient, name: &str, role: &str) -> ApiClient {
    let account = json!({ "name": name, "password": "long-enough-1", "roles": { "web": role } });
    assert_eq!(admin.send("POST", "/api/accounts", &[], &account).await.0, 201);
    admin.log_in(name, "long-enough-1").await
}

/// Enrols a host in the cluster `web`, without opening a session.
async fn enrol_host(admin: &ApiClient, name: &str) -> MockAgent {
    let agent = MockAgent::new(admin.join_token(json!({ "cluster": "web" })).await, name);
    agent.enrol().await.unwrap();
    agent
}

/// Downloads the artifact with this content from `offset` on, as a host does.
async fn fetch(agent: &MockAgent, content: &[u8], offset: u64) -> Result<Vec<u8>, Status> {
    let request = agent.with_key(FetchRequest { sha256: sha256(content), offset });
    let mut replies = TransferClient::new(agent.channel().await)
        .fetch(request)
        .await?
        .into_inner();
    let mut bytes = vec![];

    while let Some(reply) = replies.message().await? {
        bytes.extend(reply.data);
    }
    Ok(bytes)
}

/// Uploads a file in a single message, as a host does for the `get` task with this order number.
async fn upload(agent: &MockAgent, order: u64, data: &[u8], sha256: String) -> Result<(), Code> {
    let message = UploadRequest {
        order,
        size: 0,
        mode: 0o4640,
        data: data.to_vec(),
        sha256,
    };
    let request = agent.with_key(futures_util::stream::iter([message]));
    TransferClient::new(agent.channel().await)
        .upload(request)
        .await
        .map(drop)
        .map_err(|status| status.code())
}

#[tokio::test]
async fn an_upload_resumes_after_a_lost_connection_and_a_restart() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    let content: Vec<u8> = (0..3_000_000_u32).map(|i| (i % 251) as u8).collect();
    let path = artifact_route(&content);
    let size = content.len();
    let path_from = |offset: usize| format!("{path}?offset={offset}&size={size}");

    assert_eq!(request_status(&client, "GET", &path).await, 404);
    let expected = json!({ "sha256": sha256(&content), "size": size, "received": 1000 });
    assert_eq!(put(&client, &path_from(0), &content[..1000]).await, (202, expected));
    let (code, problem) = put(&client, &path_from(999), &content[999..]).await;
    assert_eq!((code, &problem["field"]), (409, &json!("offset")));

    // This request promises the rest of the file, but stalls at byte 1,500,000.
    let mut interrupted = client.connect().await;
    let request = client.request("PUT", &path_from(1000));
    let request = request.body(&content[1000..]).to_bytes();
    let sent_bytes = request.len() - (size - 1_500_000);
    interrupted.write_all(&request[..sent_bytes]).await.unwrap();
    until_async("more bytes", async || client.get(&path).await["received"] != 1000).await;

    let (code, problem) = put(&client, &path, &content).await;
    assert!(
        code == 409 && problem["detail"].as_str().unwrap().contains("another upload"),
        "{problem}"
    );

    drop(interrupted);
    // A wrong offset is reported only when the server has noticed that the stalled upload is gone.
    until_async("the end of that upload", async || {
        put(&client, &path_from(1), b"").await.1["field"] == "offset"
    })
    .await;
    server.end().await;

    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    let received = usize::try_from(client.get(&path).await["received"].as_u64().unwrap()).unwrap();
    assert!((1001..=1_500_000).contains(&received));
    assert_eq!(client.get("/api/artifacts").await, json!([]));

    assert_eq!(put(&client, &path_from(received), &content[received..]).await.0, 201);
    assert!(fs::read(data.path().join("artifacts").join(sha256(&content))).unwrap() == content);
    assert_eq!(client.get("/api/artifacts").await[0]["size"], size);
    assert_eq!(put(&client, &path_from(size), b"").await.0, 201, "this renews it");
    // `artifacts/parts` holds the unfinished uploads.
    assert_eq!(fs::read_dir(data.path().join("artifacts/parts")).unwrap().count(), 0);
    server.end().await;
}

#[tokio::test]
async fn bad_uploads_are_refused_and_leave_nothing() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;

    let path = artifact_route(b"right");
    for (path, code, field) in [
        (path.clone(), 400, "sha256"),
        ("/api/artifacts/..".to_owned(), 400, "sha256"),
        (format!("{path}?offset=0"), 400, "size"),
        (format!("{path}?offset=0&size=4"), 400, "size"),
        (format!("{path}?offset=3&size=9"), 409, "offset"),
        (format!("{path}?offset=0&size={}", u64::MAX), 413, "size"),
    ] {
        let (status, problem) = put(&client, &path, b"wrong").await;
        assert_eq!((status, &problem["field"]), (code, &json!(field)), "{path}: {problem}");
    }

    // 64 GiB is the largest size that is allowed. On a disk with less room, it must be refused for lack of space.
    let disk = rustix::fs::statvfs(data.path()).unwrap();
    if disk.f_bavail * disk.f_frsize < 60 << 30 {
        let largest = format!("{path}?offset=0&size={}", 64_u64 << 30);
        assert_eq!(put(&client, &largest, b"r").await.0, 507);
    }

    assert_eq!(request_status(&client, "GET", &path).await, 404);
    assert_eq!(fs::read_dir(data.path().join("artifacts/parts")).unwrap().count(), 0);
    assert_eq!(put(&client, &artifact_route(b""), b"").await.0, 201);
    server.end().await;
}

#[tokio::test]
async fn only_uploaders_use_an_artifact_and_only_running_tasks_fetch_it() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let admin = ApiClient::log_in_as_admin(&server, data.path()).await;
    let olga = add_account(&admin, "olga", "operator").await;
    let paul = add_account(&admin, "paul", "operator").await;
    let h1 = enrol_host(&admin, "h1").await;
    let h2 = enrol_host(&admin, "h2").await;

    let content = b"\0secret";
    let path = artifact_route(b"\0secret");
    let vera = add_account(&admin, "vera", "viewer").await;
    assert_eq!(put(&vera, &path, content).await.0, 403);
    assert_eq!(put(&olga, &path, content).await.0, 201);

    assert_eq!(
        (
            request_status(&paul, "GET", &path).await,
            request_status(&paul, "DELETE", &path).await
        ),
        (404, 404)
    );
    assert_eq!(
        (
            paul.get("/api/artifacts").await,
            request_status(&admin, "GET", &path).await
        ),
        (json!([]), 200)
    );
    // Knowing an artifact's digest and size must not be enough to gain access to it.
    assert_eq!(put(&paul, &format!("{path}?offset=7&size=7"), b"").await.0, 409);

    let job = json!({ "stage": [{ "on": "h1", "file": { "to": "/a", "artifact": sha256(content), "owner": "bin" } }] });
    let (code, problem) = paul.send("POST", "/api/jobs", &[], &job).await;
    assert_eq!((code, &problem["field"]), (400, &json!("stage[0].file.artifact")));

    assert_eq!(put(&paul, &path, content).await.0, 201);
    let (code, job) = paul.send("POST", "/api/jobs", &[], &job).await;
    assert_eq!(
        (code, &job["exclusive"], &job["stages"][0]["step"]),
        (202, &json!(true), &json!("put /a")),
        "{job}"
    );

    assert_eq!(
        fetch(&h1, content, 0).await.unwrap_err().code(),
        Code::PermissionDenied,
        "the task has not started"
    );
    let mut session = h1.open_session(0, &[]).await.unwrap();
    session.expect_order().await;
    assert_eq!(fetch(&h1, content, 1).await.unwrap(), b"secret");

    assert_eq!(fetch(&h2, content, 0).await.unwrap_err().code(), Code::PermissionDenied);
    let stranger = MockAgent::new(h1.token.clone(), "h3");
    assert_eq!(
        fetch(&stranger, content, 0).await.unwrap_err().code(),
        Code::Unauthenticated
    );
    assert_eq!(request_status(&admin, "DELETE", &path).await, 409);

    session.succeed(1, 0).await;
    admin.until_ended(1).await;
    assert_eq!(fetch(&h1, content, 0).await.unwrap_err().code(), Code::PermissionDenied);

    let file = data.path().join("artifacts").join(sha256(content));
    assert_eq!(
        (
            request_status(&olga, "DELETE", &path).await,
            request_status(&paul, "GET", &path).await
        ),
        (204, 200)
    );
    assert_eq!(
        (request_status(&paul, "DELETE", &path).await, file.exists()),
        (204, false)
    );
    server.end().await;
}

#[tokio::test]
async fn only_a_running_get_uploads_and_only_operators_download() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let admin = ApiClient::log_in_as_admin(&server, data.path()).await;
    let h1 = enrol_host(&admin, "h1").await;
    let h2 = enrol_host(&admin, "h2").await;
    let mut session = h1.open_session(0, &[]).await.unwrap();

    for stage in [
        json!({ "on": "h1", "get": { "path": "/etc/key" } }),
        json!({ "on": "h1", "exec": { "shell": ":" } }),
    ] {
        let job = json!({ "stage": [stage] });
        assert_eq!(admin.send("POST", "/api/jobs", &[], &job).await.0, 202);
        session.expect_order().await;
    }

    assert_eq!(
        upload(&h2, 1, b"key", sha256(b"key")).await,
        Err(Code::PermissionDenied)
    );
    assert_eq!(
        upload(&h1, 2, b"key", sha256(b"key")).await,
        Err(Code::PermissionDenied)
    );
    assert_eq!(upload(&h1, 1, b"key", sha256(b"other")).await, Err(Code::DataLoss));
    assert_eq!(upload(&h1, 1, b"key", String::new()).await, Err(Code::Aborted));
    assert_eq!(upload(&h1, 1, b"key", sha256(b"key")).await, Ok(()));

    session.succeed(1, 0).await;
    admin.until_ended(1).await;
    assert_eq!(
        upload(&h1, 1, b"new", sha256(b"new")).await,
        Err(Code::PermissionDenied)
    );

    let olga = add_account(&admin, "olga", "operator").await;
    let vera = add_account(&admin, "vera", "viewer").await;
    assert_eq!(
        olga.send_for_text("GET", "/api/jobs/1/file?host=h1&offset=1", &[], NO_BODY)
            .await,
        (200, "ey".to_owned())
    );
    assert_eq!(
        (
            request_status(&vera, "GET", "/api/jobs/1/file").await,
            request_status(&olga, "GET", "/api/jobs/2/file").await
        ),
        (403, 404)
    );

    assert_eq!(request_status(&olga, "DELETE", "/api/jobs/1/file").await, 204);
    assert_eq!(request_status(&olga, "GET", "/api/jobs/1/file").await, 404);

    server.end().await;
}

/// Sets the modification time of each entry of `folder` to 40 days ago. Unused artifacts are kept for 30 days, and
/// unfinished uploads for one day.
fn age_files(folder: &Path) {
    for entry in fs::read_dir(folder).unwrap() {
        let long_ago = SystemTime::now() - Duration::from_secs(40 * 86_400);
        File::open(entry.unwrap().path())
            .unwrap()
            .set_modified(long_ago)
            .unwrap();
    }
}

#[tokio::test]
async fn unused_files_are_deleted() {
    let data = tempfile::tempdir().unwrap();
    let server = Server::start(sqlite_config(data.path())).await.unwrap();
    let admin = ApiClient::log_in_as_admin(&server, data.path()).await;
    enrol_host(&admin, "h1").await;

    for content in ["unused", "used", "new"].map(str::as_bytes) {
        assert_eq!(put(&admin, &artifact_route(content), content).await.0, 201);
    }
    let job = json!({ "stage": [{ "on": "h1", "wait": "1h", "file": { "to": "/a", "artifact": sha256(b"used") } }] });
    assert_eq!(admin.send("POST", "/api/jobs", &[], &job).await.0, 202);
    assert_eq!(
        put(&admin, &format!("{}?size=9", artifact_route(b"abandoned")), b"aban")
            .await
            .0,
        202
    );
    age_files(&data.path().join("artifacts/parts"));
    assert_eq!(
        put(&admin, &format!("{}?size=6", artifact_route(b"paused")), b"pau")
            .await
            .0,
        202
    );
    server.end().await;

    // `size > 3` makes the artifacts "unused" and "used" old, and leaves "new" as it is.
    let database = rusqlite::Connection::open(data.path().join("hearsay.db")).unwrap();
    database
        .execute_batch("UPDATE artifact SET uploaded_at = 1 WHERE size > 3; UPDATE job SET created_at = 1")
        .unwrap();
    // The file of a `get` is kept in `fetched/JOB/STAGE-HOST`. There is no job 99.
    fs::create_dir_all(data.path().join("fetched/99/1-h1")).unwrap();
    let foreign = data.path().join("artifacts").join(sha256(b"of another database"));
    fs::write(&foreign, "of another database").unwrap();
    age_files(&data.path().join("artifacts"));

    let server = Server::start(sqlite_config(data.path())).await.unwrap();
    let admin = ApiClient::log_in_as_admin(&server, data.path()).await;

    until_async("the removal of the unused file", async || {
        !data.path().join("artifacts").join(sha256(b"unused")).exists()
    })
    .await;

    for (content, code) in [
        ("unused", 404),
        ("abandoned", 404),
        ("used", 200),
        ("new", 200),
        ("paused", 200),
    ] {
        assert_eq!(
            request_status(&admin, "GET", &artifact_route(content.as_bytes())).await,
            code,
            "{content}"
        );
    }
    assert!(!data.path().join("fetched/99").exists());
    assert!(foreign.exists());
    server.end().await;
}
