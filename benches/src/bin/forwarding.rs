//! Measures the time until an event has reached all of N local processes.
//!
//! It compares three clusters: real agents, a baseline that only receives a datagram and forwards it with the same
//! fan-out, and the same baseline on tokio. The clusters run at the same time, and take turns with their events. Each
//! node is a child process of this program.
//!
//! ```sh
//! cargo run --release -p benches --bin forwarding -- 50 150
//! ```

use std::io::{BufRead as _, BufReader, Lines, Write as _, stdin};
use std::net::{SocketAddr, UdpSocket};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::thread::{sleep, spawn};
use std::time::Duration;

use gossip_core::Fanout;
use gossip_node::{Agent, EventKind};
use rand_core::{Rng as _, SeedableRng as _};
use rand_xoshiro::Xoshiro256PlusPlus;
use rustix::time::{ClockId, clock_gettime};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

const EVENTS: usize = 100;
const PAYLOAD_LEN: usize = 64;

/// The time between two events in one cluster. It is long enough for the agents' later gossip rounds about the first
/// event to end.
const EVENT_INTERVAL: Duration = Duration::from_secs(1);

/// For each event, the time in nanoseconds at which this process first had the event, or 0 if it has not arrived.
type ArrivalTimes = Arc<Mutex<[u64; EVENTS]>>;

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.first().map(String::as_str) {
        Some("--baseline") => run_baseline(),
        Some("--tokio") => run_tokio_baseline(),
        Some("--agent") => run_agent(),
        _ => {
            println!("| nodes | baseline: median, 90 %, 99 % | on tokio | agents | ratios of the medians |");
            println!("|---:|---:|---:|---:|---:|");
            let mut sizes: Vec<usize> = arguments
                .iter()
                .map(|argument| argument.parse().expect("usage: forwarding [NODES]..."))
                .collect();
            if sizes.is_empty() {
                sizes = vec![50, 150];
            }
            sizes.into_iter().for_each(compare_clusters);
        }
    }
}

/// Measures the three kinds of cluster at one size, and prints their row of the table.
fn compare_clusters(size: usize) {
    let mut clusters = ["--baseline", "--tokio", "--agent"].map(|kind| start_cluster(kind, size));
    sleep(5 * EVENT_INTERVAL);

    for event in 0..EVENTS {
        for (cluster, pause) in
            clusters
                .iter_mut()
                .zip([EVENT_INTERVAL / 10, EVENT_INTERVAL / 10, EVENT_INTERVAL * 8 / 10])
        {
            cluster[event * 7 % size].write_line(&event.to_string());
            sleep(pause);
        }
    }

    let times = clusters.map(collect_spread_times);
    let quantile = |times: &[f64], percent: usize| times[EVENTS * percent / 100 - 1];
    let cell = |times: &Vec<f64>| {
        [50, 90, 99]
            .map(|percent| format!("{:.2}", quantile(times, percent)))
            .join(", ")
    };
    let [baseline_times, tokio_times, agent_times] = &times;
    let [tokio_ratio, agent_ratio] =
        [tokio_times, agent_times].map(|times| quantile(times, 50) / quantile(baseline_times, 50));
    println!(
        "| {size} | {} ms | {tokio_ratio:.2}, {agent_ratio:.2} |",
        times.each_ref().map(cell).join(" ms | ")
    );
}

/// A node's child process, with the lines of its standard output.
///
/// The child prints its address, reads the addresses of all nodes, and prints an empty line when it is ready. It then
/// starts each event whose number it reads. At the end of its input it prints its receive times.
struct NodeProcess(Child, Lines<BufReader<ChildStdout>>);

impl NodeProcess {
    fn write_line(&mut self, line: &str) {
        self.0
            .stdin
            .as_mut()
            .expect("a pipe")
            .write_all(format!("{line}\n").as_bytes())
            .expect("the node runs");
    }

    fn read_line(&mut self) -> String {
        self.1.next().and_then(Result::ok).expect("the node runs")
    }
}

