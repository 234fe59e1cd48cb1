#!/usr/bin/env -S python3 -B
"""Five real agents work around a link that the kernel blocks, and state keeps arriving under loss."""
# programs: hearsay
# needs: namespaces apt:nft=nftables deb:serf
# minutes: 2

import http.client
import json
import os
import socket
import sys
import time
from typing import Any

from lib.harness import Process, Scene, equal, expect, main, run, until


class Agent(http.client.HTTPConnection):
    def __init__(self, scene: Scene, number: int, *flags: str) -> None:
        super().__init__("agent")
        self.api, ip = scene.folder / f"n{number}.sock", f"127.0.0.{number}"
        self.command = [scene.program, f"--api={self.api}"]
        own = [f"--name=n{number}", f"--bind={ip}", "--join=127.0.0.1", f"--serf-rpc={ip}:7373"]
        self.process: Process = scene.background(f"n{number}", *self.command, "agent", *own, *flags)
        scene.callback(self.close)

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.connect(str(self.api))

    def call(self, method: str, path: str, body: object = None) -> Any:
        self.request(method, path, json.dumps(body) if body else None)
        response = self.getresponse()
        text = response.read().decode()
        expect(response.status < 300, f"{method} {path}: {text}")
        return json.loads(text) if text.startswith(("{", "[")) else text


def cluster(scene: Scene, size: int, *rules: str) -> list[Agent]:
    """Starts agents, and then drops the datagrams that match a rule."""
    agents = [Agent(scene, number) for number in range(1, size + 1)]
    for agent in agents:
        run(*agent.command, "members", "--wait", size)
    run("nft", "add table ip faults; add chain ip faults input { type filter hook input priority 0; }")
    scene.callback(run, "nft", "delete table ip faults")
    for rule in rules:
        run("nft", f"add rule ip faults input udp dport 7400 {rule} counter drop")
    return agents


def blocked_link(scene: Scene) -> None:
    """A burst of 4,000 events, answers, long tags and a long response cross it."""
    rules = [f"ip saddr 127.0.0.{one} ip daddr 127.0.0.{other}" for one, other in ((2, 3), (3, 2))]
    agents = cluster(scene, 5, *rules)
    _, n2, n3, n4, _ = agents
    watch = scene.background("watch", *n3.command, "watch", "--json", "--after", 0, "event")
    start = time.monotonic()
    for number in range(4_000):
        n2.call("POST", "/api/events", {"name": "tick", "payload": f"{number:100}"})
    accepted = time.monotonic() - start
    until(lambda: watch.log.read_text().count("\n"), 4_000, "lines at n3")
    print(f"accepted in {accepted:.1f} s, and at n3 after {time.monotonic() - start:.1f} s")
    numbers = sorted(int(json.loads(line)["payload"]) for line in watch.log.read_text().splitlines())
    equal(numbers, list(range(4_000)), "events at n3")

    for number, agent in enumerate(agents):
        scene.background(f"on{number}", *agent.command, "on", "query:who", "--", "echo", "here")
    scene.background("long", *n2.command, "on", "query:long", "--", "seq", "100000")
    ask = ["serf", "query", "-rpc-addr=127.0.0.3:7373", "-relay-factor=3", "who"]
    until(lambda: run(*ask).count("here"), 5, "answers to Serf's query")
    equal(run(*n3.command, "request", "n2", "long", "--timeout=30s").split(), run("seq", 100_000).split(), "response")
    run(*n2.command, "tags", "long=" + "t" * 400)
    run(*n4.command, "tags", "role=web")
    until(lambda: sum(len(member["tags"]) for member in n3.call("GET", "/api/members")), 2, "tags at n3")
    equal(run(*n3.command, "query", "who", "--tag=role=web"), "n4  here\n", "answers by tag")
    expect("packets 0 " not in run("nft", "list table ip faults"), "the link was not blocked")
    expect(all("missed" not in agent.process.log.read_text() for agent in agents), "an agent missed events")


def busy_owner(scene: Scene) -> None:
    """Under 10 % loss, a reader follows 60 kB every 200 ms, and a newcomer is ready only with all state."""
    n1, n2, _ = cluster(scene, 3, "numgen random mod 10 0")
    written, longest = [], 0.0
    for number in range(75):
        n1.call("PUT", "/api/state/large", {"value": f"{number:60000}"})
        written.append(time.monotonic())
        time.sleep(0.2)
        entries = n2.call("GET", "/api/state")["entries"]
        lacking = written[int(entries[0]["value"]) + 1 if entries else 0 :]
        longest = max(longest, time.monotonic() - lacking[0] if lacking else 0)
    print(f"the longest lag was {longest:.1f} s")
    expect(longest < 8, "the state froze")
    expect("\nhearsay_state_lag_seconds " in n2.call("GET", "/metrics"), "the metric is missing")

    for number in range(50):
        n2.call("PUT", f"/api/state/key{number}", {"value": "v" * 1000})
    until(lambda: len(n1.call("GET", "/api/state")["entries"]), 51, "keys at the seed")
    new = Agent(scene, 4)
    new.process.logged("(serving)")

    def readiness() -> int:
        new.request("GET", "/readyz?synced=true")
        with new.getresponse() as response:
            response.read()
            return response.status

    until(readiness, 200, "readiness")
    equal(len(new.call("GET", "/api/state")["entries"]), 51, "keys at the newcomer")


if "IN_NAMESPACE" not in os.environ:
    os.environ["IN_NAMESPACE"] = "1"
    os.execlp("unshare", "unshare", "--net", *sys.argv)
run("ip", "link", "set", "lo", "up")
main(blocked_link, busy_owner)
