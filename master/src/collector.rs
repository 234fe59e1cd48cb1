//! The master's TCP server for the nodes of an experiment. It authenticates each new connection, and turns the lines
//! that arrive into [`Notice`]s for the conductor.
//!
//! Some nodes, such as `serf-node`, understand only the basic orders.
//!
//! ```text
//! node                          collector                       conductor
//!  │── Hello ───────────────────▶│ known name, right address?      │
//!  │◀─────────────── Challenge ──│                                 │
//!  │── Proof ───────────────────▶│ right token?                    │
//!  │◀────────── Proof, Welcome ──│── Notice::Hello(link) ─────────▶│
//!  │◀────────────────── orders ──│◀─────────── link.send(order) ───│
//!  │── reports ─────────────────▶│── Notice::Report ──────────────▶│
//! ```
//!
//! A peer that sends anything else is disconnected and reported as [`Notice::Refused`]. Other connections are not
//! affected. The number of connections, the length of a line and every queue are bounded.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use gossip_records::SCHEMA;
use gossip_records::clock;
use gossip_records::control::{Order, Report};
use gossip_records::lines::LineReader;
use gossip_records::token::{self, Side, Token};
use tokio::io::AsyncWriteExt;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinHandle;

/// The maximum number of open connections. It is twice the size of the largest cluster, because a node that reconnects
/// may have two connections for a moment.
pub(crate) const CONNECTIONS_MAX: usize = 2 * gossip_plan::SIZE_MAX as usize;

/// The maximum number of orders that are queued for one node. Further orders are refused.
pub(crate) const ORDERS_MAX: usize = 256;

/// The maximum number of notices that are queued for the conductor. While the queue is full, the connections are not
/// read.
const NOTICES_MAX: usize = 4096;

/// The time limit for a new connection to send its Hello and its proof.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum length of a line before the peer is authenticated.
const HANDSHAKE_LINE_MAX: usize = 4096;

/// The time limit for writing one order to a node. A node that does not read it in time is disconnected.
const WRITE_TIMEOUT: Duration = Duration::from_secs(20);

/// A message from the collector to the conductor.
#[derive(Debug)]
pub enum Notice {
    /// A node connected and was accepted.
    Hello {
        /// The node's name.
        name: String,
        /// The boot id of the node's kernel, which shows whether the node reads the same clock as the master.
        boot_id: String,
        /// A number that identifies this life of the node, which lasts from the start of its process to its exit.
        life: u64,
        /// The connection to the node.
        link: Link,
    },
    /// A node sent a report.
    Report {
        /// The node's name.
        name: String,
        /// The id of the connection on which the report arrived.
        link: u64,
        /// The master's clock when the line was read.
        at_ns: u64,
        /// The report.
        report: Report,
    },
    /// The connection of a node ended.
    Closed {
        /// The node's name.
        name: String,
        /// The id of the connection that ended.
        link: u64,
        /// The master's clock when the end was noticed.
        at_ns: u64,
    },
    /// A peer violated the protocol and was disconnected.
    Refused {
        /// The peer's address.
        peer: SocketAddr,
        /// The peer's node name, if it had been authenticated.
        name: Option<String>,
        /// A description of the violation.
        reason: String,
    },
}

/// The sending half of a node's connection. Dropping the last clone closes the connection.
#[derive(Debug, Clone)]
pub struct Link {
    id: u64,
    orders: mpsc::Sender<Order>,
    /// True if the node said in its Hello that it understands more than the basic orders.
    takes_all_orders: bool,
    /// The minor version of the schema (the format of messages and records) that the node uses.
    schema_minor: u32,
}

impl Link {
    /// Returns a number that identifies the connection.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Returns true if the node understands more than the basic orders.
    pub(crate) fn takes_all_orders(&self) -> bool {
        self.takes_all_orders
    }

    /// Returns true if the node understands this order.
    pub(crate) fn understands(&self, order: &Order) -> bool {
        order.is_understood_by(self.takes_all_orders, self.schema_minor)
    }

    /// Queues an order without waiting. Returns false if the connection is closed, its queue is full, or the node would
    /// not understand the order.
    pub fn send(&self, order: Order) -> bool {
        self.understands(&order) && self.orders.try_send(order).is_ok()
    }
}

