//! Tests that clients of HashiCorp's Serf work with Hearsay's agents, which implement Serf's RPC protocol. Most tests
//! use the minimal `RpcClient` in this file, which controls the exact bytes. Two tests use the program `serf` and
//! Python's `serfclient`, if these are installed.

mod keys;
#[path = "../loopback/mod.rs"]
mod loopback;
mod streams;

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream};
use std::process::Command;
use std::time::{Duration, Instant};

use gossip_node::serf::{Access, Server, serve};
use gossip_node::{Agent, Builder, Config, EventKind, Events, State};
use hearsay_testing::{TIMEOUT, need, require, until};
use rmpv::Value;
use tokio::runtime::Runtime;

/// The loopback address with port 0, which binds to a free port.
const ANY_LOCAL_PORT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// Agents named n1, n2 and so on, each with a server for Serf's RPC. They answer every query with their name, except
/// for queries named `silent`.
struct SerfCluster {
    runtime: Runtime,
    agents: Vec<(Agent, Server)>,
}

impl SerfCluster {
    fn start(size: usize) -> Self {
        Self::start_with(size, |_, _| ())
    }

    /// Starts `size` agents and waits until they know each other. `configure` gets each agent's number, from 1 on, and
    /// its configuration.
    fn start_with(size: usize, configure: impl Fn(usize, &mut Config)) -> Self {
        let runtime = Runtime::new().unwrap();
        let mut agents: Vec<(Agent, Server)> = Vec::new();
        for number in 1..=size {
            let mut config = Config::new(loopback::unused_address());
            config.name = Some(format!("n{number}"));
            config.join = agents
                .iter()
                .take(1)
                .map(|(agent, _)| agent.address().to_string())
                .collect();
            config.set("protocol", "local").unwrap();
            configure(number, &mut config);

            let (agent, events) = runtime.block_on(Builder::from(config).start()).unwrap();
            runtime.spawn(answer_queries(agent.clone(), events, format!("n{number}")));

            let server = runtime
                .block_on(serve(&agent, ANY_LOCAL_PORT, Access::default()))
                .unwrap();
            agents.push((agent, server));
        }

        let cluster = Self { runtime, agents };
        for number in 0..size {
            until("all know the names of all", || {
                let members = cluster.runtime.block_on(cluster.agents[number].0.members()).unwrap();
                members.len() == size && members.iter().all(|member| member.name.starts_with('n'))
            });
        }
        cluster
    }

    /// Returns the address of the RPC server of the agent with this number, counted from 1.
    fn rpc_address(&self, number: usize) -> SocketAddr {
        self.agents[number - 1].1.address()
    }

    fn client(&self, number: usize) -> RpcClient {
        RpcClient::connect_with_handshake(self.rpc_address(number))
    }

    /// Stops the last agent without letting it leave, and waits until n1 considers it dead.
    fn kill_last(&mut self) {
        let (agent, server) = self.agents.pop().unwrap();
        self.runtime.block_on(server.end());
        self.runtime.block_on(agent.stop()).unwrap();

        let is_dead = || {
            let members = self.runtime.block_on(self.agents[0].0.members()).unwrap();
            members.iter().any(|member| member.state == State::Dead)
        };
        until("it is dead", is_dead);
    }
}

async fn answer_queries(agent: Agent, mut events: Events, name: String) {
    while let Some(event) = events.next().await {
        if matches!(event.what, EventKind::Query { name, .. } if name != "silent") {
            // Errors are ignored, because the query may already have ended.
            let _ = agent.answer(event.id, &name).await;
        }
    }
}

/// A blocking client of Serf's RPC. Each message is a MessagePack header, which may be followed by a body.
struct RpcClient {
    stream: TcpStream,
    /// The sequence number of the last request.
    seq: u64,
}

impl RpcClient {
    fn connect(address: SocketAddr) -> Self {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        Self { stream, seq: 0 }
    }

    /// Connects and performs the handshake.
    fn connect_with_handshake(address: SocketAddr) -> Self {
        let mut client = Self::connect(address);
        assert_eq!(client.request("handshake", Some(map([("Version", 1.into())]))), "");
        client
    }

    fn send(&mut self, command: &str, body: Option<Value>) {
        self.seq += 1;
        let header = map([("Command", command.into()), ("Seq", self.seq.into())]);
        let mut bytes = Vec::new();
        for value in [Some(header), body].into_iter().flatten() {
            rmpv::encode::write_value(&mut bytes, &value).unwrap();
        }
        self.stream.write_all(&bytes).unwrap();
    }

    fn read_value(&mut self) -> Value {
        rmpv::decode::read_value(&mut self.stream).unwrap()
    }

