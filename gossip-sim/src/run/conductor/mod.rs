//! Conducts one run: the cluster forms, faults begin at their times, nodes start events, and so on. The waits are
//! those of the master (`master/src/experiment`).
//!
//! Each run has its own cluster, so runs are independent and go in parallel. A master lets one cluster grow over the
//! sizes, because starting real nodes takes long.

mod agenda;
mod ending;
mod events;
mod faults;
mod formation;

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use event_log::plan::schedule::Strike;
use event_log::plan::{ExtendedPlan, Plan, Run, RunKey, Setting, Start, node_name};
use event_log::record::RecordBody;
use gossip_core::Config;
use netem::seed::child;
use thiserror::Error;

use self::agenda::{Stage, Task};
use super::measure::Measured;
use super::network::network;
use super::progress::Gauge;
use super::recorder::Recorder;
use crate::{Cluster, NodeId};

/// Interval at which the nodes without an event are counted, as at the master.
const COLLECT_INTERVAL: Duration = Duration::from_millis(500);

/// Reason why a run failed.
#[derive(Debug, Error)]
pub enum RunError {
    /// The plan cannot be carried out.
    #[error("{0}")]
    Plan(String),
    /// The records cannot be written.
    #[error("the records cannot be written: {0}")]
    Write(#[from] io::Error),
    /// The nodes do not know each other.
    #[error("the cluster of {size} did not converge within {limit}: {text}")]
    NotConverged {
        /// Number of nodes.
        size: u32,
        /// Time limit.
        limit: netem::spec::Span,
        /// Nodes that see too few members.
        text: String,
    },
}

/// Size of a finished run.
#[derive(Debug, Clone, Copy)]
pub struct RunDone {
    /// Virtual time.
    pub virtual_time: Duration,
    /// Steps of the simulator.
    pub steps: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// The node has not joined yet.
    Joining,
    Alive,
    Asleep,
    CutOff,
    Left,
    Crashed,
}

#[derive(Debug, Clone, Copy)]
struct Host {
    state: State,
    /// Begin of its present life.
    since: Duration,
}

impl Host {
    fn is_living(self) -> bool {
        !matches!(self.state, State::Left | State::Crashed)
    }
}

/// The steps between the formation of a cluster and its first event.
#[derive(Debug, Clone, Copy)]
pub(super) enum Prelude {
    /// Nothing, as in logs before schema 1.4.
    None,
    /// The news of the joins ends. Then the cluster is idle for this time.
    Idle(Duration),
}

pub(super) struct Conductor<'a> {
    extended: &'a ExtendedPlan,
    plan: &'a Plan,
    run: &'a Run,
    prelude: Prelude,
    key: &'a RunKey,
    setting: &'a Setting,
    config: Config,
    /// Seed for everything that is not common to all backends.
    seed: u64,
    cluster: Cluster<SocketAddr, Recorder>,
    hosts: Vec<Host>,
    names: Vec<String>,
    strikes: Vec<Strike>,
    /// Tasks by time, and by number for the same time.
    agenda: BTreeMap<(Duration, u64), Task>,
    tasks: u64,
    run_start: Duration,
    crashed: Vec<(NodeId, Duration)>,
    gauge: &'a Gauge,
    measured: Measured,
}

impl<'a> Conductor<'a> {
    /// Prepares a run of a plan.
    pub(super) fn new(
        extended: &'a ExtendedPlan,
        run: &'a Run,
        prelude: Prelude,
        recorder: Recorder,
        gauge: &'a Gauge,
    ) -> Result<Self, RunError> {
        let (plan, key) = (&extended.plan, &run.key);
        let setting = plan.setting(&key.setting).expect("runs are made from the plan's settings");
        let seed = child(run.seed, &format!("run/{}/{}", key.size, key.setting));
        let mut cluster = Cluster::new(seed, recorder);
        cluster.set_network(network(&plan.network_of(setting)).map_err(RunError::Plan)?);
        cluster.set_time_per_byte(extended.time_per_byte(&key.setting));
        Ok(Self {
            extended,
            plan,
            run,
            prelude,
            key,
            setting,
            config: extended.protocol(&key.setting).config().map_err(RunError::Plan)?,
            seed,
            cluster,
            hosts: Vec::new(),
            names: (0..key.size).map(node_name).collect(),
            strikes: Vec::new(),
            agenda: BTreeMap::new(),
            tasks: 0,
            run_start: Duration::ZERO,
            crashed: Vec::new(),
            gauge,
            measured: Measured::default(),
        })
    }

    /// Conducts the whole run. The records before an error are written.
    pub(super) fn run(mut self) -> Result<RunDone, RunError> {
        let result = self.conduct().and_then(|()| self.await_faults()).and_then(|()| self.end_run());
        if let Err(error) = &result {
            self.tell(RecordBody::Warning { text: error.to_string() });
        }
        let written = self.cluster.observer_mut().flush();
        result?;
        written?;
        Ok(RunDone { virtual_time: self.cluster.now(), steps: self.cluster.stats().steps })
    }

    /// Conducts the run until its last event is complete.
    pub(super) fn measure(mut self) -> Result<Measured, RunError> {
        self.conduct()?;
        Ok(self.measured)
    }

    /// Forms the cluster, and conducts its events.
    fn conduct(&mut self) -> Result<(), RunError> {
        self.strikes =
            self.extended.strikes(self.run, &self.names).map_err(|error| RunError::Plan(error.to_string()))?;
        match self.plan.cluster.start {
            Start::Joined | Start::Burst => self.form()?,
            Start::Preloaded => self.preload(),
        }
        self.cluster.observer_mut().formed();
        if let Prelude::Idle(idle) = self.prelude {
            if let Some(warning) = self.plan.network_of(self.setting).warning() {
                self.warn(warning);
            }
            self.await_end_of_news()?;
            self.start_traffic();
            self.idle(idle)?;
        }
        let before = self.cluster.observer().reading(self.now());
        let mut faults = self.extended.describe_faults(&self.key.setting);
        faults.extend(self.setting.network.as_ref().map(|network| format!("network: {network}")));
        self.tell(RecordBody::RunStarted { key: self.key.clone(), faults });
        self.count_living();
        // This comes before the faults, because their times count from the first event.
        self.fall_at_a_random_phase(0)?;
        self.begin_faults()?;
        let count = self.plan.events.count;
        if let Some(every) = self.plan.events.every {
            self.run_stream(every.get())?;
        } else {
            for index in 0..count {
                self.gauge.phase(&format!("event {} of {count}", index + 1));
                if index > 0 {
                    self.fall_at_a_random_phase(index)?;
                }
                self.run_event(index)?;
                self.advance(Stage::Events, f64::from(index + 1) / f64::from(count));
            }
        }
        self.measured.busy = self.cluster.observer().reading(self.now()).since(&before);
        Ok(())
    }

    fn now(&self) -> Duration {
        self.cluster.now()
    }

    fn tell(&mut self, what: RecordBody) {
        let now = self.now();
        self.cluster.observer_mut().tell(now, what);
    }

    fn warn(&mut self, text: String) {
        self.tell(RecordBody::Warning { text });
    }
}