/// The nodes that may connect, with their gossip addresses.
#[derive(Debug, Clone, Default)]
pub struct Roster(Arc<Mutex<BTreeMap<String, SocketAddr>>>);

impl Roster {
    /// Accepts a node of this name and address from now on.
    pub fn expect(&self, name: &str, addr: SocketAddr) {
        self.0
            .lock()
            .expect("no holder of this lock panics")
            .insert(name.to_owned(), addr);
    }

    /// Returns the reason to refuse a node with this name and address, or `None` if the node is expected.
    fn refusal_reason(&self, name: &str, addr: SocketAddr) -> Option<String> {
        let roster = self.0.lock().expect("no holder of this lock panics");
        match roster.get(name) {
            None => Some(format!("no node of the name {name:?} is expected")),
            Some(expected) if *expected != addr => Some(format!("{name} is expected at {expected}, not at {addr}")),
            Some(_) => None,
        }
    }
}

/// The running server. It stops when it is dropped.
#[derive(Debug)]
pub struct Collector {
    addr: SocketAddr,
    token: Token,
    accept_task: JoinHandle<()>,
    notices: mpsc::Receiver<Notice>,
}

impl Collector {
    /// Listens at `addr` for the nodes in `roster`, which must know `token`. Port 0 selects any free port.
    ///
    /// # Errors
    /// If the address is not available.
    pub async fn listen(addr: SocketAddr, roster: Roster, token: Token) -> std::io::Result<Self> {
        let listener = TcpListener::bind(addr).await?;
        let addr = listener.local_addr()?;
        let (sender, notices) = mpsc::channel(NOTICES_MAX);
        let server = ConnectionHandler {
            roster,
            token: token.clone(),
            notices: sender,
            next_link_id: Arc::default(),
        };
        Ok(Self {
            addr,
            token,
            accept_task: tokio::spawn(accept_connections(listener, server)),
            notices,
        })
    }

    /// Returns the token that a node has to know.
    #[must_use]
    pub fn token(&self) -> &Token {
        &self.token
    }

    /// Returns the address at which the collector listens.
    #[must_use]
    pub fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// Waits for the next notice. This method is cancel safe.
    pub async fn next(&mut self) -> Notice {
        self.notices
            .recv()
            .await
            .expect("the accepting task holds a sender and ends only when self is dropped")
    }

    /// Returns the next notice if one is already queued.
    pub(crate) fn try_next(&mut self) -> Option<Notice> {
        self.notices.try_recv().ok()
    }
}

impl Drop for Collector {
    fn drop(&mut self) {
        self.accept_task.abort();
    }
}

/// The state that the tasks of all connections share.
#[derive(Debug, Clone)]
struct ConnectionHandler {
    roster: Roster,
    token: Token,
    notices: mpsc::Sender<Notice>,
    /// The id for the next connection.
    next_link_id: Arc<AtomicU64>,
}

/// Accepts connections, and serves each in a task of its own.
async fn accept_connections(listener: TcpListener, server: ConnectionHandler) {
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let (stream, peer) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                // Either there are no free file descriptors, or the peer is gone. An immediate retry would not help.
                tracing::warn!(%error, "cannot accept a control connection");
                tokio::time::sleep(Duration::from_millis(50)).await;
                continue;
            }
        };

        let Ok(permit) = Arc::clone(&permits).try_acquire_owned() else {
            let reason = format!("there are {CONNECTIONS_MAX} control connections already");
            drop(stream);
            server.report_refusal(peer, None, reason).await;
            continue;
        };

        let server = server.clone();
        tokio::spawn(async move {
            server.serve(stream, peer).await;
            drop(permit);
        });
    }
}

/// The contents of a valid Hello.
struct NodeHello {
    name: String,
    addr: SocketAddr,
    boot_id: String,
    life: u64,
    takes_all_orders: bool,
    schema_minor: u32,
}