    /// Sends a request and returns the error in the response's header, which is empty on success. If the response has a
    /// body, the caller must read it.
    fn request(&mut self, command: &str, body: Option<Value>) -> String {
        self.send(command, body);
        let header = self.read_value();
        assert_eq!(header["Seq"], self.seq.into());
        header["Error"].as_str().unwrap().to_owned()
    }

    /// Reads the next record, checks that it belongs to the request `seq`, and returns its body.
    fn next_record(&mut self, seq: u64) -> Value {
        assert_eq!(self.read_value()["Seq"], seq.into());
        self.read_value()
    }

    /// Fails unless the server has closed the connection.
    fn expect_closed(&mut self) {
        // Waiting alone proves too little, because the server also closes a connection whose handshake or
        // authentication is overdue. Until then, it would respond to this request.
        self.send("handshake", Some(map([("Version", 1.into())])));

        match self.stream.read(&mut [0; 1]) {
            Ok(length) => assert_eq!(length, 0, "the server still responds"),
            Err(error) => assert_eq!(error.kind(), ErrorKind::ConnectionReset, "{error}"),
        }
    }
}

fn map<const N: usize>(pairs: [(&str, Value); N]) -> Value {
    Value::Map(pairs.into_iter().map(|(key, value)| (key.into(), value)).collect())
}

/// Returns the names in the body of a response to `members`.
fn member_names(members: &Value) -> Vec<&str> {
    members["Members"]
        .as_array()
        .unwrap()
        .iter()
        .map(|member| member["Name"].as_str().unwrap())
        .collect()
}

#[test]
fn members_have_their_addresses_as_binary_and_can_be_filtered() {
    let cluster = SerfCluster::start(2);
    let mut client = cluster.client(1);
    assert_eq!(
        client.request(
            "tags",
            Some(map([("Tags", map([("rack", "7".into())])), ("DeleteTags", Value::Nil)]))
        ),
        ""
    );

    assert_eq!(client.request("members", None), "");
    let members = client.read_value();
    assert_eq!(member_names(&members), ["n1", "n2"]);
    let first = &members["Members"][0];
    let IpAddr::V4(ip) = cluster.agents[0].0.address().ip() else {
        panic!("the agents use IPv4")
    };
    assert_eq!(first["Addr"], Value::Binary(ip.octets().into()));
    assert_eq!(
        (&first["Status"], &first["Tags"]["rack"]),
        (&"alive".into(), &"7".into())
    );

    for (filter, expected) in [
        (map([("Name", "n[2-9]".into())]), &["n2"][..]),
        (map([("Name", "2".into())]), &[]),
        (map([("Tags", map([("rack", "7|8".into())]))]), &["n1"]),
        (map([("Tags", map([("rack", "".into())]))]), &["n2"]),
        (map([("Name", "(?i)N1".into())]), &["n1"]),
        (map([("Status", "failed".into())]), &[]),
    ] {
        assert_eq!(client.request("members-filtered", Some(filter)), "");
        assert_eq!(member_names(&client.read_value()), expected);
    }

    assert!(
        client
            .request("members-filtered", Some(map([("Name", "(".into())])))
            .contains("unclosed group")
    );
    assert_eq!(
        member_names(&client.read_value()),
        [""; 0],
        "clients read the contents also behind an error"
    );
    let large = map([("Name", r"(\w{100}){100}".into())]);
    assert!(client.request("members-filtered", Some(large)).contains("size limit"));
}

#[test]
fn events_and_queries_reach_a_stream_until_it_is_stopped() {
    let cluster = SerfCluster::start(2);
    let mut reader = cluster.client(2);
    let mut writer = cluster.client(1);
    assert_eq!(
        reader.request("stream", Some(map([("Type", "user:deploy,query".into())]))),
        ""
    );
    let stream_seq = reader.seq;

    for name in ["other", "deploy"] {
        assert_eq!(
            writer.request("event", Some(map([("Name", name.into()), ("Payload", "v2".into())]))),
            ""
        );
    }

    let event = reader.next_record(stream_seq);
    assert_eq!((&event["Event"], &event["Name"]), (&"user".into(), &"deploy".into()));
    assert_eq!(event["Payload"], Value::Binary(b"v2".to_vec()));

    let query = map([
        ("Name", "load".into()),
        ("RequestAck", true.into()),
        ("FilterNodes", Value::Array(vec!["n2".into()])),
    ]);
    assert_eq!(writer.request("query", Some(query)), "");
    let query_seq = writer.seq;

    let records = [writer.next_record(query_seq), writer.next_record(query_seq)];
    assert_eq!(
        records.each_ref().map(|record| &record["Type"]),
        [&"ack".into(), &"response".into()]
    );
    assert_eq!(
        (&records[1]["From"], &records[1]["Payload"]),
        (&"n2".into(), &Value::Binary(b"n2".to_vec()))
    );
    let answered_at = Instant::now();
    assert_eq!(writer.next_record(query_seq)["Type"], "done".into());
    assert!(
        answered_at.elapsed() > Duration::from_millis(80),
        "serf loses an answer that comes together with the end"
    );

    let query = reader.next_record(stream_seq);
    assert_eq!((&query["Event"], &query["Name"]), (&"query".into(), &"load".into()));
    let error = reader.request("respond", Some(map([("ID", query["ID"].clone())])));
    assert!(error.contains("answered before"), "the identity is known: {error}");

    assert_eq!(reader.request("stop", Some(map([("Stop", stream_seq.into())]))), "");
    assert_eq!(writer.request("event", Some(map([("Name", "deploy".into())]))), "");
    std::thread::sleep(Duration::from_millis(100));
    assert_eq!(
        reader.request("stop", Some(map([("Stop", stream_seq.into())]))),
        "",
        "no event comes first"
    );
}

