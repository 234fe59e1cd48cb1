//! Implements `gossip-master standby`: connects to a master on another machine, and starts, kills and restarts one node
//! on that master's command.

use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use gossip_records::token::{self, Side, Token};
use netem::spec::Span;
use tokio::net::TcpStream;
use tokio::process::Child;
use tokio::time::{Instant, sleep, timeout};

use super::protocol::{JsonConnection, NodeStatus, StandbyCommand, StandbyOffer};
use super::{PORT, read_shared_token};
use crate::backend::{BackendError, GOSSIP_PORT};
use crate::signals::Signals;

/// The time limit for one attempt to connect, including the authentication.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The pause between two attempts to connect.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// The time that a node gets to exit by itself, before it is killed.
const EXIT_TIMEOUT: Duration = Duration::from_secs(3);

/// The flags that a master may pass to the node. Other flags would let the master run programs or write files on this
/// machine.
const ALLOWED_FLAGS: [&str; 7] = [
    "--name",
    "--bind",
    "--master",
    "--seed",
    "--protocol",
    "--orphan-timeout",
    "--log",
];

/// Parameters of a standby.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Options {
    /// Name or address of the master, which runs with --await-nodes. The default port is 7402.
    #[arg(long, value_name = "HOST[:PORT]")]
    pub master: String,
    /// File with the token that the master has too [default: the variable HEARSAY_TOKEN]
    #[arg(long, value_name = "FILE")]
    pub token_file: Option<PathBuf>,
    /// Gossip address of the node [default: the address from which the master is reached, with port 7400]
    #[arg(long, value_name = "IP:PORT")]
    pub bind: Option<SocketAddr>,
    /// UDP port of the node, for several standbys on one machine.
    #[arg(long, default_value_t = GOSSIP_PORT, conflicts_with = "bind")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..))]
    pub port: u16,
    /// Exit with an error if no master responds within this time.
    #[arg(long, value_name = "TIME", default_value = "10m")]
    pub timeout: Span,
}

/// Serves one master until that master has finished. `program` is the node's executable.
///
/// # Errors
/// [`BackendError`] if no master responds, the master refuses this standby, or the connection to it is lost.
pub(crate) async fn run(options: &Options, program: &Path) -> Result<(), BackendError> {
    let token = read_shared_token(options.token_file.as_deref())?;
    // This makes the path of the node's executable absolute.
    let program = crate::launch::find_agent(program)?;
    let fail = |why: io::Error| BackendError::new(format!("stand by for the master at {}", options.master), why);
    let mut signals = Signals::install().map_err(fail)?;

    let serve = async {
        let (connection, master) = connect(options, &token).await?;
        StandbySession { program, token, master, node: None }
            .serve(connection)
            .await
    };
    tokio::select! {
        result = serve => result.map_err(fail),
        name = signals.next() => Err(fail(io::Error::other(format!("interrupted by {name}")))),
    }
}