impl ConnectionHandler {
    /// Authenticates a peer, and then forwards its reports and its orders until the connection ends.
    async fn serve(&self, stream: TcpStream, peer: SocketAddr) {
        // Orders are small and urgent. Nagle's algorithm would only delay them.
        let _ = stream.set_nodelay(true);
        let (read, mut write) = stream.into_split();
        let mut lines = LineReader::new(read);
        lines.set_length_max(HANDSHAKE_LINE_MAX);

        let hello = match tokio::time::timeout(HANDSHAKE_TIMEOUT, self.handshake(&mut lines, &mut write)).await {
            Ok(Ok(Some(hello))) => hello,
            // The peer connected and left without sending anything: a port scan, or a node that was killed.
            Ok(Ok(None)) => return,
            Ok(Err(reason)) => {
                let _ = send_line(&mut write, &Order::Reject { reason: reason.clone() }).await;
                return self.report_refusal(peer, None, reason).await;
            }
            Err(_) => {
                let reason = format!("it sent no Hello with a proof within {HANDSHAKE_TIMEOUT:?}");
                return self.report_refusal(peer, None, reason).await;
            }
        };

        lines.set_length_max(gossip_records::control::LINE_MAX);
        let id = self.next_link_id.fetch_add(1, Ordering::Relaxed);
        let (orders, queue) = mpsc::channel(ORDERS_MAX);
        orders
            .try_send(Order::Welcome)
            .expect("the queue is empty and holds more than one");

        let NodeHello {
            name,
            addr,
            boot_id,
            life,
            takes_all_orders,
            schema_minor: minor,
        } = hello;
        let link = Link { id, orders, takes_all_orders, schema_minor: minor };
        let notice = Notice::Hello { name: name.clone(), boot_id, life, link };
        if self.notices.send(notice).await.is_err() {
            return;
        }

        let writer = write_orders(write, queue);
        tokio::pin!(writer);
        let violation = tokio::select! {
            violation = self.read_reports(&mut lines, &name, addr, id) => violation,
            () = &mut writer => None,
        };

        let at_ns = clock::now_ns();
        if let Some(reason) = violation {
            self.report_refusal(peer, Some(name.clone()), reason).await;
        }
        let _ = self.notices.send(Notice::Closed { name, link: id, at_ns }).await;
    }

    /// Reads the Hello and demands a proof. Returns `None` if the peer left without sending anything, and an error if
    /// the Hello is not valid or the peer does not know the token.
    async fn handshake(
        &self,
        lines: &mut LineReader<OwnedReadHalf>,
        write: &mut OwnedWriteHalf,
    ) -> Result<Option<NodeHello>, String> {
        let Some(line) = lines.next().await.map_err(|error| error.to_string())? else {
            return Ok(None);
        };
        let report = parse_report(line)?;

        let Report::Hello {
            schema,
            name,
            addr,
            boot_id,
            life,
            takes_all_orders,
            ..
        } = report
        else {
            return Err(format!("its first line is not a Hello but {}", excerpt(line)));
        };
        if schema.major != SCHEMA.major {
            return Err(format!(
                "{name} speaks schema {schema}, this master speaks {SCHEMA}: use programs of one build"
            ));
        }
        if let Some(objection) = self.roster.refusal_reason(&name, addr) {
            return Err(objection);
        }

        self.demand_proof(lines, write)
            .await
            .map_err(|reason| format!("{name} is not proven: {reason}"))?;
        Ok(Some(NodeHello {
            name,
            addr,
            boot_id,
            life,
            takes_all_orders,
            schema_minor: schema.minor,
        }))
    }

    /// Challenges the peer to prove that it knows the token, and returns an error if it cannot. Otherwise proves to the
    /// peer that the master knows the token too.
    async fn demand_proof(
        &self,
        lines: &mut LineReader<OwnedReadHalf>,
        write: &mut OwnedWriteHalf,
    ) -> Result<(), String> {
        let our_challenge = token::challenge();
        send_line(write, &Order::Challenge { challenge: our_challenge })
            .await
            .map_err(|error| error.to_string())?;

        let line = lines
            .next()
            .await
            .map_err(|error| error.to_string())?
            .ok_or("it left")?;
        let Report::Proof { challenge, proof } = parse_report(line)? else {
            return Err(format!("it sent no proof but {}", excerpt(line)));
        };
        if proof != self.token.prove(Side::Node, &challenge, &our_challenge) {
            return Err("it does not know the token of this run".to_owned());
        }

        let proof = self.token.prove(Side::Master, &challenge, &our_challenge);
        send_line(write, &Order::Proof { proof })
            .await
            .map_err(|error| error.to_string())
    }

