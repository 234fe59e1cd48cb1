//! The timeline against a cluster whose nodes learn things at scripted times.

use gossip_plan::node_name;
use gossip_plan::schedule::Strike;

use super::*;
use crate::record::EventKey;

const NEVER: Duration = Duration::from_secs(1_000_000);

fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// Three nodes. The last is slow: it hears of each event and each departure only after a delay.
struct Script {
    now: Duration,
    names: [String; 3],
    key: EventKey,
    event_starts: Vec<Duration>,
    slow_delay: Duration,
    is_reported: bool,
    awake_from: Duration,
    rejoined_at: Duration,
    /// The second node goes away at time zero.
    departure: Option<DepartureKind>,
    strikes: Vec<Strike>,
}

impl Script {
    fn new() -> Self {
        Self {
            now: Duration::ZERO,
            names: [0, 1, 2].map(node_name),
            key: EventKey("event".to_owned()),
            event_starts: Vec::new(),
            slow_delay: Duration::ZERO,
            is_reported: true,
            awake_from: Duration::ZERO,
            rejoined_at: Duration::ZERO,
            departure: None,
            strikes: Vec::new(),
        }
    }

    /// Runs a plan with a quiet time of 1 s and a limit of 3 s, and returns each step with its time.
    fn run(&mut self, keys: &str) -> Vec<(Duration, Step)> {
        let text = format!("name = 'p'\ncluster.sizes = [3]\nevents.quiet = '1s'\nevents.limit = '3s'\n{keys}");
        let plan = Plan::parse("p", &text).unwrap();
        let run = &plan.runs()[0];
        self.strikes = plan.strikes(run, &self.names).unwrap();

        let mut timeline = Timeline::new(&plan, run);
        let mut steps = Vec::new();
        while let Some(step) = timeline.next(self.now, self) {
            match step {
                Step::WaitUntil(until) => self.now = self.now.max(until),
                Step::StartEvent { .. } => self.event_starts.push(self.now),
                Step::CollectFromLagging if self.is_reported => {
                    assert!(timeline.lagging_nodes(self).iter().all(|&node| node == 2));
                }
                _ => {}
            }
            steps.push((self.now, step));
        }
        steps
    }
}

impl ClusterView for Script {
    fn name(&self, node: NodeIndex) -> &str {
        &self.names[node as usize]
    }

    fn is_living(&self, node: NodeIndex) -> bool {
        node != 1 || self.departure.is_none()
    }

    fn members_since(&self, _: Duration) -> Vec<NodeIndex> {
        (0..3).filter(|&node| self.is_living(node)).collect()
    }

    fn awake(&self) -> Vec<NodeIndex> {
        Vec::from_iter((self.now >= self.awake_from).then_some(0))
    }

    fn rejoining(&self) -> Vec<NodeIndex> {
        Vec::from_iter((self.now < self.rejoined_at).then_some(2))
    }

    fn event_key(&self, event: u32) -> Option<&EventKey> {
        (self.is_reported && (event as usize) < self.event_starts.len()).then_some(&self.key)
    }

    fn retain_uninformed(&self, event: u32, nodes: &mut Vec<NodeIndex>) {
        nodes.retain(|&node| node == 2 && self.now < self.event_starts[event as usize] + self.slow_delay);
    }

    fn departures(&self, kind: DepartureKind) -> Vec<Departure> {
        Vec::from_iter((self.departure == Some(kind)).then_some(Departure { node: 1, since: Duration::ZERO }))
    }

    fn retain_unaware(&self, _: NodeIndex, _: DepartureKind, observers: &mut Vec<NodeIndex>) {
        observers.retain(|&node| node == 2 && self.now < self.slow_delay);
    }

    fn strikes(&self) -> &[Strike] {
        &self.strikes
    }

    fn faults_pending_until(&self) -> Option<Duration> {
        None
    }
}

fn time_of(steps: &[(Duration, Step)], is_wanted: impl Fn(&Step) -> bool) -> Duration {
    steps
        .iter()
        .find(|(_, step)| is_wanted(step))
        .expect("the run has such a step")
        .0
}

fn outcomes(steps: &[(Duration, Step)]) -> Vec<&RecordBody> {
    let lists = steps.iter().filter_map(|(_, step)| {
        if let Step::EndEvents(list) = step {
            Some(list)
        } else {
            None
        }
    });
    lists.flatten().collect()
}