/// Starts `size` nodes with the flag `kind`, and waits until all are ready.
fn start_cluster(kind: &str, size: usize) -> Vec<NodeProcess> {
    let spawn_node = |_| {
        let mut command = Command::new(std::env::current_exe().expect("this program has a path"));
        let mut child = command
            .arg(kind)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("a node starts");
        let lines = BufReader::new(child.stdout.take().expect("a pipe")).lines();
        NodeProcess(child, lines)
    };
    let mut nodes: Vec<_> = (0..size).map(spawn_node).collect();

    let addresses = nodes
        .iter_mut()
        .map(NodeProcess::read_line)
        .collect::<Vec<_>>()
        .join(" ");
    nodes.iter_mut().for_each(|node| node.write_line(&addresses));
    nodes.iter_mut().for_each(|node| drop(node.read_line()));
    nodes
}

/// Stops the nodes. Returns, in ascending order, the milliseconds from the start of each event until all nodes had it.
fn collect_spread_times(nodes: Vec<NodeProcess>) -> Vec<f64> {
    let mut spans = [(u64::MAX, 0); EVENTS];
    for mut node in nodes {
        drop(node.0.stdin.take());
        for ((first, last), time) in spans.iter_mut().zip(node.read_line().split(' ')) {
            let time: u64 = time
                .parse()
                .ok()
                .filter(|&time| time > 0)
                .expect("each node has each event");
            *first = time.min(*first);
            *last = time.max(*last);
        }
        node.0.wait().expect("the node ends");
    }

    let mut times: Vec<_> = spans.iter().map(|(first, last)| (last - first) as f64 / 1e6).collect();
    times.sort_by(f64::total_cmp);
    times
}

/// Records the current time for an event, unless it has one already. Returns true if the event is new.
fn record_arrival(times: &ArrivalTimes, event: u8) -> bool {
    let time = &mut times.lock().expect("no thread panics")[usize::from(event)];
    let is_new = *time == 0;
    if is_new {
        let now = clock_gettime(ClockId::Monotonic);
        *time = now.tv_sec as u64 * 1_000_000_000 + now.tv_nsec as u64;
    }
    is_new
}

/// Prints this node's address for the parent process, and reads the addresses of all nodes from it.
fn exchange_addresses(local_address: SocketAddr) -> Vec<SocketAddr> {
    println!("{local_address}");
    let line = stdin().lines().next().and_then(Result::ok).expect("the addresses");
    line.split(' ')
        .map(|address| address.parse().expect("an address"))
        .collect()
}

/// Reports that the node is ready, calls `start` for each event number on standard input, and prints the receive times
/// when the input ends.
fn serve_parent(times: &ArrivalTimes, mut start: impl FnMut(u8)) {
    println!();
    stdin()
        .lines()
        .map_while(Result::ok)
        .for_each(|line| start(line.parse().expect("the number of an event")));
    println!(
        "{}",
        times
            .lock()
            .expect("no thread panics")
            .map(|time| time.to_string())
            .join(" ")
    );
}

/// Returns a socket, and a function that forwards a datagram to the whole logarithmic fan-out: to the node's successor
/// on a ring, and then to random other nodes.
fn bind_forwarder() -> (UdpSocket, impl FnMut(&[u8])) {
    let socket = UdpSocket::bind("127.0.0.1:0").expect("a free port");
    let local_address = socket.local_addr().expect("it is bound");
    let mut others = exchange_addresses(local_address);
    let fanout = Fanout::Logarithmic.calls(&local_address, others.len() as u32) as usize;

    others.retain(|&other| other != local_address);
    // This order puts the successor on the ring first.
    others.sort_by_key(|&other| (other < local_address, other));

    let sender = clone_socket(&socket);
    let mut rng = Xoshiro256PlusPlus::seed_from_u64(local_address.port().into());
    let forward = move |datagram: &[u8]| {
        for place in 0..fanout.min(others.len()) {
            // A partial Fisher-Yates shuffle that leaves the successor in the first place.
            let candidates = if place == 0 { 1 } else { others.len() - place };
            let chosen = place + rng.next_u32() as usize % candidates;
            others.swap(place, chosen);
            sender.send_to(datagram, others[place]).expect("loopback takes it");
        }
    };

    (socket, forward)
}