    /// Forwards reports until the connection ends. Returns a description of the protocol violation that ended it, or
    /// `None` if there was no violation.
    async fn read_reports(
        &self,
        lines: &mut LineReader<OwnedReadHalf>,
        name: &str,
        addr: SocketAddr,
        link: u64,
    ) -> Option<String> {
        loop {
            let line = match lines.next().await {
                Ok(Some(line)) => line,
                Ok(None) => return None,
                // A node that is killed leaves an incomplete line or a reset connection, which is not a violation.
                Err(gossip_records::lines::LineError::Io(_) | gossip_records::lines::LineError::CutOff(_)) => {
                    return None;
                }
                Err(error) => return Some(error.to_string()),
            };

            let at_ns = clock::now_ns();
            let report = match parse_report(line) {
                Ok(Report::Hello { .. } | Report::Proof { .. }) => {
                    return Some("it introduced itself twice over one connection".to_owned());
                }
                // A node may not send a kind of record that only the master makes, or a record of another address.
                Ok(Report::Record { record }) if !record.what.can_be_of(addr) => {
                    return Some(format!("it sent a record that it cannot have made: {}", excerpt(line)));
                }
                Ok(report) => report,
                Err(reason) => return Some(reason),
            };

            let notice = Notice::Report { name: name.to_owned(), link, at_ns, report };
            if self.notices.send(notice).await.is_err() {
                return None;
            }
        }
    }

    /// Notifies the conductor that a peer was refused.
    async fn report_refusal(&self, peer: SocketAddr, name: Option<String>, reason: String) {
        let _ = self.notices.send(Notice::Refused { peer, name, reason }).await;
    }
}

/// Writes queued orders to the node, until the last `Link` is dropped or a write fails or times out.
async fn write_orders(mut write: OwnedWriteHalf, mut queue: mpsc::Receiver<Order>) {
    while let Some(order) = queue.recv().await {
        match tokio::time::timeout(WRITE_TIMEOUT, send_line(&mut write, &order)).await {
            Ok(Ok(())) => {}
            Ok(Err(_)) | Err(_) => return,
        }
    }
    let _ = write.shutdown().await;
}

async fn send_line(write: &mut OwnedWriteHalf, order: &impl serde::Serialize) -> std::io::Result<()> {
    let mut line = serde_json::to_vec(order)?;
    line.push(b'\n');
    write.write_all(&line).await
}

fn parse_report(line: &[u8]) -> Result<Report, String> {
    serde_json::from_slice(line).map_err(|error| format!("it sent {}, which is no report: {error}", excerpt(line)))
}

/// Returns the beginning of a line, escaped for printing.
fn excerpt(line: &[u8]) -> String {
    const EXCERPT_BYTES_MAX: usize = 60;
    let text = String::from_utf8_lossy(&line[..line.len().min(EXCERPT_BYTES_MAX)]);
    let more = if line.len() > EXCERPT_BYTES_MAX { " …" } else { "" };
    format!("{text:?}{more}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_excerpt_is_short_and_has_no_control_characters() {
        assert_eq!(excerpt(b"ab\x1b[2J"), "\"ab\\u{1b}[2J\"");
        assert!(excerpt(&[b'x'; 500]).len() < 80);
    }

    #[test]
    fn the_roster_objects_to_strangers_and_to_wrong_addresses() {
        let roster = Roster::default();
        let addr = SocketAddr::from(([127, 77, 0, 1], 7400));
        let other = SocketAddr::from(([127, 77, 0, 2], 7400));
        roster.expect("n001", addr);

        assert_eq!(roster.refusal_reason("n001", addr), None);
        assert!(
            roster
                .refusal_reason("n001", other)
                .is_some_and(|reason| reason.contains("not at 127.77.0.2:7400"))
        );
        assert!(
            roster
                .refusal_reason("n002", addr)
                .is_some_and(|reason| reason.contains("\"n002\""))
        );
    }
}
