//! Measures calls, events, state and owners through Rust, HTTP and the command line, with small and large inputs.
//!
//! ```sh
//! cargo build --release -p hearsay-cli
//! cargo run --release -p benches --features http --bin interfaces -- target/release/hearsay
//! ```
//! The agents run in this process, and talk over loopback. HTTP uses one connection, and each command is a process.

use std::error::Error;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use gossip_node::Agent;
use gossip_node::http::{self, Listen};
use tokio::runtime::Runtime;

type Failure = Box<dyn Error + Send + Sync>;

const MEMBER_COUNT: usize = 50;
const KEY_COUNT: usize = 500;
const TIMEOUT: Duration = Duration::from_secs(60);
const REPETITIONS: usize = 51;

/// The three ways to one agent.
struct Interfaces {
    runtime: Runtime,
    agent: Agent,
    connection: BufReader<UnixStream>,
    socket: PathBuf,
    program: String,
}

fn main() -> Result<(), Failure> {
    let program = std::env::args().nth(1).ok_or("usage: interfaces PATH_OF_HEARSAY")?;
    let socket = std::env::temp_dir().join(format!("hearsay-interfaces-{}.sock", std::process::id()));

    // The agents have a thread of their own, so the caller in Rust pays for waking it, as the others do.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()?;
    let agents = runtime.block_on(start_cluster())?;
    let _server = runtime.block_on(http::serve(&agents[0], Listen::new(&socket), axum::Router::new()))?;

    let connection = BufReader::new(UnixStream::connect(&socket)?);
    let agent = agents[0].clone();
    Interfaces { runtime, agent, connection, socket, program }.print_table()
}

/// Starts the agents. The second one serves `echo`, and has many keys.
async fn start_cluster() -> Result<Vec<Agent>, Failure> {
    let mut agents: Vec<Agent> = Vec::new();
    for number in 0..MEMBER_COUNT {
        let builder = Agent::builder().name(format!("n{number}")).bind("127.0.0.1:0".parse()?);
        let (agent, _) = builder.start().await?;
        if let Some(first) = agents.first() {
            agent.join_through([first.address()]).await?;
        }
        agents.push(agent);
    }

    agents[1].serve("echo", async |text: String| Ok(text));
    for number in 0..KEY_COUNT {
        agents[1].set_state(format!("many/{number}"), [b'x'; 64]).await?;
    }
    agents[1].wait_until_seen(TIMEOUT).await?;
    agents[0].wait_until_synced(TIMEOUT).await?;
    Ok(agents)
}

impl Interfaces {
    fn print_table(&mut self) -> Result<(), Failure> {
        println!("| median, ms | Rust | HTTP | command line |\n|---|---:|---:|---:|");

        for len in [64, 1_000_000] {
            let text = "x".repeat(len);
            self.print_row(
                &format!("call, {len} bytes each way"),
                async |agent| Ok(agent.call::<String>("n1", "echo", &text).await.map(drop)?),
                (
                    "POST /api/requests",
                    &format!(r#"{{"to":"n1","name":"echo","payload":"\"{text}\""}}"#),
                ),
                ("request n1 echo -", &format!("\"{text}\"")),
            )?;
        }
        for len in [64, 1_000] {
            let text = "x".repeat(len);
            self.print_row(
                &format!("start an event, {len} bytes"),
                async |agent| Ok(agent.event("news", &text).await.map(drop)?),
                ("POST /api/events", &format!(r#"{{"name":"news","payload":"{text}"}}"#)),
                ("event news -", &text),
            )?;
        }
        self.print_state_rows()?;

        let owners = self.agent.watch_owners();
        self.print_row(
            &format!("the owner among {MEMBER_COUNT}"),
            async |_| Ok(owners.current().owner("user:42").map(drop).ok_or("no owner")?),
            ("GET /api/owners?key=user:42", ""),
            ("owner user:42", ""),
        )
    }

    fn print_state_rows(&mut self) -> Result<(), Failure> {
        for len in [64, 60_000] {
            let text = "x".repeat(len);
            self.print_row(
                &format!("set a key, {len} bytes"),
                async |agent| Ok(agent.set_state("key", &text).await?),
                ("PUT /api/state/key", &format!(r#"{{"value":"{text}"}}"#)),
                ("state set key -", &text),
            )?;
        }
        self.print_row(
            "read a key",
            async |agent| Ok(agent.get_state("n1", "many/7").await.map(drop)?),
            ("GET /api/state/many/7?member=n1", ""),
            ("state get many/7 --member n1", ""),
        )?;
        self.print_row(
            &format!("list {KEY_COUNT} keys"),
            async |agent| Ok(agent.state("many/").await.map(drop)?),
            ("GET /api/state?prefix=many/", ""),
            ("state ls many/", ""),
        )
    }

    /// Times one operation in Rust, as a request with its body, and as a command with its input.
    fn print_row(
        &mut self,
        label: &str,
        mut in_rust: impl AsyncFnMut(&Agent) -> Result<(), Failure>,
        (route, body): (&str, &str),
        (words, input): (&str, &str),
    ) -> Result<(), Failure> {
        let rust = median_ms(|| self.runtime.block_on(in_rust(&self.agent)))?;
        let http = median_ms(|| self.request(route, body))?;
        let command = median_ms(|| self.command(words, input))?;
        println!("| {label} | {rust:.3} | {http:.3} | {command:.1} |");
        Ok(())
    }

    fn request(&mut self, route: &str, body: &str) -> Result<(), Failure> {
        let request = format!(
            "{route} HTTP/1.1\r\nHost: agent\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        self.connection.get_mut().write_all(request.as_bytes())?;

        let lines = self.connection.by_ref().lines().map_while(Result::ok);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let len = head.iter().find_map(|line| line.strip_prefix("content-length: "));
        self.connection.read_exact(&mut vec![0; len.unwrap_or("0").parse()?])?;

        match head.first() {
            Some(status) if status.starts_with("HTTP/1.1 2") => Ok(()),
            status => Err(format!("{route}: {status:?}").into()),
        }
    }

    fn command(&self, words: &str, input: &str) -> Result<(), Failure> {
        let mut command = Command::new(&self.program);
        command.arg("--api").arg(&self.socket).args(words.split(' '));
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn()?;

        child.stdin.take().ok_or("no pipe")?.write_all(input.as_bytes())?;
        if child.wait()?.success() {
            Ok(())
        } else {
            Err(format!("hearsay {words} has failed").into())
        }
    }
}

fn median_ms(mut operation: impl FnMut() -> Result<(), Failure>) -> Result<f64, Failure> {
    let mut times = Vec::new();
    for _ in 0..REPETITIONS {
        // The other agents get the time to finish what the last operation has started.
        std::thread::sleep(Duration::from_millis(20));
        let began = Instant::now();
        operation()?;
        times.push(began.elapsed().as_secs_f64() * 1e3);
    }

    times.sort_by(f64::total_cmp);
    Ok(times[REPETITIONS / 2])
}
