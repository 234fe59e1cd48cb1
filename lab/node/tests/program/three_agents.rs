//! Tests small clusters of real agents on the loopback interface, each a process of `hearsay-node`. The test itself
//! acts as the master: it sends orders to the agents, and collects their records.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use gossip_records::control::{Impairment, Order, Report};
use gossip_records::record::{MemberState, Record, RecordBody};
use hearsay_testing::{TIMEOUT, until, within};
use netem::spec::{Direction, DropNext, Loss, Probability, Sleep, Span};
use rustix::process::{Pid, Signal, kill_process};

/// An agent that is killed when it goes out of scope.
struct Agent {
    child: Child,
    addr: SocketAddr,
    connection: Option<Connection>,
    /// The records that have been collected from the agent.
    records: Vec<Record>,
    /// The number of the next record that the master expects.
    acknowledged: u64,
}

/// The master's end of the connection to an agent, which carries one JSON message per line.
struct Connection {
    input: BufReader<TcpStream>,
    output: TcpStream,
}

impl Drop for Agent {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

struct Master {
    listener: TcpListener,
    agents: Vec<Agent>,
}

impl Master {
    /// Starts `count` agents whose events live for one minute.
    fn with_agents(count: u8) -> Self {
        Self::with_lifetime(count, "1m")
    }

    /// Starts `count` agents with this `event_lifetime`, and waits until all have connected. Each test gets its own
    /// loopback addresses.
    fn with_lifetime(count: u8, lifetime: &str) -> Self {
        static NEXT_TEST_NUMBER: AtomicU8 = AtomicU8::new(1);
        let test_number = NEXT_TEST_NUMBER.fetch_add(1, Ordering::Relaxed);
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut master = Self { listener, agents: Vec::new() };

        for index in 0..count {
            // The process id keeps simultaneous runs of these tests apart.
            let ip = Ipv4Addr::new(127, 78, (std::process::id() % 251) as u8, test_number * 16 + index + 1);
            master.agents.push(Agent::start(
                index,
                SocketAddr::from((ip, 7400)),
                master.listener.local_addr().unwrap(),
                lifetime,
            ));
        }

        for _ in 0..count {
            master.accept();
        }

        master
    }

    /// Accepts one connection, welcomes the agent, and stores the connection with that agent.
    fn accept(&mut self) {
        let (stream, _) = self.listener.accept().unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        let mut connection = Connection {
            input: BufReader::new(stream.try_clone().unwrap()),
            output: stream,
        };

        let Report::Hello { name, addr, .. } = connection.read_report() else {
            panic!("an agent says Hello first")
        };
        connection.send_order(&Order::Welcome);
        let agent = self
            .agents
            .iter_mut()
            .find(|agent| agent.addr == addr)
            .unwrap_or_else(|| panic!("{name} is nobody"));
        agent.connection = Some(connection);
    }

    /// Orders all agents to join through the first one, and waits until they all see each other.
    fn join_all(&mut self) {
        let first = self.agents[0].addr;
        let count = self.agents.len() as u32;
        for agent in &mut self.agents {
            agent.send_order(&Order::Join { seeds: vec![first] });
        }
        self.wait_until("every agent sees every agent", |agent| agent.alive_count() == count);
    }

    /// Waits until `done` holds for all agents at once. `what` describes the condition for the failure message.
    fn wait_until(&mut self, what: &str, done: impl Fn(&mut Agent) -> bool) {
        until(what, || self.agents.iter_mut().all(&done));
    }
}

impl Agent {
    fn start(index: u8, addr: SocketAddr, master: SocketAddr, lifetime: &str) -> Self {
        let protocol = format!(
            r#"{{"preset":"local","gossip_interval":"50ms","probe_interval":"300ms","probe_timeout":"100ms","event_lifetime":"{lifetime}"}}"#
        );
        let child = Command::new(env!("CARGO_BIN_EXE_hearsay-node"))
            .args([
                "--name",
                &format!("n{index:03}"),
                "--bind",
                &addr.to_string(),
                "--master",
                &master.to_string(),
            ])
            .args([
                "--seed",
                &index.to_string(),
                "--protocol",
                &protocol,
                "--orphan-timeout",
                "3s",
                "--log",
                "warn",
            ])
            .stdin(Stdio::null())
            .spawn()
            .unwrap();
        Self {
            child,
            addr,
            connection: None,
            records: Vec::new(),
            acknowledged: 0,
        }
    }

    fn send_order(&mut self, order: &Order) {
        self.connection.as_mut().expect("connected").send_order(order);
    }

