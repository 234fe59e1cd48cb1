//! Benchmarks single steps of a `gossip-core` node at several cluster sizes. The cost of a step must not grow with the
//! number of members.

use benches::{SIZES, address, datagram, drain, settled_node, update};
use criterion::{BatchSize, BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use gossip_core::raw::Input;
use gossip_core::wire::{Message, Sender};
use std::hint::black_box;

fn bench_node_steps(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("node");
    for size in SIZES {
        let mut node = settled_node(size);
        let mut now = node.poll_timeout().expect("a living node has timers");
        let sender = Sender { incarnation: 0, digest: node.digest() };
        let mut buffer = [0; 1400];

        let (ping, _) = datagram(sender, &Message::Ping { seq: 9 }, []);
        group.bench_function(BenchmarkId::new("ping in, ack out", size), |bencher| {
            bencher.iter(|| {
                let _ = node.handle(now, Input::Datagram { from: address(1), bytes: black_box(&ping) });
                node.poll_transmit(now, &mut buffer)
            });
        });

        let (known_updates, updates_per_datagram) = datagram(
            sender,
            &Message::Gossip { answer: false },
            (1..size).map(|index| update(index, 0)),
        );
        group.throughput(Throughput::Elements(updates_per_datagram as u64));
        group.bench_function(
            BenchmarkId::new("a datagram full of known updates, per update", size),
            |bencher| {
                bencher.iter(|| {
                    node.handle(
                        now,
                        Input::Datagram { from: address(1), bytes: black_box(&known_updates) },
                    )
                    .is_ok()
                });
            },
        );

        let mut incarnation = 0;
        group.bench_function(
            BenchmarkId::new("a datagram full of fresh updates, per update", size),
            |bencher| {
                let fresh_updates = |incarnation: &mut u32| {
                    *incarnation += 1;
                    let updates = (1..=updates_per_datagram as u32).map(|index| update(index, *incarnation));
                    let (bytes, _) = datagram(sender, &Message::Gossip { answer: false }, updates);
                    bytes
                };
                bencher.iter_batched(
                    || fresh_updates(&mut incarnation),
                    |bytes| {
                        let _ = node.handle(now, Input::Datagram { from: address(1), bytes: black_box(&bytes) });
                        while node.poll_event().is_some() {}
                    },
                    BatchSize::SmallInput,
                );
            },
        );
        drop(node);

        let mut node = settled_node(size);
        group.throughput(Throughput::Elements(1));
        group.bench_function(
            BenchmarkId::new("next timer served and datagrams encoded", size),
            |bencher| {
                bencher.iter(|| {
                    now = node.poll_timeout().expect("a living node has timers").max(now);
                    let _ = node.handle(now, Input::Timeout);
                    drain(&mut node, now);
                });
            },
        );
    }
    group.finish();
}

criterion_group!(benches, bench_node_steps);
criterion_main!(benches);
