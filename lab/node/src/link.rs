//! Maintains the TCP connection from a node to the master.
//!
//! A background task connects, authenticates and reconnects. It passes the master's orders to the node over one
//! channel, and takes the node's reports from another. Both travel as lines of JSON. Most reports belong to one
//! connection, and are dropped with it. The *lasting* ones wait for the next connection.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use gossip_records::clock::now_ns;
use gossip_records::control::{Order, Report};
use gossip_records::lines::LineReader;
use gossip_records::token::{self, Side, Token};
use socket2::{SockRef, TcpKeepalive};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;
use tracing::{debug, info, warn};

use crate::records::RECORDS_MAX;

/// Shortest and longest pause between two attempts to connect.
const RETRY_DELAY_MIN: Duration = Duration::from_millis(100);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(2);

/// Time limit for an attempt to connect.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The time after which a connection is abandoned if the master accepts no data, or does not respond at all.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The maximum number of orders that are queued for the agent. Further orders wait in the socket.
const QUEUED_ORDERS_MAX: usize = 64;

/// The maximum number of reports that are queued for the master. There is room for all of a node's records, and for
/// some responses to orders.
const QUEUED_REPORTS_MAX: usize = RECORDS_MAX + 1024;

/// A message from the control connection to the agent.
#[derive(Debug)]
pub enum Message {
    /// The master has accepted this node. Reports go through this sender until it closes.
    Connected(mpsc::Sender<Report>),
    /// An order from the master.
    Order(Order),
    /// The connection ended, and the task tries to connect again.
    Lost,
}

/// Keeps a connection to the master for as long as the returned receiver lives, and sends `hello` on each new
/// connection. If this process has a [`Token`] in its environment, it obeys only a master that proves that it knows the
/// same token.
///
/// The returned sender takes lasting reports, which are queued while there is no connection.
#[must_use]
pub fn connect(master: SocketAddr, hello: Report) -> (mpsc::Receiver<Message>, mpsc::Sender<Report>) {
    let (events, receiver) = mpsc::channel(QUEUED_ORDERS_MAX);
    let (sender, mut lasting) = mpsc::channel(QUEUED_ORDERS_MAX);
    let token = Token::from_environment();

    tokio::spawn(async move {
        let mut retry_delay = RETRY_DELAY_MIN;
        while !events.is_closed() {
            match timeout(CONNECT_TIMEOUT, TcpStream::connect(master)).await {
                Ok(Ok(stream)) => {
                    info!(%master, "connected to the master");
                    let mut was_accepted = false;
                    let reason =
                        serve_connection(stream, &hello, token.as_ref(), &events, &mut lasting, &mut was_accepted)
                            .await;
                    warn!(%master, reason, "the connection to the master ended");

                    // Only a connection on which the master accepted this node is reported as lost. The report restarts
                    // the time after which a node without a master exits, and an unrelated program at this address must
                    // not keep such a node alive.
                    if was_accepted {
                        retry_delay = RETRY_DELAY_MIN;
                        if events.send(Message::Lost).await.is_err() {
                            return;
                        }
                    }
                }
                Ok(Err(error)) => debug!(%master, %error, "cannot connect to the master"),
                Err(_) => debug!(%master, "the master does not answer"),
            }

            tokio::time::sleep(retry_delay).await;
            retry_delay = (retry_delay * 2).min(RETRY_DELAY_MAX);
        }
    });

    (receiver, sender)
}

/// Serves one connection until it ends, and returns the reason why it ended. Sets `was_accepted` if the master accepted
/// this node on it.
async fn serve_connection(
    stream: TcpStream,
    hello: &Report,
    token: Option<&Token>,
    events: &mpsc::Sender<Message>,
    lasting: &mut mpsc::Receiver<Report>,
    was_accepted: &mut bool,
) -> String {
    if let Err(error) = stream.set_nodelay(true).and_then(|()| enable_keepalive(&stream)) {
        return error.to_string();
    }

    let (read, mut write) = stream.into_split();
    let (reports, outgoing) = mpsc::channel::<Report>(QUEUED_REPORTS_MAX);

    let mut line = Vec::new();
    push_line(&mut line, hello);
    if let Err(error) = write.write_all(&line).await {
        return error.to_string();
    }

    let (accepted_sender, accepted_receiver) = watch::channel(false);
    // Whichever half finishes first cancels the other. The writing half cannot rely on its channel being closed,
    // because the agent may still hold a sender.
    let reason = tokio::select! {
        reason = read_orders(LineReader::new(read), reports, token, events, &accepted_sender) => reason,
        reason = write_reports(write, outgoing, lasting, accepted_receiver) => reason,
    };

    *was_accepted = *accepted_sender.borrow();
    reason
}

