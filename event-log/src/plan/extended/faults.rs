//! Defines the options that let a fault of an experiment plan end, repeat, affect single links, or affect a share of
//! the nodes.
//!
//! The module also turns the faults of a setting (a named set of faults) into *strikes*. A strike is one occurrence of
//! a fault, with its time and its nodes, which are called its *victims*. A [`Place`] says whether the node itself or
//! the network carries out a fault.

use std::time::Duration;

use netem::spec::{Delay, Direction, Distribution, Span};
use netem::{Bandwidth, Effect};
use serde::{Deserialize, Serialize};

use super::{ExtendedPlan, Place, Run};
use crate::plan::schedule::{self, ScheduleError, Strike};
use crate::plan::{Action, Fault, Nodes, OutageKind, Setting, node_index, round_for_display};

/// The keys of a fault that fit into neither [`Fault`] nor [`FaultExtensions`](super::FaultExtensions), which has to
/// remain `Copy`.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct FaultOptions {
    /// The action `bandwidth`, which limits the rate of a node's link. [`Fault::action`] fails for such a fault.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bandwidth: Option<Bandwidth>,
    /// The time after which a loss, a delay or a bandwidth limit ends.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub duration: Option<Span>,
    /// The only direction that a partition cuts, seen from the fault's nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub direction: Option<Direction>,
    /// If set, the fault affects only the links between its nodes and these peers. A partition then makes no node
    /// unreachable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub peers: Option<Nodes>,
    /// The fraction in `nodes = { share }`. [`Fault::nodes`] holds the resulting number of nodes for the smallest
    /// cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub share: Option<f64>,
    /// The repetitions of the fault, which all affect the same nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repeat: Option<Repeat>,
    /// True for the action `pause`, which stops a node while its datagrams queue. [`Fault::sleep`] has its duration.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_pause: bool,
    /// True for a delay with `distribution = "exponential"`. [`Fault::delay`] has its mean and its direction.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_exponential: bool,
}

/// See [`FaultOptions::repeat`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "{ every = \"10s\", count = 3 }")]
#[non_exhaustive]
pub struct Repeat {
    /// The time from the start of one occurrence to the start of the next.
    pub every: Span,
    /// The number of occurrences, including the first.
    pub count: u32,
}

/// A delay of zero, which stands in for the actions that [`Action`] cannot express: a bandwidth limit and a partition
/// of single links. Like those actions, it makes no node unreachable.
const PLACEHOLDER_DELAY: Delay = Delay {
    mean: Span::from_millis(0),
    jitter: Span::from_millis(0),
    distribution: Distribution::Fixed,
    direction: Direction::Out,
};

impl FaultOptions {
    /// Returns the start times of all occurrences of a fault that first starts at `at`.
    pub fn beginnings(&self, at: Duration) -> impl DoubleEndedIterator<Item = Duration> + use<> {
        let (every, count) = self
            .repeat
            .map_or((Duration::ZERO, 1), |repeat| (repeat.every.get(), repeat.count));
        (0..count).map(move |number| at + every * number)
    }

    /// Returns the share as a number of nodes in a cluster of `size`, rounded to the nearest but at least one. Returns
    /// `None` if the fault has no share.
    pub(super) fn nodes_in_share(&self, size: u32) -> Option<u32> {
        self.share
            .map(|share| ((share * f64::from(size)).round() as u32).max(1))
    }

    /// Describes a fault with these options: `loss 10 % for 3s at 25 % of the nodes after 1s`.
    pub(in crate::plan) fn describe(&self, fault: &Fault) -> String {
        if *self == Self::default() {
            return fault.to_string();
        }

        // Describe only the action here. The nodes and the start time are added below, between the options.
        let action_only = Fault {
            nodes: Nodes::All,
            at: Span::default(),
            ..fault.clone()
        };
        let mut text = match (self.bandwidth, fault.sleep) {
            (Some(bandwidth), _) => format!("bandwidth {} with a queue of {}", bandwidth.rate, bandwidth.queue),
            (None, Some(sleep)) if self.is_pause => format!("{} {}", OutageKind::Pause, sleep.duration),
            _ => action_only.to_string().trim_end_matches(" at all nodes").to_owned(),
        };
        if self.is_exponential {
            text.insert_str(0, "exponential ");
        }
        if let Some(duration) = self.duration {
            text += &format!(" for {duration}");
        }

        let nodes = match self.share {
            Some(share) => format!(" at {} % of the nodes", round_for_display(share * 100.0)),
            None => format!(" at {}", describe_nodes(&fault.nodes)),
        };
        text += &nodes;

        let directions = [
            fault.loss.map(|loss| loss.direction),
            fault.delay.map(|delay| delay.direction),
            self.direction,
            fault.drop_next.map(|drop_next| drop_next.direction),
            self.bandwidth.map(|bandwidth| bandwidth.direction),
        ];
        let direction = directions.into_iter().flatten().next();
        let links = match (direction, &self.peers) {
            (Some(Direction::Out), Some(peers)) => format!(" to {}", describe_nodes(peers)),
            (Some(Direction::In), Some(peers)) => format!(" from {}", describe_nodes(peers)),
            (None, Some(peers)) => format!(" to and from {}", describe_nodes(peers)),
            (Some(Direction::In), None) => ", incoming".to_owned(),
            (Some(Direction::Out), None) if self.direction.is_some() => ", outgoing".to_owned(),
            (Some(Direction::Out) | None, None) => String::new(),
        };
        text += &links;

        if !fault.at.get().is_zero() {
            text += &format!(" after {}", fault.at);
        }
        if let Some(repeat) = self.repeat {
            text += &format!(", {} times, every {}", repeat.count, repeat.every);
        }
        text
    }
}

