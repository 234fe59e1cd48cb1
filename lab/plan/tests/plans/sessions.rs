//! Tests churn by sessions: the crashes that it makes, and its traces.

use std::time::Duration;

use gossip_plan::schedule::Strike;
use gossip_plan::{Action, Plan, node_name};

use crate::stored::assert_survives_in_a_manifest;
use crate::support::assert_refused;

fn plan_text(size: u32, head: &str, faults: &str) -> String {
    format!("name = 'p'\ncluster.sizes = [{size}]\n{head}\n[[setting]]\nname = 's'\nfault = [{faults}]")
}

fn strikes(plan: &Plan) -> Vec<Strike> {
    let run = &plan.runs()[0];
    plan.strikes(run, &Vec::from_iter((0..run.key.size).map(node_name)))
        .unwrap()
}

/// Returns the nodes that are down at this second.
fn down_at(strikes: &[Strike], second: u64) -> Vec<&str> {
    let time = Duration::from_secs(second);
    let is_down = |strike: &&Strike| strike.at <= time && time - strike.at < strike.action.outage().unwrap();
    let down = strikes.iter().filter(is_down);
    down.flat_map(|strike| &strike.victims).map(String::as_str).collect()
}

fn with_trace(contents: &[u8], keys: &str) -> Result<Plan, String> {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("t.csv"), contents).unwrap();
    let text = plan_text(5, "", &format!("{{ churn = {{ trace = 't.csv'{keys} }} }}"));
    Plan::parse(folder.path().join("p").to_str().unwrap(), &text).map_err(|error| error.to_string())
}

#[test]
fn the_churn_is_steady_from_its_first_moment() {
    // The mean session is 41.6 s, so 19.4 % of the nodes are down, and 4,000 nodes crash 77 times a second.
    let churn =
        "{ churn = { session = { weibull = { shape = 0.5, median = '10s' } }, downtime = '10s', duration = '60s' } }";
    let plan = Plan::parse("p", &plan_text(4_000, "", churn)).unwrap();
    let strikes = strikes(&plan);

    for second in [0, 5, 20, 55] {
        // The tolerances are about four standard deviations.
        assert!(down_at(&strikes, second).len().abs_diff(775) < 100, "{second}");
        let is_soon =
            |strike: &&Strike| (second * 1_000 + 1..(second + 5) * 1_000).contains(&(strike.at.as_millis() as u64));
        assert!(strikes.iter().filter(is_soon).count().abs_diff(387) < 80, "{second}");
    }

    assert!(
        strikes
            .iter()
            .all(|strike| matches!(strike.action, Action::Crash(_)) && strike.text.starts_with("crash"))
    );
    assert!(
        strikes
            .iter()
            .all(|strike| strike.at.as_secs() < 60 && !plan.ends_with_events("s", strike))
    );
    assert_survives_in_a_manifest(&plan);
}

#[test]
fn the_origin_the_victims_of_outages_and_two_counted_nodes_are_spared() {
    let faults = "{ churn = { session = '1s', downtime = { exponential = { mean = '20s' } } } }, \
                  { crash = {}, nodes = { named = ['n002'] }, at = '10m' }";
    let plan = Plan::parse("p", &plan_text(6, "events.origin = 'n001'", faults)).unwrap();
    let mut strikes = strikes(&plan);
    strikes.retain(|strike| strike.fault == 0);

    assert!(
        strikes
            .iter()
            .all(|strike| strike.victims[0].as_str() > "n002" && plan.ends_with_events("s", strike))
    );
    assert_eq!((0..500).map(|second| down_at(&strikes, second).len()).max(), Some(3));
}

#[test]
fn only_the_nodes_of_the_fault_come_and_go() {
    let churn = "{ churn = { session = '2s', downtime = '1s', duration = '9s' }, nodes = { share = 0.25 }, at = '5s' }";
    let strikes = strikes(&Plan::parse("p", &plan_text(20, "", churn)).unwrap());

    let victims = std::collections::BTreeSet::from_iter(strikes.iter().map(|strike| &strike.victims));
    assert_eq!(victims.len(), 5);
    assert!(strikes.iter().all(|strike| (5..14).contains(&strike.at.as_secs())));
}