/// Enables TCP keepalive and a timeout for unacknowledged data. The kernel then detects a master that has vanished,
/// since a machine or network that fails does not close the connection.
fn enable_keepalive(stream: &TcpStream) -> io::Result<()> {
    let socket = SockRef::from(stream);
    let probe_interval = STALL_TIMEOUT / 6;
    socket.set_tcp_keepalive(
        &TcpKeepalive::new()
            .with_time(STALL_TIMEOUT / 2)
            .with_interval(probe_interval)
            .with_retries(3),
    )?;
    socket.set_tcp_user_timeout(Some(STALL_TIMEOUT))
}

/// Writes reports to the master until the connection fails or the agent ends, and returns the reason.
async fn write_reports(
    mut write: OwnedWriteHalf,
    mut outgoing: mpsc::Receiver<Report>,
    lasting: &mut mpsc::Receiver<Report>,
    mut accepted: watch::Receiver<bool>,
) -> String {
    let mut lines = Vec::new();
    loop {
        lines.clear();

        // Lasting reports are held back until the master has accepted the node, because nothing may be sent between
        // the Hello and the proof of the token.
        let after_welcome = async {
            accepted.wait_for(|is_accepted| *is_accepted).await.ok()?;
            lasting.recv().await
        };
        tokio::select! {
            report = outgoing.recv() => match report {
                Some(report) => push_line(&mut lines, &report),
                None => break,
            },
            Some(report) = after_welcome => push_line(&mut lines, &report),
        }

        // Reports that are already queued go out in the same write.
        while lines.len() < 64 * 1024
            && let Ok(report) = outgoing.try_recv()
        {
            push_line(&mut lines, &report);
        }

        match timeout(STALL_TIMEOUT, write.write_all(&lines)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => return error.to_string(),
            Err(_) => return "the master accepts no reports".to_owned(),
        }
    }

    "the agent has ended".to_owned()
}

/// Reads orders until the connection ends, and returns the reason. It handles the mutual authentication and the
/// requests for the time itself, and passes all other orders on to the agent.
async fn read_orders(
    mut lines: LineReader<OwnedReadHalf>,
    reports: mpsc::Sender<Report>,
    token: Option<&Token>,
    events: &mpsc::Sender<Message>,
    accepted: &watch::Sender<bool>,
) -> String {
    let challenge = token::challenge();
    // The proof that the master must send in response to this node's challenge.
    let mut expected_proof = None;
    let mut is_authenticated = token.is_none();

    loop {
        let line = match lines.next().await {
            Ok(Some(line)) => line,
            Ok(None) => return "the master closed it".to_owned(),
            Err(error) => return error.to_string(),
        };

        let order = match serde_json::from_slice::<Order>(line) {
            Ok(order) => order,
            Err(error) => {
                let text = String::from_utf8_lossy(&line[..line.len().min(80)]).into_owned();
                return format!("the master sent {text:?}, which is no order: {error}");
            }
        };

        let event = match order {
            Order::Challenge { challenge: master_challenge } => {
                let Some(token) = token else {
                    let reason = format!(
                        "it demands the token of its run, which {} does not have",
                        token::VARIABLE
                    );
                    let _ = events.send(Message::Order(Order::Reject { reason })).await;
                    return "this node has no token".to_owned();
                };

                let proof = token.prove(Side::Node, &challenge, &master_challenge);
                let _ = reports.try_send(Report::Proof { challenge, proof });
                expected_proof = Some(token.prove(Side::Master, &challenge, &master_challenge));
                continue;
            }
            Order::Proof { proof } if expected_proof == Some(proof) => {
                is_authenticated = true;
                continue;
            }

            // A rejection is accepted without proof. That gives away nothing, because any program at this address could
            // also end this node by staying silent.
            order @ Order::Reject { .. } => Message::Order(order),
            _ if !is_authenticated => return format!("the master does not know the token in {}", token::VARIABLE),

            // The master asks for the current time, so the response must be immediate. The agent may be busy, and is
            // bypassed.
            Order::ReadClock { sent_ns } => {
                let _ = reports.try_send(Report::Clock { sent_ns, clock_ns: now_ns() });
                continue;
            }

            Order::Welcome => {
                accepted.send_replace(true);
                Message::Connected(reports.clone())
            }
            order => Message::Order(order),
        };

        if events.send(event).await.is_err() {
            return "the agent has ended".to_owned();
        }
    }
}

/// Appends a report to `lines` as one line of JSON.
fn push_line(lines: &mut Vec<u8>, report: &Report) {
    serde_json::to_writer(&mut *lines, report).expect("a report is plain data, and memory takes it");
    lines.push(b'\n');
}