fn describe_nodes(nodes: &Nodes) -> String {
    match nodes {
        Nodes::All => "all nodes".to_owned(),
        Nodes::Random(1) => "1 node".to_owned(),
        Nodes::Random(count) => format!("{count} nodes"),
        Nodes::Named(names) => names.join(", "),
    }
}

impl ExtendedPlan {
    /// Returns the options of fault `index` of the setting called `setting`. If any option is set, the [`Fault`] alone
    /// does not describe the fault correctly.
    #[must_use]
    pub fn fault_options(&self, setting: &str, index: u32) -> &FaultOptions {
        static NONE: FaultOptions = FaultOptions {
            bandwidth: None,
            duration: None,
            direction: None,
            peers: None,
            share: None,
            repeat: None,
            is_pause: false,
            is_exponential: false,
        };
        self.setting_extensions(setting)
            .and_then(|setting| setting.options.get(index as usize))
            .unwrap_or(&NONE)
    }

    /// Gives each fault with a share its number of nodes in the smallest cluster, because `Fault::nodes` cannot hold a
    /// share.
    pub(super) fn resolve_shares(&mut self) {
        for (setting, extra_keys) in self.plan.settings.iter_mut().zip(&self.extensions.settings) {
            let sizes = extra_keys.sizes.as_ref().unwrap_or(&self.plan.cluster.sizes);
            let smallest = sizes.iter().copied().min().unwrap_or(0);

            for (fault, options) in setting.faults.iter_mut().zip(&extra_keys.options) {
                if let Some(count) = options.nodes_in_share(smallest) {
                    fault.nodes = Nodes::Random(count);
                }
            }
        }
    }

    /// Returns the bandwidth limit of fault `index` of the setting called `setting`, or `None` for another kind of
    /// fault.
    #[must_use]
    pub fn bandwidth(&self, setting: &str, index: u32) -> Option<Bandwidth> {
        self.fault_options(setting, index).bandwidth
    }

    /// Describes the faults of the setting called `setting`, as in reports: `loss 10 % at all nodes, in bursts of 5`.
    #[must_use]
    pub fn describe_faults(&self, setting: &str) -> Vec<String> {
        let faults = self
            .plan
            .setting(setting)
            .into_iter()
            .flat_map(|setting| &setting.faults);
        let describe = |(index, fault): (u32, &Fault)| {
            let text = self.fault_options(setting, index).describe(fault);
            let burst = self
                .burst(setting, index)
                .map(|burst| format!(", in bursts of {}", burst.length()))
                .unwrap_or_default();
            let place = if self.place(setting, index) == Place::Network {
                ", in the network"
            } else {
                ""
            };
            format!("{text}{burst}{place}")
        };
        (0..).zip(faults).map(describe).collect()
    }

    /// Returns a copy of `setting` in the form from which the victims are drawn for a cluster of `size`. Shares become
    /// numbers of nodes, and actions that `Action` cannot express become `PLACEHOLDER_DELAY`.
    pub(in crate::plan) fn setting_for_draw(&self, setting: &Setting, size: u32) -> Setting {
        let convert = |(index, fault): (u32, &Fault)| {
            let options = self.fault_options(&setting.name, index);
            let mut fault = fault.clone();
            if let Some(count) = options.nodes_in_share(size) {
                fault.nodes = Nodes::Random(count);
            }

            if options.bandwidth.is_some() {
                fault.delay = Some(PLACEHOLDER_DELAY);
            } else if options.peers.is_some() && fault.partition.is_some() {
                fault.partition = None;
                fault.delay = Some(PLACEHOLDER_DELAY);
            }
            fault
        };

        Setting {
            name: setting.name.clone(),
            faults: (0..).zip(&setting.faults).map(convert).collect(),
            network: None,
        }
    }

