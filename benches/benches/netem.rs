//! Benchmarks how long the fault models of `netem` take to decide the fate of one datagram.

use std::hint::black_box;
use std::time::Duration;

use criterion::{Criterion, criterion_group, criterion_main};
use netem::spec::{Delay, Direction, Distribution, Loss, Probability, Span};
use netem::{Endpoint, Impairment, Netem};

fn bench_judge(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("netem");
    let mut bench_case = |name: &str, impairments: Vec<Impairment>| {
        let seed = 1;
        // Endpoint 0 is the node that sends, and the endpoints 1 to 256 are its peers.
        let mut netem = Netem::new(seed, Endpoint(0));
        for (id, impairment) in (0..).zip(impairments) {
            netem.impair(Duration::ZERO, id, impairment);
        }

        let datagram_len = 200;
        let mut peer = 0;
        group.bench_function(name, |bencher| {
            bencher.iter(|| {
                peer = peer % 256 + 1;
                netem.judge(
                    black_box(Duration::from_secs(1)),
                    Direction::Out,
                    Endpoint(peer),
                    datagram_len,
                )
            });
        });
    };

    let loss = Loss {
        probability: Probability::new(0.1).expect("a probability"),
        direction: Direction::Out,
    };
    let delay = Delay {
        mean: Span::from_millis(20),
        jitter: Span::from_millis(5),
        distribution: Distribution::Normal,
        direction: Direction::Out,
    };

    bench_case("judge without faults", vec![]);
    bench_case("judge with loss", vec![Impairment::Loss(loss)]);
    bench_case(
        "judge with loss and normal delay",
        vec![Impairment::Loss(loss), Impairment::Delay(delay)],
    );
    group.finish();
}

criterion_group!(benches, bench_judge);
criterion_main!(benches);