#[test]
fn a_client_that_breaks_the_rules_hears_why_and_harms_nobody() {
    let cluster = SerfCluster::start(1);
    let mut early = RpcClient::connect(cluster.rpc_address(1));
    assert_eq!(early.request("members", None), "Handshake required");
    early.expect_closed();

    let mut long = cluster.client(1);
    let payload = Value::Binary(vec![0; 1 << 20]);
    assert_eq!(
        long.request("event", Some(map([("Payload", payload)]))),
        "the request has more than 16384 bytes"
    );

    let mut wrong = cluster.client(1);
    assert!(wrong.request("dance", None).contains("there is no command \"dance\""));
    wrong.expect_closed();

    let mut client = cluster.client(1);
    for _ in 0..16 {
        assert_eq!(client.request("stream", Some(map([("Type", "*".into())]))), "");
    }
    assert!(
        client
            .request("stream", Some(map([("Type", "*".into())])))
            .contains("16 streams are open")
    );
}

#[test]
fn there_is_room_for_64_clients() {
    let cluster = SerfCluster::start(1);
    let clients: Vec<RpcClient> = (0..64).map(|_| cluster.client(1)).collect();
    let connect_error = || RpcClient::connect(cluster.rpc_address(1)).read_unsolicited_error();
    assert_eq!(
        connect_error().as_deref(),
        Some("64 clients are connected: end one of them")
    );
    drop(clients);
    until("they have made room", || connect_error().is_none());
}

impl RpcClient {
    /// Returns the error that the server sends without a request, if there is one.
    fn read_unsolicited_error(mut self) -> Option<String> {
        self.stream.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
        match rmpv::decode::read_value(&mut self.stream) {
            Ok(header) => Some(header["Error"].as_str().unwrap().to_owned()),
            Err(error) => {
                assert!(
                    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut),
                    "{error}"
                );
                None
            }
        }
    }
}

/// The stream of a client that does not read fills the kernel's buffers, but no memory of the agent.
#[test]
fn a_stuck_client_misses_events_and_delays_nobody() {
    let cluster = SerfCluster::start(1);
    let mut stuck = cluster.client(1);
    assert_eq!(stuck.request("monitor", Some(map([("LogLevel", "INFO".into())]))), "");
    let monitor_seq = stuck.seq;
    assert_eq!(
        stuck.next_record(monitor_seq)["Log"],
        "this program does not share its log".into()
    );
    assert_eq!(stuck.request("stream", Some(map([("Type", "user".into())]))), "");

    let agent = &cluster.agents[0].0;
    let count = 20_000;
    cluster.runtime.block_on(async {
        for number in 0..count {
            // This never blocks, because there are no other members that would have to confirm the events.
            agent.event(&number.to_string(), vec![0; 1000]).await.unwrap();
        }
    });

    assert_eq!(cluster.client(1).request("members", None), "", "others are served");
    let mut events = 0;
    let mut missing = 0;
    while events + missing < count {
        let header = stuck.read_value();
        let record = stuck.read_value();
        if header["Seq"] == monitor_seq.into() {
            // The monitor's log reports the number of missed events.
            let log = record["Log"].as_str().unwrap();
            missing += log.split(' ').find_map(|word| word.parse::<usize>().ok()).unwrap();
        } else {
            events += 1;
        }
    }
    assert!(
        missing > 0 && events > 0 && events + missing == count,
        "{events} events, and {missing} missing"
    );
}

