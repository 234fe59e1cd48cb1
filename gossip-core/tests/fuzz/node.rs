//! The fuzz target `node`: one node gets forged and changed datagrams, commands and timeouts at arbitrary times, and is
//! polled at arbitrary moments. A second node, the twin, gets the same inputs after they were encoded and decoded, and
//! must produce the same outputs.

use std::boxed::Box;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;
use std::vec;
use std::vec::Vec;

use gossip_core::raw::{Command, Evidence, Input, MemberTable, Outcome, Request, Setup};
use gossip_core::wire::{self, Message, Sender};
use gossip_core::{
    Bytes, Config, Event, EventId, EventOptions, Fanout, INCARNATION_MAX, Instant, Member, MemberState, Node, Priority,
    QueryOptions, Snapshot, Strategy, event_payload_max, typed,
};

use super::script::{Script, ScriptAddress};
use super::{decode, forge, snapshot};

/// The maximum number of steps in a script. It is enough for every deadline of a node to pass, and still keeps a script
/// fast.
const STEPS_MAX: usize = 400;

/// The number of timeouts at one instant after which a node must have served all timers that are due.
const TIMEOUTS_MAX: usize = 4;

/// The number of the node's datagrams that are kept, so that they can be answered or sent back to it.
const SENT_MAX: usize = 8;

/// Runs a script: the type of the addresses, the configuration, then the steps.
pub fn run(data: &[u8]) {
    let mut script = Script::new(data);
    if script.bool() {
        Subject::<SocketAddr>::run_script(&mut script);
    } else {
        Subject::<u16>::run_script(&mut script);
    }
}

/// The node under test, its twin, and the records against which their outputs are checked.
struct Subject<A: ScriptAddress> {
    node: Node<A>,
    twin: Node<A>,
    config: Config,
    /// The highest `metadata_max` so far. A node keeps the metadata that it knows when the limit is lowered.
    longest_metadata: usize,
    now: Instant,
    /// The node's incarnation at the last check.
    incarnation: u32,
    /// For each event, the time at which it was first received since its last delivery.
    first_received: BTreeMap<EventId<A>, Instant>,
    /// For each delivered or started event, the time at which it was received, and the number of identities that had
    /// been evicted before the input that delivered it.
    delivered: BTreeMap<EventId<A>, (Instant, u64)>,
    /// The number of event identities that had been evicted before the last input.
    evicted_before_input: u64,
    /// The number of event identities that the node evicted before its last restart.
    evicted_before_restart: u64,
    mirror: Mirror<A>,
    /// Queries to which the node's application may respond, the newest first.
    open_queries: Vec<EventId<A>>,
    /// The node's most recent datagrams with their receivers, the newest last.
    sent: Vec<(A, Vec<u8>)>,
}

impl<A: ScriptAddress> Subject<A> {
    /// Creates a node and runs the whole script against it.
    fn run_script(script: &mut Script<'_>) {
        let mut subject = Self::from_script(script);
        for _ in 0..STEPS_MAX {
            if script.is_empty() {
                break;
            }
            subject.step(script);
            subject.check();
        }
        subject.drain();
    }

    /// Creates the node and its twin with a configuration and a setup from the script.
    fn from_script(script: &mut Script<'_>) -> Self {
        let config = config(script);
        config.check().expect("the script only makes good ones");

        let now = Instant::from_nanos(script.pick(&[0, 1, 1_000_000_000, u64::MAX - 1]));
        let incarnation = script.pick(&[0, 0, 1, INCARNATION_MAX - 1, INCARNATION_MAX]);
        let life = script.pick(&[0, 1, u64::MAX]);
        let metadata = script.bytes(config.metadata_max.min(5));
        let setup = Setup {
            seed: u64::from(script.u8()),
            incarnation,
            life,
            metadata,
            ..Setup::zeroed(A::numbered(1))
        };

        // A node ignores the contents of datagrams from non-members, so it needs some members from the start. Each
        // entry is an address, an incarnation and metadata.
        let known = (2..6)
            .take(config.members_max - 1)
            .map(|number| (A::numbered(number), 0, &b""[..]));
        let table = MemberTable::new([(A::numbered(1), 0, &b""[..])].into_iter().chain(known));
        let new_node = || Node::with_members(now, config.clone(), &setup, &table).expect("a good setup");
        let node = new_node();
        let twin = new_node();

        Self {
            mirror: Mirror::new(&node),
            node,
            twin,
            config: config.clone(),
            longest_metadata: config.metadata_max,
            now,
            incarnation,
            first_received: BTreeMap::new(),
            delivered: BTreeMap::new(),
            evicted_before_input: 0,
            evicted_before_restart: 0,
            open_queries: Vec::new(),
            sent: Vec::new(),
        }
    }

