//! The helpers of the server's integration tests: a real server on loopback, a client of its HTTP API, and a scripted
//! agent that speaks the hosts' gRPC protocol.

pub(crate) mod database;

use std::any::Any;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use hearsay_control::session::grpc::proto::control_client::ControlClient;
use hearsay_control::session::grpc::{self, proto};
use hearsay_control::session::token::{JoinToken, SERVER_NAME};
use hearsay_control::session::{FromHost, Hello, Log, Order, Outcome, TaskResult, ToHost, VERSION, Welcome};
use hearsay_server::{Config, Server};
use hearsay_testing::http::{self, Response};
use hearsay_testing::{TIMEOUT, until_seen_async};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint};
use tonic::{Request, Status, Streaming};

/// Returns the configuration of a server on free loopback ports. It uses PostgreSQL under `checks/lib/postgres`, and
/// SQLite otherwise.
pub(crate) fn config(data: &Path) -> Config {
    Config {
        database: database::url(data),
        ..sqlite_config(data)
    }
}

/// Returns the configuration of a server that uses SQLite even under `checks/lib/postgres`.
pub(crate) fn sqlite_config(data: &Path) -> Config {
    let free_port = SocketAddr::from(([127, 0, 0, 1], 0));
    Config {
        data: data.to_owned(),
        database: None,
        http: free_port,
        // This is the address for agents.
        listen: free_port,
        certificate: None,
        join: Vec::new(),
        keyring: None,
        advertise: None,
        open: false,
        plain_http: false,
        drop: None,
        kafka: None,
        redis: None,
        inbox_max_age: None,
        llm: None,
        erase_unreadable: false,
        new_identity: false,
    }
}

/// Returns the configuration of a server for a stored sample, which has a database but may lack its private identity.
pub(crate) fn sample_config(data: &Path) -> Config {
    Config { new_identity: true, ..sqlite_config(data) }
}

pub(crate) async fn start_server(data: &Path) -> Server {
    Server::start(config(data)).await.unwrap()
}

/// Locks the database, so that the server cannot save jobs until the returned value is dropped.
pub(crate) fn block_writes(data: &Path) -> Box<dyn Any> {
    let Some(url) = database::url(data) else {
        let database = rusqlite::Connection::open(data.join("hearsay.db")).unwrap();
        database.execute_batch("BEGIN IMMEDIATE").unwrap();
        return Box::new(database);
    };

    let mut psql = PsqlProcess(
        Command::new("psql")
            .arg(url)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap(),
    );
    let mut stdin = psql.0.stdin.as_ref().unwrap();
    stdin
        .write_all(b"BEGIN; LOCK TABLE job IN EXCLUSIVE MODE; SELECT 'locked';\n")
        .unwrap();

    let lines = BufReader::new(psql.0.stdout.take().unwrap()).lines();
    assert!(lines.map_while(Result::ok).any(|line| line.contains("locked")));
    Box::new(psql)
}

/// A `psql` process, whose database session and locks end when this value is dropped.
struct PsqlProcess(Child);

impl Drop for PsqlProcess {
    fn drop(&mut self) {
        // `wait` first closes the standard input of `psql`, which makes it exit.
        let _ = self.0.wait();
    }
}

/// A client of the API.
#[derive(Clone)]
pub(crate) struct ApiClient {
    pub(crate) http: SocketAddr,
    pub(crate) token: String,
}

impl ApiClient {
    /// Logs in as `admin`, with the password that the server has written to its data folder at its first start.
    pub(crate) async fn log_in_as_admin(server: &Server, data: &Path) -> Self {
        let password = std::fs::read_to_string(data.join("first-password")).unwrap();
        Self { http: server.http(), token: String::new() }
            .log_in("admin", password.trim())
            .await
    }

    /// Logs in to another account at the same server, and returns its client.
    pub(crate) async fn log_in(&self, name: &str, password: &str) -> Self {
        let login = json!({ "name": name, "password": password });
        let (status, answer) = self.send("POST", "/api/login", &[], &login).await;
        assert_eq!(status, 200, "{answer}");
        Self {
            http: self.http,
            token: answer["token"].as_str().unwrap().to_owned(),
        }
    }

