#!/usr/bin/env python3
"""Finds the highest rate of 100-byte events that Hearsay and Serf deliver without loss, then overloads Hearsay.

Both run as real agents on loopback with default settings, and are driven through Serf's RPC. An event is lost if it was
accepted and is absent from the stream of any agent. Exits with 1 if Hearsay loses an event, suspects a member, or needs
40 MB.
"""

import argparse
import json
import os
import re
import selectors
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections import deque
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

RATES = [5, 10, 20, 40, 60, 100, 200, 400, 1000, 2000, 3000, 4000, 6000, 10000]
FIRST_RATE = {"serf": 40, "hearsay": 4000}
SENDERS = 60
# A trial ends when the streams have been silent for so many seconds.
SILENCE = 8.0
NUMBER = re.compile(rb"<event (\d{8})>")
NUMBER_LEN = 16
ERROR = re.compile(rb"\xa5Error(.)", re.DOTALL)


def request(command: str, body: dict[str, str | int | bool]) -> bytes:
    """Encodes a request in MessagePack. Integers must be below 128."""

    def pack(value: str | int | bool) -> bytes:
        if isinstance(value, str):
            return b"\xda" + len(value).to_bytes(2, "big") + value.encode()
        return bytes([0xC2 + value if isinstance(value, bool) else value])

    head: dict[str, str | int | bool] = {"Command": command, "Seq": 1}
    return b"".join(
        bytes([0x80 + len(part)]) + b"".join(pack(key) + pack(value) for key, value in part.items())
        for part in (head, body)
    )


def succeeded(connection: socket.socket) -> bool:
    """Reads the response to the one open request."""
    data = b""
    while not (error := ERROR.search(data)):
        part = connection.recv(4096)
        if not part:
            sys.exit("an agent closed its connection")
        data += part
    return error[1] == b"\xa0"


@dataclass
class Agent:
    ip: str
    api: str
    pid: int

    def connect(self, subscribe: bool = False) -> socket.socket:
        connection = socket.create_connection((self.ip, 7373), timeout=30)
        requests = [request("handshake", {"Version": 1}), request("stream", {"Type": "user"})]
        for message in requests[: 1 + subscribe]:
            connection.sendall(message)
            if not succeeded(connection):
                sys.exit(f"{self.ip} refused the connection")
        return connection

    def wait_for(self, size: int) -> None:
        deadline = time.monotonic() + 90
        command = ["serf", "members", f"-rpc-addr={self.ip}:7373", "-status=alive"]
        while subprocess.run(command, capture_output=True, check=False).stdout.count(b"\n") < size:
            if time.monotonic() > deadline:
                sys.exit(f"{self.ip} did not find {size} members")
            time.sleep(0.05)

    def peak_megabytes(self) -> float:
        return int(Path(f"/proc/{self.pid}/status").read_text().split("VmHWM:")[1].split()[0]) * 1024 / 1e6


@contextmanager
def cluster(kind: str, program: str, size: int) -> Iterator[list[Agent]]:
    network = f"127.77.{os.getpid() % 250}"
    environment = {name: value for name, value in os.environ.items() if not name.startswith("HEARSAY_")}
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        agents: list[Agent] = []
        for number in range(1, size + 1):
            ip, api = f"{network}.{number}", f"{folder}/{number}.sock"
            if kind == "serf":
                flags = [f"-node=n{number}", f"-bind={ip}", f"-rpc-addr={ip}:7373", "-log-level=err"]
            else:
                flags = [f"--name=n{number}", f"--bind={ip}", f"--serf-rpc={ip}:7373", f"--api={api}"]
            flags += [f"--join={network}.1"] if agents else []
            quiet = subprocess.DEVNULL
            process = subprocess.Popen([program, "agent", *flags], stdout=quiet, stderr=quiet, env=environment)
            stack.enter_context(process)
            stack.callback(process.kill)
            agents.append(Agent(ip, api, process.pid))
            agents[-1].wait_for(1)
        for agent in agents:
            agent.wait_for(size)
        yield agents


class Stream:
    """Counts how often an agent delivers each event."""

    def __init__(self, events: int) -> None:
        self.counts = bytearray(events)
        self.total = 0
        self.tail = b""

    def read(self, connection: socket.socket) -> None:
        part = connection.recv(1 << 20)
        if not part:
            sys.exit("an agent closed its stream")
        data = self.tail + part
        numbers = NUMBER.findall(data)
        for number in map(int, numbers):
            self.counts[number] += 1
        self.total += len(numbers)
        self.tail = data[1 - NUMBER_LEN :]


