//! Defines the tables of a fault in a plan's TOML file, where it has one key for each possible action.

use netem::spec::{self, Delay, Direction, DropNext, Loss, Probability, Sleep, Span};
use netem::{Bandwidth, Burst, Rate};
use serde::Deserialize;

use crate::check::{PathStep, Violation, fail};
use crate::{
    Action, Churn, Crash, CrashKind, Fault, Length, Nodes, Partition, Place, Repeat, SessionLengths, SessionTrace,
    Sessions,
};

/// Converts the faults of the setting or scenario called `name`, which has this `index` in its `list`.
pub(super) fn convert_faults(
    tables: Vec<FaultTable>,
    list: &str,
    index: usize,
    name: &str,
) -> Result<Vec<Fault>, Violation> {
    let convert = |(fault_index, table): (usize, FaultTable)| {
        table.into_fault().or_else(|(key, message)| {
            let path = path![list, index, "fault", fault_index, key];
            fail(path, format!("{list} {name:?}: {message}"))
        })
    };
    tables.into_iter().enumerate().map(convert).collect()
}

/// A fault has exactly one action: `loss`, `delay`, `bandwidth`, `drop_next`, `sleep`, `pause`, `partition`, `leave`,
/// `crash`, `kill` or `churn`. Its other keys say when and where it applies.
///
/// A sleep, a pause, a leave, a crash, a kill and a partition without `peers` are outages. The outages of one node must
/// not overlap, and at least two nodes must have none.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Fault"))]
#[serde(deny_unknown_fields, expecting = "a fault")]
pub(super) struct FaultTable {
    /// Datagrams are lost.
    loss: Option<LossTable>,
    /// Datagrams are delayed. A delay that varies also reorders them.
    delay: Option<DelayTable>,
    /// The node's datagrams in one direction share a link of limited rate. To limit both directions, use two faults.
    bandwidth: Option<BandwidthTable>,
    /// The next datagrams are dropped.
    drop_next: Option<DropNext>,
    /// The node sends and receives nothing, but its process keeps running. It is declared dead if it sleeps for longer
    /// than a suspicion lasts. Under the preset `lan`, 3 s are safe.
    sleep: Option<Sleep>,
    /// The node stops, as in a long garbage collection. Up to 277 datagrams wait for it, and later ones are lost. A
    /// real program is stopped with SIGSTOP. A pause is always at the node, and cannot affect the plan's `origin` or a
    /// setting with `traffic`.
    pause: Option<Sleep>,
    /// The nodes are cut off from all others, or only from their `peers`.
    partition: Option<Partition>,
    /// The node leaves gracefully and exits. Write `leave = {}`. A `program` cannot leave.
    leave: Option<LeaveTable>,
    /// The node's host falls silent, as in a power cut. With `crash = {}` it does not return in this run.
    crash: Option<Crash>,
    /// The node's process ends by SIGKILL, and its host closes its connections. It has the keys and rules of `crash`.
    /// For a `program`, the two are the same.
    kill: Option<Crash>,
    /// Nodes come and go.
    churn: Option<ChurnTable>,
    /// The nodes that the fault affects. It skips those that are down when it begins. The default is `"all"`, which an
    /// outage cannot have.
    #[serde(default)]
    nodes: Nodes,
    /// The time from the start of the run's first event until the fault begins. The default is 0 s.
    #[serde(default)]
    at: Span,
    /// Restricts the fault to the links between its `nodes` and these peers, in the fault's direction. Write `{ named =
    /// ["n002"] }` or `{ random = 2 }`. A sleep, a pause, a leave, a crash, a kill and churn cannot have peers. By
    /// default, all links are affected.
    peers: Option<Nodes>,
    /// Repeats the fault at the same nodes. Only `drop_next` and a fault with a `duration` or a `restart` can repeat.
    /// By default it happens once.
    repeat: Option<Repeat>,
    /// The part of the system that carries out the fault. The default is the plan's `place`.
    place: Option<Place>,
}

