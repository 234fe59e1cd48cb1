//! Measures requests between two agents over UDP on loopback, beside a plain echo of one datagram on tokio.
//!
//! ```sh
//! cargo run --release -p benches --bin requests
//! ```
//! The asking side runs on the main thread, and the serving side on a thread of its own. Each agent drops the given
//! share of the datagrams that it sends.

use std::error::Error;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use gossip_node::{Agent, DatagramDirection, Hook};
use rand_core::{Rng as _, SeedableRng as _};
use rand_xoshiro::Xoshiro256PlusPlus;
use tokio::net::UdpSocket;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

type Failure = Box<dyn Error + Send + Sync>;

const TIMEOUT: Duration = Duration::from_secs(30);

/// One row of the table.
#[derive(Clone, Copy)]
struct Case {
    payload_len: usize,
    /// The number of callers, each of which sends its requests in turn.
    caller_count: usize,
    requests_per_caller: usize,
    loss_percent: u64,
}

const ONE_CALLER: Case = Case {
    payload_len: 64,
    caller_count: 1,
    requests_per_caller: 10_000,
    loss_percent: 0,
};

const CASES: [Case; 6] = [
    ONE_CALLER,
    Case { loss_percent: 1, ..ONE_CALLER },
    Case {
        caller_count: 50,
        requests_per_caller: 1_000,
        ..ONE_CALLER
    },
    Case {
        caller_count: 500,
        requests_per_caller: 100,
        ..ONE_CALLER
    },
    Case {
        payload_len: 1 << 20,
        requests_per_caller: 100,
        ..ONE_CALLER
    },
    Case {
        payload_len: 1 << 20,
        requests_per_caller: 100,
        loss_percent: 1,
        ..ONE_CALLER
    },
];

/// A hook that drops outgoing datagrams at random.
struct RandomLoss {
    percent: u64,
    rng: Xoshiro256PlusPlus,
}

impl Hook for RandomLoss {
    fn intercept(&mut self, _: gossip_core::Instant, direction: DatagramDirection, _: SocketAddr, _: &[u8]) -> bool {
        direction == DatagramDirection::Out && self.rng.next_u64() % 100 < self.percent
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Failure> {
    println!("| exchange | callers | loss | median, ms | 99th percentile, ms | per second | datagrams each |");
    println!("|---|---:|---:|---:|---:|---:|---:|");

    let began = Instant::now();
    let times = time_plain_echo().await?;
    print_row("plain echo of 64 bytes", ONE_CALLER, times, began.elapsed(), 2.0);

    for case in CASES {
        measure(case).await?;
    }
    Ok(())
}

/// Runs a future on a new thread with a runtime of its own.
fn spawn_thread(work: impl Future<Output = Result<(), Failure>> + Send + 'static) {
    std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        if let Err(error) = runtime.expect("a runtime").block_on(work) {
            eprintln!("the serving side has failed: {error}");
        }
    });
}

async fn time_plain_echo() -> Result<Vec<Duration>, Failure> {
    let server = std::net::UdpSocket::bind("127.0.0.1:0")?;
    server.set_nonblocking(true)?;
    let client = UdpSocket::bind("127.0.0.1:0").await?;
    client.connect(server.local_addr()?).await?;

    spawn_thread(async move {
        let server = UdpSocket::from_std(server)?;
        let mut buffer = [0; 64];
        loop {
            let (len, from) = server.recv_from(&mut buffer).await?;
            server.send_to(&buffer[..len], from).await?;
        }
    });

    let mut buffer = [0; 64];
    let mut times = Vec::new();
    for _ in 0..ONE_CALLER.requests_per_caller {
        let began = Instant::now();
        client.send(&buffer).await?;
        client.recv(&mut buffer).await?;
        times.push(began.elapsed());
    }
    Ok(times)
}

async fn start_agent(name: &str, loss_percent: u64, seed: u64) -> Result<Agent, Failure> {
    let loss = RandomLoss {
        percent: loss_percent,
        rng: Xoshiro256PlusPlus::seed_from_u64(seed),
    };
    let builder = Agent::builder().name(name).bind("127.0.0.1:0".parse()?);
    Ok(builder.hook(loss).start().await?.0)
}

/// Starts an agent on its own thread, which responds to each request with the first 64 bytes of its payload.
async fn start_server(loss_percent: u64) -> Result<Agent, Failure> {
    let (started, agent) = oneshot::channel();
    spawn_thread(async move {
        let agent = start_agent("server", loss_percent, 1).await?;
        let mut requests = agent.requests();
        let _ = started.send(agent);

        while let Some(request) = requests.next().await {
            let response = request.payload.slice(..64);
            request.respond(response).await?;
        }
        Ok(())
    });
    Ok(agent.await?)
}

async fn measure(case: Case) -> Result<(), Failure> {
    let server = start_server(case.loss_percent).await?;
    let client = start_agent("client", case.loss_percent, 2).await?;
    client.join_through([server.address()]).await?;
    client.wait_until_synced(TIMEOUT).await?;

    let began = Instant::now();
    let mut callers = JoinSet::new();
    for _ in 0..case.caller_count {
        callers.spawn(time_requests(client.clone(), case));
    }
    let mut times = Vec::new();
    for caller_times in callers.join_all().await {
        times.extend(caller_times?);
    }
    let elapsed = began.elapsed();

    // The counter leaves out the datagrams that the hook has dropped.
    let mut datagram_count = 0;
    for agent in [client, server] {
        datagram_count += agent.counters().await?["datagrams_sent"];
        agent.stop().await?;
    }

    let datagrams_each = datagram_count as f64 / times.len() as f64;
    let label = format!("request of {} bytes", case.payload_len);
    print_row(&label, case, times, elapsed, datagrams_each);
    Ok(())
}

async fn time_requests(client: Agent, case: Case) -> Result<Vec<Duration>, Failure> {
    let payload = vec![7; case.payload_len];
    let mut times = Vec::new();
    for _ in 0..case.requests_per_caller {
        let began = Instant::now();
        client.ask("server", "echo", &payload, TIMEOUT).await?;
        times.push(began.elapsed());
    }
    Ok(times)
}

fn print_row(label: &str, case: Case, mut times: Vec<Duration>, elapsed: Duration, datagrams_each: f64) {
    times.sort_unstable();
    let percentile_ms = |percent: usize| times[(times.len() - 1) * percent / 100].as_secs_f64() * 1e3;

    println!(
        "| {label} | {} | {} % | {:.3} | {:.3} | {:.0} | {datagrams_each:.1} |",
        case.caller_count,
        case.loss_percent,
        percentile_ms(50),
        percentile_ms(99),
        times.len() as f64 / elapsed.as_secs_f64(),
    );
}