    /// Draws the strikes of a run as [`schedule::draw`] does, but with the texts of [`Self::describe_faults`], and with
    /// one strike for each repetition of a fault.
    ///
    /// If the plan names the node that starts all events, that node is never drawn for a fault that would make it
    /// unreachable. The action of a bandwidth limit or of a partition of single links is a delay of zero, so use
    /// [`Self::model`] to find the fault to start.
    ///
    /// # Errors
    /// Returns a [`ScheduleError`] if the plan has no such setting, or if its faults cannot be scheduled.
    pub fn strikes(&self, run: &Run, names: &[String]) -> Result<Vec<Strike>, ScheduleError> {
        let name = &run.key.setting;
        let Some(setting) = self.plan.setting(name) else {
            let reason = "the plan has no such setting".to_owned();
            return Err(ScheduleError::Fault { setting: name.clone(), reason });
        };

        let texts = self.describe_faults(name);
        let setting = self.setting_for_draw(setting, run.key.size);
        let mut strikes = Vec::new();
        for first in schedule::draw_sparing(run.seed, &run.key, &setting, names, self.origin(name))? {
            let text = &texts[first.fault as usize];
            let options = self.fault_options(name, first.fault);
            strikes.extend(
                options
                    .beginnings(first.at)
                    .map(|at| Strike { at, text: text.clone(), ..first.clone() }),
            );
        }

        strikes.sort_by_key(|strike| (strike.at, strike.fault));
        Ok(strikes)
    }

    /// Returns the fault model that each victim of a strike starts. Its peers are given as node indices, and a
    /// partition without named or drawn peers blocks all of the `hosts` nodes that are not victims. Returns `None` for
    /// a leave, a crash and a churn.
    #[must_use]
    pub fn model(&self, run: &Run, strike: &Strike, hosts: u32) -> Option<netem::Fault<u32>> {
        let name = &run.key.setting;
        let options = self.fault_options(name, strike.fault);
        // The action of the strike may be `PLACEHOLDER_DELAY`, so prefer the action that the plan states.
        let fault_in_plan = self
            .plan
            .setting(name)
            .and_then(|setting| setting.faults.get(strike.fault as usize));
        let action = fault_in_plan
            .and_then(|fault| fault.action().ok())
            .unwrap_or(strike.action);

        let (effect, duration) = match (options.bandwidth, action) {
            (Some(bandwidth), _) => (Effect::Bandwidth(bandwidth), options.duration),
            (_, Action::Loss(loss)) => (Effect::Loss(loss, self.burst(name, strike.fault)), options.duration),
            (_, Action::Delay(Delay { mean, direction, .. })) if options.is_exponential => {
                (Effect::ExponentialDelay(mean, direction), options.duration)
            }
            (_, Action::Delay(delay)) => (Effect::Delay(delay), options.duration),
            (_, Action::DropNext(next)) => (Effect::DropNext(next), None),
            (_, Action::Sleep(sleep)) if options.is_pause => (Effect::Pause, Some(sleep.duration)),
            (_, Action::Sleep(sleep)) => (Effect::Sleep, Some(sleep.duration)),
            (_, Action::Partition(partition)) => (Effect::Block(options.direction), Some(partition.duration)),
            (_, Action::Leave | Action::Crash(_) | Action::Churn(_)) => return None,
        };

        let non_victims = |size: u32| -> Vec<u32> {
            let mut victims: Vec<u32> = strike.victims.iter().filter_map(|name| node_index(name)).collect();
            victims.sort_unstable();
            (0..size).filter(|node| victims.binary_search(node).is_err()).collect()
        };

        let mut fault = netem::Fault::new(effect);
        fault.duration = duration;
        fault.peers = match &options.peers {
            Some(Nodes::Named(names)) => Some(names.iter().filter_map(|name| node_index(name)).collect()),
            Some(Nodes::Random(count)) => {
                let count = *count as usize;
                let size = run.key.size;
                // Peers are drawn from the nodes that are not victims, or from all nodes if too few of those exist.
                let mut pool = non_victims(size);
                if pool.len() < count {
                    pool = (0..size).collect();
                }

                let mut rng = schedule::stream(run.seed, &run.key, &format!("peers/{}", strike.fault));
                let drawn = schedule::sample(&mut rng, pool.len(), count.min(pool.len()));
                Some(drawn.iter().map(|&index| pool[index]).collect())
            }
            Some(Nodes::All) => None,
            None => matches!(effect, Effect::Block(_)).then(|| non_victims(hosts)),
        };

        Some(fault)
    }
}
