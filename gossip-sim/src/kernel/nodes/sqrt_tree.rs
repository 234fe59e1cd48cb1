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
use super::parallel::pieces;
use super::uniform::{Uniform, sent};
use super::world::{Done, World};
use crate::kernel::random::Stream;

/// The state of the tree while the rumor spreads.
pub(super) struct SqrtTree {
    split_max: u64,
    /// The push-pull that runs alongside the tree, if it is enabled.
    repair: Option<Uniform>,
    /// The tasks of the next round.
    tasks: Vec<Task>,
}

/// A range of nodes to which `node` has to pass the rumor.
#[derive(Debug, Clone, Copy)]
struct Task {
    node: u32,
    start: u32,
    length: u32,
    /// True if the node is not the head of this range, but has had no acknowledgement from the head that it chose.
    retry: bool,
}

/// Ranges up to this length are not split.
const LEAF: u32 = 8;

/// The number of tasks in one piece of parallel work.
const TASKS: usize = 1 << 10;

impl SqrtTree {
    pub(super) fn new(nodes: u64, split_max: Option<u32>, repair: bool, uniform: Uniform) -> Self {
        let root = Task {
            node: 0,
            start: 0,
            length: nodes as u32,
            retry: false,
        };
        Self {
            split_max: split_max.map_or(u64::MAX, u64::from),
            repair: repair.then_some(uniform),
            tasks: vec![root],
        }
    }

    /// Performs one task. Its traffic is added to `result`, and the tasks that it creates to `next_tasks`.
    fn perform(&self, task: Task, world: &World, stream: &mut Stream, result: &mut Done, next_tasks: &mut Vec<Task>) {
        let mut sender = Send {
            from: task.node,
            retry: task.retry,
            world,
            done: result,
            later: next_tasks,
            sent: 0,
        };
        if task.retry {
            sender.range(task.start, task.length, stream);
        } else if task.length <= LEAF {
            for node in task.start..task.start + task.length {
                sender.range(node, 1, stream);
            }
        } else {
            let root = f64::from(task.length).sqrt().ceil() as u64;
            let parts = root.min(self.split_max).max(2);
            let part_start = |part: u64| task.start + (u64::from(task.length) * part / parts) as u32;
            for part in 0..parts {
                sender.range(part_start(part), part_start(part + 1) - part_start(part), stream);
            }
        }

        let sends = sender.sent;
        result.traffic.add(sent(sends, sends, sends));
    }
}

/// The context in which one node sends the datagrams of one task.
struct Send<'a> {
    from: u32,
    retry: bool,
    world: &'a World,
    done: &'a mut Done,
    later: &'a mut Vec<Task>,
    sent: u64,
}

impl Send<'_> {
    /// Sends a range to a random head in it.
    fn range(&mut self, start: u32, length: u32, stream: &mut Stream) {
        let contains_sender = self.from.wrapping_sub(start) < length;
        if length == 0 || (contains_sender && length == 1) {
            return;
        }

        // Draw the head from the range, but skip the sender itself.
        let draw = stream.below(u64::from(length) - u64::from(contains_sender)) as u32;
        let head = start + draw + u32::from(contains_sender && start + draw >= self.from);
        self.sent += 1;

        let mut is_acknowledged = false;
        if self.world.arrives(stream) {
            self.world.arrived(head.into());
            self.done.learnt += u64::from(self.world.next.set(head.into()));
            if length > 1 {
                self.later.push(Task { node: head, start, length, retry: false });
            }

            self.done.traffic.add(sent(0, 1, 0));
            self.world.answered(head.into());
            is_acknowledged = self.world.arrives(stream);
            if is_acknowledged {
                self.world.arrived(self.from.into());
            }
        }

        if !is_acknowledged && !self.retry && length > 1 {
            self.later.push(Task { node: self.from, start, length, retry: true });
        }
    }
}

impl Protocol for SqrtTree {
    fn round(&mut self, world: &World) -> Done {
        let tasks = std::mem::take(&mut self.tasks);
        let parts = pieces(world.threads, tasks.len().div_ceil(TASKS) as u64, |piece| {
            let mut stream = world.stream(7, piece);
            let mut result = Done::default();
            let mut next_tasks = Vec::new();
            let from = piece as usize * TASKS;
            for &task in &tasks[from..(from + TASKS).min(tasks.len())] {
                self.perform(task, world, &mut stream, &mut result, &mut next_tasks);
            }
            (result, next_tasks)
        });

        let mut result = Done::default();
        for (part, mut next_tasks) in parts {
            result = Done::sum([result, part]);
            self.tasks.append(&mut next_tasks);
        }

        match &self.repair {
            Some(uniform) => Done::sum([result, uniform.round(world)]),
            None => result,
        }
    }

    fn silent(&self) -> bool {
        self.tasks.is_empty() && self.repair.is_none()
    }
}
