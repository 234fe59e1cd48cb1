//! Naive second implementations of the kernel's strategies for spreading a rumor, against which other tests check the
//! kernel.
//!
//! They follow the descriptions of the strategies literally: they keep lists of nodes and draw every call, so they suit
//! only small clusters. They share nothing with the kernel except the random number generator.

use gossip_sim::kernel::Stream;

/// The result of a naive run.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct NaiveOutcome {
    /// The rounds until all nodes knew the rumor.
    pub(crate) rounds_to_all: u64,
    /// The rounds until 99 % of the nodes knew the rumor.
    pub(crate) rounds_to_99_percent: u64,
    /// The number of sent datagrams that carried the rumor.
    pub(crate) rumor_copies: u64,
    /// The number of all sent datagrams, including lost ones.
    pub(crate) datagrams: u64,
}

/// The state of one rumor while it spreads.
pub(crate) struct Rumor {
    /// For each node, whether it knows the rumor.
    pub(crate) knows: Vec<bool>,
    pub(crate) loss: f64,
    /// The result so far.
    pub(crate) outcome: NaiveOutcome,
    round: u64,
}

impl Rumor {
    pub(crate) fn new(nodes: usize, loss: f64) -> Self {
        let mut knows = vec![false; nodes];
        knows[nodes / 2] = true;
        Self {
            knows,
            loss,
            outcome: NaiveOutcome::default(),
            round: 0,
        }
    }

    /// Simulates rounds until all nodes know the rumor. `round` sees the state at the start of a round, and returns the
    /// nodes that receive the rumor in that round.
    pub(crate) fn spread(mut self, mut round: impl FnMut(&mut Self) -> Vec<usize>) -> NaiveOutcome {
        while self.knows.contains(&false) {
            self.round += 1;
            for node in round(&mut self) {
                self.knows[node] = true;
            }

            let informed = self.knows.iter().filter(|&&knows| knows).count();
            if self.outcome.rounds_to_99_percent == 0 && informed * 100 >= self.knows.len() * 99 {
                self.outcome.rounds_to_99_percent = self.round;
            }
        }

        self.outcome.rounds_to_all = self.round;
        self.outcome
    }

    /// Draws whether a datagram is lost.
    pub(crate) fn draw_loss(&self, stream: &mut Stream) -> bool {
        stream.unit() < self.loss
    }

    /// Counts one sent datagram. `rumor` says whether the datagram carries the rumor.
    pub(crate) fn count_datagram(&mut self, rumor: bool) {
        self.outcome.datagrams += 1;
        self.outcome.rumor_copies += u64::from(rumor);
    }
}

/// Returns a random node other than `me`, by rejection sampling.
pub(crate) fn random_other(me: usize, nodes: usize, stream: &mut Stream) -> usize {
    loop {
        let other = stream.below(nodes as u64) as usize;
        if other != me {
            return other;
        }
    }
}

/// Simulates push, pull or both. In each round, node `i` calls `fanouts[i]` other nodes.
pub(crate) fn calls(fanouts: &[usize], push: bool, pull: bool, loss: f64, stream: &mut Stream) -> NaiveOutcome {
    calls_by_round(fanouts.len(), push, pull, loss, |me, _, _| fanouts[me], stream)
}

/// Simulates push-pull in which informed nodes make more calls from round to round.
///
/// The fan-outs are worked out for 100 nodes. They are capped at √100 = 10. The growth lasts six rounds, which is twice
/// the three rounds that it needs to inform all nodes (3·5·9 > 100).
pub(crate) fn aging(n: usize, loss: f64, stream: &mut Stream) -> NaiveOutcome {
    assert_eq!(n, 100);
    let calls = |round: u64| [1, 2, 4, 8, 10, 10].get(round as usize - 1).copied().unwrap_or(1);
    calls_by_round(
        n,
        true,
        true,
        loss,
        // With both push and pull switched on above, only the informed nodes make more than one call.
        |_, knows, round| if knows { calls(round) } else { 1 },
        stream,
    )
}

