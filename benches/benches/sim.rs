//! Benchmarks the simulator's cost per datagram. It measures processor time, so that other work on the machine matters
//! less.

use std::time::Duration;

use benches::sim::{cpu_time, loaded};
use criterion::{Criterion, Throughput, criterion_group, criterion_main};

/// The number of application messages in one iteration.
const MESSAGES_PER_ITERATION: u32 = 1_000;

fn bench_datagrams(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("sim/datagrams");
    group
        .sample_size(10)
        .throughput(Throughput::Elements(MESSAGES_PER_ITERATION.into()));

    for size in [1_000, 10_000] {
        let mut cluster = None;
        group.bench_function(format!("N = {size}"), |bencher| {
            let cluster = cluster.get_or_insert_with(|| loaded(size));
            // Each node sends one message per 100 ms, so the cluster sends one iteration's messages in this span.
            let span = Duration::from_millis(100) * MESSAGES_PER_ITERATION / size;
            bencher.iter_custom(|rounds| {
                let start = cpu_time();
                let before = cluster.stats().delivered;
                cluster.run_for(span * rounds as u32);
                let datagrams = cluster.stats().delivered - before;

                // The protocol sends datagrams too, so the time is scaled to the nominal number per iteration.
                (cpu_time() - start).mul_f64(f64::from(MESSAGES_PER_ITERATION) * rounds as f64 / datagrams as f64)
            });
        });
    }
    group.finish();
}

criterion_group!(benches, bench_datagrams);
criterion_main!(benches);