    fn read_report(&mut self) -> Report {
        self.connection.as_mut().expect("connected").read_report()
    }

    /// Asks the agent how many live members it sees.
    fn alive_count(&mut self) -> u32 {
        self.send_order(&Order::View { list: false });
        match self.read_report() {
            Report::View { alive, .. } => alive,
            other => panic!("a view was asked for, got {other:?}"),
        }
    }

    /// Fetches the agent's new records, and asserts that none is missing.
    fn collect_records(&mut self) {
        self.send_order(&Order::Collect { acknowledged: self.acknowledged });
        loop {
            match self.read_report() {
                Report::Record { record } if record.number >= self.acknowledged => {
                    assert_eq!(record.number, self.acknowledged, "no record is missing");
                    self.acknowledged += 1;
                    self.records.push(record);
                }
                Report::Record { .. } => {}
                Report::Collected { next } => {
                    assert_eq!(next, self.acknowledged);
                    return;
                }
                other => panic!("records were asked for, got {other:?}"),
            }
        }
    }

    /// Returns how often the agent has received each event, according to the collected records.
    fn receipts_by_event(&self) -> BTreeMap<String, usize> {
        let mut times = BTreeMap::new();
        for record in &self.records {
            if let RecordBody::EventReceived { event, .. } = &record.what {
                *times.entry(event.0.clone()).or_default() += 1;
            }
        }
        times
    }

    /// Returns the number of events that the agent has started or received so far.
    fn known_event_count(&mut self) -> usize {
        self.collect_records();
        let started = self
            .records
            .iter()
            .filter(|record| matches!(record.what, RecordBody::EventStarted { .. }))
            .count();
        self.receipts_by_event().len() + started
    }

    /// Returns the counts of datagrams that faults have affected, as of the last collection.
    fn fault_counts(&self) -> gossip_records::record::FaultCounts {
        let faults = |record: &Record| {
            if let RecordBody::Faults(counts) = record.what {
                Some(counts)
            } else {
                None
            }
        };
        self.records
            .iter()
            .rev()
            .find_map(faults)
            .expect("every collection brings the counts")
    }

    /// Returns the protocol's counters by name, as of the last collection.
    fn counters(&self) -> BTreeMap<String, u64> {
        let counters = |record: &Record| {
            if let RecordBody::Counters { counts } = &record.what {
                Some(counts.clone())
            } else {
                None
            }
        };
        self.records
            .iter()
            .rev()
            .find_map(counters)
            .expect("every collection brings the counters")
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    fn wait_for_exit(&mut self, limit: Duration) -> std::process::ExitStatus {
        within(
            limit,
            "the end of the agent",
            || self.child.try_wait().unwrap(),
            Option::is_some,
        )
        .unwrap()
    }
}

impl Connection {
    fn send_order(&mut self, order: &Order) {
        let mut line = serde_json::to_vec(order).unwrap();
        line.push(b'\n');
        self.output.write_all(&line).unwrap();
    }

