//! Measures whole simulated clusters in virtual time: the duration of a join, the traffic of idle nodes, the time to
//! detect a crash, and the effect of loss. For a given seed, the printed tables are the same on every machine.
//!
//! ```sh
//! cargo run --release -p benches --bin cluster-figures -- [SIZE ...]
//! ```
//! The clusters have a one-way latency of 1 ms and the preset `lan`, and use only datagrams. All nodes join through one
//! seed node within one second, and a cluster is *full* once all nodes know each other. Byte counts are the UDP payload
//! sent per node.

use std::time::Duration;

use benches::watch::{Watch, Watched, converged, joining};
use gossip_core::{Config, Fanout, Strategy};

/// Payload of every event.
const PAYLOAD: [u8; 64] = [7; 64];

fn main() {
    let arguments: Vec<u32> = std::env::args()
        .skip(1)
        .map(|size| size.parse().expect("a number of nodes"))
        .collect();
    let sizes = if arguments.is_empty() {
        vec![64, 256, 1024]
    } else {
        arguments
    };

    println!(
        "| N | all know all after | bytes per node to there | idle B/s | event at all after | crash known: first / all \
         | false deaths |"
    );
    println!("|---:|---:|---:|---:|---:|---:|---:|");
    for &size in &sizes {
        let seed = 1;
        let mut cluster = joining(size, seed, &Config::lan());
        let join_time = cluster.run_until(Duration::from_secs(300), Watched::is_full);
        let join_bytes = cluster.stats().bytes / u64::from(size);

        cluster.run_for(Duration::from_secs(30));
        cluster.clear_stats();
        cluster.run_for(Duration::from_secs(60));
        let idle_rate = cluster.stats().bytes as f64 / 60.0 / f64::from(size);

        let event = cluster.start_event(0, &PAYLOAD);
        let spread_time = cluster.run_until(Duration::from_secs(60), |cluster| {
            cluster.observer().delivered(event) == size - 1
        });

        cluster.crash(size - 1);
        let first = cluster.run_until(Duration::from_secs(120), |cluster| {
            !cluster.observer().deaths.is_empty()
        });
        let rest = cluster.run_until(Duration::from_secs(60), |cluster| {
            cluster.observer().deaths.len() as u32 == size - 1
        });
        let known_to_all = first.zip(rest).map(|(first, rest)| first + rest);

        println!(
            "| {size} | {} | {join_bytes} | {idle_rate:.1} | {} | {} / {} | {} |",
            format_seconds(join_time),
            format_seconds(spread_time),
            format_seconds(first),
            format_seconds(known_to_all),
            cluster.observer().false_deaths()
        );
    }

    measure_crash_detection();
    measure_strategies(&sizes);

    println!("\nwith 20 % loss, after the join:\n");
    println!("| N | B/s over 120 s | suspicions raised | false deaths | 20 events at all, slowest |");
    println!("|---:|---:|---:|---:|---:|");
    for &size in sizes.iter().filter(|&&size| size <= 256) {
        let seed = 2;
        let mut cluster = joining(size, seed, &Config::lan());
        let _ = cluster.run_until(Duration::from_secs(300), Watched::is_full);

        cluster.set_loss(0.2);
        cluster.clear_stats();
        cluster.run_for(Duration::from_secs(120));
        let rate = cluster.stats().bytes as f64 / 120.0 / f64::from(size);
        let suspicions: u64 = cluster.ids().map(|id| cluster.node(id).counters().suspicions).sum();

        let mut slowest = Some(Duration::ZERO);
        for origin in 0..20 {
            let event = cluster.start_event(origin % size, &PAYLOAD);
            let took = cluster.run_until(Duration::from_secs(60), |cluster| {
                cluster.observer().delivered(event) == size - 1
            });
            slowest = slowest.zip(took).map(|(slowest, took)| slowest.max(took));
        }

        println!(
            "| {size} | {rate:.1} | {suspicions} | {} | {} |",
            cluster.observer().false_deaths(),
            format_seconds(slowest)
        );
    }

    measure_events_under_loss(&sizes);
}

/// Crashes one member in each of many clusters, each at a different phase of its timers, and measures how long it takes
/// until all other members know.
fn measure_crash_detection() {
    println!("\ncrash known to all, over many clusters:\n");
    println!("| N | crashes | median | 90 % | slowest |");
    println!("|---:|---:|---:|---:|---:|");

    for (size, count) in [(3, 400), (20, 600), (100, 320), (1024, 32)] {
        let mut times: Vec<Duration> = (0..count)
            .map(|seed| {
                let mut cluster = Watched::with_members(seed, &Config::lan(), size, Watch::default());
                cluster.run_for(Duration::from_millis(5_000 + seed * 37 % 1_000));
                cluster.crash(size - 1);
                let is_known_to_all =
                    |cluster: &Watched| cluster.observer().deaths_of(size - 1).count() as u32 == size - 1;
                cluster
                    .run_until(Duration::from_secs(120), is_known_to_all)
                    .expect("all detect the crash")
            })
            .collect();

        times.sort_unstable();
        let percentile = |percent: usize| format_seconds(Some(times[(times.len() - 1) * percent / 100]));
        println!(
            "| {size} | {count} | {} | {} | {} |",
            percentile(50),
            percentile(90),
            percentile(100)
        );
    }
}