    /// Reads one action from the script and performs it.
    fn step(&mut self, script: &mut Script<'_>) {
        match script.u8() % 16 {
            0..4 => {
                let from = A::numbered(script.u8());
                let bytes = forge::datagram::<A>(script, self.config.cluster, self.node.digest());
                self.receive(from, &bytes);
            }
            4 => {
                let from = A::numbered(script.u8());
                let version = wire::VERSION - 1 + script.u8() % 3;
                let body = script.string();
                // The body gets a valid header and checksum, and is not encrypted.
                self.receive(from, &forge::with_header(body, self.config.cluster, version));
            }
            5 => self.receive(A::numbered(script.u8()), script.string()),
            6 => self.reflect(script),
            7 => self.answer(script),
            8 => self.command(script),
            14 => self.restart(script),
            9 | 10 => self.wait_for_timeout(),
            11 => {
                self.now += script.pick(&SPANS);
                self.serve_timers();
            }
            12 => self.now += script.pick(&SPANS),
            13 => {
                let len = script.pick(&[0, 8, 9, 20, 30, 50, 100, 511, 1_400, 65_535]);
                self.pull(len);
            }
            _ if self.node.events_unconfirmed() > 1 => {
                assert_eq!(
                    self.node.request(self.now, Request::Flush),
                    self.twin.request(self.now, Request::Flush)
                );
                self.drain();
            }
            _ => self.report_evidence(script),
        }
    }

    /// Gives the node and its twin evidence about any member.
    fn report_evidence(&mut self, script: &mut Script<'_>) {
        let member = A::numbered(script.u8());
        let life = self.node.member(&member).map_or(0, |member| member.life());
        let refused = Evidence::Refused { after: script.pick(&SPANS) };
        let evidence = script.pick(&[Evidence::Closed, Evidence::Broken, refused, Evidence::Accepted]);

        let request = Request::Evidence { member, life, evidence };
        assert_eq!(
            self.node.request(self.now, request.clone()),
            self.twin.request(self.now, request)
        );
        self.drain();
    }

    /// Gives an input to the node and to its twin, checks that they agree, and processes their events.
    fn input(&mut self, input: Input<'_, A>) -> Result<Outcome<A>, gossip_core::raw::InputError> {
        self.evicted_before_input = self.event_ids_evicted();
        if let Input::Datagram { bytes, .. } = input {
            for item in wire::decode::<A>(bytes, self.config.cluster)
                .into_iter()
                .flat_map(|datagram| datagram.items)
            {
                if let wire::Item::Rumor(wire::Rumor { origin, sequence, .. }) = item {
                    self.first_received
                        .entry(EventId { origin, sequence })
                        .or_insert(self.now);
                }
            }
        }

        let encoded = typed::encode(&input).expect("every input can be encoded");
        let result = self.node.handle(self.now, input);
        let decoded: Input<'_, A> = typed::decode(&encoded).expect("an encoded input can be decoded");
        assert_eq!(self.twin.handle(self.now, decoded), result, "the twin does the same");

        while self.take_event() {}
        result
    }

    /// Gives the node a datagram, and checks that its counters agree with the result.
    fn receive(&mut self, from: A, bytes: &[u8]) {
        let before = self.node.counters();
        let result = self.input(Input::Datagram { from, bytes });
        let after = self.node.counters();
        let accepted =
            after.datagrams_accepted + after.datagrams_ignored - before.datagrams_accepted - before.datagrams_ignored;
        assert_eq!(accepted, u64::from(result.is_ok()), "accepted or refused: {result:?}");
    }

    /// Sends one of the node's own datagrams back to it, with up to three changed bytes.
    fn reflect(&mut self, script: &mut Script<'_>) {
        let from = A::numbered(script.u8());
        let at = usize::from(script.u8());
        if self.sent.is_empty() {
            return;
        }

        let mut bytes = self.sent[at % self.sent.len()].1.clone();
        for _ in 0..script.u8() % 4 {
            let at = wire::HEADER_LEN + usize::from(script.u8()) % (bytes.len() - wire::HEADER_LEN);
            bytes[at] = script.u8();
        }
        // This recomputes the checksum, so that the node does not drop the datagram at once.
        wire::reseal(&mut bytes);
        self.receive(from, &bytes);
    }

