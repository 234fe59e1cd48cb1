#!/usr/bin/env -S python3 -B
"""All of 150 members know of a killed process at once, and resets, firewalls and strangers cause no death."""
# programs: lab
# needs: root docker namespaces apt:nft=nftables apt:ss=iproute2
# minutes: 14

import contextlib
import ctypes
import os
import re
import signal
import socket
import statistics
import struct
import tarfile
import threading
import time
import zlib
from collections import deque
from collections.abc import Sequence
from datetime import datetime
from pathlib import Path

from lib.harness import Process, Scene, equal, expect, main, run, until

SIZE = 150
KILLS = 10
PORT = 7400
RESET_SECONDS = int(os.environ.get("CHECK_RESET_SECONDS", "600"))
# Set it to 0 on a machine that is busy anyway.
BUSY_LOOPS = int(os.environ.get("CHECK_BUSY_LOOPS", str(2 * len(os.sched_getaffinity(0)))))
CLONE_NEWNET = 0x4000_0000
CHANGE = re.compile(r"^(\S+) .*member changed member=(\S+) state=(\w+)", re.MULTILINE)


def enter_own_network(scene: Scene) -> None:
    """Moves this thread into a network with only loopback, until the scene ends."""
    libc = ctypes.CDLL(None)
    former = scene.enter_context(Path("/proc/thread-self/ns/net").open("rb"))
    expect(libc.unshare(CLONE_NEWNET) == 0, "a new network namespace")
    scene.callback(libc.setns, former.fileno(), CLONE_NEWNET)
    run("ip", "link", "set", "lo", "up")


def set_firewall(*rules: str) -> None:
    """Replaces the rules for incoming packets. Call it only in an own network."""
    chain = f"chain input {{ type filter hook input priority 0; {''.join(f'{rule}; ' for rule in rules)}}}"
    run("nft", f"table inet check; delete table inet check; table inet check {{ {chain}; }}")


class Cluster:
    """Nodes of the laboratory with the default settings, whose logs tell when each has learnt what."""

    def __init__(self, scene: Scene, *flags: object) -> None:
        self.scene = scene
        self.flags = flags
        self.nodes: dict[str, Process] = {}

    def start(self, address: str, wrapper: Sequence[object] = ()) -> None:
        seed = next(iter(self.nodes), address)
        command = [*wrapper, self.scene.program / "hearsay-node", "--bind", address, "--join", seed, *self.flags]
        self.nodes[address] = self.scene.background(address, *command, env={"NO_COLOR": "1"})

    def start_on_loopback(self, size: int) -> None:
        for number in range(1, size + 1):
            self.start(f"127.0.1.{number}:{PORT}")
        self.settle()

    def changes(self, observer: str) -> list[tuple[str, str, str]]:
        """Returns the time, the member and the state of each change that a node has logged."""
        log = self.nodes[observer].log.read_text()
        expect("omitted" not in log, f"the whole log of {observer}")
        return CHANGE.findall(log)

    def settle(self) -> None:
        def count_complete() -> int:
            known = ({member for _, member, _ in self.changes(node)} for node in self.nodes)
            return sum(len(members) == len(self.nodes) - 1 for members in known)

        until(count_complete, len(self.nodes), "nodes that know all others", 120)
        # The idle connections follow the last change of the members.
        time.sleep(5)

    def deaths(self) -> list[tuple[str, str, float]]:
        """Returns the observer, the member and the time of each declared death."""
        return [
            (observer, member, datetime.fromisoformat(at).timestamp())
            for observer in self.nodes
            for at, member, state in self.changes(observer)
            if state == "Dead"
        ]

    def kill(self, victim: str, pid: int | None = None) -> float:
        """Returns the milliseconds from SIGKILL until the last survivor has declared the victim dead."""
        process = self.nodes.pop(victim)
        killed_at = time.time()
        os.kill(pid or process.child.pid, signal.SIGKILL)
        # Reading the logs would take processor time from the nodes.
        time.sleep(3)

        def times() -> list[float]:
            return [at for _, member, at in self.deaths() if member == victim]

        until(lambda: len(times()), len(self.nodes), f"nodes that have declared {victim} dead", 60)
        return (max(times()) - killed_at) * 1000

    def expect_no_false_death(self) -> None:
        equal([death for death in self.deaths() if death[1] in self.nodes], [], "deaths of living members")


def judge(cluster: Cluster, what: str, times: list[float], goal: int) -> None:
    median = statistics.median(times)
    print(f"all know of {what} after {median:.0f} ms in the median, from {min(times):.0f} to {max(times):.0f} ms")
    cluster.expect_no_false_death()
    expect(median <= goal, f"a median of at most {goal} ms")


def kill_on_loopback(scene: Scene, what: str, goal: int, *rules: str) -> None:
    enter_own_network(scene)
    set_firewall(*rules)
    cluster = Cluster(scene)
    cluster.start_on_loopback(SIZE + KILLS)
    judge(cluster, what, [cluster.kill(victim) for victim in list(cluster.nodes)[1::15][:KILLS]], goal)


def processes(scene: Scene) -> None:
    """All know of a killed process within 100 ms."""
    kill_on_loopback(scene, "a killed process", 100)


def unrefused(scene: Scene) -> None:
    """All know within 1 s if no refusal comes, as when the network ends with the process."""
    kill_on_loopback(scene, "a process whose host refuses nothing", 1000, "tcp flags & rst == rst drop")


