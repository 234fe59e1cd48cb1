"""Stands in for Kafka's server and tools on one machine: stand_in.py TOOL ARGUMENT...

It keeps the rules by which Kafka can lose data, and takes the worst choice wherever Kafka has one:

- A controller leads if a majority has no longer log. The others then copy its log.
- A broker renames the folder of a topic that the log lacks to NAME-stray.
- A partition is led by a replica in sync, or else by an eligible one, or else by its last leader, even an empty one.
  The other replicas copy the leader.

Each topic has one partition, whose messages are one file. Nodes meet in the folder $AT/nodes instead of the network,
and take turns under one lock. Their ports serve only two requests, so the stack's scripts use the tools for the rest.
"""

import fcntl
import json
import os
import signal
import socket
import struct
import sys
import threading
import time
from contextlib import contextmanager
from pathlib import Path

NODES = Path(os.environ["AT"]) / "nodes"
LEADER = NODES / "leader"

# The seconds after which a silent broker is fenced, and for which an election waits for more voters.
SESSION = 1.0

METADATA, DESCRIBE_CLUSTER = 3, 60


@contextmanager
def turn():
    NODES.mkdir(exist_ok=True)
    with open(NODES / "lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def save(path, value):
    path.with_suffix(".new").write_text(json.dumps(value))
    path.with_suffix(".new").replace(path)


def running(role):
    """Returns the nodes of a role whose processes hold their files, by id."""
    nodes = {}
    for path in NODES.glob(f"{role}-*"):
        with open(path) as file:
            try:
                fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except BlockingIOError:
                node = json.load(file)
                nodes[node["id"]] = node
    return nodes


def log_file(node):
    return Path(node["data"]) / "metadata.json"


def read_log(node):
    try:
        return json.loads(log_file(node).read_text())
    except FileNotFoundError:
        return {"length": 0, "brokers": {}, "topics": {}, "minimum": node["minimum"]}


def messages_file(broker, topic):
    return Path(broker["data"]) / f"{topic}-0" / "messages"


def read_messages(broker, topic):
    path = messages_file(broker, topic)
    return path.read_text() if path.exists() else ""


def write_messages(broker, topic, text):
    messages_file(broker, topic).parent.mkdir(exist_ok=True)
    messages_file(broker, topic).write_text(text)


def active_controller():
    controllers = running("controller")
    elected = json.loads(LEADER.read_text()) if LEADER.exists() else None
    return elected if elected in controllers.values() and len(controllers) > elected["voters"] // 2 else None


def commit(log):
    log["length"] += 1
    for controller in running("controller").values():
        save(log_file(controller), log)


def hold_election():
    controllers = running("controller").values()
    if any(time.time() - node["started"] < SESSION for node in controllers):
        return

    lengths = [read_log(node)["length"] for node in controllers]
    for node in sorted(controllers, key=lambda node: (read_log(node)["length"], -node["id"])):
        log = read_log(node)
        if sum(length <= log["length"] for length in lengths) > node["voters"] // 2:
            save(LEADER, node)
            for session in log["brokers"].values():
                session["seen"] = time.time()
            commit(log)
            return


def fence(log, broker):
    del log["brokers"][str(broker)]
    for topic in log["topics"].values():
        if broker in topic["in_sync"]:
            topic["in_sync"].remove(broker)
            if len(topic["in_sync"]) < log["minimum"]:
                topic["eligible"].append(broker)
        if topic["leader"] == broker:
            topic.update(leader=None, last_leader=broker)


def elect(topic, candidates):
    if topic["leader"] is None and candidates:
        topic["leader"] = candidates[0]
        topic["in_sync"] = topic["in_sync"] or candidates[:1]


def lead(log):
    """Does the work of the active controller."""
    brokers = running("broker")
    for key, session in sorted(log["brokers"].items()):
        if brokers.get(int(key), {}).get("started") == session["started"]:
            session["seen"] = time.time()
        elif time.time() - session["seen"] > SESSION:
            fence(log, int(key))

    for broker in brokers.values():
        if str(broker["id"]) not in log["brokers"]:
            log["brokers"][str(broker["id"])] = {**broker, "seen": time.time()}
            for name, topic in log["topics"].items():
                if broker["id"] in topic["eligible"] and not messages_file(broker, name).exists():
                    topic["eligible"].remove(broker["id"])

    for name, topic in log["topics"].items():
        live = [id for id in topic["replicas"] if is_registered(log, brokers.get(id))]
        elect(topic, [id for id in live if id in (topic["in_sync"] or topic["eligible"] or [topic["last_leader"]])])
        if topic["leader"] in live:
            replicate(name, topic, [brokers[id] for id in live], brokers[topic["leader"]])
    commit(log)


def is_registered(log, broker):
    return broker is not None and log["brokers"].get(str(broker["id"]), {}).get("started") == broker["started"]


def replicate(name, topic, replicas, leader):
    messages = read_messages(leader, name)
    for broker in replicas:
        if not messages_file(broker, name).exists() or read_messages(broker, name) != messages:
            write_messages(broker, name, messages)
    topic["in_sync"] = sorted({*topic["in_sync"], *(broker["id"] for broker in replicas)})
    topic["eligible"] = []


def follow(broker, log):
    """Does the work of a registered broker."""
    save(log_file(broker), log)
    for folder in Path(broker["data"]).glob("*-0"):
        if folder.name[:-2] not in log["topics"]:
            folder.rename(f"{folder}-stray")


def encode_response(node, key):
    cluster = node["cluster"].encode()
    host = b"127.0.0.1"

    if key == METADATA:
        brokers = read_log(node)["brokers"].values()
        entries = [struct.pack(">ih9sih", broker["id"], 9, host, broker["port"], -1) for broker in brokers]
        return struct.pack(">ii", 1, len(entries)) + b"".join(entries) + struct.pack(">h22sii", 22, cluster, -1, 0)

    leader = active_controller() or {"id": -1}
    nodes = struct.pack(">BiB9siBB", 2, leader["id"], 10, host, leader["port"], 0, 0) if "port" in leader else b"\1"
    return struct.pack(">iBihBBB22si", 1, 0, 0, 0, 0, 2, 23, cluster, leader["id"]) + nodes + bytes(5)


def listen(node):
    server = socket.create_server(("127.0.0.1", node["port"]))

    def serve():
        while True:
            with server.accept()[0] as client:
                request = client.recv(4096)
                key = int.from_bytes(request[4:6], "big")
                if key in (METADATA, DESCRIBE_CLUSTER):
                    with turn():
                        response = encode_response(node, key)
                    client.sendall(struct.pack(">i", len(response)) + response)

    threading.Thread(target=serve, daemon=True).start()


def read_properties(path):
    return dict(line.split("=", 1) for line in Path(path).read_text().splitlines() if "=" in line)


def describe_node(properties):
    return {
        "id": int(properties["node.id"]),
        "port": int(properties["listeners"].rsplit(":", 1)[1]),
        "data": properties["log.dirs"],
        "cluster": read_properties(Path(properties["log.dirs"]) / "meta.properties")["cluster.id"],
        "voters": properties["controller.quorum.voters"].count("@"),
        "minimum": int(properties["min.insync.replicas"]),
        "started": time.time(),
        "pid": os.getpid(),
    }


def refuse_emptied_leader(node):
    """Ends the first start of an emptied controller that a voter which kept running still takes for the leader."""
    if not LEADER.exists() or log_file(node).exists() or json.loads(LEADER.read_text())["id"] != node["id"]:
        return
    if any(time.time() - other["started"] > SESSION for other in running("controller").values()):
        LEADER.unlink()
        sys.exit("java.lang.IllegalStateException: the response has an inconsistent leader")


def run_server(path):
    properties = read_properties(path)
    role, node = properties["process.roles"], describe_node(properties)
    stops = []
    signal.signal(signal.SIGTERM, lambda *_: stops.append(True))

    with turn():
        if role == "controller":
            refuse_emptied_leader(node)
        presence = open(NODES / f"{role}-{node['id']}", "w")
        fcntl.flock(presence, fcntl.LOCK_EX)
        print(json.dumps(node), file=presence, flush=True)
    with open(NODES / "starts", "a") as starts:
        print(role, node["id"], file=starts)

    is_listening = False
    while (Path(node["data"]) / "meta.properties").exists():
        with turn():
            leader = active_controller()
            # A broker that serves waits until a controller approves its stop.
            if stops and (role == "controller" or leader or not is_listening):
                return

            is_ready = role == "controller" or (leader and is_registered(read_log(leader), node))
            if role == "broker" and is_ready:
                follow(node, read_log(leader))
            elif role == "controller" and not leader:
                hold_election()
            elif leader == node:
                lead(read_log(node))

        if is_ready and not is_listening:
            listen(node)
            is_listening = True
        time.sleep(0.1)
    sys.exit("ERROR Shutdown, since all log dirs have failed")


def print_topics(log):
    for name, topic in log["topics"].items():
        replicas, in_sync = (",".join(map(str, topic[key])) for key in ("replicas", "in_sync"))
        configs = f"min.insync.replicas={log['minimum']}"
        print(f"Topic: {name}\tPartitionCount: 1\tReplicationFactor: {len(topic['replicas'])}\tConfigs: {configs}")
        leader = topic["leader"] or "none"
        print(f"\tTopic: {name}\tPartition: 0\tLeader: {leader}\tReplicas: {replicas}\tIsr: {in_sync}")


def print_quorum(leader):
    print("NodeId DirectoryId Lag LastFetchTimestamp Status")
    for id in running("controller"):
        print(id, "A" * 22, 0, 1, "Leader" if id == leader["id"] else "Follower")


def run_tool(tool, arguments):
    def option(name):
        return arguments[arguments.index(name) + 1]

    def partitions(name):
        return json.loads(Path(option(name)).read_text())["partitions"]

    if tool == "storage":
        data = Path(read_properties(option("--config"))["log.dirs"])
        data.mkdir()
        (data / "meta.properties").write_text(f"cluster.id={option('--cluster-id')}\n")
        return

    leader = active_controller() or sys.exit("TimeoutException")
    log = read_log(leader)
    match tool:
        case "topics":
            print_topics(log)
        case "metadata-quorum":
            print_quorum(leader)
        case "configs" if "--alter" in arguments:
            log["minimum"] = int(option("--add-config").split("=")[1])
        case "configs":
            print(f"  min.insync.replicas={log['minimum']} sensitive=false")
        case "leader-election":
            for partition in partitions("--path-to-json-file"):
                topic = log["topics"][partition["topic"]]
                elect(topic, [id for id in topic["replicas"] if str(id) in log["brokers"]])
        case "reassign-partitions":
            for partition in partitions("--reassignment-json-file"):
                log["topics"][partition["topic"]]["replicas"] = partition["replicas"]
        # Only the tests use these: `produce TOPIC MESSAGES BROKER_ID...` creates a topic, and `consume TOPIC` reads it.
        case "produce":
            name, messages, *ids = arguments
            replicas = [int(id) for id in ids]
            topic = {"replicas": replicas, "leader": replicas[0], "last_leader": None, "in_sync": []}
            write_messages(log["brokers"][ids[0]], name, messages)
            replicate(name, topic, [log["brokers"][id] for id in ids], log["brokers"][ids[0]])
            log["topics"][name] = topic
        case "consume":
            topic = log["topics"].get(arguments[0]) or sys.exit("no such topic")
            broker = log["brokers"].get(str(topic["leader"])) or sys.exit("no leader")
            print(read_messages(broker, arguments[0]))
    commit(log)


if sys.argv[1] == "server-start":
    run_server(sys.argv[2])
else:
    with turn():
        run_tool(sys.argv[1], sys.argv[2:])