    pub(crate) async fn connect(&self) -> TcpStream {
        TcpStream::connect(self.http).await.unwrap()
    }

    /// Returns a request with this client's token.
    pub(crate) fn request(&self, method: &str, path: &str) -> http::Request {
        http::Request::new(method, path).bearer(&self.token)
    }

    /// Sends a request with a body of any bytes.
    pub(crate) async fn send_bytes(&self, method: &str, path: &str, body: &[u8]) -> Response {
        self.request(method, path)
            .body(body)
            .send_async(self.connect().await)
            .await
    }

    /// Sends a `GET` for a streaming response, which must succeed. Returns the head of the response and a reader of its
    /// body.
    pub(crate) async fn follow(&self, path: &str) -> (Response, tokio::io::BufReader<TcpStream>) {
        let (response, body) = self.request("GET", path).open_async(self.connect().await).await;
        assert_eq!(response.status, 200, "{path}: {response:?}");
        (response, body)
    }

    /// Sends a request with a JSON body, or with none if `body` is null. Returns the status and the text of the
    /// response.
    pub(crate) async fn send_for_text(
        &self,
        method: &str,
        path: &str,
        headers: &[&str],
        body: &Value,
    ) -> (u16, String) {
        let body = if body.is_null() {
            String::new()
        } else {
            body.to_string()
        };
        let response = self
            .request(method, path)
            .headers(headers)
            .body(body)
            .send_async(self.connect().await)
            .await;
        (response.status, response.body)
    }

    /// Sends a request as `send_for_text` does, and parses the response as JSON. A response that is not JSON becomes a
    /// JSON string.
    pub(crate) async fn send(&self, method: &str, path: &str, headers: &[&str], body: &Value) -> (u16, Value) {
        let (status, text) = self.send_for_text(method, path, headers, body).await;
        (status, serde_json::from_str(&text).unwrap_or(Value::String(text)))
    }

    /// Sends a `GET` that must succeed, and returns the JSON of the response.
    pub(crate) async fn get(&self, path: &str) -> Value {
        let (status, answer) = self.send("GET", path, &[], &Value::Null).await;
        assert_eq!(status, 200, "{path}: {answer}");
        answer
    }

    /// Submits a job for all hosts, and returns its number.
    pub(crate) async fn submit_command(&self, command: &[&str]) -> u64 {
        let job = json!({ "stage": [{ "on": "all", "exec": { "command": command } }] });
        let (status, answer) = self.send("POST", "/api/jobs", &[], &job).await;
        assert_eq!(status, 202, "{answer}");
        answer["id"].as_u64().unwrap()
    }

    /// Creates a join token, with which a host can enrol. `body` holds the options of the request.
    pub(crate) async fn join_token(&self, body: Value) -> JoinToken {
        let (status, answer) = self.send("POST", "/api/join-tokens", &[], &body).await;
        assert_eq!(status, 201, "{answer}");
        answer["token"].as_str().unwrap().parse().unwrap()
    }

    /// Waits until a job has ended, and returns it.
    pub(crate) async fn until_ended(&self, job: u64) -> Value {
        let path = format!("/api/jobs/{job}");
        until_seen_async(
            "the end of the job",
            async || self.get(&path).await,
            |job| !job["ended_at"].is_null(),
        )
        .await
    }
}

/// The agent of a host, whose messages the test supplies. It runs no commands.
#[derive(Clone)]
pub(crate) struct MockAgent {
    pub(crate) token: JoinToken,
    pub(crate) name: String,
    /// The secret with which the agent authenticates after its enrolment.
    pub(crate) key: String,
}

/// An open session between an agent and the server, in which the agent receives its tasks as numbered orders.
#[derive(Debug)]
pub(crate) struct AgentSession {
    outgoing: mpsc::Sender<proto::FromHost>,
    incoming: Streaming<proto::ToHost>,
    /// The server's first message in this session.
    pub(crate) welcome: Welcome,
}

impl MockAgent {
    pub(crate) fn new(token: JoinToken, name: &str) -> Self {
        Self {
            token,
            name: name.to_owned(),
            key: format!("key-of-{name}-0123456789abcdef"),
        }
    }