    /// Answers one of the node's datagrams as its receiver would.
    fn answer(&mut self, script: &mut Script<'_>) {
        let at = usize::from(script.u8());
        if self.sent.is_empty() {
            return;
        }

        let (to, bytes) = self.sent[at % self.sent.len()].clone();
        let asked = wire::decode::<A>(&bytes, self.config.cluster).expect("the node's own");
        let contents;
        let answer: Message<'_, A> = match asked.message {
            // This extension kind is `Receipt`, with which a member reports the events that it lacks.
            Message::Ping { seq } if at >= 128 => {
                contents = forge::receipt(seq, script);
                Message::Extension { kind: wire::KIND_EXTENSION + 1, body: &contents }
            }
            // This extension kind is `Killed`, here with any address and incarnation.
            Message::Ping { .. } if at >= 120 => {
                let mut body = vec![0; A::ENCODED_MAX + 1];
                let len = A::numbered(script.u8()).encode(&mut body).expect("room for an address");
                body[len] = script.u8();
                contents = body;
                Message::Extension {
                    kind: wire::KIND_EXTENSION + 7,
                    body: &contents[..=len],
                }
            }
            Message::Ping { seq } => Message::Ack { seq },
            Message::Prove { seq, .. } => Message::Ack { seq },
            // `echo` repeats the number of the node's `Join`.
            Message::Join { seq } => Message::Prove { seq: 0, echo: seq, to: self.node.local() },
            Message::PingReq { seq, .. } if script.bool() => Message::Nack { seq },
            Message::PingReq { seq, .. } => Message::Ack { seq },
            // Wrap one of the node's own datagrams in a `Relay`, which asks the node to pass it on, or in a `Relayed`.
            _ if at >= 128 => {
                let mut body = vec![0; 1 + A::ENCODED_MAX];
                body[0] = script.u8();
                let len = A::numbered(script.u8())
                    .encode(&mut body[1..])
                    .expect("room for an address");
                body.truncate(1 + len);
                body.extend(&self.sent[usize::from(script.u8()) % self.sent.len()].1[wire::HEADER_LEN..]);
                contents = body;
                Message::Extension {
                    kind: wire::KIND_EXTENSION + 4 + script.u8() % 2,
                    body: &contents,
                }
            }
            _ => Message::Answer,
        };