fn clone_socket(socket: &UdpSocket) -> UdpSocket {
    socket.try_clone().expect("a free descriptor")
}

/// Starts each requested event of a baseline node by sending it to the node's own socket.
fn start_events(times: &ArrivalTimes, socket: &UdpSocket) {
    let local_address = socket.local_addr().expect("it is bound");
    serve_parent(times, |event| {
        drop(socket.send_to(&[event; PAYLOAD_LEN], local_address));
    });
}

/// Runs a node that only forwards new datagrams, on a blocking thread.
fn run_baseline() {
    let times = Arc::new(Mutex::new([0; EVENTS]));
    let (socket, mut forward) = bind_forwarder();
    let receiver_times = Arc::clone(&times);
    let receiver = clone_socket(&socket);
    let mut datagram = [0; PAYLOAD_LEN];

    spawn(move || {
        while receiver.recv(&mut datagram).is_ok() {
            if record_arrival(&receiver_times, datagram[0]) {
                forward(&datagram);
            }
        }
    });

    start_events(&times, &socket);
}

/// Runs the baseline node on tokio, which is the least work that any library on this runtime must do. As in an agent,
/// the socket is registered only for reading.
#[tokio::main(flavor = "current_thread")]
async fn run_tokio_baseline() {
    let times = Arc::new(Mutex::new([0; EVENTS]));
    let (socket, mut forward) = bind_forwarder();
    socket.set_nonblocking(true).expect("it is a socket");
    #[allow(deprecated, reason = "its successor is unsafe")]
    let receiver = AsyncFd::with_interest(clone_socket(&socket), Interest::READABLE).expect("the runtime takes it");

    let receiver_times = Arc::clone(&times);
    let mut datagram = [0; PAYLOAD_LEN];
    tokio::spawn(async move {
        while receiver
            .async_io(Interest::READABLE, |socket| socket.recv(&mut datagram))
            .await
            .is_ok()
        {
            if record_arrival(&receiver_times, datagram[0]) {
                forward(&datagram);
            }
        }
    });

    tokio::task::spawn_blocking(move || start_events(&times, &socket))
        .await
        .expect("no thread panics");
}

/// Runs a node that is a real agent. An event counts as received when the application has read it.
#[tokio::main(flavor = "current_thread")]
async fn run_agent() {
    let builder = Agent::builder().bind(([127, 0, 0, 1], 0).into());
    let (agent, mut events) = builder.start().await.expect("an agent starts");

    let addresses = exchange_addresses(agent.address());
    if addresses[0] != agent.address() {
        while agent.join_through([addresses[0]]).await.is_err() {}
    }
    while agent.members().await.expect("the agent runs").len() < addresses.len() {
        tokio::time::sleep(EVENT_INTERVAL / 10).await;
    }

    let times = Arc::new(Mutex::new([0; EVENTS]));
    let runtime = tokio::runtime::Handle::current();
    let receiver_times = Arc::clone(&times);
    let reported_times = Arc::clone(&times);
    tokio::spawn(async move {
        while let Some(event) = events.next().await {
            if let EventKind::Event { payload, .. } = event.what {
                record_arrival(&receiver_times, payload[0]);
            }
        }
    });

    let start_event = move |event| {
        let agent = agent.clone();
        let times = Arc::clone(&times);
        runtime.spawn(async move {
            let record_and_send = move |driver: &mut gossip_node::Driver| {
                record_arrival(&times, event);
                driver.event("e".to_owned(), vec![event; PAYLOAD_LEN].into())
            };
            agent
                .with(record_and_send)
                .await
                .flatten()
                .expect("the agent takes an event")
        });
    };
    tokio::task::spawn_blocking(move || serve_parent(&reported_times, start_event))
        .await
        .expect("no thread panics");
}