    fn read_report(&mut self) -> Report {
        let mut line = String::new();
        self.input.read_line(&mut line).expect("a report in time");
        serde_json::from_str(&line).unwrap_or_else(|error| panic!("{line:?}: {error}"))
    }
}

#[test]
fn events_reach_all_agents_once_with_and_without_loss() {
    let mut master = Master::with_agents(3);
    master.join_all();

    // The first round has no loss. The loss that is ordered at its end applies to the second round.
    for round in 1..=2_u32 {
        for index in 0..5_u32 {
            master.agents[index as usize % 3].send_order(&Order::StartEvent { index, payload_bytes: 64 });
        }
        master.wait_until("every agent knows every event", |agent| {
            agent.known_event_count() == round as usize * 5
        });

        let loss = Loss {
            probability: Probability::new(0.3).unwrap(),
            direction: Direction::Out,
        };
        for agent in &mut master.agents {
            agent.send_order(&Order::Impair { fault: 0, impairment: Impairment::Loss(loss) });
        }
    }

    for agent in &mut master.agents {
        agent.collect_records();
        assert!(
            agent.receipts_by_event().values().all(|&times| times == 1),
            "{:?}",
            agent.receipts_by_event()
        );
    }

    // The probes continue, so every agent eventually loses a datagram.
    master.wait_until("the loss strikes every agent", |agent| {
        agent.collect_records();
        agent.fault_counts().loss_dropped > 0
    });
}

#[test]
fn a_sleeper_catches_up_and_the_fault_is_recorded() {
    let mut master = Master::with_agents(3);
    master.join_all();

    let sleep = Sleep { duration: Span::from_millis(1_500) };
    master.agents[2].send_order(&Order::Impair { fault: 7, impairment: Impairment::Sleep(sleep) });
    // Collecting waits for the agent's response, which shows that it has carried out the order to sleep. Otherwise the
    // event could arrive before that order.
    master.agents[2].collect_records();

    master.agents[0].send_order(&Order::StartEvent { index: 0, payload_bytes: 10 });
    std::thread::sleep(Duration::from_millis(700));

    master.agents[1].collect_records();
    master.agents[2].collect_records();
    assert_eq!(
        (
            master.agents[1].receipts_by_event().len(),
            master.agents[2].receipts_by_event().len()
        ),
        (1, 0),
        "asleep"
    );

    master.wait_until("the sleeper knows", |agent| agent.known_event_count() == 1);
    let sleeper = &mut master.agents[2];
    sleeper.collect_records();
    let applied: Vec<bool> = sleeper
        .records
        .iter()
        .filter_map(|record| {
            if let RecordBody::FaultApplied { fault: 7, active } = record.what {
                Some(active)
            } else {
                None
            }
        })
        .collect();
    assert_eq!(applied, [true, false]);
    assert!(sleeper.fault_counts().sleep_dropped > 0);
}

#[test]
fn an_agent_that_was_suspended_longer_than_events_live_repeats_none() {
    let mut master = Master::with_lifetime(4, "1s");
    master.join_all();
    master.agents[0].send_order(&Order::StartEvent { index: 0, payload_bytes: 10 });
    master.wait_until("every agent knows the event", |agent| agent.known_event_count() == 1);

    let suspension = Duration::from_millis(2_500);
    let suspended = &mut master.agents[3];
    // Holding the protocol's clock while the process is stopped imitates a suspended machine.
    suspended.send_order(&Order::HoldClock { duration: Span::new(suspension).unwrap() });
    suspended.collect_records();
    suspended.signal(Signal::STOP);
    std::thread::sleep(suspension);
    suspended.signal(Signal::CONT);

    master.wait_until("every agent sees every agent again", |agent| agent.alive_count() == 4);
    master.agents[3].send_order(&Order::StartEvent { index: 1, payload_bytes: 10 });
    master.wait_until("every agent knows the second event", |agent| {
        agent.known_event_count() == 2
    });
    std::thread::sleep(Duration::from_millis(500));
    for agent in &mut master.agents {
        agent.collect_records();
        assert!(
            agent.receipts_by_event().values().all(|&times| times == 1),
            "{:?}",
            agent.receipts_by_event()
        );
    }

    // This counter has the received copies of events that were dropped as too old.
    let expired_events = |agent: &Agent| agent.counters().get("events_expired").copied().unwrap_or(0);
    assert!(
        master.agents[..3].iter().map(expired_events).sum::<u64>() > 0,
        "the suspended agent offered the old event again"
    );
}

#[test]
fn hostile_datagrams_are_counted_and_a_dropped_one_is_dropped() {
    let mut master = Master::with_agents(2);
    master.join_all();
    let target = master.agents[0].addr;

    let hostile = UdpSocket::bind("127.0.0.1:0").unwrap();
    let future_version = [b'h', 200, 0, 0, 0, 0, 0, 0, 1];
    for bytes in [
        &b"random bytes"[..],
        &[0xff; 60_000],
        &future_version,
        b"h\x01\x00\x00\x00\x00\x00\x00",
    ] {
        hostile.send_to(bytes, target).unwrap();
    }

    let drop_next = DropNext { count: 2, direction: Direction::In };
    master.agents[1].send_order(&Order::Impair {
        fault: 1,
        impairment: Impairment::DropNext(drop_next),
    });

    master.wait_until("the counters and the fault show", |agent| {
        agent.collect_records();
        let counters = agent.counters();
        let count = |name: &str| counters.get(name).copied().unwrap_or(0);
        // The first agent counts the hostile datagrams, and the second one drops two datagrams.
        let hostile_seen =
            count("datagrams_foreign") == 2 && count("datagrams_other_version") == 1 && count("datagrams_damaged") == 1;
        hostile_seen || agent.fault_counts().next_dropped == 2
    });
    assert_eq!(master.agents[0].alive_count(), 2, "and the agent lives on");
}

#[test]
fn who_is_told_to_leave_says_goodbye_and_who_is_killed_is_declared_dead() {
    let mut master = Master::with_agents(4);
    master.join_all();

    let leaver = master.agents[1].addr;
    let killed = master.agents[2].addr;
    master.agents[1].send_order(&Order::Leave);
    assert!(master.agents[1].wait_for_exit(Duration::from_secs(10)).success());
    master.agents[2].child.kill().unwrap();
    master.agents.drain(1..3);

    let state = |agent: &Agent, addr: SocketAddr| {
        let state_change = |record: &Record| match record.what {
            RecordBody::MemberChanged { member, state, .. } if member == addr => Some(state),
            _ => None,
        };
        agent.records.iter().rev().find_map(state_change)
    };

    master.wait_until("the goodbye and the death are known", |agent| {
        agent.collect_records();
        state(agent, leaver) == Some(MemberState::Left) && state(agent, killed) == Some(MemberState::Dead)
    });

    for agent in &master.agents {
        let declares_leaver_dead = |record: &Record| match record.what {
            RecordBody::MemberChanged { member, state: MemberState::Dead, .. } => member == leaver,
            _ => false,
        };
        assert!(
            !agent.records.iter().any(declares_leaver_dead),
            "a goodbye is no failure"
        );
    }
}

#[test]
fn an_agent_comes_back_to_its_master_with_all_records_and_ends_without_one() {
    let mut master = Master::with_agents(1);
    let agent = &mut master.agents[0];
    agent.collect_records();
    let records_before = agent.records.len();
    assert!(records_before > 0, "every collection brings the counters");

    agent.send_order(&Order::StartEvent { index: 0, payload_bytes: 1 });
    agent.connection = None;
    master.accept();

    // Collecting fails unless the numbers of the records continue where those of the first connection ended.
    let agent = &mut master.agents[0];
    agent.collect_records();
    assert!(
        agent.records[records_before..]
            .iter()
            .any(|record| matches!(record.what, RecordBody::EventStarted { index: 0, .. }))
    );

    // Invalid data from the master make the agent close the connection and connect again, but do not stop it.
    agent
        .connection
        .as_mut()
        .unwrap()
        .output
        .write_all(b"{\"order\":\"dance\"}\n")
        .unwrap();
    master.accept();
    assert_eq!(master.agents[0].alive_count(), 1);

    let agent = &mut master.agents[0];
    agent.connection = None;
    drop(master.listener);
    let status = agent.wait_for_exit(Duration::from_secs(15));
    assert!(!status.success(), "an orphan says so");
}

#[test]
fn an_order_for_a_huge_event_is_refused_and_costs_nothing() {
    let mut master = Master::with_agents(1);
    let agent = &mut master.agents[0];
    for payload_bytes in [u32::MAX, 1_400] {
        agent.send_order(&Order::StartEvent { index: 3, payload_bytes });
        let Report::Refused { reason } = agent.read_report() else {
            panic!("it is refused")
        };
        assert!(
            reason.contains("event 3") && reason.contains(&payload_bytes.to_string()),
            "{reason}"
        );
    }
    assert_eq!(agent.known_event_count(), 0);
}

#[test]
fn a_master_that_asks_again_and_again_without_acknowledging_gets_each_record_once_per_connection() {
    let mut master = Master::with_agents(1);
    for _ in 0..2 {
        let agent = &mut master.agents[0];
        for _ in 0..50 {
            agent.send_order(&Order::Collect { acknowledged: 0 });
        }

        let mut numbers = Vec::new();
        let mut collected = 0;
        while collected < 50 {
            match agent.read_report() {
                Report::Record { record } => numbers.push(record.number),
                Report::Collected { next } => {
                    assert_eq!(next, numbers.len() as u64);
                    collected += 1;
                }
                other => panic!("records were asked for, got {other:?}"),
            }
        }

        assert_eq!(
            numbers,
            (0..numbers.len() as u64).collect::<Vec<_>>(),
            "in order, none twice, none missing"
        );
        agent.connection = None;
        master.accept();
    }

    // A wrong acknowledgement of records that were never sent removes the records that are waiting, but no later ones.
    let agent = &mut master.agents[0];
    agent.send_order(&Order::Collect { acknowledged: u64::MAX });
    let Report::Record { record } = agent.read_report() else {
        // The collection itself adds records with the current counters, after it has applied the acknowledgement.
        panic!("the snapshot was taken after it")
    };
    agent.acknowledged = record.number + 1;
    while !matches!(agent.read_report(), Report::Collected { .. }) {
        agent.acknowledged += 1;
    }
    agent.collect_records();
}