        let incarnation = self.node.member(&to).map_or(0, |member| member.incarnation);
        let sender = Sender { incarnation, digest: self.node.digest() };
        self.receive(to, &forge::encoded(self.config.cluster, sender, &answer, &[]));
    }

    fn command(&mut self, script: &mut Script<'_>) {
        let max = event_payload_max::<A>(&self.config);
        let filler = Bytes::from(vec![7; max + 1]);
        let lens = [0, 1, 30, 256, max, max + 1];

        let result = match script.u8() % 12 {
            0 | 1 => {
                let seeds: Vec<A> = (0..script.u8() % 70).map(|_| A::numbered(script.u8())).collect();
                self.input(Input::Command(Command::Join { seeds }))
            }
            2 => self.input(Input::Command(Command::Leave)),
            3 | 4 => {
                let payload = filler.slice(..script.pick(&lens));
                let options = EventOptions {
                    priority: script.pick(&[Priority::Normal, Priority::Low, Priority::High, Priority::Urgent]),
                    lifetime: script.bool().then(|| script.pick(&SPANS)),
                };
                self.input(Input::Command(Command::StartEvent { payload, options }))
            }
            5 | 6 => {
                let to = A::numbered(script.u8());
                self.input(Input::Command(Command::Send {
                    to,
                    payload: filler.slice(..script.pick(&lens)),
                }))
            }
            7 => {
                let payload = filler.slice(..script.pick(&lens));
                let options = QueryOptions {
                    priority: script.pick(&[Priority::Normal, Priority::Low, Priority::High, Priority::Urgent]),
                    receipts: script.bool(),
                };
                self.input(Input::Command(Command::StartQuery {
                    payload,
                    deadline: script.pick(&SPANS),
                    options,
                }))
            }
            8 | 9 => {
                let asked = self.open_queries.get(usize::from(script.u8() % 4)).copied();
                let id = asked.unwrap_or(EventId {
                    origin: A::numbered(script.u8()),
                    sequence: script.number(),
                });
                self.input(Input::Command(Command::Respond {
                    id,
                    payload: filler.slice(..script.pick(&lens)),
                }))
            }
            10 => {
                let config = config(script);
                let result = self.input(Input::Command(Command::Reconfigure {
                    config: Box::new(config.clone()),
                }));
                if result.is_ok() {
                    if config.event_lifetime != self.config.event_lifetime {
                        // Identities are now remembered for a different time, so the earlier deliveries cannot be
                        // checked.
                        self.delivered.clear();
                    }
                    self.longest_metadata = self.longest_metadata.max(config.metadata_max);
                    self.config = config;
                }
                result
            }
            _ => {
                let metadata = Bytes::copy_from_slice(script.string());
                self.input(Input::Command(Command::SetMetadata { metadata }))
            }
        };

        if let Ok(Outcome::Started(id)) = result {
            self.check_delivery(id);
        }
    }

    /// Stops the node and its twin, and restores both from the node's snapshot.
    fn restart(&mut self, script: &mut Script<'_>) {
        let mut bytes = Vec::new();
        let mut others = Vec::new();
        self.node.snapshot(self.now, &mut bytes);
        self.twin.snapshot(self.now, &mut others);
        assert_eq!(bytes, others, "the twin has the same snapshot");
        let before = snapshot::check::<A>(&bytes).expect("the snapshot of a node can be read");

        let away = script.pick(&SPANS[..8]);
        if !self.is_clock_near_max() {
            self.now += away;
        }

        let setup = Setup {
            seed: u64::from(script.u8()),
            life: before.incarnation.into(),
            ..Setup::zeroed(self.node.local())
        };
        let restore = || {
            Node::restore(self.now, self.config.clone(), &setup, &before, Duration::ZERO)
                .expect("it is its own snapshot")
        };
        let node = restore();
        let twin = restore();
        self.evicted_before_restart += self.node.counters().event_ids_evicted;
        self.node = node;
        self.twin = twin;
        self.mirror = Mirror::new(&self.node);

        let mut after = Vec::new();
        self.node.snapshot(self.now, &mut after);
        let after = snapshot::check::<A>(&after).expect("the snapshot of a node can be read");
        assert!(before.incarnation < after.incarnation || after.incarnation == INCARNATION_MAX);
        assert!(before.seeds().eq(after.seeds()), "the same seeds");
        let known = |snapshot: &Snapshot<'_, A>| snapshot.members().collect::<BTreeSet<_>>();
        assert!(known(&after).is_subset(&known(&before)), "no member is invented");
        assert_eq!(
            after.members().count(),
            before.members().count(),
            "no member is forgotten while there is room"
        );
    }

    /// Returns true if the clock is within 100 days of its maximum, where a deadline may be unable to lie in the
    /// future.
    fn is_clock_near_max(&self) -> bool {
        self.now + Duration::from_secs(100 * 86_400) == Instant::from_nanos(u64::MAX)
    }

    /// Advances the clock to the node's next deadline, and serves its timers.
    fn wait_for_timeout(&mut self) {
        if let Some(due) = self.node.poll_timeout() {
            self.now = self.now.max(due);
        }
        self.serve_timers();
    }

    /// Gives the node timeouts until no timer is due, and checks that a few are enough.
    fn serve_timers(&mut self) {
        let early = self.node.poll_timeout().is_none_or(|due| due > self.now);
        let before = (self.node.poll_timeout(), self.node.counters(), self.node.digest());
        let _ = self.input(Input::Timeout);
        if early {
            let after = (self.node.poll_timeout(), self.node.counters(), self.node.digest());
            assert_eq!(before, after, "a timeout too early does nothing");
        }

        let mut served = 1;
        while !self.is_clock_near_max() && self.node.poll_timeout().is_some_and(|due| due <= self.now) {
            assert!(
                served < TIMEOUTS_MAX,
                "busy at {:?}: {:?} is still due",
                self.now,
                self.node.poll_timeout()
            );
            // With a limit on datagrams per second, the deadline may also mean that a datagram can be sent.
            self.drain();
            let _ = self.input(Input::Timeout);
            served += 1;
        }
    }

    /// Pulls one datagram into a buffer of `len` bytes. Returns false if there is none.
    fn pull(&mut self, len: usize) -> bool {
        let mut buffer = vec![0; len];
        let mut other = vec![0; len];
        let transmit = self.node.poll_transmit(self.now, &mut buffer);
        assert_eq!(
            transmit,
            self.twin.poll_transmit(self.now, &mut other),
            "the twin sends the same"
        );
        let Some(transmit) = transmit else { return false };

        let bytes = &buffer[..transmit.len];
        assert_eq!(bytes, &other[..transmit.len], "byte for byte");
        assert!(bytes.len() <= self.config.datagram_max, "{} bytes", bytes.len());
        assert_ne!(transmit.to, self.node.local(), "no node sends to itself");
        decode::check::<A>(bytes, self.config.cluster).expect("what a node sends can be read");
        let sender = wire::decode::<A>(bytes, self.config.cluster)
            .expect("it was just decoded")
            .sender;
        assert_eq!(
            (sender.incarnation, sender.digest),
            (self.incarnation_now(), self.node.digest())
        );

        if self.sent.len() == SENT_MAX {
            self.sent.remove(0);
        }
        self.sent.push((transmit.to, bytes.to_vec()));
        true
    }

    /// Takes one event for the application. Returns false if there is none.
    fn take_event(&mut self) -> bool {
        let event = self.node.poll_event();
        assert_eq!(event, self.twin.poll_event(), "the twin tells the same");

        match &event {
            Some(Event::UserEvent { id, payload, .. }) => {
                assert!(payload.len() <= event_payload_max::<A>(&self.config));
                self.check_delivery(*id);
            }
            Some(Event::Query { id, .. }) => {
                self.check_delivery(*id);
                self.open_queries.insert(0, *id);
                self.open_queries.truncate(4);
            }
            Some(Event::MemberChanged { addr, .. }) => assert_ne!(*addr, self.node.local(), "not its own application"),
            _ => {}
        }

        event.is_some()
    }

    /// Checks that an event is delivered at most once while its identity is remembered. That lasts for one and a half
    /// event lifetimes from its first receipt, unless an identity was evicted meanwhile.
    fn check_delivery(&mut self, id: EventId<A>) {
        let forgotten = self.event_ids_evicted();
        let heard = self.first_received.remove(&id).unwrap_or(self.now);
        if let Some((at, forgotten_then)) = self.delivered.insert(id, (heard, self.evicted_before_input)) {
            let window = self.config.event_lifetime + self.config.event_lifetime / 2;
            assert!(
                self.now >= at + window || forgotten > forgotten_then,
                "{id:?} again after {:?}",
                self.now.since(at)
            );
        }
    }

    /// Returns the number of evicted event identities, summed over all restarts.
    fn event_ids_evicted(&self) -> u64 {
        self.evicted_before_restart + self.node.counters().event_ids_evicted
    }

    /// Takes datagrams from the node until there are none left, as the code that owns the socket does.
    fn drain(&mut self) {
        // This bounds the number of datagrams. A message takes one datagram, or at most one for each member and event,
        // or up to eight for the symbols of an anti-entropy sketch.
        let pages = (self.config.members_max + self.config.events_max + 1).max(8);
        let mut datagrams = self.config.outbox_max * pages + 1;
        while self.pull(1_500) {
            datagrams -= 1;
            assert!(datagrams > 0, "no end of datagrams");
        }
        self.check();
    }

    fn incarnation_now(&self) -> u32 {
        self.node
            .members()
            .next()
            .expect("the node itself is first")
            .incarnation
    }

    /// Checks the node's invariants and its member list, and that the twin agrees with it.
    fn check(&mut self) {
        self.node.check_invariants();

        let members: Vec<_> = self.node.members().collect();
        let live = members.iter().filter(|member| member.state.is_live()).count();
        assert_eq!(self.node.live_members() as usize, live);
        assert!(members.len() <= self.config.members_max);
        for (i, member) in members.iter().enumerate() {
            assert!(
                members[..i].iter().all(|other| other.addr != member.addr),
                "{member:?} is listed twice"
            );
            assert_eq!(self.node.member(&member.addr), Some(*member));
            assert!(member.metadata.len() <= self.longest_metadata || i == 0, "{member:?}");
            assert!(member.incarnation <= INCARNATION_MAX);
        }

        assert_eq!(members[0].addr, self.node.local());
        assert!(matches!(members[0].state, MemberState::Alive | MemberState::Left));
        assert!(
            self.incarnation <= members[0].incarnation,
            "a node never lowers its incarnation"
        );
        self.incarnation = members[0].incarnation;
        assert!(self.node.health_score() <= self.config.awareness_max);

        self.mirror.follow(&self.node);
        assert_eq!(self.node.digest(), self.twin.digest());
        assert_eq!(self.node.counters(), self.twin.counters());
        assert_eq!(self.node.poll_timeout(), self.twin.poll_timeout());
    }
}