def containers(scene: Scene) -> None:
    """All know of a killed container within 1 s. The other members are processes at the gateway of its network."""
    name = f"{os.environ.get('CHECK_LABEL', 'hearsay')}-killed-{os.getpid()}"
    tarfile.open(scene.folder / "empty.tar", "w").close()
    run("docker", "import", scene.folder / "empty.tar", name)
    scene.callback(run, "docker", "rmi", "--force", name)
    run("docker", "network", "create", "--internal", "--subnet", "10.231.122.0/24", name)
    scene.callback(run, "docker", "network", "rm", name)

    cluster = Cluster(scene)
    for number in range(SIZE):
        cluster.start(f"10.231.122.1:{PORT + number}")
    mounts = [f"--volume={path}:{path}:ro" for path in ("/lib", "/lib64", scene.program) if Path(path).exists()]
    ips = [f"10.231.122.{10 + number}" for number in range(KILLS)]
    for ip in ips:
        options = ["--name", f"{name}-{ip}", "--network", name, "--ip", ip, "--env", "NO_COLOR", *mounts]
        scene.callback(run, "docker", "rm", "--force", f"{name}-{ip}")
        cluster.start(f"{ip}:{PORT}", ["docker", "run", *options, name])
    cluster.settle()

    pids = [int(run("docker", "inspect", "--format", "{{.State.Pid}}", f"{name}-{ip}")) for ip in ips]
    expect(all(pids), "running containers")
    times = [cluster.kill(f"{ip}:{PORT}", pid) for ip, pid in zip(ips, pids, strict=True)]
    judge(cluster, "a killed container", times, 1000)


def resets(scene: Scene) -> None:
    """Resetting all connections each second causes no death, at 25 % loss, with busy processors and a firewall."""
    enter_own_network(scene)
    cluster = Cluster(scene)
    cluster.start_on_loopback(12)
    for number in range(BUSY_LOOPS):
        scene.background(f"busy{number}", "sh", "-c", "while :; do :; done")

    loss = "meta l4proto udp numgen random mod 100 < 25 drop"
    # In every fifth second, the new connection that follows a reset is refused or lost.
    verdicts = {4: "reject with tcp reset", 9: "reject", 14: "drop"}
    count = 0
    start = time.monotonic()
    for second in range(RESET_SECONDS):
        verdict = verdicts.get(second % 15, "accept")
        set_firewall(loss, f"tcp flags & (syn | ack) == syn {verdict}")
        # Either end of the connections is destroyed in turn, which sends a reset to the other.
        end = "sport" if second % 2 else "dport"
        destroyed = run("ss", "--kill", "--tcp", "--no-header", "state", "established", f"{end} = {PORT}")
        count += len(destroyed.splitlines())
        time.sleep(max(0, start + second + 1 - time.monotonic()))

    print(f"{count} resets in {RESET_SECONDS} s, at a load of {os.getloadavg()[1]:.1f}")
    expect(count > 10 * RESET_SECONDS, "connections that come back and are reset")
    cluster.expect_no_false_death()


def forged_notice(source: str, target: str, victim: str) -> bytes:
    """Returns an IP packet with an unencrypted datagram, in which `source` tells `target` that `victim` was killed."""
    notice = b"\x04" + socket.inet_aton(victim) + struct.pack("!HB", PORT, 0)
    head, body = b"h\x02\0\0", struct.pack("!BBIB", 135, 0, 0, len(notice)) + notice
    datagram = head + struct.pack("!I", zlib.crc32(head + body)) + body
    ip = struct.pack("!BxHIBBH4s4s", 0x45, 0, 0, 64, 17, 0, socket.inet_aton(source), socket.inet_aton(target))
    return ip + struct.pack("!4H", PORT, PORT, 8 + len(datagram), 0) + datagram


def forge_notice() -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW) as raw:
        raw.sendto(forged_notice("127.0.1.2", "127.0.1.1", "127.0.1.3"), ("127.0.1.1", 0))


def occupy_ports(ips: list[str], stop: threading.Event) -> None:
    """Keeps more connections to each node than it accepts. They guess a ticket, stall or send noise."""
    held: deque[socket.socket] = deque()
    while not stop.wait(0.02):
        for ip in ips:
            for opening in (b"W\x01" + os.urandom(8), b"W", b"", b"", os.urandom(40)):
                with contextlib.suppress(OSError):
                    held.append(socket.create_connection((ip, PORT), timeout=1))
                    held[-1].send(opening)
        while len(held) > 400 * len(ips):
            held.popleft().close()
    for connection in held:
        connection.close()


def stranger(scene: Scene) -> None:
    """Without the key, a flood of connections and forged notices causes no death, and hides no kill."""
    enter_own_network(scene)
    keyring = scene.folder / "keys"
    keyring.touch(0o600)
    keyring.write_text(f"1 {os.urandom(32).hex()}\n")

    stop = threading.Event()
    flood = threading.Thread(target=occupy_ports, args=([f"127.0.1.{number}" for number in range(1, 5)], stop))
    flood.start()
    scene.callback(flood.join)
    scene.callback(stop.set)

    cluster = Cluster(scene, "--keyring", keyring)
    cluster.start_on_loopback(4)
    for _ in range(100):
        forge_notice()
        time.sleep(0.1)
    judge(cluster, "a killed process during the flood", [cluster.kill(f"127.0.1.4:{PORT}")], 1000)


def forgery(scene: Scene) -> None:
    """The stranger's notice is well-formed: a cluster without a key believes it, until the member refutes it."""
    enter_own_network(scene)
    cluster = Cluster(scene)
    cluster.start_on_loopback(4)
    forge_notice()

    def states() -> list[str]:
        return [state for _, member, state in cluster.changes(f"127.0.1.1:{PORT}") if member == f"127.0.1.3:{PORT}"]

    until(states, ["Alive", "Dead", "Alive"], "the states of the accused member")


if __name__ == "__main__":
    main(processes, unrefused, containers, stranger, forgery, resets)
