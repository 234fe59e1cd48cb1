//! Simulates the √-tree node by node. This strategy spreads a rumor by direct addressing: the rumor carries a range of
//! hashed node identities, and its receiver becomes the head of that range.
//!
//! The head of a range of m ≤ 8 nodes sends the rumor to all of them. The head of a longer range splits it into ⌈√m⌉
//! ranges (at most `split_max`), and sends each range to a random node in it. Each datagram is acknowledged in the same
//! round. If the new head of a range does not acknowledge, the sender draws a head again in the next round, but only
//! once.
//!
//! Since identities are hashed, a range of them is a random set of nodes, so the simulation uses ranges of node
//! numbers. Optionally, push-pull with one call per round runs alongside the tree to repair losses.

use super::Protocol;
use super::parallel::map_pieces;
use super::uniform::{UniformCalls, sent_traffic};
use super::world::{RoundResult, World};
use crate::kernel::random::Stream;

/// The state of the tree while the rumor spreads.
pub(super) struct SqrtTree {
    split_max: u64,
    /// The push-pull that runs alongside the tree, if it is enabled.
    repair: Option<UniformCalls>,
    /// The tasks of the next round.
    tasks: Vec<RangeTask>,
}

/// A range of nodes to which `node` has to pass the rumor.
#[derive(Debug, Clone, Copy)]
struct RangeTask {
    node: u32,
    start: u32,
    length: u32,
    /// True if the node is not the head of this range, but has had no acknowledgement from the head that it chose.
    is_retry: bool,
}

/// Ranges up to this length are not split.
const LEAF_LENGTH_MAX: u32 = 8;

/// The number of tasks in one piece of parallel work.
const TASKS_PER_PIECE: usize = 1 << 10;

impl SqrtTree {
    pub(super) fn new(nodes: u64, split_max: Option<u32>, repair: bool, uniform: UniformCalls) -> Self {
        let root = RangeTask {
            node: 0,
            start: 0,
            length: nodes as u32,
            is_retry: false,
        };
        Self {
            split_max: split_max.map_or(u64::MAX, u64::from),
            repair: repair.then_some(uniform),
            tasks: vec![root],
        }
    }

    /// Performs one task. Its traffic is added to `result`, and the tasks that it creates to `next_tasks`.
    fn perform_task(
        &self,
        task: RangeTask,
        world: &World,
        stream: &mut Stream,
        result: &mut RoundResult,
        next_tasks: &mut Vec<RangeTask>,
    ) {
        let mut sender = RangeSender {
            from: task.node,
            is_retry: task.is_retry,
            world,
            result,
            next_tasks,
            sent: 0,
        };
        if task.is_retry {
            sender.send_range(task.start, task.length, stream);
        } else if task.length <= LEAF_LENGTH_MAX {
            for node in task.start..task.start + task.length {
                sender.send_range(node, 1, stream);
            }
        } else {
            let root = f64::from(task.length).sqrt().ceil() as u64;
            let parts = root.min(self.split_max).max(2);
            let part_start = |part: u64| task.start + (u64::from(task.length) * part / parts) as u32;
            for part in 0..parts {
                sender.send_range(part_start(part), part_start(part + 1) - part_start(part), stream);
            }
        }

        let sends = sender.sent;
        // The three counts are equal, because every datagram carries the rumor, and one node sent them all unasked.
        result.traffic.add(sent_traffic(sends, sends, sends));
    }
}

/// The context in which one node sends the datagrams of one task.
struct RangeSender<'a> {
    from: u32,
    is_retry: bool,
    world: &'a World,
    result: &'a mut RoundResult,
    next_tasks: &'a mut Vec<RangeTask>,
    sent: u64,
}

impl RangeSender<'_> {
    /// Sends a range to a random head in it.
    fn send_range(&mut self, start: u32, length: u32, stream: &mut Stream) {
        let contains_sender = self.from.wrapping_sub(start) < length;
        if length == 0 || (contains_sender && length == 1) {
            return;
        }

        // Draw the head from the range, but skip the sender itself.
        let draw = stream.below(u64::from(length) - u64::from(contains_sender)) as u32;
        let head = start + draw + u32::from(contains_sender && start + draw >= self.from);
        self.sent += 1;

        let mut is_acknowledged = false;
        if self.world.draw_arrival(stream) {
            self.world.count_arrival(head.into());
            self.result.learnt += u64::from(self.world.informed_after.insert(head.into()));
            if length > 1 {
                self.next_tasks
                    .push(RangeTask { node: head, start, length, is_retry: false });
            }

            // The acknowledgement is one datagram without the rumor.
            let with_rumor = 0;
            let datagrams = 1;
            let unasked = 0;
            self.result.traffic.add(sent_traffic(with_rumor, datagrams, unasked));
            self.world.count_answer(head.into());
            is_acknowledged = self.world.draw_arrival(stream);
            if is_acknowledged {
                self.world.count_arrival(self.from.into());
            }
        }

        if !is_acknowledged && !self.is_retry && length > 1 {
            self.next_tasks
                .push(RangeTask { node: self.from, start, length, is_retry: true });
        }
    }
}

impl Protocol for SqrtTree {
    fn round(&mut self, world: &World) -> RoundResult {
        let tasks = std::mem::take(&mut self.tasks);
        let parts = map_pieces(world.threads, tasks.len().div_ceil(TASKS_PER_PIECE) as u64, |piece| {
            // The number 7 keeps these random streams apart from those of the push-pull.
            let mut stream = world.stream(7, piece);
            let mut result = RoundResult::default();
            let mut next_tasks = Vec::new();
            let from = piece as usize * TASKS_PER_PIECE;
            for &task in &tasks[from..(from + TASKS_PER_PIECE).min(tasks.len())] {
                self.perform_task(task, world, &mut stream, &mut result, &mut next_tasks);
            }
            (result, next_tasks)
        });

        let mut result = RoundResult::default();
        for (part, mut next_tasks) in parts {
            result = RoundResult::sum([result, part]);
            self.tasks.append(&mut next_tasks);
        }

        match &self.repair {
            Some(uniform) => RoundResult::sum([result, uniform.round(world)]),
            None => result,
        }
    }

    fn is_silent(&self) -> bool {
        self.tasks.is_empty() && self.repair.is_none()
    }
}