#[test]
fn a_trace_is_read_as_people_and_programs_write_it() {
    for (text, keys) in [
        ("n001,0s,90s\nn001,2m,\nn002,30s,1m\n", ""),
        (
            "Sessions of May\r\n\r\nEnd (min);Start (min);Peer\r\n1,5;0;A\r\n;2;a\r\n1;0,5;B\r\n",
            "",
        ),
        ("8 30 60\n7 120 inf\n7 0 90\n", ", unit = 's'"),
        (
            "id\tstart\tduration\nx\t1700000000\t90\nx\t1700000120\t-\ny\t1700000030\t30\n",
            ", unit = 's'",
        ),
        ("N001,0:00:00,0:01:30\nN001,0:02:00,\nN002,0:00:30,0:01:00\n", ""),
    ] {
        let plan = with_trace(text.as_bytes(), keys).unwrap();
        let strikes = strikes(&plan);
        let down = [0, 30, 60, 90, 120].map(|second| down_at(&strikes, second).join(" "));
        assert_eq!(down, ["n002", "", "n002", "n002 n001", "n002"], "{text}");
        assert_survives_in_a_manifest(&plan);
    }
}

#[test]
fn a_bad_trace_is_refused_with_its_line_and_a_remedy() {
    for (text, part) in [
        ("", "t.csv: there are no sessions"),
        ("a,0,90\n", "t.csv:1: 90 has no unit"),
        (
            "a,0s,9s\na,5s,20s\n",
            "t.csv:2: this session of a overlaps the one in line 1",
        ),
        ("a,0s,9s\nb,20s,5s\n", "t.csv:2: the session ends at 5s"),
        ("a,0s,9s\nb,soon,5s\n", "t.csv:2: \"soon\" is not a time"),
        ("a,0s,9s\n,1s,5s\n", "t.csv:2: this session has no node"),
        ("0,a,0s,9s\n", "t.csv:1: there are more than three columns"),
        (
            "a,0s,9s\nTotal,0s,9s\n",
            "t.csv:2: \"total\" is not named like the other nodes",
        ),
        (
            "n001,0s,9s\nn0o2,0s,9s\nn003,0s,9s\n",
            "t.csv:2: \"n0o2\" is not named like",
        ),
        ("n009,0s,9s\n", "needs 9 nodes, and at most 5 take part"),
    ] {
        let error = with_trace(text.as_bytes(), "").unwrap_err();
        assert!(error.contains(part), "{error}");
    }
}

#[test]
fn a_churn_that_makes_no_sense_is_refused_at_its_line() {
    for (keys, part) in [
        ("session = '1m'", "belong together"),
        (
            "session = '1m', downtime = '1s', joins = 1",
            "either session and downtime",
        ),
        ("session = '0s', downtime = '1s'", "session: 0s is too short"),
        (
            "session = { weibull = { shape = 0, median = '1m' } }, downtime = '1s'",
            "shape = 0",
        ),
        ("session = { pareto = {} }, downtime = '1s'", "unknown value `pareto`"),
        ("session = '1ms', downtime = '1ms'", "give a shorter duration"),
        ("joins = 1, duration = '1s'", "write churn = { session"),
    ] {
        assert_refused(
            &format!("program = ['a']\n[[setting]]\nname = 's'\n[[setting.fault]]\nchurn = {{ {keys} }}"),
            7,
            part,
        );
    }
}

#[test]
fn a_kill_stays_a_kill_in_the_manifest() {
    let faults = "{ kill = { restart = '2s' }, nodes = { random = 1 } }, { crash = {}, nodes = { random = 1 } }";
    let plan = Plan::parse("p", &plan_text(8, "", faults)).expect("a valid plan");

    assert_eq!(
        plan.describe_faults("s"),
        ["kill and restart 2s later of 1 node", "crash of 1 node"]
    );
    assert_eq!(assert_survives_in_a_manifest(&plan).matches("is_kill").count(), 1);
}