def offer(agents: list[Agent], origins: int, rate: int, seconds: int) -> tuple[int, int]:
    """Returns the numbers of accepted events, and of events that were lost, duplicated or delivered though refused."""
    events, sent, accepted_total = rate * seconds, 0, 0
    accepted, streams = bytearray(events), [Stream(events) for _ in agents]
    template = request("event", {"Name": "load", "Payload": "<event 00000000>".ljust(100, "."), "Coalesce": False})
    with selectors.DefaultSelector() as selector, ExitStack() as stack:
        for agent, stream in zip(agents, streams, strict=True):
            connection = stack.enter_context(agent.connect(subscribe=True))
            selector.register(connection, selectors.EVENT_READ, (connection, stream))
        idle = deque(stack.enter_context(agents[number % origins].connect()) for number in range(SENDERS))
        for connection in idle:
            selector.register(connection, selectors.EVENT_READ, (connection, None))
        waiting: dict[socket.socket, int] = {}
        began = heard = time.monotonic()
        while (now := time.monotonic()) < heard + SILENCE:
            if now > began + seconds and not waiting and all(stream.total >= accepted_total for stream in streams):
                break
            while idle and now < began + seconds and sent < (now - began) * rate:
                connection = idle.popleft()
                connection.sendall(template.replace(b"00000000", b"%08d" % sent))
                waiting[connection] = sent
                sent += 1
            for key, _ in selector.select(0.002):
                (connection, reader), heard = key.data, now
                if reader:
                    reader.read(connection)
                    continue
                accepted[waiting.pop(connection)] = is_accepted = succeeded(connection)
                accepted_total += is_accepted
                idle.append(connection)
    differing = [stream.counts for stream in streams if stream.counts != accepted]
    return accepted_total, sum(any(counts[at] != accepted[at] for counts in differing) for at in range(sent))


@dataclass
class Bench:
    programs: dict[str, str]
    seconds: int
    failed: bool = False

    def trial(self, kind: str, size: int, rate: int, origins: int = 1) -> bool:
        """Prints a row. Returns true if 99 % of the offered events were accepted in time and none was lost."""
        with cluster(kind, self.programs[kind], size) as agents:
            accepted, lost = offer(agents, origins, rate, self.seconds)
            memory = max(agent.peak_megabytes() for agent in agents)
            suspicions = "-"
            if kind == "hearsay":
                command = [self.programs[kind], "--json", "counters", "--api"]
                counters = [json.loads(subprocess.check_output([*command, agent.api])) for agent in agents]
                suspicions = str(sum(counts["suspicions"] for counts in counters))
                self.failed |= accepted == 0 or lost > 0 or suspicions != "0" or memory >= 40
        row(kind, size, origins, rate, round(accepted / self.seconds), lost, suspicions, f"{memory:.1f}")
        return lost == 0 and accepted >= 0.99 * rate * self.seconds

    def highest(self, kind: str, size: int) -> int:
        best = FIRST_RATE[kind]
        if not self.trial(kind, size, best):
            return next((rate for rate in reversed(RATES) if rate < best and self.trial(kind, size, rate)), 0)
        for rate in RATES[RATES.index(best) + 1 :]:
            if not self.trial(kind, size, rate):
                break
            best = rate
        return best


def row(*cells: object) -> None:
    print("".join(f"{cell:>12}" for cell in cells), flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("hearsay", help="path of a release build")
    parser.add_argument("--sizes", type=int, nargs="+", default=[10, 30], help="numbers of agents (default: 10 30)")
    parser.add_argument("--seconds", type=int, default=60, help="duration of a trial (default: 60)")
    parser.add_argument("--overload", type=int, metavar="RATE", help="skip the search, and offer this rate to Hearsay")
    arguments = parser.parse_args()
    bench = Bench({"hearsay": arguments.hearsay, "serf": "serf"}, arguments.seconds)
    for program in bench.programs.values():
        if not shutil.which(program):
            parser.error(f"cannot run {program}: build or install it")
    if arguments.seconds < 1 or not all(2 <= size <= 250 for size in arguments.sizes):
        parser.error("a trial needs at least one second and 2 to 250 agents")
    row("program", "agents", "origins", "offered/s", "accepted/s", "lost", "suspicions", "peak MB")
    for size in arguments.sizes:
        overload = arguments.overload
        if not overload:
            serf, hearsay = (bench.highest(kind, size) for kind in ("serf", "hearsay"))
            print(f"highest rate without loss among {size} agents: Hearsay {hearsay}/s, Serf {serf}/s")
            overload = 10 * hearsay
        for origins in (1, size):
            bench.trial("hearsay", size, overload, origins)
    sys.exit(bench.failed)


if __name__ == "__main__":
    main()
