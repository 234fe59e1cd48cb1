//! Measures calls with gossip-node and with tonic. Each side of a call is a process with one thread.
//!
//! ```sh
//! cargo run --release --manifest-path benches/tonic/Cargo.toml
//! beside-tonic far OWN_IP SERVER_IP ip netns exec SERVER_NAMESPACE
//! ```
//! The first form uses loopback. The second echoes a mebibyte with servers that it starts through the given command.

mod peers;

use std::io::{BufRead as _, BufReader, Lines, Write as _, stdin};
use std::net::{IpAddr, Ipv4Addr};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use rustix::time::{ClockId, clock_gettime};
use tokio::task::JoinSet;

use peers::Client;

const LIBRARIES: [&str; 2] = ["hearsay", "tonic"];

/// The longest text whose JSON fits into a call.
const MEBIBYTE: usize = (1 << 20) - 2;

/// The libraries take turns so many times, and the median turn counts.
const TURNS: usize = 7;

/// The length of the text, the number of callers, and the calls of each in one turn.
const CASES: [(usize, usize, usize); 5] = [
    (64, 1, 10_000),
    (64, 8, 2_500),
    (64, 64, 500),
    (10_000, 1, 2_000),
    (MEBIBYTE, 1, 30),
];

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match &arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => compare_on_loopback().await,
        ["far", own_ip, server_ip, prefix @ ..] => compare_far(own_ip.parse()?, server_ip.parse()?, prefix).await,
        ["serve", library, ip] => run_server(library, ip.parse()?).await,
        _ => bail!("usage: beside-tonic [far OWN_IP SERVER_IP COMMAND...]"),
    }
}

/// Prints the server's address, and then its CPU time for each line of input.
async fn run_server(library: &str, ip: IpAddr) -> Result<()> {
    println!("{}", peers::serve(library, ip).await?);
    tokio::task::spawn_blocking(|| stdin().lines().for_each(|_| println!("{}", cpu_seconds()))).await?;
    Ok(())
}

fn cpu_seconds() -> f64 {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}

/// A client with the process of its server, which ends when this is dropped.
struct Pair {
    client: Client,
    server: Child,
    output: Lines<BufReader<ChildStdout>>,
}

impl Pair {
    async fn start(library: &str, own_ip: IpAddr, server_ip: IpAddr, prefix: &[&str]) -> Result<Self> {
        let mut command = Command::new("env");
        command
            .args(prefix)
            .arg(std::env::current_exe()?)
            .args(["serve", library, &server_ip.to_string()]);
        let mut server = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;

        let mut output = BufReader::new(server.stdout.take().context("no pipe")?).lines();
        let address = output.next().context("the server has ended")??.parse()?;
        Ok(Self {
            client: Client::connect(library, own_ip, address).await?,
            server,
            output,
        })
    }

    /// Returns the CPU time of both processes.
    fn cpu_seconds(&mut self) -> Result<f64> {
        self.server.stdin.as_mut().context("no pipe")?.write_all(b"\n")?;
        Ok(cpu_seconds() + self.output.next().context("the server has ended")??.parse::<f64>()?)
    }

    /// Returns the calls per CPU second, and the median time of a call in milliseconds.
    async fn measure(&mut self, (len, caller_count, call_count): (usize, usize, usize)) -> Result<(f64, f64)> {
        let text: Arc<str> = "x".repeat(len).into();
        let cpu_before = self.cpu_seconds()?;

        let mut callers = JoinSet::new();
        for _ in 0..caller_count {
            callers.spawn(time_calls(self.client.clone(), Arc::clone(&text), call_count));
        }
        let times = callers
            .join_all()
            .await
            .into_iter()
            .collect::<Result<Vec<_>>>()?
            .concat();
        Ok((times.len() as f64 / (self.cpu_seconds()? - cpu_before), median(times)))
    }
}

async fn time_calls(mut client: Client, text: Arc<str>, count: usize) -> Result<Vec<f64>> {
    let mut times = Vec::with_capacity(count);
    for _ in 0..count {
        let began = Instant::now();
        let response = client.echo(&text).await?;
        times.push(began.elapsed().as_secs_f64() * 1e3);
        ensure!(*response == *text, "the echo differs");
    }
    Ok(times)
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

async fn compare_on_loopback() -> Result<()> {
    let ip = Ipv4Addr::LOCALHOST.into();
    let mut pairs = Vec::new();
    for library in LIBRARIES {
        pairs.push(Pair::start(library, ip, ip, &[]).await?);
    }

    println!("| bytes | callers | calls per CPU second: Hearsay | tonic | ratio | median in ms: Hearsay | tonic |");
    println!("|---:|---:|---:|---:|---:|---:|---:|");
    for case @ (len, caller_count, _) in CASES {
        let mut turns = [Vec::new(), Vec::new()];
        for _ in 0..TURNS {
            for (pair, turns) in pairs.iter_mut().zip(&mut turns) {
                turns.push(pair.measure(case).await?);
            }
        }

        let [(our_rate, our_ms), (rate, ms)] = turns.map(|turns| {
            let (rates, times) = turns.into_iter().unzip();
            (median(rates), median(times))
        });
        let ratio = our_rate / rate;
        println!("| {len} | {caller_count} | {our_rate:.0} | {rate:.0} | {ratio:.2} | {our_ms:.3} | {ms:.3} |");
    }
    Ok(())
}

async fn compare_far(own_ip: IpAddr, server_ip: IpAddr, prefix: &[&str]) -> Result<()> {
    /// TCP begins with a small window again after such a pause.
    const PAUSE: Duration = Duration::from_secs(2);

    println!("| library | first echo, ms | later ones, median | after a pause |");
    println!("|---|---:|---:|---:|");
    for library in LIBRARIES {
        let mut pair = Pair::start(library, own_ip, server_ip, prefix).await?;
        let (_, first) = pair.measure((MEBIBYTE, 1, 1)).await?;
        let (_, later) = pair.measure((MEBIBYTE, 1, 15)).await?;
        tokio::time::sleep(PAUSE).await;
        let (_, after_pause) = pair.measure((MEBIBYTE, 1, 1)).await?;
        println!("| {library} | {first:.0} | {later:.0} | {after_pause:.0} |");
    }
    Ok(())
}