    async fn connect(&self) -> ControlClient<Channel> {
        ControlClient::new(self.channel().await)
    }

    /// Wraps a message in a gRPC request that carries the agent's key.
    pub(crate) fn with_key<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.metadata_mut().insert(grpc::KEY, self.key.parse().unwrap());
        request
    }

    /// Opens a TLS connection to the server, and trusts only the certificate in the join token.
    pub(crate) async fn channel(&self) -> Channel {
        let tls = ClientTlsConfig::new()
            .ca_certificate(Certificate::from_pem(self.token.certificate_pem()))
            .domain_name(SERVER_NAME);
        let endpoint = Endpoint::from_shared(format!("https://{}", self.token.server)).unwrap();
        endpoint.tls_config(tls).unwrap().connect().await.unwrap()
    }

    /// Enrols the host with its join token, and returns the keys of the gossip network.
    pub(crate) async fn enrol(&self) -> Result<String, Status> {
        let request = proto::EnrolRequest {
            secret: self.token.secret_text(),
            name: self.name.clone(),
            machine: format!("machine-of-{}", self.name),
            key: self.key.clone(),
            last_order: 0,
        };
        self.connect()
            .await
            .enrol(request)
            .await
            .map(|reply| reply.into_inner().gossip_key)
    }

    /// Opens a session. The agent reports the highest order that it has ever accepted, and the orders that it still
    /// has.
    pub(crate) async fn open_session(&self, last_order: u64, open_orders: &[u64]) -> Result<AgentSession, Status> {
        let (outgoing, mut messages) = mpsc::channel::<proto::FromHost>(16);
        let hello = Hello {
            version: VERSION,
            last_order,
            open_orders: open_orders.to_vec(),
            ..Hello::default()
        };
        outgoing.send(FromHost::Hello(hello).into()).await.unwrap();

        let stream = futures_util::stream::poll_fn(move |context| messages.poll_recv(context));
        let request = self.with_key(stream);
        let mut incoming = self.connect().await.session(request).await?.into_inner();

        let welcome = match receive(&mut incoming).await? {
            ToHost::Welcome(welcome) => welcome,
            other => panic!("{other:?} came before Welcome"),
        };
        Ok(AgentSession { outgoing, incoming, welcome })
    }
}

/// Waits for the server's next message. If the server ends the session normally, the error has the code `Ok`.
async fn receive(incoming: &mut Streaming<proto::ToHost>) -> Result<ToHost, Status> {
    let message = timeout(TIMEOUT, incoming.message()).await.expect("a message comes")?;
    let message = message.ok_or_else(|| Status::ok("the server has ended the session"))?;
    Ok(message.try_into().unwrap())
}

impl AgentSession {
    pub(crate) async fn receive(&mut self) -> Result<ToHost, Status> {
        receive(&mut self.incoming).await
    }

    /// Waits for the next message, which must be an order.
    pub(crate) async fn expect_order(&mut self) -> Order {
        match self.receive().await.unwrap() {
            ToHost::Order(order) => order,
            other => panic!("{other:?} is not an order"),
        }
    }

    pub(crate) async fn send(&self, message: FromHost) {
        self.outgoing.send(message.into()).await.unwrap();
    }

    /// Sends a piece of an order's log, which begins at the byte `offset`.
    pub(crate) async fn send_log(&self, order: u64, offset: u64, text: &str) {
        self.send(FromHost::Log(Log { order, offset, data: text.as_bytes().to_vec() }))
            .await;
    }

    /// Reports that an order has succeeded, and that its whole log has `log_bytes` bytes.
    pub(crate) async fn succeed(&self, order: u64, log_bytes: u64) {
        let result = TaskResult {
            order,
            outcome: Outcome::Successful,
            exit_code: 0,
            reason: String::new(),
            log_bytes,
        };
        self.send(FromHost::Result(result)).await;
    }

    /// Reports that an order has failed, with an empty log.
    pub(crate) async fn fail(&self, order: u64, reason: &str) {
        let result = TaskResult {
            order,
            outcome: Outcome::Failed,
            exit_code: 0,
            reason: reason.to_owned(),
            log_bytes: 0,
        };
        self.send(FromHost::Result(result)).await;
    }
}