fn warnings(steps: &[(Duration, Step)]) -> Vec<&str> {
    steps
        .iter()
        .filter_map(|(_, step)| {
            if let Step::Warn(text) = step {
                Some(text.as_str())
            } else {
                None
            }
        })
        .collect()
}

#[test]
fn an_event_gets_its_quiet_time_and_then_polls_until_all_have_it_or_the_limit_has_passed() {
    for (delay, waited, informed) in [(0, 1_000, 3), (1_000, 1_000, 3), (1_001, 1_500, 3), (3_001, 3_000, 2)] {
        let mut script = Script { slow_delay: millis(delay), ..Script::new() };
        let steps = script.run("events.count = 1");

        let start = script.event_starts[0];
        let is_collection = |step: &Step| matches!(step, Step::CollectFromAll | Step::CollectFromLagging);
        assert_eq!(time_of(&steps, is_collection), start + millis(1_000));
        assert_eq!(
            time_of(&steps, |step| matches!(step, Step::EndEvents(_))),
            start + millis(waited)
        );

        let missing = script.names[informed as usize..].to_vec();
        let completed = RecordBody::EventCompleted { event: script.key, expected: 3, informed, missing };
        assert_eq!(outcomes(&steps), [&completed]);
    }
}

#[test]
fn the_faults_begin_with_the_first_event() {
    let mut script = Script::new();
    let steps = script.run("events.count = 1");
    assert_eq!(
        time_of(&steps, |step| *step == Step::BeginFaults),
        script.event_starts[0]
    );
}

#[test]
fn a_stream_starts_all_events_before_it_collects_anything() {
    let mut script = Script::new();
    let steps = script.run("events.count = 5\nevents.every = '2s'");

    assert_eq!(
        time_of(&steps, |step| *step == Step::CollectFromAll),
        script.event_starts[4] + millis(1_000)
    );
    assert_eq!(outcomes(&steps).len(), 5);
}

#[test]
fn an_event_waits_for_a_node_that_is_awake_but_not_beyond_the_limit() {
    let mut script = Script { awake_from: millis(2_000), ..Script::new() };
    script.run("events.count = 1");
    assert!((millis(2_000)..millis(2_050)).contains(&script.event_starts[0]));

    let steps = Script { awake_from: NEVER, ..Script::new() }.run("events.count = 1");
    assert_eq!(warnings(&steps), ["event 0 was not started: no node is awake"]);
}

#[test]
fn an_event_that_its_origin_does_not_report_is_not_recorded_as_complete() {
    let steps = Script { is_reported: false, ..Script::new() }.run("events.count = 1");
    let text = "n001 was ordered to start event 0 but has not reported it".to_owned();
    assert_eq!(outcomes(&steps), [&RecordBody::Warning { text }]);
}

#[test]
fn each_condition_of_the_recovery_has_its_limit_and_its_warning() {
    let slow = |departure| Script { slow_delay: NEVER, departure, ..Script::new() };
    let sleep = "[[setting]]\nname = 's'\n[[setting.fault]]\nsleep = { duration = '1s' }\nnodes = { named = ['n003'] }";

    for (mut script, keys, seconds, warning) in [
        (slow(None), "", 0, None),
        (
            slow(None),
            sleep,
            3,
            Some("n003 did not catch up with all events within 3s"),
        ),
        (slow(Some(DepartureKind::Leave)), "", 3, None),
        (
            slow(Some(DepartureKind::Crash)),
            "",
            60,
            Some("within 60s n002 was not declared dead by n003"),
        ),
        (slow(Some(DepartureKind::Crash)), "program = ['true']", 0, None),
        (
            Script { rejoined_at: NEVER, ..Script::new() },
            "cluster.convergence_limit = '7s'",
            7,
            Some("n003 did not join again within 7s"),
        ),
    ] {
        let steps = script.run(&format!("events.count = 1\n{keys}"));

        let recovery = script.now - time_of(&steps, |step| *step == Step::BeginRecovery);
        assert_eq!(recovery, Duration::from_secs(seconds), "{keys}");
        assert_eq!(warnings(&steps), Vec::from_iter(warning));
    }
}

#[test]
fn the_run_ends_at_the_first_poll_after_a_crash_is_known() {
    let mut script = Script {
        slow_delay: millis(10_000),
        departure: Some(DepartureKind::Crash),
        ..Script::new()
    };
    let steps = script.run("events.count = 1");

    assert!((millis(10_000)..millis(11_000)).contains(&script.now));
    assert!(warnings(&steps).is_empty());
}