impl FaultTable {
    /// Converts the table. An error consists of the offending key and a message.
    fn into_fault(self) -> Result<Fault, (&'static str, String)> {
        let partition = if self.peers.is_some() {
            Action::CutLinks
        } else {
            Action::Partition
        };
        let delay = self.delay.map(DelayTable::action).transpose();
        let churn = self.churn.as_ref().map(ChurnTable::action).transpose();
        let keys = [
            ("loss", self.loss.map(LossTable::action)),
            ("delay", delay.map_err(|message| ("delay", message))?),
            ("bandwidth", self.bandwidth.map(BandwidthTable::action)),
            ("drop_next", self.drop_next.map(Action::DropNext)),
            ("sleep", self.sleep.map(Action::Sleep)),
            ("pause", self.pause.map(Action::Pause)),
            ("partition", self.partition.map(partition)),
            ("leave", self.leave.map(|_| Action::Leave)),
            ("crash", self.crash.map(Action::Crash)),
            (
                "kill",
                self.kill
                    .map(|kill| Action::Crash(Crash { kind: CrashKind::KilledProcess, ..kill })),
            ),
            ("churn", churn.map_err(|message| ("churn", message.to_owned()))?),
        ];

        let (stated_keys, actions): (Vec<&str>, Vec<Action>) =
            keys.iter().filter_map(|&(key, action)| Some((key, action?))).unzip();
        let [action] = actions[..] else {
            let message = if actions.is_empty() {
                format!("a fault needs one of {}", keys.map(|(key, _)| key).join(", "))
            } else {
                format!(
                    "a fault can do only one thing, this one has {}",
                    stated_keys.join(" and ")
                )
            };
            return Err(("", message));
        };

        let durations = [
            self.loss.and_then(|loss| loss.duration),
            self.delay.and_then(|delay| delay.duration),
            self.bandwidth.and_then(|bandwidth| bandwidth.duration),
        ];
        Ok(Fault {
            action,
            nodes: self.nodes,
            peers: self.peers,
            at: self.at,
            duration: durations.into_iter().flatten().next(),
            repeat: self.repeat,
            place: self.place,
            trace: self
                .churn
                .and_then(|churn| Some(SessionTrace::new(churn.trace?, churn.unit))),
        })
    }
}

/// A loss of datagrams.
#[derive(Clone, Copy, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Loss"))]
#[serde(deny_unknown_fields, expecting = "{ probability = 0.1 }")]
struct LossTable {
    /// The share of the datagrams that are lost. Without `burst`, each is lost independently of all others.
    probability: Probability,
    /// The direction of the affected datagrams. The default is `"out"`.
    #[serde(default)]
    direction: Direction,
    /// The mean number of datagrams that are lost in a row, from 1 to a million. With the probability p, it must be at
    /// least p / (1 − p). Bursts follow Gilbert's model, and each affects all links of the node. By default there are
    /// no bursts.
    #[cfg_attr(test, schemars(with = "Option<f64>", range(min = 1, max = 1_000_000)))]
    burst: Option<Burst>,
    /// The time after which the fault ends. By default it lasts until the end of the run.
    duration: Option<Span>,
}

impl LossTable {
    fn action(self) -> Action {
        let Self { probability, direction, burst, .. } = self;
        Action::Loss(Loss { probability, direction }, burst)
    }
}

/// A delay of datagrams, which is drawn for each of them.
#[derive(Clone, Copy, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Delay"))]
#[serde(deny_unknown_fields, expecting = "{ mean = \"20ms\" }")]
struct DelayTable {
    /// The mean one-way delay.
    mean: Span,
    /// The spread of a `"uniform"` or `"normal"` distribution. The default is 0 s.
    #[serde(default)]
    jitter: Span,
    /// The distribution of the delays. The default is `"fixed"`.
    #[serde(default)]
    distribution: Distribution,
    /// The direction of the affected datagrams. The default is `"out"`.
    #[serde(default)]
    direction: Direction,
    /// The time after which the fault ends. By default it lasts until the end of the run.
    duration: Option<Span>,
}

/// The distribution of a delay around its mean.
#[derive(Clone, Copy, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
enum Distribution {
    /// The delay is always the mean. It takes no `jitter`.
    #[default]
    Fixed,
    /// The delay is uniform between `mean` − `jitter` and `mean` + `jitter`. The jitter is at most the mean.
    Uniform,
    /// The delay is normal, with `jitter` as its standard deviation. Negative delays become zero.
    Normal,
    /// The delay is exponential, as in Maelstrom. It takes no `jitter`.
    Exponential,
}

impl DelayTable {
    fn action(self) -> Result<Action, String> {
        let Self { mean, jitter, direction, .. } = self;
        let distribution = match self.distribution {
            Distribution::Fixed => spec::Distribution::Fixed,
            Distribution::Uniform => spec::Distribution::Uniform,
            Distribution::Normal => spec::Distribution::Normal,
            Distribution::Exponential if jitter.get().is_zero() => {
                return Ok(Action::ExponentialDelay(mean, direction));
            }
            Distribution::Exponential => {
                return Err("the mean alone defines an exponential delay: remove jitter".to_owned());
            }
        };
        Ok(Action::Delay(Delay { mean, jitter, distribution, direction }))
    }
}