/// Starts 100 events, ten per second, under loss. Measures whether each reaches every node once, how soon, and how
/// many bytes it adds to the traffic without events.
fn measure_events_under_loss(sizes: &[u32]) {
    const EVENTS: u32 = 100;
    println!("\n{EVENTS} events, one every 100 ms:\n");
    println!(
        "| N | strategy | loss | deliveries missing | repeated | at all after: median | slowest \
         | bytes per node and event |"
    );
    println!("|---:|---|---:|---:|---:|---:|---:|---:|");

    let push_pull = Config {
        strategy: Strategy::PushPull,
        fanout: Fanout::Fixed(3),
        ..Config::lan()
    };
    for &size in sizes.iter().filter(|&&size| size <= 256) {
        for (name, config) in [
            ("push-pull 3", &push_pull),
            ("eager ln N + 1, the preset", &Config::lan()),
        ] {
            for percent in [0_u32, 10, 25, 50] {
                let seed = 4;
                let mut cluster = converged(size, seed, config);
                cluster.set_loss(f64::from(percent) / 100.0);

                // The traffic without events is measured first, for 30 s, which is as long as the measurement with
                // events lasts.
                cluster.run_for(Duration::from_secs(10));
                cluster.clear_stats();
                cluster.run_for(Duration::from_secs(30));
                let baseline_bytes = cluster.stats().bytes;

                cluster.clear_stats();
                let mut events = Vec::new();
                for i in 0..EVENTS {
                    events.push((cluster.now(), cluster.start_event(i * 7 % size, &PAYLOAD)));
                    cluster.run_for(Duration::from_millis(100));
                }
                cluster.run_for(Duration::from_secs(20));

                let missing: u32 = events
                    .iter()
                    .map(|&(_, id)| size - 1 - cluster.observer().delivered(id))
                    .sum();
                let repeated: u32 = events.iter().map(|&(_, id)| cluster.observer().repeated(id)).sum();
                let spread_time = |&(start, id)| {
                    cluster
                        .observer()
                        .last_delivery(id)
                        .map_or(Duration::ZERO, |last| last - start)
                };
                let mut times: Vec<_> = events.iter().map(spread_time).collect();
                times.sort_unstable();

                println!(
                    "| {size} | {name} | {percent} % | {missing} | {repeated} | {} | {} | {} |",
                    format_seconds(Some(times[times.len() / 2])),
                    format_seconds(times.last().copied()),
                    cluster.stats().bytes.saturating_sub(baseline_bytes) / u64::from(EVENTS * size),
                );
            }
        }
    }
}

/// Measures time and traffic of an event under each strategy.
fn measure_strategies(sizes: &[u32]) {
    println!("\n20 events one after the other, medians:\n");
    println!("| N | strategy | at 99 % after | at all after | bytes per node and event |");
    println!("|---:|---|---:|---:|---:|");

    let lan = Config::lan();
    let configs = [
        (
            "push 3",
            Config {
                strategy: Strategy::Push,
                fanout: Fanout::Fixed(3),
                ..lan.clone()
            },
        ),
        (
            "push-pull 1, idle calls",
            Config {
                strategy: Strategy::PushPull,
                fanout: Fanout::Fixed(1),
                // Nodes call in every round, even with nothing to send, so that they get news in the answers.
                idle_calls: true,
                ..lan.clone()
            },
        ),
        (
            "push-pull 3",
            Config {
                strategy: Strategy::PushPull,
                fanout: Fanout::Fixed(3),
                ..lan.clone()
            },
        ),
        (
            "eager 3",
            Config {
                strategy: Strategy::Eager,
                fanout: Fanout::Fixed(3),
                ..lan.clone()
            },
        ),
        (
            "eager 4",
            Config {
                strategy: Strategy::Eager,
                fanout: Fanout::Fixed(4),
                ..lan.clone()
            },
        ),
        (
            "eager 6",
            Config {
                strategy: Strategy::Eager,
                fanout: Fanout::Fixed(6),
                ..lan.clone()
            },
        ),
        ("eager ln N + 1, the preset", lan),
    ];

    for &size in sizes {
        for (name, config) in &configs {
            let seed = 3;
            let mut cluster = joining(size, seed, config);
            let _ = cluster.run_until(Duration::from_secs(300), Watched::is_full);
            cluster.run_for(Duration::from_secs(30));
            cluster.clear_stats();

            let mut times_to_most = Vec::new();
            let mut times_to_all = Vec::new();
            for origin in 0..20 {
                let event = cluster.start_event(origin % size, &PAYLOAD);
                let run_until_delivered = |cluster: &mut Watched, goal| {
                    cluster.run_until(Duration::from_secs(5), |cluster| {
                        cluster.observer().delivered(event) >= goal
                    })
                };
                let first = run_until_delivered(&mut cluster, (size * 99).div_ceil(100) - 1);
                let rest = run_until_delivered(&mut cluster, size - 1);
                times_to_most.push(first);
                times_to_all.push(first.zip(rest).map(|(first, rest)| first + rest));
                cluster.run_for(Duration::from_secs(5));
            }

            let median = |times: &mut Vec<Option<Duration>>| {
                // An event that never reached its goal counts as the slowest.
                times.sort_by_key(|time| time.unwrap_or(Duration::MAX));
                format_millis(times[times.len() / 2])
            };

            let bytes = cluster.stats().bytes / 20 / u64::from(size);
            println!(
                "| {size} | {name} | {} | {} | {bytes} |",
                median(&mut times_to_most),
                median(&mut times_to_all)
            );
        }
    }
}

fn format_millis(time: Option<Duration>) -> String {
    time.map_or_else(|| "never".to_owned(), |time| format!("{} ms", time.as_millis()))
}

/// Formats a time in seconds. `None` means that the goal was never reached.
fn format_seconds(time: Option<Duration>) -> String {
    time.map_or_else(|| "never".to_owned(), |time| format!("{:.2} s", time.as_secs_f64()))
}
