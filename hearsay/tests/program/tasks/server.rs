//! A stand-in for the control server, which speaks the real gRPC protocol but sends an agent only the messages that a
//! test chooses.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::mpsc::{Receiver, Sender, channel};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures_util::{Stream, StreamExt as _, stream};
use hearsay_control::session::grpc::proto;
use hearsay_control::session::grpc::proto::control_server::{Control, ControlServer};
use hearsay_control::session::token::{JoinToken, SERVER_NAME};
use hearsay_control::session::{FromHost, Hello, LogSaved, Order, TaskResult, ToHost, Welcome};
use hearsay_testing::TIMEOUT;
use tokio::runtime::Runtime;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tonic::transport::{Identity, Server as Transport, ServerTlsConfig};
use tonic::{Request, Response, Status, Streaming};

/// The most bytes of logs that an agent may send before the server confirms them.
const LOG_WINDOW_BYTES: u32 = 64 << 10;

/// The stand-in server. Dropping it breaks all sessions.
pub(crate) struct FakeServer {
    /// The join token with which an agent enrols at this server.
    pub(crate) token: String,
    /// The enrolment requests that the server has received.
    pub(crate) enrol_requests: Receiver<proto::EnrolRequest>,
    sessions: Receiver<Session>,
    _runtime: Runtime,
}

/// The server's end of the connection that an agent has opened.
pub(crate) struct Session {
    /// The agent's first message in this session.
    pub(crate) hello: Hello,
    messages: Receiver<FromHost>,
    replies: UnboundedSender<Result<proto::ToHost, Status>>,
    /// The results that have arrived and that `wait_for_report` has not returned yet, by order number.
    results: BTreeMap<u64, TaskResult>,
    /// The logs that have arrived so far, by order number.
    logs: BTreeMap<u64, OrderLog>,
}

/// The result and the log that an agent has sent for an order.
#[derive(Debug)]
pub(crate) struct OrderReport {
    pub(crate) result: TaskResult,
    pub(crate) log: OrderLog,
}

/// The log of an order.
#[derive(Debug, Default)]
pub(crate) struct OrderLog {
    pub(crate) bytes: Vec<u8>,
    /// The number of bytes that the agent has skipped.
    pub(crate) lost_bytes: u64,
    /// The offset after the last byte that has arrived.
    saved_offset: u64,
}

/// The gRPC service, which passes enrolment requests and new sessions to the test's thread.
struct FakeControlService {
    enrol_requests: Sender<proto::EnrolRequest>,
    sessions: Sender<Session>,
}

impl FakeServer {
    /// Starts a server that listens at `address`, given as `IP:PORT`.
    pub(crate) fn start(address: &str) -> Self {
        let certified = rcgen::generate_simple_self_signed([SERVER_NAME.to_owned()]).unwrap();
        let token = JoinToken {
            server: address.to_owned(),
            secret: vec![7; 16],
            certificate: certified.cert.der().to_vec(),
            gossip_port: None,
        };

        let key = STANDARD.encode(certified.signing_key.serialized_der());
        let key = format!("-----BEGIN PRIVATE KEY-----\n{key}\n-----END PRIVATE KEY-----\n");
        let identity = Identity::from_pem(token.certificate_pem(), key);

        let (enrol_sender, enrolled) = channel();
        let (session_sender, sessions) = channel();
        let service = ControlServer::new(FakeControlService {
            enrol_requests: enrol_sender,
            sessions: session_sender,
        });

        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();
        let mut server = Transport::builder()
            .tls_config(ServerTlsConfig::new().identity(identity))
            .unwrap();
        runtime.spawn(server.add_service(service).serve(address.parse().unwrap()));
        Self {
            token: token.to_string(),
            enrol_requests: enrolled,
            sessions,
            _runtime: runtime,
        }
    }

    /// Waits for the next session, and welcomes its agent.
    pub(crate) fn accept_session(&self) -> Session {
        let session = self.sessions.recv_timeout(TIMEOUT).expect("no agent opened a session");
        session.send(ToHost::Welcome(Welcome {
            log_window: LOG_WINDOW_BYTES,
            // There is no open order whose log the agent should resume at some offset.
            logs: Vec::new(),
        }));
        session
    }
}

impl Session {
    pub(crate) fn send(&self, message: ToHost) {
        // A failure is ignored, because the agent may have exited.
        let _ = self.replies.send(Ok(message.into()));
    }