/// The member list as it appears to an application that reads only the changes.
struct Mirror<A> {
    version: u64,
    /// The state, incarnation and metadata of each member.
    members: BTreeMap<A, (MemberState, u32, Vec<u8>)>,
}

impl<A: ScriptAddress> Mirror<A> {
    /// Reads all members.
    fn new(node: &Node<A>) -> Self {
        let members = node.members().map(|member| (member.addr, Self::copy(member))).collect();
        Self { version: node.version(), members }
    }

    fn copy(member: Member<'_, A>) -> (MemberState, u32, Vec<u8>) {
        (member.state, member.incarnation, member.metadata.to_vec())
    }

    /// Applies the node's latest changes, and checks that the result equals its member list. Copies the whole list
    /// instead if the node no longer has those changes.
    fn follow(&mut self, node: &Node<A>) {
        let Self { members: current, version } = Self::new(node);
        if let Some(changes) = node.changes_since(self.version) {
            for change in changes {
                match change.member {
                    Some(member) => self.members.insert(change.addr, Self::copy(member)),
                    None => self.members.remove(&change.addr),
                };
            }
            assert_eq!(self.members, current, "the changes give the same members");
        } else {
            self.members = current;
        }
        self.version = version;
    }
}

/// The durations that a script can choose, for advancing the clock and for deadlines.
const SPANS: [Duration; 12] = [
    Duration::ZERO,
    Duration::from_nanos(1),
    Duration::from_millis(1),
    Duration::from_millis(20),
    Duration::from_millis(200),
    Duration::from_secs(1),
    Duration::from_secs(5),
    Duration::from_secs(30),
    Duration::from_secs(70),
    Duration::from_secs(86_400),
    Duration::from_secs(100 * 86_400),
    Duration::MAX,
];