#[test]
fn only_clients_with_the_token_are_served_and_other_machines_need_one() {
    let cluster = SerfCluster::start(1);
    let agent = &cluster.agents[0].0;
    let taken = cluster.rpc_address(1);
    let serve = |address, token| cluster.runtime.block_on(serve(agent, address, token));

    for (address, token, part) in [
        (([0; 4], 0).into(), None, "set a token"),
        (ANY_LOCAL_PORT, Some(""), "token: it is empty"),
        (taken, None, "Another agent may run there"),
    ] {
        let error = serve(address, token).unwrap_err().to_string();
        assert!(error.contains(part), "{error}");
    }

    let server = serve(ANY_LOCAL_PORT, Some("secret")).unwrap();
    let new_client = || RpcClient::connect_with_handshake(server.address());
    let mut client = new_client();
    assert_eq!(client.request("members", None), "Authentication required");
    assert_eq!(client.request("auth", Some(map([("AuthKey", "secret".into())]))), "");
    assert_eq!(client.request("members", None), "");

    let long_token = map([("AuthKey", "a".repeat(1024).into())]);
    assert_eq!(
        new_client().request("auth", Some(long_token)),
        "the request has more than 1024 bytes"
    );

    let mut client = new_client();
    assert_eq!(
        client.request("auth", Some(map([("AuthKey", "secreT".into())]))),
        "Invalid authentication token"
    );
    client.expect_closed();
}

#[test]
fn who_asks_an_agent_to_leave_hears_that_it_did() {
    let mut cluster = SerfCluster::start(2);
    let mut client = cluster.client(2);

    client.send("leave", None);
    let (agent, server) = cluster.agents.pop().unwrap();
    until("it has ended", || cluster.runtime.block_on(agent.members()).is_err());
    cluster.runtime.block_on(server.end());

    assert_eq!(client.read_value()["Error"], "".into());
    let members = cluster.runtime.block_on(cluster.agents[0].0.members()).unwrap();
    assert_eq!(
        members.iter().find(|member| member.name == "n2").unwrap().state,
        State::Left
    );
}

/// Runs a program, and returns its standard output followed by its standard error.
fn run_program(program: &str, arguments: &[&str]) -> String {
    let output = Command::new(program).args(arguments).output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

#[test]
fn the_program_serf_works() {
    if !require(&[need::SERF]) {
        return;
    }

    let mut cluster = SerfCluster::start(3);
    let rpc_option = format!("-rpc-addr={}", cluster.rpc_address(1));
    let serf = |line: &str| {
        let (command, rest) = line.split_once(' ').unwrap_or((line, ""));
        let arguments: Vec<&str> = [command, &rpc_option]
            .into_iter()
            .chain(rest.split_whitespace())
            .collect();
        run_program("serf", &arguments)
    };

    let n3_address = cluster.agents[2].0.address().to_string();
    for (line, part) in [
        ("event deploy v4", "Event 'deploy' dispatched"),
        ("query load", "Total Responses: 3"),
        ("query -node=n2 -timeout=5s load", "Total Responses: 1"),
        ("query -tag rack=9 load", "Total Responses: 0"),
        ("tags -set rack=9", "Successfully updated"),
        ("members -tag rack=9", "rack=9"),
        ("info", "name = n1"),
        ("reachability", "Successfully contacted all live nodes"),
        (&format!("join {n3_address}"), "contacting 1 nodes"),
        ("rtt n1", "Estimated n1 <-> n1 rtt"),
        ("force-leave n3", "only a dead member"),
        ("keys -list", "no keyring"),
        ("keys -install x", "Base64"),
    ] {
        let text = serf(line);
        assert!(text.contains(part), "serf {line}: {text}");
    }

    assert_eq!(serf("members").lines().count(), 3);
    cluster.kill_last();
    assert!(serf("members -status=failed").starts_with("n3 "));
    assert_eq!(serf("force-leave n3"), "");
    assert_eq!(serf("force-leave n3"), "", "scripts repeat it");
    assert!(serf("members -status=left").starts_with("n3 "));
    assert!(serf("leave").contains("Graceful leave complete"));
}

#[test]
fn the_client_for_python_works() {
    if !require(&[need::SERFCLIENT]) {
        return;
    }

    let cluster = SerfCluster::start(2);
    let program = "
import socket, sys
from serfclient.client import SerfClient
one, two = (SerfClient('127.0.0.1', int(port)) for port in sys.argv[1:])
print([(m['Name'], socket.inet_ntoa(m['Addr'])) for m in one.members(status='alive').body['Members']])
stream = two.stream('user')
one.event('deploy', 'v2')
event = next(stream.body).body
print(event['Name'], event['Payload'], one.stats().body['agent']['name'])
";

    let ports = [1, 2].map(|number| cluster.rpc_address(number).port().to_string());
    let text = run_program("python3", &["-c", program, &ports[0], &ports[1]]);
    let [one, two] = [0, 1].map(|index| cluster.agents[index].0.address().ip());
    assert_eq!(text, format!("[('n1', '{one}'), ('n2', '{two}')]\ndeploy b'v2' n1\n"));
}