/// Connects to the master, and returns the connection and the master's address. It retries until the timeout, because a
/// scheduler may start the standbys before the master or its DNS name exists.
async fn connect(options: &Options, token: &Token) -> io::Result<(JsonConnection, SocketAddr)> {
    let master = match options.master.parse::<std::net::IpAddr>() {
        Ok(ip) => SocketAddr::new(ip, PORT).to_string(),
        Err(_) if options.master.contains(':') => options.master.clone(),
        Err(_) => format!("{}:{PORT}", options.master),
    };

    let deadline = Instant::now() + options.timeout.get();
    let mut last_error = String::new();
    loop {
        let attempt = timeout(CONNECT_TIMEOUT, try_connect(&master, options, token)).await;
        let error = match attempt.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(accepted) => return Ok(accepted),
            // A retry cannot mend a refusal or a malformed address.
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::PermissionDenied | io::ErrorKind::InvalidInput
                ) =>
            {
                return Err(error);
            }
            Err(error) => error.to_string(),
        };

        if Instant::now() >= deadline {
            return Err(io::Error::other(format!(
                "no master responded within {}: {error}",
                options.timeout
            )));
        }

        if error != last_error {
            print_note(&format!("waiting for the master at {master}: {error}"));
            last_error = error;
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// Makes one attempt to connect: offers to run a node, and checks that the master knows the token. A refusal or a wrong
/// proof is an error of the kind `PermissionDenied`.
async fn try_connect(master: &str, options: &Options, token: &Token) -> io::Result<(JsonConnection, SocketAddr)> {
    let stream = TcpStream::connect(master).await?;
    let local = stream.local_addr()?;
    let master = stream.peer_addr()?;
    let addr = options.bind.unwrap_or(SocketAddr::new(local.ip(), options.port));
    let mut connection = JsonConnection::new(stream)?;

    let StandbyCommand::Challenge(their_challenge) = connection.receive().await? else {
        return Err(io::Error::other("it sent no challenge"));
    };
    // In the authentication, the standby plays the part of a node. The master counts machines by their boot ids.
    let challenge = token::challenge();
    let offer = StandbyOffer {
        challenge,
        proof: token.prove(Side::Node, &challenge, &their_challenge),
        addr,
        boot_id: gossip_records::clock::boot_id(),
        is_container: Path::new("/.dockerenv").exists(),
    };
    connection.send(&offer).await?;

    let refusal = match connection.receive().await? {
        StandbyCommand::Proof(proof) if proof == token.prove(Side::Master, &challenge, &their_challenge) => {
            print_note(&format!("standing by at {addr} for the master at {master}"));
            return Ok((connection, master));
        }
        StandbyCommand::Reject(reason) => format!("it refuses this standby: {reason}"),
        _ => "it does not know the token".to_owned(),
    };
    Err(io::Error::new(io::ErrorKind::PermissionDenied, refusal))
}

/// The state of a standby that is connected to its master.
struct StandbySession {
    /// The node's executable.
    program: PathBuf,
    token: Token,
    master: SocketAddr,
    /// The node's process, which is killed when it is dropped.
    node: Option<Child>,
}

impl StandbySession {
    /// Carries out the master's commands, until the master has finished or the connection fails.
    async fn serve(mut self, mut connection: JsonConnection) -> io::Result<()> {
        loop {
            // The response to a command is `None` if the node runs, and otherwise the reason why it does not.
            let status: NodeStatus = match connection.receive().await? {
                StandbyCommand::Start { arguments, control_port } => {
                    self.wait_or_kill_node().await;
                    self.start_node(&arguments, control_port)
                        .err()
                        .map(|error| error.to_string())
                }
                StandbyCommand::Kill => {
                    if let Some(node) = &mut self.node {
                        node.kill().await?;
                    }
                    self.node_status()
                }
                StandbyCommand::Status => self.node_status(),
                StandbyCommand::Finish => {
                    self.wait_or_kill_node().await;
                    return Ok(());
                }
                StandbyCommand::Reject(reason) => {
                    return Err(io::Error::other(format!("it refuses this standby: {reason}")));
                }
                StandbyCommand::Challenge(_) | StandbyCommand::Proof(_) => {
                    return Err(io::Error::other("it introduced itself twice"));
                }
            };
            connection.send(&status).await?;
        }
    }

    /// Starts the node. `arguments` are pairs of a flag and its value, and a flag that is not in `ALLOWED_FLAGS` is an
    /// error. `control_port` is the port at which the node reaches the master.
    fn start_node(&mut self, arguments: &[String], control_port: u16) -> io::Result<()> {
        let mut command = tokio::process::Command::new(&self.program);
        for pair in arguments.chunks(2) {
            match pair {
                // The master's value is replaced, because the master does not know the address at which this machine
                // reaches it.
                [flag, _] if flag == "--master" => {
                    command.arg(format!("{flag}={}", SocketAddr::new(self.master.ip(), control_port)))
                }
                [flag, value] if ALLOWED_FLAGS.contains(&flag.as_str()) => command.arg(format!("{flag}={value}")),
                _ => return Err(io::Error::other(format!("a standby does not pass on {:?}", pair[0]))),
            };
        }

        crate::backend::process::set_token_env(&mut command, &self.token);
        command.stdin(Stdio::null()).process_group(0).kill_on_drop(true);
        self.node = Some(command.spawn()?);
        Ok(())
    }

    /// Returns `None` while the node runs, and otherwise the reason why it does not.
    fn node_status(&mut self) -> NodeStatus {
        match self.node.as_mut().map(Child::try_wait) {
            Some(Ok(None)) => None,
            Some(Ok(Some(status))) => Some(format!("its process ended with {status}; its standby has its output")),
            Some(Err(error)) => Some(error.to_string()),
            None => Some("it was not started".to_owned()),
        }
    }

    /// Waits up to `EXIT_TIMEOUT` for the node to exit, and kills the node if it is still running then.
    async fn wait_or_kill_node(&mut self) {
        if let Some(mut node) = self.node.take()
            && timeout(EXIT_TIMEOUT, node.wait()).await.is_err()
        {
            let _ = node.kill().await;
        }
    }
}

fn print_note(text: &str) {
    let _ = writeln!(io::stderr(), "{text}");
}