/// Returns a valid configuration from the script. Most limits are small, so that they are reached.
fn config(script: &mut Script<'_>) -> Config {
    let fanout = match script.u8() {
        fixed @ 0..240 => Fanout::Fixed(fixed % 4 + 1),
        240..242 => Fanout::Growing,
        242..248 => Fanout::Logarithmic,
        tail => Fanout::HeavyTail {
            beta_hundredths: 150 + 25 * (u16::from(tail) - 248),
        },
    };
    let strategy = script.pick(&[Strategy::Push, Strategy::PushPull, Strategy::Eager, Strategy::Pull]);
    let intervals = [1, 10, 200, 1_000, 60_000].map(Duration::from_millis);
    let probe_interval = script.pick(&intervals[1..]);
    let probe_timeout = script.pick(&[Duration::from_millis(1), probe_interval / 2]);
    let event_lifetime = script.pick(&intervals);
    let events_max = usize::from(script.u8() % 8) + 1;

    Config {
        gossip_interval: script.pick(&intervals),
        strategy,
        fanout,
        idle_calls: script.bool(),
        forwards_max: script.pick(&[0, 1, 5, 64]),
        retransmit_multiplier: script.u8() % 4 + 1,
        probe_interval,
        probe_timeout,
        probe_timeout_min: script.pick(&[Duration::from_millis(1), probe_timeout]),
        datagrams_per_second_max: script.pick(&[0, 0, 1, 5, 1_000]),
        indirect_probes: script.u8() % 5,
        suspicion_multiplier: script.u8() % 4 + 1,
        suspicion_max_multiplier: script.u8() % 4 + 1,
        suspicion_confirmations: script.u8() % 4,
        awareness_max: script.pick(&[0, 1, 8, 255]),
        sync_interval: script.pick(&intervals),
        event_lifetime,
        events_max,
        event_bytes_max: script.pick(&[0, 10, 1_000, 1 << 20]),
        event_ids_max: events_max + usize::from(script.u8() % 8),
        tombstone_lifetime: script.pick(&intervals),
        members_max: usize::from(script.u8() % 15) + 2,
        queries_max: script.pick(&[1, 2, 64]),
        answers_per_second_max: script.pick(&[1, 2_000]),
        name_index: script.bool(),
        coordinates_max: script.pick(&[0, 0, 1, 4]),
        changes_max: script.pick(&[0, 1, 5, 64]),
        metadata_max: script.pick(&[0, 10, 256]),
        datagram_max: script.pick(&[512, 600, 1_400, 65_000]),
        outbox_max: usize::from(script.u8() % 32) + 1,
        ..Config::lan()
    }
}