    /// Sends an order that runs a script.
    pub(crate) fn send_script(&self, number: u64, script: &str) {
        self.send(ToHost::Order(script_order(number, script)));
    }

    /// Returns the agent's next message, skipping its reports of facts about the host.
    pub(crate) fn next_message(&self) -> FromHost {
        loop {
            match self.messages.recv_timeout(TIMEOUT).expect("the agent says nothing") {
                FromHost::Facts(_) => {}
                message => return message,
            }
        }
    }

    /// Waits until the log of an order contains `text`.
    pub(crate) fn wait_for_log(&mut self, order: u64, text: &str) {
        while !self
            .logs
            .get(&order)
            .is_some_and(|log| String::from_utf8_lossy(&log.bytes).contains(text))
        {
            self.store_next_message();
        }
    }

    /// Waits for the result and the whole log of an order, and then tells the agent that it may delete the order.
    pub(crate) fn wait_for_report(&mut self, order: u64) -> OrderReport {
        loop {
            let saved = self.logs.get(&order).map_or(0, |log| log.saved_offset);
            if let Some(result) = self.results.remove(&order) {
                if result.log_bytes <= saved {
                    self.send(ToHost::Forget(order));
                    return OrderReport {
                        result,
                        log: self.logs.remove(&order).unwrap_or_default(),
                    };
                }
                self.results.insert(order, result);
            }
            self.store_next_message();
        }
    }

    /// Stores the next result or part of a log, and confirms each part to the agent.
    fn store_next_message(&mut self) {
        match self.next_message() {
            FromHost::Result(result) => {
                self.results.insert(result.order, result);
            }
            FromHost::Log(part) => {
                let log = self.logs.entry(part.order).or_default();
                assert!(part.offset >= log.saved_offset, "a part came twice");
                log.lost_bytes += part.offset - log.saved_offset;
                log.saved_offset = part.offset + part.data.len() as u64;
                log.bytes.extend(part.data);

                let saved = LogSaved { order: part.order, offset: log.saved_offset };
                self.send(ToHost::LogSaved(saved));
            }
            message => panic!("unexpected {message:?}"),
        }
    }
}

impl OrderReport {
    /// Returns the log as text.
    pub(crate) fn log_text(&self) -> &str {
        str::from_utf8(&self.log.bytes).unwrap()
    }
}

/// Returns an order that runs `script` with `sh`.
pub(crate) fn script_order(number: u64, script: &str) -> Order {
    let action = serde_json::json!({ "exec": { "command": ["sh", "-c", script] } }).to_string();
    // The variable is the host's place among the hosts of the job's stage.
    let variables = [("HEARSAY_INDEX".to_owned(), "0".to_owned())].into();
    Order {
        number,
        action,
        variables,
        timeout_seconds: 60,
        exclusive: false,
    }
}

#[tonic::async_trait]
impl Control for FakeControlService {
    type SessionStream = Pin<Box<dyn Stream<Item = Result<proto::ToHost, Status>> + Send>>;

    /// Enrols any host, except one with the name `stranger`, with which tests provoke a refusal.
    async fn enrol(&self, request: Request<proto::EnrolRequest>) -> Result<Response<proto::EnrolReply>, Status> {
        let request = request.into_inner();
        let is_refused = request.name == "stranger";
        self.enrol_requests.send(request).unwrap();

        if is_refused {
            return Err(Status::already_exists(
                "this machine is the host n1: renew its /etc/machine-id",
            ));
        }
        Ok(Response::new(proto::EnrolReply {
            gossip_key: format!("1 {}", "0f".repeat(32)),
        }))
    }

    async fn session(
        &self,
        request: Request<Streaming<proto::FromHost>>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        let mut messages = request.into_inner();
        let first = messages.message().await?.map(FromHost::try_from);
        let Some(Ok(FromHost::Hello(hello))) = first else {
            return Err(Status::invalid_argument("no Hello"));
        };

        let (sender, receiver) = channel();
        let (replies, outgoing) = unbounded_channel();
        self.sessions
            .send(Session {
                hello,
                messages: receiver,
                replies,
                results: BTreeMap::new(),
                logs: BTreeMap::new(),
            })
            .unwrap();

        tokio::spawn(async move {
            while let Some(Ok(message)) = messages.next().await {
                let _ = sender.send(message.try_into().unwrap());
            }
        });

        let outgoing = stream::unfold(outgoing, |mut outgoing| async {
            outgoing.recv().await.map(|next| (next, outgoing))
        });
        Ok(Response::new(Box::pin(outgoing)))
    }
}