/// Simulates push, pull or both. `fanout` returns how many calls a node makes, given the node, whether it knows the
/// rumor, and the number of the round.
fn calls_by_round(
    n: usize,
    push: bool,
    pull: bool,
    loss: f64,
    fanout: impl Fn(usize, bool, u64) -> usize,
    stream: &mut Stream,
) -> NaiveOutcome {
    Rumor::new(n, loss).spread(|rumor| {
        let mut reached = Vec::new();
        for me in 0..n {
            let fanout = fanout(me, rumor.knows[me], rumor.round);
            for _ in 0..fanout {
                let other = random_other(me, n, stream);
                match (rumor.knows[me], rumor.knows[other]) {
                    (true, _) if push => {
                        rumor.count_datagram(true);
                        if !rumor.draw_loss(stream) {
                            reached.push(other);
                        }
                    }
                    (false, knows) if pull => {
                        rumor.count_datagram(false);
                        if !rumor.draw_loss(stream) && knows {
                            rumor.count_datagram(true);
                            if !rumor.draw_loss(stream) {
                                reached.push(me);
                            }
                        }
                    }
                    _ => {}
                }
            }
        }

        reached
    })
}

/// Draws a fan-out for each node. A fan-out starts at 1, and doubles again and again with probability 2^−(β−1).
pub(crate) fn heavy_tail(nodes: usize, beta: f64, stream: &mut Stream) -> Vec<usize> {
    (0..nodes)
        .map(|_| {
            let mut fanout = 1;
            while stream.unit() < 2.0_f64.powf(1.0 - beta) && fanout < 1 << 40 {
                fanout *= 2;
            }
            fanout
        })
        .collect()
}

/// Simulates push-pull in which each node accepts only one incoming call per round. A node may call itself.
pub(crate) fn one_answer(n: usize, loss: f64, stream: &mut Stream) -> NaiveOutcome {
    Rumor::new(n, loss).spread(|rumor| {
        let mut incoming = vec![Vec::new(); n];
        for me in 0..n {
            rumor.count_datagram(rumor.knows[me]);
            let other = stream.below(n as u64) as usize;
            if !rumor.draw_loss(stream) {
                incoming[other].push(me);
            }
        }

        let mut reached = Vec::new();
        for (me, callers) in incoming.iter().enumerate() {
            if callers.is_empty() {
                continue;
            }

            let caller = callers[stream.below(callers.len() as u64) as usize];
            match (rumor.knows[caller], rumor.knows[me]) {
                (true, false) => reached.push(me),
                (false, true) => {
                    rumor.count_datagram(true);
                    if !rumor.draw_loss(stream) {
                        reached.push(caller);
                    }
                }
                _ => {}
            }
        }

        reached
    })
}

/// The state of a node in the median counter algorithm.
#[derive(Debug, Clone, Copy, PartialEq)]
enum MedianState {
    Unaware,
    /// The node knows the rumor, and its counter has this value.
    Counting(u32),
    /// The node has finished counting, and is in this round of its final spreading.
    Spreading(u32),
    Silent,
}

/// Simulates the median counter of Karp et al., by the rules of their paper, until no node spreads the rumor any more.
/// In the result, `rounds_to_all` is 0 if some node never learned the rumor.
pub(crate) fn median_counter(n: usize, loss: f64, stream: &mut Stream) -> NaiveOutcome {
    let ln = (n as f64).ln();
    let counter_max = ln.ln().ceil().max(1.0) as u32;
    let mut states = vec![MedianState::Unaware; n];
    states[0] = MedianState::Counting(1);
    let mut rumor = Rumor::new(n, loss);

    for round in 1.. {
        let active = |state: &MedianState| matches!(state, MedianState::Counting(_) | MedianState::Spreading(_));
        if !states.iter().any(active) {
            break;
        }

        // For each node, the states of the partners that it has heard from in this round.
        let mut heard: Vec<Vec<MedianState>> = vec![Vec::new(); n];
        for me in 0..n {
            if states[me] == MedianState::Silent {
                continue;
            }

            let other = random_other(me, n, stream);
            rumor.count_datagram(states[me] != MedianState::Unaware);
            let silence = states[other] == MedianState::Silent;
            if rumor.draw_loss(stream)
                || silence
                || (states[me], states[other]) == (MedianState::Unaware, MedianState::Unaware)
            {
                continue;
            }

            heard[other].push(states[me]);
            rumor.count_datagram(states[other] != MedianState::Unaware);
            if !rumor.draw_loss(stream) {
                heard[me].push(states[other]);
            }
        }

        for (state, heard) in states.iter_mut().zip(heard) {
            let spreading = heard.iter().any(|other| matches!(other, MedianState::Spreading(_)));
            *state = match *state {
                MedianState::Unaware | MedianState::Counting(_) if spreading => MedianState::Spreading(1),
                MedianState::Unaware if heard.iter().any(|other| matches!(other, MedianState::Counting(_))) => {
                    MedianState::Counting(1)
                }
                MedianState::Counting(counter) => {
                    let ahead = heard
                        .iter()
                        .filter(|other| matches!(other, MedianState::Counting(m) if *m >= counter))
                        .count();
                    match (2 * ahead > heard.len(), counter >= counter_max) {
                        (false, _) => MedianState::Counting(counter),
                        (true, false) => MedianState::Counting(counter + 1),
                        (true, true) => MedianState::Spreading(1),
                    }
                }
                MedianState::Spreading(rounds) if rounds >= counter_max => MedianState::Silent,
                MedianState::Spreading(rounds) => MedianState::Spreading(rounds + 1),
                other => other,
            };

            if round >= 4 * ln.ceil() as u64 && *state != MedianState::Unaware {
                *state = MedianState::Silent;
            }
        }

        if rumor.outcome.rounds_to_all == 0 && !states.contains(&MedianState::Unaware) {
            rumor.outcome.rounds_to_all = round;
        }
    }

    rumor.outcome
}