/// A link of limited rate. A datagram waits for those in front of it, and the time of a `delay` is added on top.
#[derive(Clone, Copy, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Bandwidth"))]
#[serde(deny_unknown_fields, expecting = "{ rate = \"10Mbit/s\" }")]
struct BandwidthTable {
    /// The rate of the link. A datagram counts with its IPv4 and UDP headers, which have 28 bytes.
    rate: Rate,
    /// The most datagrams that wait for the link, up to 65,535. Further ones are dropped. The default is 1,000.
    #[serde(default = "Bandwidth::default_queue")]
    queue: u16,
    /// The direction of the affected datagrams. The default is `"out"`.
    #[serde(default)]
    direction: Direction,
    /// The time after which the fault ends. By default it lasts until the end of the run.
    duration: Option<Span>,
}

impl BandwidthTable {
    fn action(self) -> Action {
        let Self { rate, queue, direction, .. } = self;
        Action::Bandwidth(Bandwidth { rate, queue, direction })
    }
}

/// A churn has one of three forms: `session` with `downtime`, a `trace`, or the rates `joins`, `leaves` and `crashes`.
///
/// In the first two, a node crashes at the end of each session, and returns under its name but without state. They
/// spare the `origin` and the nodes of outages, and always leave two counted nodes up.
///
/// With rates, each kind of change is a Poisson process among the nodes without another fault. Only the simulator can
/// do this, and it cannot be combined with `nodes`, `program` or `traffic`.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Churn"))]
#[serde(deny_unknown_fields, expecting = "{ session = \"10m\", downtime = \"1m\" }")]
struct ChurnTable {
    /// The time for which a node stays up. The churn begins as if it had always been going on, so some nodes are down
    /// from its start.
    session: Option<Length>,
    /// The time from a node's crash to its return. A real node is late by the time that its start takes.
    downtime: Option<Length>,
    /// The path of a table with the node, the start and the end of each session, from the plan's folder. A node of the
    /// table is down outside its sessions.
    trace: Option<String>,
    /// The unit of the trace's times that have none, such as `"s"` or `"min"`. By default, the file must state it.
    unit: Option<String>,
    /// The mean number of new nodes per second, up to 10,000. The default is 0.
    #[cfg_attr(test, schemars(range(min = 0, max = 10_000)))]
    joins: Option<f64>,
    /// The mean number of graceful leaves per second, up to 10,000. The default is 0.
    #[cfg_attr(test, schemars(range(min = 0, max = 10_000)))]
    leaves: Option<f64>,
    /// The mean number of crashes per second, up to 10,000. The default is 0.
    #[cfg_attr(test, schemars(range(min = 0, max = 10_000)))]
    crashes: Option<f64>,
    /// The time after which the churn ends. Nodes that are down then stay down. It must be above 0, and rates need it.
    /// By default, sessions go on for as long as the events last.
    duration: Option<Span>,
}

impl ChurnTable {
    fn action(&self) -> Result<Action, &'static str> {
        let Self {
            session,
            downtime,
            joins,
            leaves,
            crashes,
            duration,
            ..
        } = *self;
        let has_lengths = session.is_some() || downtime.is_some();
        let has_rates = joins.or(leaves).or(crashes).is_some();
        if self.unit.is_some() && self.trace.is_none() {
            return Err("unit belongs to a trace: remove it");
        }

        match (has_lengths, self.trace.is_some(), has_rates) {
            (true, false, false) => {
                let (session, downtime) = session
                    .zip(downtime)
                    .ok_or("session and downtime belong together, as in { session = \"10m\", downtime = \"1m\" }")?;
                Ok(Action::Sessions(Sessions {
                    lengths: Some(SessionLengths { session, downtime }),
                    duration,
                }))
            }
            (false, true, false) => Ok(Action::Sessions(Sessions { lengths: None, duration })),
            (false, false, _) if has_rates || duration.is_some() => Ok(Action::Churn(Churn {
                joins: joins.unwrap_or_default(),
                leaves: leaves.unwrap_or_default(),
                crashes: crashes.unwrap_or_default(),
                duration: duration.ok_or("the key `duration` is missing: joins, leaves and crashes need it")?,
            })),
            _ => Err("a churn has either session and downtime, or a trace, or joins, leaves and crashes"),
        }
    }
}

/// A leave has no keys.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Leave"))]
#[serde(deny_unknown_fields, expecting = "{}: a leave has no parameters")]
struct LeaveTable {}