/// Simulates push-pull in which each node calls whenever its own Poisson clock rings. Returns the time at which the
/// last node learns the rumor.
pub(crate) fn poisson(n: usize, loss: f64, stream: &mut Stream) -> f64 {
    // For each node, the time at which its clock rings next.
    let mut next_rings: Vec<f64> = (0..n).map(|_| -(1.0 - stream.unit()).ln()).collect();
    let mut knows = vec![false; n];
    knows[0] = true;
    let mut now = 0.0;

    while knows.contains(&false) {
        let me = (0..n)
            .min_by(|&a, &b| next_rings[a].total_cmp(&next_rings[b]))
            .expect("nodes");
        now = next_rings[me];
        next_rings[me] -= (1.0 - stream.unit()).ln();

        let other = random_other(me, n, stream);
        let request_arrives = stream.unit() >= loss;
        let answer_arrives = stream.unit() >= loss;
        if knows[me] && request_arrives {
            knows[other] = true;
        } else if knows[other] && request_arrives && answer_arrives {
            knows[me] = true;
        }
    }

    now
}

/// Simulates the √-tree, in which a node splits its list of m members into ⌈√m⌉ parts, at most `split_max`, and hands
/// each part to a random head in it. All nodes also run push-pull with a fan-out of 1.
pub(crate) fn sqrt_tree(n: usize, loss: f64, split_max: usize, stream: &mut Stream) -> NaiveOutcome {
    /// The duty of `node` to spread the rumor among `members`.
    struct TreeTask {
        node: usize,
        members: Vec<usize>,
        /// Whether this is a second attempt to hand over a part, because its first head did not acknowledge it.
        retry: bool,
    }

    let mut rumor = Rumor::new(n, loss);
    let root = n / 2;
    rumor.knows = (0..n).map(|node| node == root).collect();
    let mut tasks = vec![TreeTask {
        node: root,
        members: (0..n).collect(),
        retry: false,
    }];

    rumor.spread(|rumor| {
        let mut reached = Vec::new();
        let mut next_tasks = Vec::new();
        for task in std::mem::take(&mut tasks) {
            let m = task.members.len();
            let parts: Vec<Vec<usize>> = if task.retry {
                vec![task.members.clone()]
            } else if m <= 8 {
                task.members.iter().map(|&node| vec![node]).collect()
            } else {
                let groups = ((m as f64).sqrt().ceil() as usize).min(split_max);
                (0..groups)
                    .map(|g| task.members[m * g / groups..m * (g + 1) / groups].to_vec())
                    .collect()
            };

            for part in parts {
                let others: Vec<usize> = part.iter().copied().filter(|&node| node != task.node).collect();
                if others.is_empty() {
                    continue;
                }

                let head = others[stream.below(others.len() as u64) as usize];
                rumor.count_datagram(true);
                let mut acknowledged = false;
                if !rumor.draw_loss(stream) {
                    reached.push(head);
                    rumor.count_datagram(false);
                    acknowledged = !rumor.draw_loss(stream);
                    if part.len() > 1 {
                        next_tasks.push(TreeTask { node: head, members: part.clone(), retry: false });
                    }
                }

                if !acknowledged && !task.retry && part.len() > 1 {
                    next_tasks.push(TreeTask { node: task.node, members: part, retry: true });
                }
            }
        }
        tasks = next_tasks;

        // This is the push-pull that runs beside the tree.
        for me in 0..n {
            let other = random_other(me, n, stream);
            rumor.count_datagram(rumor.knows[me]);
            if rumor.draw_loss(stream) {
                continue;
            }
            if rumor.knows[me] {
                reached.push(other);
            } else if rumor.knows[other] {
                rumor.count_datagram(true);
                if !rumor.draw_loss(stream) {
                    reached.push(me);
                }
            }
        }

        reached
    })
}
